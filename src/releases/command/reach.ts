/** Finds the members of a cluster, and asks each for its state. */
import { setTimeout as sleep } from 'node:timers/promises'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { isTunnelled } from '../../wire/admin-connector.ts'
import { type MemberState, type Peer, StepClient } from '../shared/steps.ts'

const STATE_MS = 10_000
/** Gossip needs some seconds to notice that a member has died. */
const NOTICE_MS_MAX = 15_000
const RETRY_MS = 500

export interface Reached extends Peer {
  readonly client: StepClient
  /** At the beginning of the command. */
  readonly state: MemberState
}

export interface Unreached extends Peer {
  readonly error: AriesError
}

export interface Found {
  readonly name: string
  /** Fronts first. */
  readonly members: readonly Reached[]
  readonly unreached: readonly Unreached[]
}

/**
 * What the command does about a member of a cluster with a store that does not answer, although gossip calls it alive.
 * `ask-again`: until it answers, or gossip has noticed its death.
 */
export type Patience = 'ask-once' | 'ask-briefly' | 'ask-again'

export async function findMembers(
  admin: string,
  keys: readonly string[],
  patience: Patience,
): Promise<Found> {
  if (keys.length === 0 && !isTunnelled()) {
    const how = 'set ARIES_CLUSTER_KEY, or run the command as a user who can read the key'
    throw new AriesError('ARIES_E_UNAUTHORIZED', `releases need the key of the cluster: ${how}`)
  }
  const stateOf = (peer: Peer | { address: string }, isBrief = false): Promise<MemberState> => {
    const client = new StepClient(peer, keys, isBrief ? 'brief' : 'usual')
    return client.call('state', {}, STATE_MS).finally(() => client.close())
  }
  const first = await stateOf({ address: admin }).catch((error: AriesError) => {
    throw error.code === 'ARIES_E_RELEASE_REFUSED' ? named(admin, error) : error
  })
  const isAwayNow = async ({ id }: Peer): Promise<boolean> =>
    (await stateOf({ address: admin })).members.find((each) => each.id === id)?.isAway ?? true
  const known = new Set<string>()
  const members: Reached[] = []
  const unreached: Unreached[] = []
  const reach = async (peer: Peer, endMs: number): Promise<void> => {
    try {
      const state = await stateOf(peer, peer.isAway || (first.hasStore && patience !== 'ask-once'))
      members.push({ ...peer, client: new StepClient(peer, keys), state })
    } catch (thrown) {
      const error = toAriesError(thrown)
      const mayHaveDied = first.hasStore && error.code === 'ARIES_E_ADMIN_UNREACHABLE'
      const isAway = peer.isAway || (mayHaveDied && (await isAwayNow(peer)))
      if (mayHaveDied && !isAway && patience === 'ask-again' && performance.now() < endMs)
        await sleep(RETRY_MS).then(() => reach(peer, endMs))
      else unreached.push({ ...peer, isAway, error })
    }
  }
  const reachAll = (peers: readonly Peer[]): Promise<unknown> => {
    const fresh = peers.filter(({ id }) => !known.has(id))
    for (const { id } of fresh) known.add(id)
    return Promise.all(fresh.map((peer) => reach(peer, performance.now() + NOTICE_MS_MAX)))
  }
  // The address that has worked may be that of a tunnel.
  await reachAll(
    first.members.map((peer) => (peer.id === first.id ? { ...peer, address: admin } : peer)),
  )
  // Only a member that runs knows of those that have joined, and which are away.
  const running = members.find(({ state }) => !state.isWaiting)?.state.members ?? []
  if (first.isWaiting) await reachAll(running)
  const isAway = (peer: Peer): boolean =>
    first.isWaiting && running.length > 0
      ? (running.find(({ id }) => id === peer.id)?.isAway ?? true)
      : peer.isAway
  return {
    name: first.cluster,
    members: members.sort((a, b) => a.role.localeCompare(b.role) || (a.id < b.id ? -1 : 1)),
    unreached: unreached.map((peer) => ({ ...peer, isAway: isAway(peer) })),
  }
}

export function named(member: string, { code, message }: AriesError): AriesError {
  return new AriesError(code, `${member}: ${message}`)
}
