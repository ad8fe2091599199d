// Imported, because the global `performance` is looked up at each use.
import { performance } from 'node:perf_hooks'
import { ArraySet } from '../base/array-set.ts'

/**
 * The time, cached while one read is processed. Forwarding a small request needs it nine times
 * within two reads, and each call costs as much as matching a route.
 */
let readMs = 0

/** `cachedNowMs` stays constant until `take` returns. */
export function withCachedTime<This, Read, Result>(
  take: (this: This, read: Read) => Result,
  on: This,
  read: Read,
): Result {
  readMs = performance.now()
  try {
    return take.call(on, read)
  } finally {
    readMs = 0
  }
}

export function cachedNowMs(): number {
  return readMs === 0 ? performance.now() : readMs
}

let second = 0
let value = ''
let line = ''

/** The `Date` header line, which a response must have (RFC 9110 §6.6.1). */
export function dateLine(): string {
  const now = Math.trunc(Date.now() / 1_000)
  if (now !== second) {
    second = now
    value = new Date(now * 1_000).toUTCString()
    line = `date: ${value}\r\n`
  }
  return line
}

export function date(): string {
  dateLine()
  return value
}

/** Resolution of the timeouts for clients. */
const TICK_MS = 100

export const NEVER = Number.POSITIVE_INFINITY

export interface Timed {
  /** In the time of `Deadlines.nowMs`; `NEVER` for none. */
  deadlineMs: number
  /** Called after the deadline. Must set a new deadline or remove itself. */
  expired(): void
}

/**
 * One interval for all timeouts, so that setting one is a single assignment. The clock stops while
 * the event loop is blocked, so that a pause of the process does not expire every connection at
 * once, and while nothing has a timeout.
 */
export class Deadlines {
  nowMs = 0
  readonly #tickMs: number
  readonly #timed = new ArraySet<Timed>('deadlines')
  #interval: NodeJS.Timeout | undefined
  #lastMs = 0

  /** `tickMs`: resolution of the timeouts. */
  constructor(tickMs = TICK_MS) {
    this.#tickMs = tickMs
  }

  add(timed: Timed): void {
    this.#timed.add(timed)
    if (this.#interval !== undefined) return
    this.#lastMs = performance.now()
    this.#interval = setInterval(() => this.#tick(), this.#tickMs)
    this.#interval.unref()
  }

  delete(timed: Timed): void {
    this.#timed.delete(timed)
  }

  /** A deadline that expires at least `ms` and at most `ms` plus two ticks from now. */
  after(ms: number): number {
    return this.nowMs + ms + this.#tickMs
  }

  stop(): void {
    clearInterval(this.#interval)
  }

  #tick(): void {
    if (this.#timed.size === 0) {
      clearInterval(this.#interval)
      this.#interval = undefined
      return
    }
    const lastMs = this.#lastMs
    this.#lastMs = performance.now()
    this.nowMs += countedMs(this.#lastMs - lastMs, this.#tickMs)
    for (const timed of this.#timed) {
      if (timed.deadlineMs <= this.nowMs) timed.expired()
    }
  }
}

/**
 * Calls `expired` after `ms` in which the event loop was not blocked, so responses that arrived
 * during a block are read first. Returns a function that cancels it.
 */
export function afterRunning(ms: number, expired: () => void): () => void {
  let leftMs = ms
  let lastMs = performance.now()
  const interval = setInterval(() => {
    const nowMs = performance.now()
    leftMs -= countedMs(nowMs - lastMs, TICK_MS)
    lastMs = nowMs
    if (leftMs > 0) return
    clearInterval(interval)
    expired()
  }, TICK_MS)
  return () => clearInterval(interval)
}

/**
 * Much more than a tick between two ticks means that the process was blocked, and does not count.
 */
function countedMs(ms: number, tickMs: number): number {
  return Math.min(ms, 2 * tickMs)
}
