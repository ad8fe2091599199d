import { randomInt } from 'node:crypto'
import { hashText } from '../base/rendezvous.ts'

/**
 * Request rates by key, in memory that all shards of a front share. The generic cell rate algorithm
 * (ITU-T I.371) needs one number per key for its token bucket. The table has a fixed size: when a client
 * floods it with new keys, the keys with the fullest buckets are evicted, which lose the least.
 */
const CELLS = 65_536
/** Cells for each key (set associativity). */
const SLOTS = 8
const FINGERPRINT_BYTES = CELLS * Int32Array.BYTES_PER_ELEMENT
const TIMES_BYTES = CELLS * BigInt64Array.BYTES_PER_ELEMENT
const SEEDS_BYTES = 2 * Int32Array.BYTES_PER_ELEMENT

export interface Rate {
  readonly requests: number
  readonly windowMs: number
  readonly burst: number
}

export interface LimitState {
  /** 0: the request is allowed. Otherwise, the milliseconds until one is. */
  readonly waitMs: number
  /** Milliseconds until `left` grows by one. */
  readonly moreMs: number
  /** Number of further requests that are allowed now. */
  readonly left: number
}

export class RateTable {
  readonly buffer: SharedArrayBuffer
  readonly #times: BigInt64Array
  readonly #fingerprints: Int32Array
  readonly #seeds: Int32Array
  readonly #nowUs: () => bigint

  /** `buffer`: that of another `RateTable` of the process, to share it; absent: a new one. */
  constructor(buffer?: SharedArrayBuffer, nowUs = microseconds) {
    this.buffer = buffer ?? new SharedArrayBuffer(TIMES_BYTES + FINGERPRINT_BYTES + SEEDS_BYTES)
    this.#times = new BigInt64Array(this.buffer, 0, CELLS)
    this.#fingerprints = new Int32Array(this.buffer, TIMES_BYTES, CELLS)
    this.#seeds = new Int32Array(this.buffer, TIMES_BYTES + FINGERPRINT_BYTES, 2)
    this.#nowUs = nowUs
    // Random seeds, so that clients cannot guess which keys share cells.
    if (buffer === undefined) for (const i of [0, 1]) this.#seeds[i] = randomInt(2 ** 31)
  }

  /** Checks one request of `key`. Refused requests do not count. */
  take(key: string, { requests, windowMs, burst }: Rate): LimitState {
    const nowUs = this.#nowUs()
    const stepUs = BigInt(Math.max(1, Math.round((windowMs * 1_000) / requests)))
    const slackUs = stepUs * BigInt(burst - 1)
    const cell = this.#cellOf(key, nowUs)
    for (;;) {
      const before = Atomics.load(this.#times, cell)
      // Time until the bucket is full again.
      let debtUs = before - nowUs
      if (debtUs < 0n) debtUs = 0n
      if (debtUs > slackUs) {
        const waitMs = Number(debtUs - slackUs) / 1_000
        return { waitMs, moreMs: waitMs, left: 0 }
      }
      const afterUs = debtUs + stepUs
      if (Atomics.compareExchange(this.#times, cell, before, nowUs + afterUs) === before) {
        const freeUs = slackUs + stepUs - afterUs
        const moreMs = Number(stepUs - (freeUs % stepUs)) / 1_000
        return { waitMs: 0, moreMs, left: Number(freeUs / stepUs) }
      }
    }
  }

  #cellOf(key: string, nowUs: bigint): number {
    const first = (hashText(key, this.#seeds[0]!) % (CELLS / SLOTS)) * SLOTS
    // 0 is an empty cell.
    const fingerprint = hashText(key, this.#seeds[1]!) | 1
    let oldest = first
    let oldestUs = Atomics.load(this.#times, first)
    for (let cell = first; cell < first + SLOTS; cell++) {
      if (Atomics.load(this.#fingerprints, cell) === fingerprint) return cell
      const atUs = Atomics.load(this.#times, cell)
      if (atUs >= oldestUs) continue
      oldest = cell
      oldestUs = atUs
    }
    Atomics.store(this.#fingerprints, oldest, fingerprint)
    Atomics.store(this.#times, oldest, nowUs)
    return oldest
  }
}

/** One clock for all threads of the process. */
function microseconds(): bigint {
  return process.hrtime.bigint() / 1_000n
}
