/**
 * Holds the latency target of one route in one shard. The servers get as many requests as they finish in a part of the
 * target (Little's law), and further ones wait here. One that cannot wait longer is refused if the servers have a queue,
 * and is sent otherwise. Shards and fronts need not talk: they all see the same latency. See docs/internals/latency-target.md.
 */

import { RecentMap } from '../../base/recent-map.ts'
import type { Clock } from '../../base/world.ts'
import type { Priority } from '../../route/step.ts'
import { LatencyModel } from './latency-model.ts'

/** The part of the spare time that a request may spend in the queue of an overloaded server. The larger part wins it. */
const QUEUE_PARTS: Readonly<Record<Priority, number>> = { high: 0.5, normal: 0.35, low: 0.2 }
/** This part is added while nothing is refused. */
const BURST_PART = 0.25
/** The part of the spare time that a request may wait here during an overload. */
const WAIT_PART = 0.15
/** Added to each limit, so that those of shards and fronts converge, as the windows of TCP do. */
const FAIRNESS = 0.2
/** Kinds of requests that a gate remembers, and the requests of a kind that show whether they are long polls. */
const KINDS_MAX = 256
const KIND_SAMPLES = 4
/** Servers that need more than this part of the target without a queue cannot meet it under load. */
const REACHABLE_PART = 0.85
/** After so many clients in a row have left without a response, the servers work for nobody. */
const DESERTIONS = 8
const LATENCY_MS_MIN = 0.01

/** A request at the gate, which sets its fields. */
export interface GatedRequest {
  /** Requests of a kind have similar paths. */
  readonly kind: string
  /** What binds it to one worker or server. */
  readonly key: string | undefined
  /** When it began to wait, and then when it was sent. */
  sinceMs: number
  /** The requests in flight when it was sent, itself included. */
  inFlight: number
  /** Ends a wait. */
  onDecided(isAdmitted: boolean): void
}

export interface GateInit {
  readonly targetMs: number
  readonly priority: Priority
  /** The gates of the shard that have a higher priority. */
  readonly higher: () => readonly LatencyGate[]
}

export class LatencyGate {
  readonly model: LatencyModel
  readonly init: GateInit
  /** The responses a second in the last overload. 0: there was none. */
  capacityPerSecond = 0
  readonly #clock: Clock
  /** Both have the oldest first. */
  readonly #waiting = new Set<GatedRequest>()
  readonly #sent = new Set<GatedRequest>()
  readonly #byKey = new Map<string, number>()
  /** By kind: the share of requests that later ones have overtaken by far, such as long polls and slow uploads. */
  readonly #overtaken = new RecentMap<number>(KINDS_MAX)
  #isPolling = false
  #sentMs = Number.NEGATIVE_INFINITY
  #heardMs = Number.NEGATIVE_INFINITY
  #refusedMs = Number.NEGATIVE_INFINITY
  /** The last arrival, and the last one after a gap. */
  #arrivedMs = Number.NEGATIVE_INFINITY
  #waveMs = Number.NEGATIVE_INFINITY
  #desertions = 0
  /** Whether a route of a higher priority is about as slow, and so may wait in the same queue. */
  #isOutranked = false
  #rankedMs = Number.NEGATIVE_INFINITY
  /** When the latest request with a response was sent. */
  #answeredSinceMs = 0

  constructor(clock: Clock, init: GateInit) {
    this.#clock = clock
    this.init = init
    this.model = new LatencyModel(init.targetMs)
  }

  /** Whether it has just refused a request. */
  get isOverloaded(): boolean {
    return this.#clock.nowMs() - this.#refusedMs < this.#deadlineMs
  }

  /** Whether the servers have room for a retry or a hedge. */
  get hasRoom(): boolean {
    return this.#waiting.size === 0 && !this.#isSaturated
  }

  /** The requests that wait or are in flight. */
  get requests(): number {
    return this.#waiting.size + this.#sent.size
  }

  requestsOf(key: string): number {
    return this.#byKey.get(key) ?? 0
  }

  isIdleFor(ms: number): boolean {
    return this.requests === 0 && this.#clock.nowMs() - this.#sentMs > ms
  }

  /** The most requests in flight. Below 1, it is the part of the time in which there is one. */
  get limit(): number {
    return this.model.rate * this.#goalMs + FAIRNESS
  }

  /** Returns whether the request may be sent. Undefined: it waits, and `onDecided` follows unless it leaves. */
  enter(request: GatedRequest): boolean | undefined {
    const nowMs = this.#clock.nowMs()
    request.sinceMs = nowMs
    if (this.#isLongPoll(request)) return true
    if (!this.isOverloaded && this.isIdleFor(2 * this.#deadlineMs)) {
      this.#desertions = 0
      this.model.onIdle()
    }
    const isGap = nowMs - this.#arrivedMs > this.init.targetMs / 2
    if (isGap) this.#waveMs = nowMs
    this.#arrivedMs = nowMs
    this.model.onArrival(nowMs)
    const ahead = this.#waiting.size
    if (ahead === 0 && this.#isOpen(nowMs)) return this.#send(request, nowMs)
    // Before the first refusal, the rate is a rough estimate.
    const hopelessMs = this.isOverloaded ? this.#waitMs : 2 * this.#deadlineMs
    if (ahead > this.model.rate * hopelessMs && this.#isSaturated) return this.#refuse(nowMs)
    this.#add(this.#waiting, request)
    this.#poll()
    return undefined
  }

  /** The head of a response has arrived. `ms`: the time that the servers took for it. */
  answered(request: GatedRequest, ms: number): void {
    const { kind, sinceMs, inFlight } = request
    this.#answeredSinceMs = Math.max(this.#answeredSinceMs, sinceMs)
    if (this.#overtaken.get(kind) !== undefined) this.#classify(request)
    if (!this.#remove(this.#sent, request)) return
    for (const older of this.#sent) {
      if (!this.#isOvertaken(older)) break
      this.#remove(this.#sent, older)
      this.#classify(older)
    }
    this.#desertions = 0
    this.#heardMs = this.#clock.nowMs()
    this.#checkRank(this.#heardMs)
    const sample = { ms: Math.max(ms, LATENCY_MS_MIN), endMs: this.#heardMs, inFlight }
    if (!this.isOverloaded) this.model.addCalm(sample)
    else if (this.#isOutranked) this.model.addRecent(sample)
    else this.model.addOverloaded(sample, this.#goalMs)
    this.#advance()
  }

  /** The request has ended without a response. `hasGivenUp`: its client or a time limit ended the wait. */
  leave(request: GatedRequest, hasGivenUp: boolean): void {
    if (this.#remove(this.#waiting, request) || !this.#remove(this.#sent, request)) return
    const endMs = this.#clock.nowMs()
    const ms = endMs - request.sinceMs
    // A client that leaves much earlier or later does so for other reasons.
    if (hasGivenUp && ms > this.init.targetMs / 2 && ms < 2 * this.#deadlineMs) {
      this.#desertions++
      this.#heardMs = endMs
      this.model.addRecent({
        ms: Math.max(ms, this.model.latencyMs),
        endMs,
        inFlight: request.inFlight,
      })
    }
    this.#advance()
  }

  #isOvertaken({ sinceMs }: GatedRequest): boolean {
    return this.#answeredSinceMs - sinceMs > this.init.targetMs
  }

  #classify(request: GatedRequest): void {
    const share = this.#overtaken.get(request.kind) ?? 0
    const step = (Number(this.#isOvertaken(request)) - share) / KIND_SAMPLES
    this.#overtaken.set(request.kind, share + step)
  }

  #isLongPoll({ kind }: GatedRequest): boolean {
    return (this.#overtaken.get(kind) ?? 0) > 0.5
  }

  #checkRank(nowMs: number): void {
    if (nowMs - this.#rankedMs < this.init.targetMs / 10) return
    this.#rankedMs = nowMs
    const { latencyMs } = this.model
    this.#isOutranked = this.init
      .higher()
      .some((gate) => gate.requests > 0 && 2 * gate.model.latencyMs > latencyMs)
  }

  /** The target, unless the servers are too slow for it. They need a queue, too, to be used fully. */
  get #deadlineMs(): number {
    const { targetMs } = this.init
    const { baseMs } = this.model
    return baseMs < REACHABLE_PART * targetMs ? targetMs : 2 * baseMs
  }

  /** The latency that the limit aims at. */
  get #goalMs(): number {
    const { baseMs, latencyMs, showsQueue } = this.model
    const { isOverloaded } = this
    const part =
      QUEUE_PARTS[this.init.priority] + (isOverloaded || this.#isOutranked ? 0 : BURST_PART)
    const goalMs = baseMs + part * (this.#deadlineMs - baseMs)
    return isOverloaded || showsQueue || this.#isSaturated
      ? goalMs
      : Math.max(goalMs, 2 * latencyMs)
  }

  /** Whether more requests would only make a queue longer. */
  get #isSaturated(): boolean {
    const { baseMs, latencyMs, showsQueue } = this.model
    if (this.isOverloaded) return true
    const deadlineMs = this.#deadlineMs
    if (this.#clock.nowMs() - this.#heardMs > deadlineMs / 2) return false
    if (showsQueue && latencyMs > baseMs + QUEUE_PARTS.low * deadlineMs) return true
    if (this.#desertions >= DESERTIONS) return true
    // A route that begins with a surge has no base of its own to compare with.
    if (!this.#isOutranked || latencyMs <= deadlineMs / 2) return false
    return this.init.higher().some(({ model }) => model.showsQueue)
  }

  /** How long a request may wait here. */
  get #waitMs(): number {
    const { baseMs, latencyMs } = this.model
    if (this.isOverloaded) {
      // If requests come in waves, those that wait have to keep the servers busy until the next.
      const isWave = this.#clock.nowMs() - this.#waveMs < this.#deadlineMs
      return isWave
        ? this.#deadlineMs - Math.max(latencyMs, this.#goalMs)
        : WAIT_PART * (this.#deadlineMs - baseMs)
    }
    if (this.#isSaturated) return this.#deadlineMs - latencyMs
    return (this.init.targetMs - baseMs) / 2
  }

  #isOpen(nowMs: number): boolean {
    const { limit } = this
    // Only a response can show that those in flight are long polls.
    if (nowMs - this.#sentMs > this.init.targetMs) return true
    if (limit >= 1) return this.#sent.size + 1 <= limit
    return this.#sent.size === 0 && (nowMs - this.#sentMs) * limit >= this.model.latencyMs
  }

  #send(request: GatedRequest, nowMs: number): true {
    this.#add(this.#sent, request)
    const { size } = this.#sent
    const { limit } = this
    // The fraction of a limit counts, or a small one could never grow.
    request.inFlight = Math.abs(limit - size) < 1 ? limit : size
    request.sinceMs = nowMs
    this.#sentMs = nowMs
    return true
  }

  #refuse(nowMs: number): false {
    if (!this.isOverloaded) this.model.onOverload()
    this.#refusedMs = nowMs
    this.capacityPerSecond = 1_000 * this.model.rate
    return false
  }

  #advance(): void {
    const nowMs = this.#clock.nowMs()
    for (const request of this.#waiting) {
      const isDue = nowMs - request.sinceMs >= this.#waitMs
      if (!isDue && !this.#isOpen(nowMs)) return
      this.#remove(this.#waiting, request)
      const isRefused = isDue && this.#isSaturated
      request.onDecided(isRefused ? this.#refuse(nowMs) : this.#send(request, nowMs))
    }
  }

  #add(to: Set<GatedRequest>, request: GatedRequest): void {
    to.add(request)
    if (request.key !== undefined) this.#byKey.set(request.key, this.requestsOf(request.key) + 1)
  }

  #remove(from: Set<GatedRequest>, request: GatedRequest): boolean {
    const { key } = request
    if (!from.delete(request)) return false
    if (key === undefined) return true
    if (this.requestsOf(key) === 1) this.#byKey.delete(key)
    else this.#byKey.set(key, this.requestsOf(key) - 1)
    return true
  }

  #poll(): void {
    if (this.#isPolling) return
    this.#isPolling = true
    this.#clock.after(this.init.targetMs / 50, () => {
      this.#isPolling = false
      this.#advance()
      if (this.#waiting.size > 0) this.#poll()
    })
  }
}
