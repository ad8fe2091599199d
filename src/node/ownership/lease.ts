import { AriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { machineMs } from '../../base/machine-clock.ts'
import { sleep, type TimerHandle, type World } from '../../base/world.ts'
import type { Incarnation, NodeRecord, Store } from '../../store/store.ts'
import { EVICTION_PING_MS } from './eviction-ping.ts'

/** How often an unavailable store is tried again. */
const RETRY_MS = 500
/**
 * The first of two processes with the same id ends when the other has replaced it this often. A single time may
 * come from a late registration of its own.
 */
const REPLACED_MAX = 2
/** For this many leases, a node remembers a renewal that was late or failed. */
const RECENT_LEASES = 12
/** A store that takes so long for a renewal is slow, although the lease is not in danger yet. */
const SLOW_RENEWAL_MS = 500
/** It counts as slow for so long afterwards. */
const STAYS_SLOW_MS = 5_000

interface LeaseEvents {
  /** The store gave this node an incarnation, under which it may own workers. */
  readonly onLeaseGranted: (incarnation: Incarnation) => void
  /** The lease was renewed or is new. It ends after `leftMs` without another renewal. */
  readonly onLeaseExtended: (leftMs: number) => void
  /** The lease expired without an answer of the store. `onLeaseResumed` or `onLeaseLost` follows. */
  readonly onLeasePaused: () => void
  /** The store has confirmed that the incarnation is still active, so no other node has taken its workers over. */
  readonly onLeaseResumed: () => void
  /** The incarnation is void, or was given up. */
  readonly onLeaseLost: (why: string) => void
  /** An operator has drained this node by force. It is about to register again, and must stay drained. */
  readonly onLeaseRevoked: () => void
  /** Another process with the id of this node started later: this one must end. */
  readonly onNodeReplaced: (error: AriesError) => void
}

/**
 * Keeps the node registered. A node that cannot renew stops serving when its lease expires, and goes on after the
 * next renewal. It registers again, under a higher incarnation, when it was evicted or has given up.
 */
export class Lease {
  readonly #deps: { readonly store: Store; readonly log: Logger; readonly world: World }
  readonly #init: { node: string; leaseMs: number }
  readonly #events: LeaseEvents
  #incarnation: Incarnation = 0
  #renewalTimer: TimerHandle | undefined
  #expiryTimer: TimerHandle | undefined
  #readTimer: TimerHandle | undefined
  /** When the current lease was requested. */
  #sinceMs = 0
  /** When the pending request to the store was sent; 0 when there is none. */
  #askedMs = 0
  #renewing: Promise<void> | undefined
  #unwatch: (() => void) | undefined
  #stopped = false
  #trouble: string | undefined
  #timesReplaced = 0
  #mustEvictAll = false
  /** The incarnation was given up while the hosts could still answer reads. */
  #hasResigned = false
  /** When the store last confirmed the lease, even if that came too late to extend it. */
  #answeredMs = 0
  /** When the first registration succeeded. */
  #startedMs: number | undefined
  /** When a renewal last failed or arrived late. */
  #lateMs = Number.NEGATIVE_INFINITY
  /** When the answer to a slow renewal last arrived. */
  #slowMs = Number.NEGATIVE_INFINITY
  /** When the lease expired. Undefined while it holds, and without an incarnation. */
  pausedSinceMs: number | undefined

  constructor(
    deps: { store: Store; log: Logger; world: World },
    init: { node: string; leaseMs: number },
    events: LeaseEvents,
  ) {
    this.#deps = deps
    this.#init = init
    this.#events = events
  }

  /** 0 while there is none. Checks the clock, because after a suspend the timers fire too late. */
  get incarnation(): Incarnation {
    return this.pausedSinceMs === undefined && this.ageMs < this.#init.leaseMs
      ? this.#incarnation
      : 0
  }

  /** Like `incarnation`, but also while the lease has expired and may be resumed. */
  get keptIncarnation(): Incarnation {
    return this.#incarnation
  }

  get isPaused(): boolean {
    return this.incarnation !== this.#incarnation
  }

  /** Time since the last confirmation by the store. */
  get ageMs(): number {
    return machineMs() - this.#sinceMs
  }

  /**
   * Whether all renewals have been in time for a whole lease. Nodes lose and find a store at slightly different
   * moments, so a valid lease alone does not show that another node's trouble is its own.
   */
  get isSteady(): boolean {
    if (this.#startedMs === undefined || this.#isLate) return false
    return machineMs() - Math.max(this.#startedMs, this.#lateMs) >= this.#init.leaseMs
  }

  /** Whether the pending renewal is slow, or a recent renewal was. */
  get isStoreSlow(): boolean {
    const nowMs = machineMs()
    const isWaiting = this.#askedMs !== 0 && nowMs - this.#askedMs > SLOW_RENEWAL_MS
    return isWaiting || nowMs - this.#slowMs < STAYS_SLOW_MS
  }

  get wasLateRecently(): boolean {
    return this.isStoreSlow || machineMs() - this.#lateMs < RECENT_LEASES * this.#init.leaseMs
  }

  /** Time since the last confirmation arrived. `ageMs` counts from its request. */
  get silentMs(): number {
    return machineMs() - this.#answeredMs
  }

  get leaseMs(): number {
    return this.#init.leaseMs
  }

  get #isLate(): boolean {
    return this.ageMs > this.#init.leaseMs / 2
  }

  /** Why the store cannot be used now. Undefined when it can. */
  get trouble(): string | undefined {
    if (this.#trouble !== undefined || this.#askedMs === 0) return this.#trouble
    const waitedMs = Math.round(machineMs() - this.#askedMs)
    return waitedMs > this.#init.leaseMs / 3 ? `no response for ${waitedMs} ms` : undefined
  }

  async start(): Promise<void> {
    await this.#register()
    this.#scheduleRenewal()
    // Without this, an evicted node would answer reads until its next renewal.
    this.#unwatch = this.#deps.store.watch(this.#init.node, () => void this.#renew())
  }

  /** A planned end: others may claim the workers that this node still owned. */
  async stop(): Promise<void> {
    this.#stopped = true
    this.pausedSinceMs = undefined
    this.#unwatch?.()
    this.#renewalTimer?.cancel()
    this.#expiryTimer?.cancel()
    this.#readTimer?.cancel()
    if (this.#incarnation === 0) return
    try {
      await this.#deps.store.leave(this.#init.node, this.#incarnation)
    } catch (error) {
      this.#deps.log.warn(
        { err: error },
        'could not deregister from the store; other nodes take over the workers of this node when its lease expires',
      )
    }
  }

  /** Asks the store now. True when the current incarnation still holds. */
  async confirm(): Promise<boolean> {
    const incarnation = this.#incarnation
    await this.#renew()
    return incarnation !== 0 && incarnation === this.#incarnation && this.#trouble === undefined
  }

  /**
   * The store lacks writes that it has confirmed, so workers in memory may be ahead of it. A new incarnation ends the
   * processes that hold them.
   */
  storeWentBack(): void {
    if (this.#stopped || this.#incarnation === 0) return
    this.#deps.log.error(
      { store: this.#deps.store.description },
      'the store has lost changes that it had confirmed, by a restore or a failover; all workers are opened again with the state that the store has now',
    )
    this.#mustEvictAll = true
    this.giveUp('the store has lost confirmed changes')
    // A renewal that is under way does not register.
    void Promise.resolve(this.#renewing).then(() => (this.#stopped ? undefined : this.#renew()))
  }

  /**
   * Makes the other nodes register anew, too. The store will give out the lost epochs a second time, and their standbys
   * could be taken for copies of the new ones. If this node is evicted already, another one has done that.
   */
  async #evictAll(): Promise<void> {
    const { store } = this.#deps
    const active = (await store.nodes()).filter(({ status }) => status === 'active')
    if (active.some(({ id }) => id === this.#init.node)) {
      await Promise.all(active.map(({ id, incarnation }) => store.evict(id, incarnation)))
    }
    this.#mustEvictAll = false
  }

  #scheduleRenewal(): void {
    if (this.#stopped) return
    const renewMs = this.#init.leaseMs / 3
    const afterMs =
      this.#trouble === undefined && this.ageMs < renewMs ? renewMs : Math.min(RETRY_MS, renewMs)
    this.#renewalTimer = this.#deps.world.clock.after(afterMs, () => {
      void this.#renew().finally(() => this.#scheduleRenewal())
    })
  }

  async #register(): Promise<void> {
    if (this.#mustEvictAll) await this.#evictAll()
    const askedMs = machineMs()
    const incarnation = await this.#deps.store.register(this.#init.node, this.#init.leaseMs)
    if (this.#stopped) return
    this.#incarnation = incarnation
    this.#renewed(askedMs)
    this.#trouble = undefined
    this.#deps.log.info({ incarnation }, 'registered in the store')
    this.#events.onLeaseGranted(incarnation)
  }

  /** Runs one renewal at a time: two that find the node evicted would register it twice. */
  #renew(): Promise<void> {
    this.#renewing ??= this.#renewOrRegister().finally(() => {
      this.#renewing = undefined
    })
    return this.#renewing
  }

  async #renewOrRegister(): Promise<void> {
    const askedMs = machineMs()
    const incarnation = this.#incarnation
    this.#askedMs = askedMs
    try {
      if (incarnation === 0) {
        await this.#registerAgain(await this.#ownRecord())
        return
      }
      const held = await this.#deps.store.renew(this.#init.node, incarnation, this.#init.leaseMs)
      // An incarnation that was given up meanwhile is not resumed: other nodes evict it without a ping.
      if (this.#stopped || this.#incarnation !== incarnation) return
      this.#trouble = undefined
      if (held) {
        this.#renewed(askedMs)
      } else {
        this.giveUp('this node was evicted, or drained by force')
        const record = await this.#ownRecord()
        if (!this.#isReplaced(incarnation, record)) await this.#registerAgain(record)
      }
    } catch (error) {
      const trouble = error instanceof Error ? error.message : String(error)
      const hint = 'this node cannot renew its lease; check the store and the network to it'
      if (trouble !== this.#trouble)
        this.#deps.log.error({ err: error, hint }, 'the store does not answer')
      this.#trouble = trouble
      this.#lateMs = machineMs()
    } finally {
      if (incarnation !== 0 && machineMs() - askedMs > SLOW_RENEWAL_MS) this.#slowMs = machineMs()
      this.#askedMs = 0
    }
  }

  async #ownRecord(): Promise<NodeRecord | undefined> {
    return (await this.#deps.store.nodes()).find(({ id }) => id === this.#init.node)
  }

  async #registerAgain(record: NodeRecord | undefined): Promise<void> {
    if (record?.isRevoked) this.#events.onLeaseRevoked()
    if (record?.isRevoked || this.#hasResigned) {
      this.#hasResigned = false
      // A new incarnation frees the workers of the old one. A host that is late may still hold its read lease.
      await sleep(this.#deps.world.clock, EVICTION_PING_MS)
    }
    if (!this.#stopped) await this.#register()
  }

  /** Only another process can create a new incarnation while this one holds its own. */
  #isReplaced(held: Incarnation, record: NodeRecord | undefined): boolean {
    const { node } = this.#init
    if (record === undefined || record.incarnation <= held) return false
    const { incarnation } = record
    const what = `another process has registered as node ${node} in ${this.#deps.store.description}`
    this.#deps.log.error({ incarnation }, what)
    if (++this.#timesReplaced < REPLACED_MAX) return false
    this.#stopped = true
    this.#events.onNodeReplaced(
      new AriesError(
        'ARIES_E_NODE_TWIN',
        `${what} and has replaced this process; give each node its own id`,
      ),
    )
    return true
  }

  /** Reports a renewal that other nodes see. One that was only read does not delay them in running its jobs. */
  #renewed(askedMs: number): void {
    this.#extend(askedMs)
    this.#events.onLeaseExtended(this.#leftMs(askedMs))
  }

  #leftMs(askedMs: number): number {
    return Math.max(0, askedMs + this.#init.leaseMs - machineMs())
  }

  /** The lease counts from its request. At its end it is paused, with or without an answer. */
  #extend(askedMs: number): void {
    this.#answeredMs = machineMs()
    // A late answer to a renewal must not shorten a lease that was read meanwhile.
    if (askedMs < this.#sinceMs) return
    if (this.#startedMs === undefined) this.#startedMs = machineMs()
    else if (this.#isLate) this.#lateMs = machineMs()
    this.#sinceMs = askedMs
    this.#expiryTimer?.cancel()
    this.#readTimer?.cancel()
    const leftMs = this.#leftMs(askedMs)
    if (this.#deps.store.holds) {
      this.#readTimer = this.#deps.world.clock.after(leftMs / 2, () => void this.#extendByReading())
    }
    this.#expiryTimer = this.#deps.world.clock.after(leftMs, () => this.#pause())
    if (this.pausedSinceMs === undefined || leftMs === 0) return
    this.pausedSinceMs = undefined
    this.#deps.log.info(
      { incarnation: this.#incarnation },
      'the lease is renewed: the paused workers serve again',
    )
    this.#events.onLeaseResumed()
  }

  #pause(): void {
    if (this.pausedSinceMs !== undefined) return
    this.pausedSinceMs = this.#deps.world.clock.nowMs()
    this.#deps.log.warn(
      'the lease expired without a response from the store: workers are paused until the store is back; check the store and the network to it',
    )
    this.#events.onLeasePaused()
  }

  /**
   * The renewal is late: another process may be writing so much that no other write gets through.
   * Then no node can have evicted this one either, which a read of the store confirms.
   */
  async #extendByReading(): Promise<void> {
    const askedMs = machineMs()
    if (await this.confirmByReading()) this.#extend(askedMs)
  }

  /** Like `confirm`, but it waits for no lock, and so misses an eviction that does. False if the store cannot tell. */
  async confirmByReading(): Promise<boolean> {
    const incarnation = this.#incarnation
    const holds = await this.#deps.store.holds?.(this.#init.node, incarnation).catch(() => false)
    // The incarnation may have ended meanwhile.
    return holds === true && !this.#stopped && this.#incarnation === incarnation
  }

  /** Gives up an incarnation that may still be valid, so that other nodes take its workers over. */
  resign(why: string): void {
    if (this.#stopped || this.#incarnation === 0) return
    this.#hasResigned = true
    this.giveUp(why)
  }

  /** Ends the incarnation for good, which closes all workers. */
  giveUp(why: string): void {
    this.pausedSinceMs = undefined
    this.#expiryTimer?.cancel()
    this.#readTimer?.cancel()
    const hint =
      'this node has lost its lease in the store; it closes its workers, and other nodes take them over'
    // Users alert on exactly this message, so the explanation is a field.
    this.#deps.log.warn({ incarnation: this.#incarnation, why, hint }, 'lost the incarnation')
    this.#incarnation = 0
    this.#events.onLeaseLost(why)
  }
}
