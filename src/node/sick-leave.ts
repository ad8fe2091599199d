/** A node's part in finding out that it is sick, and in leaving service: see docs/internals/sick-members.md. */
import type { Clock } from '../base/world.ts'
import type { Config } from '../config/schema.ts'
import type { HostSamples } from '../host/control/child-ipc.ts'
import type { Patient, SickWatch } from '../member/sick-watch.ts'
import { MEMORY_FULL } from '../placement/limits.ts'
import { roomBelow } from '../placement/memory-limits.ts'
import type { Condition } from '../sickness/checkup.ts'
import { addCommitTimes, noCommitTimes } from '../sickness/commit-times.ts'
import { LATE_MS_MIN } from '../sickness/figures.ts'
import { isAway, USABLE_SHARE } from '../sickness/room.ts'
import { COMMITS, type Outcome } from '../sickness/sampler.ts'
import { COMPUTING_CORES_MIN } from '../sickness/starvation.ts'
import { ROUND_MS } from '../sickness/verdict.ts'
import type { Store } from '../store/store.ts'
import type { Admission } from './admission.ts'
import type { Drain } from './drain.ts'
import type { LoadReporter } from './load/load-reporter.ts'
import type { Lease } from './ownership/lease.ts'
import type { StoreHealth } from './ownership/store-health.ts'
import type { Placer } from './placement/placer.ts'
import type { HostProcess } from './processes/host-process.ts'
import type { Hosts } from './processes/hosts.ts'
import type { OpenWorkers } from './processes/open-workers.ts'
import type { Pools } from './processes/pools.ts'

/** An event loop is full if it is this busy. */
const FULL_LOOP_MIN = 0.95
/** It is busy for lack of CPU time if it waits for a core for this part of its busy time. */
const WAITING_SHARE = 0.5
/** The machine may have stood still if one of so many rounds came late, after this part of the time for which a host was busy. */
const STANDSTILL = { rounds: 6, gapMsMin: ROUND_MS + 50, busyShare: 0.75 }
/** The threads of tasks, or the cores of the machine, are full if they are this busy. */
const FULL_CORES_SHARE = 0.8
/** The requests that a known cause has delayed are all reported within this time. */
const EXCUSED_MS = 3_000
/** Workers that have stayed, or that an operator has moved here, are tried again after this time. */
const DRAIN_AGAIN_MS = 2_000

interface SickLeaveDeps {
  readonly watch: SickWatch
  readonly admission: Admission
  /** Moves workers, and leaves jobs alone. */
  readonly drain: Drain
  readonly hosts: Hosts
  readonly pools: Pools
  readonly open: OpenWorkers
  readonly placer: Placer
  readonly load: LoadReporter
  readonly lease: Lease
  readonly store: Store
  readonly storeHealth: StoreHealth
  readonly clock: Clock
}

interface SickLeaveInit {
  readonly node: string
  readonly config: () => Config
  /** Whether this node may run other code than its peers do. */
  readonly isChangingCode: () => boolean
  /** See `MemoryGuard.doubt`. */
  readonly memoryDoubt?: () => string | undefined
}

export class SickLeave implements Patient {
  /** Of all hosts since the start. */
  readonly commitTimes = noCommitTimes()
  readonly #deps: SickLeaveDeps
  readonly #init: SickLeaveInit
  #excusedUntilMs = 0
  /** When the last rounds ran, oldest first. */
  #roundsMs: readonly number[] = []
  /** When the last drain ended. Infinity: it still runs. */
  #drainedMs = Number.NEGATIVE_INFINITY
  /** The other nodes that take workers, and how many workers none of these took in the last drain. */
  #offer = { takers: '', stranded: 0 }
  #hasResigned = false
  #isShunned = false

  constructor(deps: SickLeaveDeps, init: SickLeaveInit) {
    this.#deps = deps
    this.#init = init
  }

  get isOut(): boolean {
    return this.#deps.watch.checkup.sickness === 'out'
  }

  onSamples(host: HostProcess, samples: HostSamples): void {
    const { outcomes, commits, doMostWorkersBlock, busyMs = 0 } = samples
    addCommitTimes(this.commitTimes, commits)
    this.#deps.watch.observe(outcomes)
    // The next renewal would show a slow store only after seconds, in which workers would move for balance.
    const waits = ({ kind, result }: Outcome): boolean => kind === COMMITS && result === 'open'
    if (outcomes.some(waits)) void this.#deps.storeHealth.test()
    const { stats } = host
    const waitShare = this.#deps.load.waitShareOf(host)
    const isFull = stats.loop >= FULL_LOOP_MIN
    // One long turn makes other work late without filling the loop.
    const hadLongTurn = busyMs >= LATE_MS_MIN && !this.#mayHaveStoodStill(busyMs)
    // The machine may be at fault if the loop waits for a core, or if all turns wait in synchronous calls, as for a disk.
    const isHeldByFew = waitShare < WAITING_SHARE * stats.loop && !doMostWorkersBlock
    const computes = isFull && stats.cpu >= COMPUTING_CORES_MIN
    if (computes || ((isFull || hadLongTurn) && isHeldByFew)) this.excuse()
  }

  /** Work is late or fails now for a reason that another machine would not cure, such as a worker that crashes its host. */
  excuse(): void {
    this.#excusedUntilMs = this.#deps.clock.nowMs() + EXCUSED_MS
  }

  condition(): Omit<Condition, 'release'> {
    const { admission, hosts, pools, load, storeHealth, clock } = this.#deps
    const { own, speed, stretch, usedCores } = load
    const cores = hosts.stats.cpu + pools.stats.cpu
    const isBlocked = hosts.serving.some(({ blocker }) => blocker !== undefined)
    const isFull = (used: number, of: number): boolean =>
      used >= COMPUTING_CORES_MIN && used >= FULL_CORES_SHARE * of
    const coresMax = (own?.cpuCapacity ?? 0) / speed
    const isBusy =
      isFull(usedCores, coresMax) ||
      isFull(pools.stats.cpu, this.#init.config().pool.threads ?? Number.POSITIVE_INFINITY)
    if (isBlocked || isBusy || this.#init.isChangingCode()) this.excuse()
    const spareCores = own
      ? Math.min(
          USABLE_SHARE * own.cpuCapacity - own.cpu / stretch,
          speed * (USABLE_SHARE * (own.loops ?? 1) - hosts.stats.cpu),
        )
      : 0
    return {
      isExcused: clock.nowMs() < this.#excusedUntilMs,
      mustStay: undefined,
      isDrained: admission.draining,
      lacksStore: storeHealth.state === 'away',
      usedCores,
      coresMax,
      doubt: this.#init.memoryDoubt?.(),
      movable: this.#movable(),
      workers: this.#deps.open.count,
      partners: () => hosts.workers.partners(),
      work: {
        cores: cores * speed,
        bytes: own?.classes.reduce((sum, each) => sum + each.workers * each.stateBytes, 0) ?? 0,
      },
      spare: {
        cores: Math.max(0, Math.round(100 * spareCores) / 100),
        bytes: own ? Math.max(0, Math.round(roomBelow(MEMORY_FULL, own))) : 0,
      },
    }
  }

  onRound(givesUp: boolean): void {
    const { admission, hosts, lease, placer, clock } = this.#deps
    const { checkup } = this.#deps.watch
    this.#roundsMs = [...this.#roundsMs.slice(-STANDSTILL.rounds), clock.nowMs()]
    admission.isSick = isAway(checkup.sickness)
    const isShunned =
      admission.isSick || checkup.doubtOf(this.#init.node, clock.nowMs()) !== undefined
    if (isShunned && !this.#isShunned) void hosts.claimNone()
    this.#isShunned = isShunned
    if (checkup.hasSuspectPeer(clock.nowMs())) void this.#deps.storeHealth.test()
    const takers = this.isOut
      ? placer
          .standbyHosts()
          .map(({ node }) => node)
          .join()
      : ''
    if (takers !== this.#offer.takers) this.#offer = { takers, stranded: 0 }
    if (!this.isOut) this.#hasResigned = false
    // The workers that come back are those that no other node takes, so a second time would only close them again.
    if (givesUp && !this.#hasResigned) {
      this.#hasResigned = true
      lease.resign('this node is sick, and its workers could not be moved away')
    }
    if (takers !== '') void this.#drainIfDue()
  }

  /** A host takes a stop of its machine for busy time. Such a stop delays the rounds of this process, too. */
  #mayHaveStoodStill(busyMs: number): boolean {
    const timesMs = [...this.#roundsMs, this.#deps.clock.nowMs()]
    const gapMs = Math.max(STANDSTILL.gapMsMin, STANDSTILL.busyShare * busyMs)
    return this.#roundsMs.some((atMs, i) => timesMs[i + 1]! - atMs >= gapMs)
  }

  async #drainIfDue(): Promise<void> {
    const { admission, drain, open, clock } = this.#deps
    const offer = this.#offer
    // Pinned workers stay for good, and each drain is logged.
    const pauseMs = (open.count > offer.stranded ? 1 : 30) * DRAIN_AGAIN_MS
    if (open.count === 0 || clock.nowMs() < this.#drainedMs + pauseMs) return
    this.#drainedMs = Number.POSITIVE_INFINITY
    const report = await drain.run(() => this.isOut && !admission.stopping).catch(() => undefined)
    offer.stranded = report?.left.filter(({ isOnlyHere }) => isOnlyHere).length ?? 0
    this.#drainedMs = offer === this.#offer ? clock.nowMs() : Number.NEGATIVE_INFINITY
  }

  probeOwn(): Promise<unknown> {
    const { store, lease } = this.#deps
    return store.commit(this.#init.node, lease.incarnation, [])
  }

  #movable(): number {
    const { open, placer } = this.#deps
    const others = placer.standbyHosts()
    let movable = 0
    for (const [name, workers] of open.classes) {
      const pin = this.#init.config().classes.get(name)?.pin
      if (others.some(({ node }) => pin?.includes(node) ?? true)) movable += workers
    }
    return Math.max(0, Math.min(movable, open.count - this.#offer.stranded))
  }
}
