import { CPU_STRETCH_MAX } from '../../src/placement/limits.ts'

/** As in `CpuWait`. */
const WAITED_MS = 1_500
/** The processes of a node that wait when its event loop does. */
const HELD_UP = 2

/** Cores that nodes share with each other and with other programs. */
export class SimMachine {
  readonly cores: number
  readonly speed: number
  readonly shares = new Set<CpuShare>()
  /** Threads of other programs that are always busy, and their memory. */
  otherCpu = 0
  otherBytes = 0

  constructor(cores: number, speed = 1) {
    this.cores = cores
    this.speed = speed
  }

  /** The threads that run or wait for a core, in the mean. */
  get threads(): number {
    let threads = this.otherCpu
    for (const share of this.shares) threads += share.busy
    return threads
  }
}

/** What the event loop of one node gets of a machine, and what the node reads about it. */
export class CpuShare {
  readonly machine: SimMachine
  /** The limit of its container, in cores. */
  readonly quota: number | undefined
  /** In the last interval: the cores that it used, and the fraction of the time in which it ran or waited to run. */
  used = 0
  busy = 0
  #waitingMs = 0
  #mean = { used: 0, busy: 0 }

  constructor(machine: SimMachine, quota?: number) {
    this.machine = machine
    this.quota = quota
    machine.shares.add(this)
  }

  get cores(): number {
    return this.quota ?? this.machine.cores
  }

  /** The part of a core that it gets while it has work. */
  get available(): number {
    return Math.min(this.#besideOthers, this.quota ?? 1)
  }

  /** How many times longer work takes because it waits for a core, as `LoadReporter` finds it. */
  get stretch(): number {
    const { threads, cores } = this.machine
    if (this.quota === undefined) return 1 + Math.min(1, threads / cores) ** 3
    const { used, busy } = this.#mean
    return used === 0 ? 1 : Math.min(CPU_STRETCH_MAX, 1 + HELD_UP * (busy / used - 1))
  }

  /** The cores in use that the node reads: those of its container, or of the whole machine. */
  get reading(): number {
    if (this.quota !== undefined) return this.used
    let used = this.machine.otherCpu
    for (const share of this.machine.shares) used += share.used
    return Math.min(this.machine.cores, used)
  }

  /** Does as much as it can of `workMs` and of earlier work. What has waited for two seconds is refused. */
  run(workMs: number, elapsedMs: number): void {
    const { available } = this
    const wantedMs = this.#waitingMs + workMs
    const doneMs = Math.min(wantedMs, available * elapsedMs)
    this.#waitingMs = Math.min(wantedMs - doneMs, available * 2_000)
    this.used = doneMs / elapsedMs
    // A quota holds a process up more often the more of it is used.
    const unlimited = this.used / this.#besideOthers
    const limited = this.used / available
    this.busy = unlimited + (limited - unlimited) * limited ** 2
    const weight = 1 - Math.exp(-elapsedMs / WAITED_MS)
    this.#mean.used += (this.used - this.#mean.used) * weight
    this.#mean.busy += (this.busy - this.#mean.busy) * weight
  }

  get #besideOthers(): number {
    const { cores, threads } = this.machine
    return Math.min(1, cores / (1 + threads - this.busy))
  }
}
