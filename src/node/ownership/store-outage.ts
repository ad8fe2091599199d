/** Decides whether a node whose lease has expired keeps its paused workers: see ADR 55. */
import { sleep, type World } from '../../base/world.ts'
import { isSeen, votersOf } from '../../gossip/quorum.ts'
import type { Membership } from '../../gossip/types.ts'
import type { Peers } from '../../wire/peers.ts'
import { STORE_OUTAGE_MS_MAX } from '../../wire/repeating.ts'
import type { NodeStatusInfo } from '../../wire/rpc.ts'
import type { Lease } from './lease.ts'

const ROUND_PAUSE_MS = 1_000
/** Long, because a majority that answers too late closes all workers of this node. */
const PING_TIMEOUT_MS = 2_000

interface StoreOutageDeps {
  readonly lease: Lease
  readonly membership: Pick<Membership, 'members' | 'selfId'>
  readonly peers: Pick<Peers, 'call'>
  readonly world: World
  readonly isStopping: () => boolean
}

export class StoreOutage {
  readonly #deps: StoreOutageDeps
  #isUpElsewhere = false

  constructor(deps: StoreOutageDeps) {
    this.#deps = deps
  }

  /** What this node tells others. It passes on what it has heard, because they may not reach the node with the store. */
  get isStoreUp(): boolean {
    return this.#isUpElsewhere || this.#deps.lease.isSteady
  }

  get status(): NonNullable<NodeStatusInfo['storeOutage']> {
    const { lease } = this.#deps
    const ageMs = Math.round(lease.ageMs)
    if (lease.isPaused) return { ageMs, workers: 'paused' }
    return { ageMs, workers: lease.incarnation === 0 ? 'closed' : 'reading' }
  }

  onLeaseGranted(): void {
    this.#isUpElsewhere = false
  }

  /** Runs until the present pause ends. Gives the incarnation up when other nodes could serve its workers. */
  async watch(): Promise<void> {
    const { lease, world, isStopping } = this.#deps
    const sinceMs = lease.pausedSinceMs!
    const isPaused = (): boolean => lease.pausedSinceMs === sinceMs
    while (isPaused()) {
      const hasMajority = await this.#askOthers((node) => {
        if (!isPaused()) return
        this.#isUpElsewhere = true
        lease.giveUp(`the lease expired, and ${node} reports that the store is up`)
      })
      if (!isPaused()) return
      if (!hasMajority) lease.giveUp('the lease expired, and most nodes do not answer either')
      else if (isStopping()) lease.giveUp('the node stops without the store')
      else if (world.clock.nowMs() - sinceMs > STORE_OUTAGE_MS_MAX) {
        lease.giveUp('the store has been away for too long')
      } else await sleep(world.clock, ROUND_PAUSE_MS)
    }
  }

  /** Whether more than half of the nodes answer. Half are not enough: the other half may evict them. */
  async #askOthers(onStoreUp: (node: string) => void): Promise<boolean> {
    const { membership, peers } = this.#deps
    const answered = new Set([membership.selfId])
    const others = membership
      .members()
      .filter((member) => member.role === 'node' && isSeen(member) && !answered.has(member.id))
    await Promise.allSettled(
      others.map(async ({ id }) => {
        const answer = await peers.call(id, 'ping', {}, { timeoutMs: PING_TIMEOUT_MS })
        answered.add(id)
        if (answer.isStoreUp ?? answer.incarnation !== 0) onStoreUp(id)
      }),
    )
    const voters = votersOf(membership.members())
    return 2 * voters.filter(({ id }) => answered.has(id)).length > voters.length
  }
}
