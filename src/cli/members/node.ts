import type { NodeEntry } from '../../config/schema.ts'
import { runNode } from '../../node/run-node.ts'
import { type MemberOptions, runMember } from './member.ts'
import { type AddressOptions, joiningEntry, ownAddressOf } from './own-address.ts'

interface NodeOptions extends MemberOptions, AddressOptions {
  /** `advertise` of a node that is not in the map. */
  readonly join?: string
  readonly speed?: string
}

/** `aries node --id ID`: resolves with the exit code when the node has ended. */
export async function node(options: NodeOptions): Promise<number> {
  const own = ownAddressOf(options)
  const joining = await joiningOf(options)
  return runMember('node', options, (run) => runNode({ ...run, own, joining }))
}

async function joiningOf(options: NodeOptions): Promise<NodeEntry | undefined> {
  const { id, join, advertise, bind, ports, speed = '1' } = options
  const host = join ?? (ports === undefined ? undefined : advertise)
  if (host === undefined) return undefined
  const member = { id, host, speed: Number(speed), ...(bind && { bind }) }
  return joiningEntry(member, ports, ['gossip', 'data', 'admin'])
}
