/** The invariant of a latency target: without evidence that the servers are full, the gate is open. */
import assert from 'node:assert'
import type { LatencyGate } from '../../../src/front/overload/latency-gate.ts'

/** In so many of the longest round trips, the limit doubles: that of an open gate, and of any gate before servers with room. */
const OPEN_ROUNDS = 2.5
const CONGESTED_ROUNDS = 12

/** Watches one gate, and throws if it breaks the invariant. */
export class OpenGateCheck {
  /** The requests that the gate holds back. */
  waiting = 0
  readonly #gate: LatencyGate
  /** The longest time that a request of any gate has spent at the servers, and at least half the target. */
  #roundMs: number
  /** The lowest limit since the limit last doubled, or had a reason not to. */
  #limit = 0
  #sinceMs = 0
  #wasCongested = false

  constructor(gate: LatencyGate) {
    this.#gate = gate
    this.#roundMs = gate.targetMs / 2
  }

  onLeftServers(ms: number): void {
    this.#roundMs = Math.max(this.#roundMs, ms)
  }

  /** `hasOwnQueue`: requests have waited in the known queue of the refused request. */
  onRefused(hasOwnQueue: boolean): void {
    assert.ok(
      hasOwnQueue || this.#gate.model.judge.isFull,
      'a request was refused without evidence',
    )
  }

  /** Call it often. `hasQueue`: requests wait at some server, which the gate cannot see. */
  look(nowMs: number, hasQueue: boolean): void {
    const { judge } = this.#gate.model
    const { isCongested } = judge
    const hasReason =
      this.waiting === 0 || (isCongested && hasQueue) || isCongested !== this.#wasCongested
    this.#wasCongested = isCongested
    if (hasReason || judge.limit >= 2 * Math.floor(this.#limit)) {
      this.#limit = judge.limit
      this.#sinceMs = nowMs
    }
    this.#limit = Math.min(this.#limit, judge.limit)
    const rounds = (nowMs - this.#sinceMs) / this.#roundMs
    if (rounds > (isCongested ? CONGESTED_ROUNDS : OPEN_ROUNDS))
      assert.fail(
        `the limit has not doubled from ${this.#sinceMs} to ${nowMs} ms; congested: ${isCongested}`,
      )
  }
}
