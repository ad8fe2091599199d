/** How quickly a deploy or a drain moves workers and requests: see docs/internals/processes.md#pacing. Pure. */
import type { LoadVector } from '../gossip/types.ts'
import { LOOP_FULL } from './limits.ts'

/** A move that has stalled its worker for longer has met queues. */
const STALL_MS_MAX = 50
const FACTORS = { late: 0.5, quick: 1.2 }
/** A window below 1 is the share of the time in which a single move runs. */
const SIZE_MIN = 1 / 8
const PAUSE_MS_MAX = 500
/** A longer move waits for a turn or copies a large state, and does not hold up the others. */
export const COUNTED_MS_MAX = 1_000
const MEAN_WEIGHT = 0.2
/** Two cores reach this when they are about 57 % in use. */
const BUSY_CPU_SHARE = 0.8
/** The share of new code in the requests grows by a factor in each step. */
export const SHARE_STEP = { ms: 250, busy: 1.08, calm: 1.5 }

/** Whether a node has little room. `load.cpu` includes the waits for a core, and `load.loop` is the mean of the hosts. */
export function isBusy({ cpu, cpuCapacity, loop }: LoadVector): boolean {
  return cpu >= BUSY_CPU_SHARE * cpuCapacity || loop >= LOOP_FULL
}

export interface MoveOutcome {
  readonly tookMs: number
  /** Infinity: the move has failed. */
  readonly stallMs: number
  /** Whether one of its nodes is busy. Otherwise the stall comes from the worker's own code, or from a distant store. */
  readonly isBusy: boolean
}

/** What remains of the change, and of its time. */
export interface Rest {
  readonly moves: number
  readonly ms: number
}

export function isLate({ stallMs, isBusy }: MoveOutcome): boolean {
  return isBusy && stallMs > STALL_MS_MAX
}

export class MoveWindow {
  readonly #max: number
  #size: number
  #moveMs = 0

  constructor(max: number, isBusy: boolean) {
    this.#max = max
    this.#size = isBusy ? 1 : max
  }

  add(move: MoveOutcome): void {
    const factor = isLate(move) ? FACTORS.late : FACTORS.quick
    this.#size = Math.min(this.#max, Math.max(SIZE_MIN, this.#size * factor))
    this.#moveMs += MEAN_WEIGHT * (Math.min(move.tookMs, COUNTED_MS_MAX) - this.#moveMs)
  }

  /** The moves at a time, and the pause after each. They are never too slow to end the rest in its time. */
  paceFor({ moves, ms }: Rest): { readonly moves: number; readonly pauseMs: number } {
    if (ms <= 0) return { moves: Number.POSITIVE_INFINITY, pauseMs: 0 }
    const size = Math.max(this.#size, (moves * this.#moveMs) / ms)
    if (size >= this.#max) return { moves: Number.POSITIVE_INFINITY, pauseMs: 0 }
    const pauseMs = Math.min(PAUSE_MS_MAX, this.#moveMs * Math.max(0, 1 / size - 1))
    return { moves: Math.max(1, Math.round(size)), pauseMs }
  }
}
