/** Which connections between members are encrypted: see `src/net/member-tls.ts`. */
import { isLoopback } from '../../base/address.ts'
import { type MemberCredentials, type Tokens, tokenSet } from '../../base/keys.ts'
import type { Config } from '../../config/schema.ts'
import { isSeen } from '../../gossip/quorum.ts'
import type { KnownMember } from '../../gossip/types.ts'
import type { NodeStatusInfo } from '../rpc.ts'

/**
 * Announced after the host ports of a node that accepts encrypted connections. Members of 0.2.0 take it for the port
 * of a host to which they never connect, and pass it on.
 */
export const ENCRYPTION_MARK = 0

type MemberPorts = Pick<KnownMember, 'id' | 'role' | 'state' | 'meta'>

/** Whether the node accepts encrypted connections. Undefined while it does not serve. */
export function encrypts({ meta: { hostPorts } }: Pick<KnownMember, 'meta'>): boolean | undefined {
  return hostPorts.length === 0 ? undefined : hostPorts.includes(ENCRYPTION_MARK)
}

function nodesBy(members: readonly MemberPorts[], encrypt: boolean): MemberPorts[] {
  return members.filter(
    (member) => member.role === 'node' && isSeen(member) && encrypts(member) === encrypt,
  )
}

/** The credentials with which a member connects to `members`. */
export function credentialsFor(
  { keys, encryption }: Pick<Config, 'keys' | 'encryption'>,
  members: readonly MemberPorts[],
): MemberCredentials {
  const requiresTls = encryption === 'required'
  const canAll = nodesBy(members, false).length === 0 && nodesBy(members, true).length > 0
  return tokenSet(keys, { encrypts: requiresTls || canAll, requiresTls })
}

export function linkKind(
  members: readonly Pick<KnownMember, 'host'>[],
  { tlsKey }: Pick<Tokens, 'tlsKey'>,
): NonNullable<NodeStatusInfo['links']> {
  if (members.every(({ host }) => isLoopback(host))) return 'local'
  return tlsKey === undefined ? 'plain' : 'encrypted'
}

/** A warning for operators, if members of an earlier release keep connections from being encrypted. */
export function plainLinkNotes(
  members: readonly (MemberPorts & Pick<KnownMember, 'host'>)[],
  tokens: Pick<Tokens, 'tlsKey'>,
): string[] {
  const ids = nodesBy(members, false).map(({ id }) => id)
  if (ids.length === 0 || linkKind(members, tokens) !== 'plain') return []
  return [
    `connections to other machines are not encrypted until these nodes are upgraded to this version of Aries: ${ids.join(', ')}`,
  ]
}
