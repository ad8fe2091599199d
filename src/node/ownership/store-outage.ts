/** Decides whether a node whose lease has expired keeps its paused workers: see ADR 55. */
import { sleep, type World } from '../../base/world.ts'
import { isSeen, votersOf } from '../../gossip/quorum.ts'
import type { Membership } from '../../gossip/types.ts'
import type { Peers } from '../../wire/peers.ts'
import { STORE_OUTAGE_MS_MAX } from '../../wire/repeating.ts'
import type { NodeStatusInfo, StoreReport } from '../../wire/rpc.ts'
import type { Lease } from './lease.ts'

const ROUND_PAUSE_MS = 1_000
/** Long, because a majority that answers too late closes all workers of this node. */
const PING_TIMEOUT_MS = 2_000
/** If the store has been slow for the reporting node, too, it must have been silent to this node for so many leases. */
const SILENT_LEASES = 4

/** Whether the report of another node shows that the trouble of this node with the store is its own. */
function showsStoreUp(
  { incarnation, isStoreUp, storeAgeMs, wasStoreSlow }: StoreReport,
  { leaseMs, silentMs }: Lease,
): boolean {
  if (incarnation === 0 || !isStoreUp) return false
  // A node with a longer lease may not have asked the store since the outage began.
  if (storeAgeMs > leaseMs / 2) return false
  // When the store is slow for all, some node has a few quick renewals by chance.
  return !wasStoreSlow || silentMs >= SILENT_LEASES * leaseMs
}

interface StoreOutageDeps {
  readonly lease: Lease
  readonly membership: Pick<Membership, 'members' | 'selfId'>
  readonly peers: Pick<Peers, 'call'>
  readonly world: World
  readonly isStopping: () => boolean
}

export class StoreOutage {
  readonly #deps: StoreOutageDeps

  constructor(deps: StoreOutageDeps) {
    this.#deps = deps
  }

  /** What this node tells others: only what its own renewals have shown. */
  get report(): StoreReport {
    const { incarnation, isSteady, ageMs, wasLateRecently } = this.#deps.lease
    return {
      incarnation,
      isStoreUp: isSteady,
      storeAgeMs: Math.round(ageMs),
      wasStoreSlow: wasLateRecently,
    }
  }

  get status(): NonNullable<NodeStatusInfo['storeOutage']> {
    const { lease } = this.#deps
    const ageMs = Math.round(lease.ageMs)
    if (lease.isPaused) return { ageMs, workers: 'paused' }
    return { ageMs, workers: lease.incarnation === 0 ? 'closed' : 'reading' }
  }

  /** Runs until the present pause ends. Gives the incarnation up when other nodes could serve its workers. */
  async watch(): Promise<void> {
    const { lease, world, isStopping } = this.#deps
    const sinceMs = lease.pausedSinceMs!
    const isPaused = (): boolean => lease.pausedSinceMs === sinceMs
    while (isPaused()) {
      const hasMajority = await this.#askOthers((node, report) => {
        if (!isPaused() || !showsStoreUp(report, lease)) return
        lease.giveUp(
          `the lease expired, and ${node} reports that the store is up; check the network from this node to the store`,
        )
      })
      if (!isPaused()) return
      if (!hasMajority)
        lease.giveUp('the lease expired, and neither the store nor most of the nodes answer')
      else if (isStopping()) lease.giveUp('the node is stopping, and cannot reach the store')
      else if (world.clock.nowMs() - sinceMs > STORE_OUTAGE_MS_MAX) {
        lease.giveUp('the store has been unreachable for too long')
      } else await sleep(world.clock, ROUND_PAUSE_MS)
    }
  }

  /** Whether more than half of the nodes answer. Half are not enough: the other half may evict them. */
  async #askOthers(onReport: (node: string, report: StoreReport) => void): Promise<boolean> {
    const { membership, peers } = this.#deps
    const answered = new Set([membership.selfId])
    const others = membership
      .members()
      .filter((member) => member.role === 'node' && isSeen(member) && !answered.has(member.id))
    await Promise.allSettled(
      others.map(async ({ id }) => {
        const answer = await peers.call(id, 'ping', {}, { timeoutMs: PING_TIMEOUT_MS })
        answered.add(id)
        onReport(id, answer)
      }),
    )
    const voters = votersOf(membership.members())
    return 2 * voters.filter(({ id }) => answered.has(id)).length > voters.length
  }
}
