/**
 * The requests that each target has, as far as one shard knows: its own, those of the other shards of its front, and
 * those of other senders if the target reports them (`aries-load`). Arrays by slot avoid allocations.
 */

/** Reported requests of other fronts fade to half in this many latencies. */
const FADE_LATENCIES = 20
/** They count with this part in a cost. Many have ended by the next choice, and all fronts act on the same report. */
const OTHERS_PART = 0.5
/** New ones take their threads, though. There the mean of so many reports stands for the other part. */
const REPORTS_KEPT = 20
/** A request that finds no free thread costs at least so many rounds, so a free thread of a slightly slower target wins. */
const WAITING_ROUNDS_MIN = 1.5

/** Requests in flight from all shards of a front. */
export interface FrontCounts {
  /** By cell. */
  readonly totals: Int32Array
  add(cell: number, requests: number): void
}

export class TargetLoads {
  /** Requests of this shard in flight. */
  readonly inFlight: Int32Array
  /** Reported number of requests that the target serves at a time; 0: not reported. */
  readonly threads: Int32Array
  readonly #front: FrontCounts | undefined
  /** Requests of all shards in flight, by cell. */
  readonly totals: Int32Array
  /** The cell of each slot in `totals`. */
  readonly cells: Int32Array
  /** Reported requests of other fronts, the time of the report, and the time in which they fade to half. */
  readonly #others: Float64Array
  readonly #reportedMs: Float64Array
  readonly #fadeMs: Float64Array
  /** Mean of the latest `#others`. */
  readonly #usualOthers: Float32Array

  /** `front`: undefined if it has only this shard. */
  constructor(capacity: number, front?: FrontCounts) {
    this.inFlight = new Int32Array(capacity)
    this.threads = new Int32Array(capacity)
    this.#front = front
    this.totals = front?.totals ?? this.inFlight
    this.cells = Int32Array.from(this.inFlight.keys())
    this.#others = new Float64Array(capacity)
    this.#reportedMs = new Float64Array(capacity)
    this.#fadeMs = new Float64Array(capacity)
    this.#usualOthers = new Float32Array(capacity)
  }

  /** Sets the cell in which all shards count the target. By default it has the number of the slot. */
  setCell(slot: number, cell: number): void {
    this.#front?.add(this.cells[slot]!, -this.inFlight[slot]!)
    this.#front?.add(cell, this.inFlight[slot]!)
    if (this.#front !== undefined) this.cells[slot] = cell
  }

  forget(slot: number): void {
    this.threads[slot] = 0
    this.#others[slot] = 0
    this.#usualOthers[slot] = 0
  }

  /** Changes the requests of this shard in flight. */
  add(slot: number, requests: number): void {
    this.inFlight[slot]! += requests
    this.#front?.add(this.cells[slot]!, requests)
  }

  /** Requests in flight from all shards. */
  ofFront(slot: number): number {
    return this.totals[this.cells[slot]!]!
  }

  /** Estimated requests in flight from all senders. `othersPart`: how much those of other fronts count. */
  requests(slot: number, nowMs: number, othersPart = OTHERS_PART): number {
    return this.ofFront(slot) + this.#faded(slot, othersPart * this.#others[slot]!, nowMs)
  }

  /** The target reported its requests, and how many it serves at a time. `latencyMs`: the usual one. */
  reported(
    slot: number,
    requests: number,
    threads: number,
    latencyMs: number,
    nowMs: number,
  ): void {
    this.threads[slot] = threads
    this.#others[slot] = Math.max(0, requests - this.ofFront(slot))
    this.#usualOthers[slot]! += (this.#others[slot]! - this.#usualOthers[slot]!) / REPORTS_KEPT
    this.#reportedMs[slot] = nowMs
    this.#fadeMs[slot] = FADE_LATENCIES * latencyMs
  }

  /**
   * How much longer a request takes if the target then has `requests`. It may serve one at a time or thousands, so the
   * factor is between theirs. Free threads do not settle that: its requests may all wait for one database.
   */
  queueFactor(slot: number, requests: number, nowMs: number): number {
    return fourthRoot(requests * requests * requests * this.#rounds(slot, requests, nowMs))
  }

  /**
   * The cost of a request if the target then has `requests`, as a multiple of its latency without a queue. It grows
   * faster than `queueFactor`, because a request that waits also delays the next, and the length of a wait is the
   * least certain.
   */
  queueCost(slot: number, requests: number, nowMs: number): number {
    let rounds = this.#rounds(slot, requests, nowMs)
    if (rounds > 1) rounds = Math.max(WAITING_ROUNDS_MIN, rounds)
    return requests * fourthRoot(requests * rounds * rounds * rounds)
  }

  /** Requests for each reported thread, at least 1. */
  #rounds(slot: number, requests: number, nowMs: number): number {
    const threads = this.threads[slot]!
    if (threads === 0) return 1
    const uncounted = this.#faded(slot, (1 - OTHERS_PART) * this.#usualOthers[slot]!, nowMs)
    return Math.max(1, (requests + uncounted) / threads)
  }

  /** What is left of `requests` of other fronts at the age of the last report. */
  #faded(slot: number, requests: number, nowMs: number): number {
    if (requests === 0) return 0
    return requests / (1 + (nowMs - this.#reportedMs[slot]!) / this.#fadeMs[slot]!)
  }
}

function fourthRoot(value: number): number {
  return Math.sqrt(Math.sqrt(value))
}
