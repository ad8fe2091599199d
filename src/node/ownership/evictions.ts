import type { Logger } from '../../base/log.ts'
import { sleep, type World } from '../../base/world.ts'
import { isSeen } from '../../gossip/quorum.ts'
import type { KnownMember, MemberState, Membership } from '../../gossip/types.ts'
import type { OwnerRecord, Store } from '../../store/store.ts'
import type { Peers } from '../../wire/peers.ts'
import { EVICTION_PING_MS, EvictionPing } from './eviction-ping.ts'
import type { FailoverTimes } from './failover-times.ts'
import type { Lease } from './lease.ts'
import { noTarget } from './search.ts'

interface EvictionsDeps {
  readonly store: Store
  readonly membership: Membership
  readonly peers: Peers
  readonly log: Logger
  readonly world: World
  readonly times: FailoverTimes
}

/** The last incarnation that a node announced. */
interface AnnouncedIncarnation {
  readonly boot: number
  readonly incarnation: number
  /** When the same process announced that it has none. Infinity: it has not. */
  readonly releasedMs: number
}

export interface EvictionsInit {
  readonly node: string
  /** Holds the incarnation of this node, 0 while it may own no workers. */
  readonly lease: Pick<Lease, 'incarnation'>
  /** This node evicted `node`: the rest of its workers needs new owners. */
  readonly onNodeEvicted: (node: string) => void
}

/** Ends the incarnations of dead nodes in the store, after a last ping, so that others may claim their workers. */
export class Evictions {
  readonly #deps: EvictionsDeps
  readonly #init: EvictionsInit
  readonly #ping: EvictionPing
  /** When gossip began to suspect a node. */
  readonly #suspectedMs = new Map<string, number>()
  readonly #evicting = new Map<string, Promise<boolean>>()
  readonly #announced = new Map<string, AnnouncedIncarnation>()
  /** The last incarnation of each node that this node has ended in the store. */
  readonly #evictedIncarnations = new Map<string, number>()

  constructor(deps: EvictionsDeps, init: EvictionsInit) {
    this.#deps = deps
    this.#init = init
    this.#ping = new EvictionPing(deps)
  }

  /** Handles a state change from gossip. A suspected node is pinged now; the answer counts later. */
  stateChanged(node: string, state: MemberState): void {
    if (state === 'alive') {
      this.#suspectedMs.delete(node)
      this.#ping.forget(node)
    }
    if (state !== 'suspect') return
    this.#suspectedMs.set(node, this.#deps.world.clock.nowMs())
    void this.#ping.hasAnswered(node)
  }

  /** Handles what a node announces. One that has lost the store says so to all, also by way of the fronts. */
  incarnationAnnounced({
    id,
    boot,
    state,
    meta,
  }: Pick<KnownMember, 'id' | 'boot' | 'state' | 'meta'>): void {
    const { incarnation } = meta
    const known = this.#announced.get(id)
    if (state === 'left') this.#announced.delete(id)
    else if (incarnation !== 0) {
      this.#announced.set(id, { boot, incarnation, releasedMs: Number.POSITIVE_INFINITY })
    } else if (known?.releasedMs === Number.POSITIVE_INFINITY) {
      // A process that has just started does not speak for another one that may still serve.
      if (known.boot !== boot) this.#announced.delete(id)
      else this.#announced.set(id, { ...known, releasedMs: this.#deps.world.clock.nowMs() })
    }
  }

  /** Whether the node has given up that incarnation, and its hosts have had time to learn of it. */
  #hasReleased({ node, incarnation }: Pick<OwnerRecord, 'node' | 'incarnation'>): boolean {
    const announced = this.#announced.get(node)
    if (announced === undefined || incarnation > announced.incarnation) return false
    return this.#deps.world.clock.nowMs() - announced.releasedMs >= EVICTION_PING_MS
  }

  /** Whether this node has already ended the incarnation in the store. */
  hasEvicted(node: string, incarnation: number): boolean {
    return this.#evictedIncarnations.get(node) === incarnation
  }

  /** True when the owner is dead; it is evicted then. False while it may still be serving. */
  async hasDied(owner: Pick<OwnerRecord, 'node' | 'incarnation'>): Promise<boolean> {
    const { node, incarnation } = owner
    if (this.#hasReleased(owner)) {
      await this.evict(node, incarnation, 'a node that has lost the store')
      return true
    }
    if (this.#isSeen(node)) return false
    if (this.#deps.membership.member(node)) {
      if (await this.#ping.hasAnswered(node)) return false
      // Gossip reached the node meanwhile, although that ping did not.
      if (this.#isSeen(node)) return false
    }
    await this.evict(node, incarnation)
    return true
  }

  #isSeen(node: string): boolean {
    const member = this.#deps.membership.member(node)
    return member !== undefined && isSeen(member)
  }

  /** Evicts a node that has just given up its incarnation, when its hosts have had time to learn of it. */
  async evictResigned(node: string): Promise<void> {
    const { incarnation } = this.#announced.get(node) ?? { incarnation: 0 }
    await sleep(this.#deps.world.clock, EVICTION_PING_MS + 1)
    const isDue = this.#hasReleased({ node, incarnation })
    // Its next incarnation may have ended that one already, and left the workers without an owner, too.
    if (!isDue || !(await this.evict(node, incarnation, 'a sick node'))) {
      this.#init.onNodeEvicted(node)
    }
  }

  /** Evicts a node that gossip reports as unreachable, unless it still answers. */
  async evictUnreachable(node: string): Promise<void> {
    const member = this.#deps.membership.member(node)
    if (!member || (await this.#ping.hasAnswered(member.id))) return
    // The node may have come back meanwhile, under a new incarnation.
    const { state, meta } = this.#deps.membership.member(node) ?? member
    if (state !== 'unreachable') return
    // First the incarnation that gossip knows, then one that the node may have registered since.
    if (meta.incarnation !== 0) await this.evict(node, meta.incarnation)
    const record = (await this.#deps.store.nodes()).find((n) => n.id === node)
    if (record?.status === 'active') await this.evict(node, record.incarnation)
  }

  /**
   * Ends a dead node's incarnation in the store, unless this node's own one is over: it may be the one that is cut off.
   * `what` describes the node in the log. False: the incarnation had ended already.
   */
  evict(node: string, incarnation: number, what = 'a dead node'): Promise<boolean> {
    const name = `${node} ${incarnation}`
    return this.#evicting.getOrInsertComputed(name, () =>
      this.#evict(node, incarnation, what).finally(() => this.#evicting.delete(name)),
    )
  }

  async #evict(node: string, incarnation: number, what: string): Promise<boolean> {
    const by = { node: this.#init.node, incarnation: this.#init.lease.incarnation }
    if (by.incarnation === 0) throw noTarget('this node is not registered in the store')
    const { nowMs } = this.#deps.world.clock
    const askedMs = nowMs()
    const did = await this.#deps.store.evict(node, incarnation, by)
    this.#evictedIncarnations.set(node, incarnation)
    if (!did) return false
    const detectMs = askedMs - (this.#suspectedMs.get(node) ?? askedMs)
    const evictMs = nowMs() - askedMs
    this.#deps.times.add('detect', detectMs)
    this.#deps.times.add('evict', evictMs)
    const hint =
      'other nodes take over the workers of that node; check whether it runs, and can reach the store'
    this.#deps.log.warn({ node, incarnation, detectMs, evictMs, hint }, `evicted ${what}`)
    this.#init.onNodeEvicted(node)
    return true
  }
}
