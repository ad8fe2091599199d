/** What a host keeps of sleeping workers, which it still owns: some numbers, and small states. */

import { Packr } from 'msgpackr'
import type { Clock } from '../../base/world.ts'
import { wakeMs } from './alarms/alarm-book.ts'
import { DueQueue } from './alarms/due-queue.ts'
import type { LoadedState, OpenWorker } from './open-worker.ts'
import type { Trouble } from './turns/meter.ts'

/** Obsolete checks and alarms are removed when they outnumber the valid ones by this many. */
const STALE_MIN = 64

interface SleepWatchDeps {
  readonly clock: Clock
  /** The worker with this name, if it is awake. */
  readonly awake: (name: string) => OpenWorker | undefined
  /** The worker has been idle for its `sleepAfterMs`. */
  readonly fallAsleep: (worker: OpenWorker) => void
}

/** Finds workers that have been idle for the `sleepAfterMs` of their class. */
export class SleepWatch {
  readonly #deps: SleepWatchDeps
  readonly #checks: DueQueue<string>
  /** When each worker is checked next. Each has one valid check. */
  readonly #dueMs = new Map<string, number>()

  constructor(deps: SleepWatchDeps) {
    this.#deps = deps
    this.#checks = new DueQueue(deps, {
      nowMs: deps.clock.nowMs,
      due: (name, dueMs) => this.#check(name, dueMs),
    })
  }

  /** The worker is awake now, or its options have changed. */
  watch({ name, sleepAfterMs }: OpenWorker): void {
    if (sleepAfterMs > 0) this.#schedule(name, this.#deps.clock.nowMs() + sleepAfterMs)
  }

  /** The worker is not awake here any more. */
  forget(name: string): void {
    this.#dueMs.delete(name)
    if (this.#checks.size > 2 * this.#dueMs.size + STALE_MIN) {
      this.#checks.prune((each, dueMs) => this.#dueMs.get(each) === dueMs)
    }
  }

  stop(): void {
    this.#checks.clear()
  }

  #schedule(name: string, dueMs: number): void {
    const before = this.#dueMs.get(name)
    if (before !== undefined && before <= dueMs) return
    this.#dueMs.set(name, dueMs)
    this.#checks.add(dueMs, name)
  }

  #check(name: string, dueMs: number): void {
    // An earlier check has replaced this one.
    if (this.#dueMs.get(name) !== dueMs) return
    this.#dueMs.delete(name)
    const worker = this.#deps.awake(name)
    if (!worker || worker.sleepAfterMs === 0) return
    const nowMs = this.#deps.clock.nowMs()
    const sinceMs = worker.isIdle ? worker.turnEndedMs : nowMs
    const nextMs = sinceMs + worker.sleepAfterMs
    // Also for a worker that is about to fall asleep, because new mail may keep it awake.
    this.#schedule(name, nextMs > nowMs ? nextMs : nowMs + worker.sleepAfterMs)
    if (nextMs <= nowMs) this.#deps.fallAsleep(worker)
  }
}

/** Larger states are dropped. Waking such a worker reads the state from the store again. */
const PACKED_BYTES_MAX = 1_024

const packr = new Packr({ useRecords: false })

export interface Sleeper extends Pick<LoadedState, 'epoch' | 'seq' | 'version'> {
  readonly name: string
  readonly stateBytes: number
  readonly sections: number
  readonly openedMs: number
  /** See `WorkerMeter`. It may fall asleep before its host has reported that. */
  readonly broughtBytes: number
  readonly trouble: Trouble | undefined
  readonly isVacant: boolean
  /** False: it needs its host for its clients, or counts on its node for `perNodeMax` or `spread`. */
  readonly isReleasable: boolean
  /** Its packed sections, one character per byte: a string takes half the memory of a buffer. */
  readonly packed: string | undefined
  /** When its alarm is due, wall clock. Undefined: it has none. */
  readonly dueMs: number | undefined
}

/** The data to keep for a worker. Everything must be committed. */
export function sleeperOf(worker: OpenWorker): Sleeper {
  const { name, epoch, seq, version, state, meter, isVacant, config } = worker
  const { sections } = state
  // Sections that are built from a file are larger than those in the store.
  const isSmall = state.bytes <= PACKED_BYTES_MAX && state.source === undefined
  return {
    name,
    epoch,
    seq,
    version,
    stateBytes: state.bytes,
    sections: sections.size,
    openedMs: meter.openedMs,
    broughtBytes: Math.round(meter.broughtBytes),
    trouble: meter.trouble,
    isVacant,
    isReleasable: worker.sessions.size === 0 && config.perNodeMax === undefined && !config.spread,
    packed: isSmall ? packr.pack([...sections]).toString('latin1') : undefined,
    dueMs: wakeMs((section) => sections.get(section)),
  }
}

/** The worker's state, if it was kept. */
export function stateOf(sleeper: Sleeper): LoadedState | undefined {
  const { epoch, seq, version, packed } = sleeper
  if (packed === undefined) return undefined
  const sections = packr.unpack(Buffer.from(packed, 'latin1')) as [string, Uint8Array][]
  return {
    epoch,
    seq,
    version,
    // Exact copies, because the unpacked values are views of one buffer.
    sections: sections.map(([name, value]) => [name, new Uint8Array(value)] as const),
  }
}

export class Sleepers {
  readonly #asleep = new Map<string, Sleeper>()
  readonly #releasable = new Set<Sleeper>()
  readonly #alarms: DueQueue<Sleeper>
  #alarmCount = 0

  /** `ring` is called when the alarm of a sleeping worker is due. */
  constructor(deps: { clock: Clock }, init: { ring: (name: string) => void }) {
    this.#alarms = new DueQueue(deps, {
      nowMs: deps.clock.wallMs,
      due: (sleeper) => {
        if (this.#isAsleep(sleeper)) init.ring(sleeper.name)
      },
    })
  }

  get size(): number {
    return this.#asleep.size
  }

  /** Those that have slept longest come first. */
  get releasable(): ReadonlySet<Sleeper> {
    return this.#releasable
  }

  get(name: string): Sleeper | undefined {
    return this.#asleep.get(name)
  }

  add(sleeper: Sleeper): void {
    this.delete(sleeper.name)
    this.#asleep.set(sleeper.name, sleeper)
    if (sleeper.isReleasable) this.#releasable.add(sleeper)
    if (sleeper.dueMs === undefined) return
    this.#alarmCount++
    this.#alarms.add(sleeper.dueMs, sleeper)
    if (this.#alarms.size > 2 * this.#alarmCount + STALE_MIN) {
      this.#alarms.prune((one) => this.#isAsleep(one))
    }
  }

  delete(name: string): boolean {
    const sleeper = this.#asleep.get(name)
    if (!sleeper) return false
    if (sleeper.dueMs !== undefined) this.#alarmCount--
    this.#releasable.delete(sleeper)
    return this.#asleep.delete(name)
  }

  /** Waking the worker for its alarm failed. Tries again at `dueMs`. */
  postpone(name: string, dueMs: number): void {
    const sleeper = this.#asleep.get(name)
    if (sleeper) this.#alarms.add(dueMs, sleeper)
  }

  names(): string[] {
    return [...this.#asleep.keys()]
  }

  /** Alarms no longer ring. */
  stop(): void {
    this.#alarms.clear()
  }

  #isAsleep(sleeper: Sleeper): boolean {
    return this.#asleep.get(sleeper.name) === sleeper
  }
}
