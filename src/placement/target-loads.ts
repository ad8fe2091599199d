/**
 * The requests that each target has, as far as one shard knows: its own, those of the other shards of its front, and
 * those of other senders if the target reports them (`aries-load`). Arrays by slot avoid allocations.
 */

/** Reported requests of other fronts fade to half in this many latencies. */
const FADE_LATENCIES = 20
/** They count with this part in a cost. Many have ended by the next choice, and all fronts act on the same report. */
const OTHERS_PART = 0.5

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
  /** The configured `capacity`; 0: none. Requests do not queue at such a target, and its cost is how full it is. */
  readonly capacities: Int32Array
  readonly #front: FrontCounts | undefined
  /** Requests of all shards in flight, by cell. */
  readonly totals: Int32Array
  /** The cell of each slot in `totals`. */
  readonly cells: Int32Array
  /** Reported requests of other fronts, the time of the report, and the time in which they fade to half. */
  readonly #others: Float64Array
  readonly #reportedMs: Float64Array
  readonly #fadeMs: Float64Array

  /** `front`: undefined if it has only this shard. */
  constructor(capacity: number, front?: FrontCounts) {
    this.inFlight = new Int32Array(capacity)
    this.threads = new Int32Array(capacity)
    this.capacities = new Int32Array(capacity)
    this.#front = front
    this.totals = front?.totals ?? this.inFlight
    this.cells = Int32Array.from(this.inFlight.keys())
    this.#others = new Float64Array(capacity)
    this.#reportedMs = new Float64Array(capacity)
    this.#fadeMs = new Float64Array(capacity)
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
    const others = this.#others[slot]!
    if (others === 0) return this.ofFront(slot)
    const age = (nowMs - this.#reportedMs[slot]!) / this.#fadeMs[slot]!
    return this.ofFront(slot) + (othersPart * others) / (1 + age)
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
    this.#reportedMs[slot] = nowMs
    this.#fadeMs[slot] = FADE_LATENCIES * latencyMs
  }

  /** The cost of a request if the target then has `requests`. Beyond its reported threads, it grows with the square. */
  queueCost(slot: number, requests: number): number {
    if (this.capacities[slot]! > 0) return requests / this.capacities[slot]!
    const threads = this.threads[slot]!
    return threads === 0 || requests <= threads ? requests : (requests * requests) / threads
  }
}

/** How much longer a request takes among `requests`: their number to the power of 0.75, since some run in parallel. */
export function queueFactor(requests: number): number {
  return Math.sqrt(requests * Math.sqrt(requests))
}
