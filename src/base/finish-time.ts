/** When a wait for running work ends: the one rule of docs/reference/running-work.md, for nodes, hosts and fronts. */
import type { Clock } from './world.ts'

/** The default of `finishTimeoutMs`. */
export const FINISH_TIMEOUT_MS = 300_000
/** The same as for `finishTimeoutMs`. */
export const FINISH_TIMEOUT_MS_MAX = 86_400_000
/** A command repeats its order well within this time. Otherwise the command counts as ended. */
export const ORDER_LEASE_MS = 10_000
const DEADLINES_MAX = 256

/** What a command with `--finish-timeout` tells a member, again and again while the command runs. */
export interface DeadlineOrder {
  /** Identifies one run of a command. */
  readonly command: string
  /** The time from now until the deadline. */
  readonly leftMs: number
  /** The deadline is only for this worker, as `class/key`. */
  readonly worker?: string
  /** The command has ended, so waits that begin from now on are not bound. */
  readonly isOver?: boolean
}

interface Deadline {
  readonly atMs: number
  /** It binds the waits that have begun by this time. */
  readonly bindsUntilMs: number
  readonly isOver: boolean
  readonly worker: string | undefined
}

export class FinishTime {
  readonly #clock: Pick<Clock, 'nowMs'>
  readonly #settingMs: () => number
  readonly #deadlines = new Map<string, Deadline>()

  /** `settingMs` returns the current `finishTimeoutMs`. */
  constructor(clock: Pick<Clock, 'nowMs'>, settingMs: () => number) {
    this.#clock = clock
    this.#settingMs = settingMs
  }

  get settingMs(): number {
    return this.#settingMs()
  }

  /** No wait that begins now takes longer. */
  get longestMs(): number {
    const nowMs = this.#clock.nowMs()
    const leftMs = Array.from(this.#deadlines.values(), ({ atMs }) => Math.ceil(atMs - nowMs))
    return Math.max(this.#settingMs(), ...leftMs)
  }

  order({ command, leftMs, worker, isOver }: DeadlineOrder): void {
    const nowMs = this.#clock.nowMs()
    const known = this.#deadlines.get(command)
    // A repetition may arrive after the last order.
    if (known?.isOver) return
    this.#deadlines.set(command, {
      atMs: known?.atMs ?? nowMs + leftMs,
      bindsUntilMs: isOver ? nowMs : nowMs + ORDER_LEASE_MS,
      isOver: isOver === true,
      worker,
    })
    if (this.#deadlines.size > DEADLINES_MAX)
      this.#deadlines.delete(this.#deadlines.keys().next().value!)
  }

  /** The earliest deadline of the commands that ran at `sinceMs` or later. Undefined: none had the flag. */
  deadlineOf(sinceMs: number, worker?: string): number | undefined {
    let earliestMs: number | undefined
    for (const each of this.#deadlines.values()) {
      if (sinceMs > each.bindsUntilMs || (each.worker ?? worker) !== worker) continue
      earliestMs = Math.min(earliestMs ?? each.atMs, each.atMs)
    }
    return earliestMs
  }

  /** When a wait that began at `sinceMs` ends. Ask again while waiting, because a command or a changed setting moves the end. */
  endOf(sinceMs: number): number {
    return this.deadlineOf(sinceMs) ?? sinceMs + this.#settingMs()
  }
}
