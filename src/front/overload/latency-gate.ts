/**
 * Holds a latency target for some servers. They get as many requests as they finish in a part of the target. Further ones wait
 * here, in the order of their priority and their client's weight. They are refused only if the servers have a queue, and the
 * one here has not drained for some time. See docs/internals/latency-target.md.
 */

import type { Clock } from '../../base/world.ts'
import { PRIORITIES } from '../../route/step.ts'
import { CLASSES, ClientWeights, HEAVY, type KnownClient } from './client-weights.ts'
import { Floods } from './floods.ts'
import { type GatedRequest, GateEntry } from './gate-entry.ts'
import { GateQueue } from './gate-queue.ts'
import { LatencyModel, type LearnedModel, LONG_TARGETS, PERIODS_MAX } from './latency-model.ts'
import type { Kind } from './request-kinds.ts'

/** A few kinds fill the gate when they have so many requests each, on average. */
const FILLING_REQUESTS_PER_KIND = 4

/** What a gate hands to its successor. */
export interface LearnedGate {
  readonly model: LearnedModel
  readonly clients: ReadonlyMap<string, KnownClient>
}

function rankOf({ request, clientClass }: GateEntry): number {
  return PRIORITIES.indexOf(request.priority) * CLASSES + clientClass
}

export class LatencyGate {
  readonly model: LatencyModel
  readonly targetMs: number
  readonly #clock: Clock
  readonly #bornMs: number
  readonly #floods: Floods
  readonly #clients = new ClientWeights()
  /** By rank: the priority, and then the class of the client. */
  readonly #queues = Array.from({ length: PRIORITIES.length * CLASSES }, () => new GateQueue())
  #waiting = 0
  /** The requests that wait or are in flight, and their kinds. */
  #requests = 0
  readonly #kinds = new Set<Kind>()
  #periodEndMs = 0
  #isPolling = false

  constructor(clock: Clock, targetMs: number) {
    this.#clock = clock
    this.#bornMs = clock.nowMs()
    this.targetMs = targetMs
    this.#floods = new Floods(targetMs)
    this.model = new LatencyModel(targetMs)
  }

  get requests(): number {
    return this.#requests
  }

  /** So many requests may be in flight without asking. */
  get allowance(): number {
    return this.#waiting > 0 ? 0 : this.model.allowance
  }

  /** Whether the servers have a queue, and one here has not drained for some time. */
  get isOverloaded(): boolean {
    return this.model.judge.isFull && this.#queues.some(({ isOverloaded }) => isOverloaded)
  }

  get learned(): LearnedGate {
    return structuredClone({ model: this.model.learned, clients: this.#clients.known })
  }

  assume({ model, clients }: LearnedGate): void {
    this.model.assume(model)
    for (const [client, known] of clients) this.#clients.known.set(client, known)
  }

  /** `wasSent`: it has not asked, see `allowance`. Unless it is refused, `answered` or `leave` must follow. */
  enter(request: GatedRequest, wasSent = false): GateEntry {
    const { model } = this
    const nowMs = this.#clock.nowMs()
    this.#advance(nowMs)
    model.judge.onRequest()
    const kind = model.kinds.begin(request)
    const ageTargets = (nowMs - this.#bornMs) / this.targetMs
    kind.demand.onRequest(ageTargets, model.judge.isCongested)
    const clientClass = this.#clients.classOf(request.client)
    const entry = new GateEntry(request, kind, clientClass, this.#capped(kind.baseMs))
    entry.sinceMs = nowMs
    this.#floods.onRequest(entry, ageTargets, model.judge.isCongested)
    // If a few kinds fill the gate, one request of each other kind tries whether it meets their queue.
    const isProbe =
      (kind.requests === 0 && FILLING_REQUESTS_PER_KIND * this.#kinds.size <= this.#requests) ||
      model.inFlight.areAllAbandoned
    this.#count(entry, 1)
    const isExempt = this.#isExempt(entry, nowMs)
    const isFirst = this.#waiting === 0 && model.hasRoom(clientClass, nowMs)
    const queue = this.#queueOf(entry)
    if (wasSent || isExempt || isProbe || isFirst) {
      this.#send(entry, nowMs, isExempt)
      if (!wasSent) request.onDecided(true, entry)
    } else if (this.#refuses(rankOf(entry)) && queue.size > model.recent.rate * this.#spareMs) {
      this.#floods.onHeld(entry, nowMs)
      queue.onRefused()
      this.#refuse(entry)
    } else {
      queue.fresh.add(entry)
      this.#waiting++
      this.#sendWaiting(nowMs)
      this.#poll()
    }
    return entry
  }

  /** The head of a response has arrived. `ms`: the time that the servers took for it. */
  answered(entry: GateEntry, ms: number): void {
    if (entry.state !== 'sent') return
    const nowMs = this.#clock.nowMs()
    this.#clients.charge(
      entry.request.client,
      this.#capped(this.model.onResponse(entry, ms, nowMs)),
    )
    this.#floods.onResponse(entry, this.model.inFlight.oldest)
    this.#end(entry)
    this.#sendWaiting(nowMs)
  }

  /** The request has passed the gate, and has waited a further target for a free slot. */
  queued(entry: GateEntry): void {
    if (this.model.inFlight.all.has(entry)) this.model.judge.onQueued(this.#clock.nowMs())
  }

  /** The request has ended without a response that tells a latency. `hasGivenUp`: its client or a time limit ended the wait. */
  leave(entry: GateEntry, hasGivenUp: boolean): void {
    const { inFlight } = this.model
    if (entry.state === 'over') return
    if (entry.state === 'waiting') this.#dequeue(entry)
    else {
      entry.spentMs = this.#clock.nowMs() - entry.sinceMs
      if (hasGivenUp && inFlight.all.has(entry)) {
        inFlight.abandoned.add(entry)
        this.#queueOf(entry).onAbandoned()
      } else inFlight.delete(entry)
      this.#clients.charge(entry.request.client, entry.expectedMs)
    }
    this.#end(entry)
    this.#sendWaiting(this.#clock.nowMs())
  }

  /** The time that is left for waiting here. */
  get #spareMs(): number {
    return this.model.recent.deadlineMs - this.model.recent.goalMs
  }

  /** A long poll takes little of the servers' time. */
  #capped(workMs: number): number {
    return Math.min(workMs, LONG_TARGETS * this.targetMs)
  }

  #queueOf(entry: GateEntry): GateQueue {
    return this.#queues[rankOf(entry)]!
  }

  /** A heavy client drifts between neighbouring classes. In each, it would otherwise begin a new burst, and wait for seconds. */
  #refuses(rank: number): boolean {
    const mayHaveDrifted = rank % CLASSES >= HEAVY && rank % CLASSES < CLASSES - 1
    const isOverloaded =
      this.#queues[rank]!.isOverloaded || (mayHaveDrifted && this.#queues[rank + 1]!.isOverloaded)
    return isOverloaded && this.model.judge.isFull
  }

  /** Whether the request passes the limit. What a flood has shown of its servers is no evidence against slow pages elsewhere. */
  #isExempt(entry: GateEntry, nowMs: number): boolean {
    const { model } = this
    if (model.isExempt(entry)) return true
    if (!this.#floods.isBystander(entry, nowMs, model)) return false
    const higherRanks = PRIORITIES.indexOf(entry.request.priority) * CLASSES
    return !this.#queues.some(({ size }, rank) => rank < higherRanks && size > 0)
  }

  #sendWaiting(nowMs: number): void {
    for (let rank = 0; this.#waiting > 0 && rank < this.#queues.length; rank++) {
      const queue = this.#queues[rank]!
      while (queue.size > 0 && this.model.hasRoom(rank % CLASSES, nowMs))
        this.#admit(queue.take(), nowMs)
      if (queue.size > 0) return
    }
  }

  #admit(entry: GateEntry, nowMs: number, isExempt = false): void {
    this.#dequeue(entry)
    this.#send(entry, nowMs, isExempt)
    entry.request.onDecided(true, entry)
  }

  #dequeue(entry: GateEntry): void {
    this.#queueOf(entry).delete(entry)
    this.#waiting--
    this.#floods.onHeld(entry, this.#clock.nowMs())
  }

  #send(entry: GateEntry, nowMs: number, isExempt: boolean): void {
    entry.state = 'sent'
    entry.sinceMs = nowMs
    this.model.onSent(entry, isExempt)
  }

  #refuse(entry: GateEntry): void {
    this.#end(entry)
    entry.request.onDecided(false, entry)
  }

  #end(entry: GateEntry): void {
    if (entry.state === 'sent') entry.kind.inFlight--
    entry.state = 'over'
    this.model.kinds.end(entry.request)
    this.#count(entry, -1)
  }

  #count({ kind, request, expectedMs }: GateEntry, change: 1 | -1): void {
    kind.requests += change
    if (kind.requests > 0) this.#kinds.add(kind)
    else this.#kinds.delete(kind)
    this.#requests += change
    this.#clients.countOpen(request.client, change, expectedMs)
  }

  /** A period lasts about one deadline. All fronts begin theirs together. */
  #advance(nowMs: number): void {
    const { model, targetMs } = this
    this.#clients.age(nowMs)
    model.advance(nowMs, this.#waiting)
    if (nowMs < this.#periodEndMs) return
    const periodMs = targetMs * 2 ** Math.round(Math.log2(model.recent.deadlineMs / targetMs))
    const wallMs = this.#clock.wallMs()
    this.#periodEndMs = nowMs + periodMs - (wallMs % periodMs)
    const drains = this.#queues.reduce((sum, { surplus }) => sum + surplus, 0) > 0
    // A trial asks whether the servers are still full. Its cut makes requests late, which counts only against heavy clients.
    const isInDoubt = model.judge.isFull && model.judge.isCutting
    for (const [rank, queue] of this.#queues.entries())
      if (!isInDoubt || rank % CLASSES >= HEAVY) queue.endPeriod(drains || !model.judge.isCongested)
    if (this.#waiting > 0 && Math.floor(wallMs / periodMs) % PERIODS_MAX === 0)
      model.judge.renew(nowMs)
  }

  #expire(rank: number, nowMs: number): void {
    const { model } = this
    const queue = this.#queues[rank]!
    const spareMs = this.#spareMs
    for (const entry of queue.fresh) {
      if (nowMs - entry.sinceMs < spareMs / 2) break
      if (this.#isExempt(entry, nowMs)) this.#admit(entry, nowMs, true)
      else queue.markLate(entry)
    }
    // Without evidence, an ordinary request must pass before its client gives up, however long a trial takes.
    const periods = model.judge.isFull || rank % CLASSES >= HEAVY ? PERIODS_MAX : PERIODS_MAX / 2
    const waitMsMax = this.#refuses(rank) ? spareMs : periods * model.recent.deadlineMs
    for (const entry of queue.late) {
      if (nowMs - entry.sinceMs < (this.#calmWaitMs(entry, nowMs) ?? waitMsMax)) break
      const isExempt = this.#isExempt(entry, nowMs)
      if (isExempt || !model.judge.isFull) this.#admit(entry, nowMs, isExempt)
      else {
        this.#dequeue(entry)
        this.#refuse(entry)
      }
    }
  }

  /** How long a late request waits while there is no sign of a queue. Undefined: there is one. */
  #calmWaitMs({ request, kind, clientClass }: GateEntry, nowMs: number): number | undefined {
    const { judge, kinds } = this.model
    const hasBase = kinds.hasBase(request, kind)
    const isCalm = judge.isCalm(hasBase, nowMs)
    // The flood of a heavy client gives the sign more time to appear, which needs a base.
    if (clientClass >= HEAVY) return isCalm ? this.targetMs / (hasBase ? 1 : 2) : undefined
    if (judge.seemsSlow) return 0
    return isCalm || judge.hasGap ? this.targetMs / 2 : undefined
  }

  #poll(): void {
    if (this.#isPolling || this.#waiting === 0) return
    this.#isPolling = true
    this.#clock.after(this.targetMs / 50, () => {
      const nowMs = this.#clock.nowMs()
      this.#isPolling = false
      this.#advance(nowMs)
      this.#sendWaiting(nowMs)
      for (const rank of this.#queues.keys()) this.#expire(rank, nowMs)
      this.#poll()
    })
  }
}
