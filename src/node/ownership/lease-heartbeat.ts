import { machineMs } from '../../base/machine-clock.ts'
import { sleep, type TimerHandle, type World } from '../../base/world.ts'
import { isAlone } from '../../gossip/quorum.ts'
import type { Membership } from '../../gossip/types.ts'
import { READ_LEASE_INTERVAL_MS } from '../../host/worker/turns/read-lease.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { Lease } from './lease.ts'

/** A control loop that is delayed for longer than this may have been taken for dead. */
const PAUSED_MS = 300
/** How long after a pause an eviction may be under way, even if the store has just confirmed the lease. */
const DOUBT_MS = 2_000
/** The interval before the first host process of a node of `aries dev`. */
const IDLE_INTERVAL_MS = 500
/** Under `aries dev`, where most clusters are at rest. A beat that is late by 50 ms sends reads through the local store. */
const DEV_INTERVAL_MS = 250

interface LeaseHeartbeatDeps {
  readonly lease: Lease
  readonly hosts: Hosts
  readonly gossip: Pick<Membership, 'member' | 'members' | 'selfId'>
  readonly world: World
}

/** Confirms the node's incarnation to the hosts: see `src/host/worker/turns/read-lease.ts`. */
export class LeaseHeartbeat {
  readonly #deps: LeaseHeartbeatDeps
  readonly #usualMs: number
  #lastMs = 0
  #lastWallMs = 0
  #doubtUntilMs = 0
  #intervalMs = READ_LEASE_INTERVAL_MS
  #timer: TimerHandle | undefined
  #stopped = false

  constructor(deps: LeaseHeartbeatDeps, { isDev = false } = {}) {
    this.#deps = deps
    this.#usualMs = isDev ? DEV_INTERVAL_MS : READ_LEASE_INTERVAL_MS
  }

  start(): void {
    this.#lastMs = machineMs()
    this.#lastWallMs = this.#deps.world.clock.wallMs()
    void this.#beat()
  }

  /** An eviction may have waited for the store, too, and arrive just after the renewal. */
  onLeaseResumed(): void {
    this.#doubtUntilMs = machineMs() + DOUBT_MS
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }

  async #beat(): Promise<void> {
    await this.#renewReadLease()
    if (this.#stopped) return
    const isEarly = this.#deps.hosts.isOpen && this.#deps.hosts.current === undefined
    this.#intervalMs = isEarly ? IDLE_INTERVAL_MS : this.#usualMs
    this.#timer = this.#deps.world.clock.after(this.#intervalMs, () => void this.#beat())
  }

  async #renewReadLease(): Promise<void> {
    const nowMs = machineMs()
    // A paused virtual machine notices the pause when its wall clock is corrected.
    const wallMs = this.#deps.world.clock.wallMs()
    const elapsedMs = Math.max(nowMs - this.#lastMs, wallMs - this.#lastWallMs)
    // Other nodes may evict a node that has announced that it is late, although gossip still reaches it.
    const { gossip } = this.#deps
    const isLate = gossip.member(gossip.selfId)?.meta.isLate
    if (isLate || elapsedMs - this.#intervalMs + READ_LEASE_INTERVAL_MS > PAUSED_MS)
      this.#doubtUntilMs = nowMs + DOUBT_MS
    this.#lastMs = nowMs
    this.#lastWallMs = wallMs
    if (nowMs < this.#doubtUntilMs || this.#deps.lease.isPaused) {
      // The store reports an eviction early here. A positive answer does not end the doubt.
      await this.#confirm()
    } else if (this.#deps.lease.incarnation !== 0 && !isAlone(gossip, 'node')) {
      // When a node reaches no other node, they may consider it dead.
      this.#deps.hosts.renewReadLease(nowMs)
    }
  }

  /**
   * The doubt lasts for as long as an SQLite file is locked, because an eviction may wait for the same lock. Nobody can
   * evict the only node of a cluster, so that one keeps its hosts answering reads.
   */
  async #confirm(): Promise<void> {
    const { lease, hosts, world } = this.#deps
    const confirming = lease.confirm().then(() => true)
    do {
      const askedMs = machineMs()
      const mayRead = lease.isStoreSlow && this.#isOnlyNode && (await lease.confirmByReading())
      if (mayRead && !lease.isPaused) hosts.renewReadLease(askedMs)
    } while (!(await Promise.race([confirming, sleep(world.clock, READ_LEASE_INTERVAL_MS)])))
  }

  get #isOnlyNode(): boolean {
    const { gossip } = this.#deps
    return gossip.members().every(({ id, role }) => role !== 'node' || id === gossip.selfId)
  }
}
