import type { AriesError } from '../../base/errors.ts'
import { limitError } from '../../base/limits.ts'
import type { RequestHead } from '../../route/request.ts'
import type { RouteMeter } from '../metrics/meters.ts'
import type { AttemptOutcome, Ticket } from '../plan/plan.ts'
import type { Recording } from '../plan/recording.ts'
import type { GatedRequest, LatencyGate } from './latency-gate.ts'

/** Segments with a digit are mostly ids. The names of parameters count, because `?wait=30` often makes a long poll. */
const VALUES = /\/[^/?\d]*\d[^/?]*|=[^&]*/g
const KIND_LENGTH_MAX = 100

/** Takes one request through the gate of its route. */
export class GateTicket implements Ticket, GatedRequest {
  readonly kind: string
  readonly key: string | undefined
  sinceMs = 0
  inFlight = 0
  readonly #gate: LatencyGate
  readonly #meter: RouteMeter
  readonly #head: RequestHead
  #decision: PromiseWithResolvers<AriesError | undefined> | undefined
  #waitsSinceMs: number | undefined
  /** When its last attempt began. */
  #attemptMs = 0

  constructor(gate: LatencyGate, meter: RouteMeter, head: RequestHead, key: string | undefined) {
    this.#gate = gate
    this.#meter = meter
    this.#head = head
    this.key = key
    this.kind = head.method + head.target.slice(0, KIND_LENGTH_MAX).replace(VALUES, '*')
  }

  get hasRoom(): boolean {
    return this.#gate.hasRoom
  }

  enter(recording: Recording | undefined): Promise<AriesError | undefined> {
    const { init, capacityPerSecond } = this.#gate
    recording?.aimsAt({ targetMs: init.targetMs, capacityPerSecond })
    this.#decision = Promise.withResolvers()
    const isAdmitted = this.#gate.enter(this)
    if (isAdmitted !== undefined) this.onDecided(isAdmitted)
    else {
      this.#waitsSinceMs = this.sinceMs
      this.#meter.queued()
      recording?.waits()
    }
    return this.#decision.promise
  }

  onDecided(isAdmitted: boolean): void {
    const waitedMs = this.#endWait()
    this.#decision!.resolve(isAdmitted ? undefined : this.#refusal(waitedMs))
  }

  onAttempt(): void {
    this.#attemptMs = performance.now()
  }

  onResponse({ status, waitedMs }: AttemptOutcome): void {
    const isBeforeBodyEnd = this.#head.hasBody && waitedMs === 0
    // Such responses may be quick however long the queue is.
    if (status >= 500 || status === 429 || isBeforeBodyEnd) this.#gate.leave(this, false)
    else {
      // The time of an upload is the client's.
      const endMs = this.#head.hasBody ? this.#attemptMs + waitedMs : performance.now()
      this.#gate.answered(this, endMs - this.sinceMs)
    }
  }

  onEnd(status: number): void {
    this.#endWait()
    this.#gate.leave(this, status === 499 || status === 504)
  }

  #endWait(): number {
    if (this.#waitsSinceMs === undefined) return 0
    const waitedMs = performance.now() - this.#waitsSinceMs
    this.#waitsSinceMs = undefined
    this.#meter.unqueued(waitedMs)
    return waitedMs
  }

  #refusal(waitedMs: number): AriesError {
    const { init, model, capacityPerSecond } = this.#gate
    const learned = `this shard gets ${capacityPerSecond.toFixed(1)} responses a second, each after ${Math.round(model.latencyMs)} ms`
    const message = `route ${this.#head.route!.name} is overloaded, and cannot respond within ${init.targetMs} ms: ${learned}; the request waited ${Math.round(waitedMs)} ms`
    this.#meter.refusedAsLate()
    return limitError('routes[].latencyTargetMs', 'ARIES_E_LATENCY_TARGET', message)
  }
}
