/**
 * Holds a latency target for some servers. They get as many requests as they finish in a part of the target. Further ones wait
 * here, in the order of their priority and their client's weight. They are refused only if the servers have a queue, and the
 * one here has not drained for some time. A `KnownQueue` sets the limit where the waits are measured, and the judge for
 * all other causes of a delay. See docs/internals/latency-target.md.
 */

import type { Clock } from '../../base/world.ts'
import { PRIORITIES } from '../../route/step.ts'
import { CLASSES, ClientWeights, HEAVY, type KnownClient } from './client-weights.ts'
import { Floods } from './floods.ts'
import { type GatedRequest, GateEntry } from './gate-entry.ts'
import { PERIODS_MAX, RankedQueues, rankOf } from './gate-queue.ts'
import { KnownQueue } from './known-queue.ts'
import { LatencyModel, type LearnedModel, LONG_TARGETS } from './latency-model.ts'
import type { Kind } from './request-kinds.ts'

/** A few kinds fill the gate when they have so many requests each, on average. */
const FILLING_REQUESTS_PER_KIND = 4

/** What a gate hands to its successor. */
export interface LearnedGate {
  readonly model: LearnedModel
  readonly clients: ReadonlyMap<string, KnownClient>
}

export class LatencyGate {
  readonly model: LatencyModel
  readonly targetMs: number
  readonly #clock: Clock
  readonly #bornMs: number
  readonly #floods: Floods
  readonly #clients = new ClientWeights()
  /** The requests that the judge holds back. */
  readonly #held = new RankedQueues()
  /** By name. Each has requests, or has just had a wait. */
  readonly #known = new Map<string, KnownQueue>()
  /** Those that are near their limit, or hold requests back. */
  readonly #busy = new Set<KnownQueue>()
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
    return this.#held.size + this.#busy.size > 0 ? 0 : this.model.allowance
  }

  /** Whether the servers have a queue, and one here has not drained for some time. */
  get isOverloaded(): boolean {
    if (this.model.judge.isFull && this.#held.isAnyOverloaded) return true
    for (const { held } of this.#busy) if (held.isAnyOverloaded) return true
    return false
  }

  /** Whether requests wait for a limit that has evidence, or a trial is seeking it. */
  get isCongested(): boolean {
    for (const { held } of this.#busy) if (held.size > 0) return true
    return this.model.judge.isCongested
  }

  /** The responses for each millisecond of the servers for which the request was refused. */
  rateFor(entry: GateEntry): number {
    const known = this.#findKnown(entry)
    return known?.hasQueue(entry.clientClass, this.#clock.nowMs())
      ? known.rate
      : this.model.recent.rate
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
    const isFirst = this.#held.size === 0 && model.hasRoom(clientClass, nowMs)
    const queue = this.#held.of(entry)
    if (wasSent) this.#send(entry, nowMs, isExempt)
    else if (this.#isHeldByKnown(entry, nowMs)) return entry
    else if (isExempt || isProbe || isFirst) this.#pass(entry, nowMs, isExempt)
    else if (this.#refuses(rankOf(entry)) && queue.size > model.recent.rate * this.#spareMs) {
      this.#floods.onHeld(entry, nowMs)
      queue.onRefused()
      this.#refuse(entry)
    } else {
      this.#held.add(entry)
      this.#sendWaiting(nowMs)
      this.#poll()
    }
    return entry
  }

  /**
   * The head of a response has arrived. `waitMs`: the time that the request has waited in its known queue, if that was
   * measured. `ms`: the other time that the servers took for it, which is all that the judge sees.
   */
  answered(entry: GateEntry, ms: number, waitMs?: number): void {
    if (entry.state !== 'sent') return
    const nowMs = this.#clock.nowMs()
    const known = this.#findKnown(entry)
    if (waitMs !== undefined) known?.onResponse(entry, waitMs, ms, nowMs)
    const judgedMs = known?.isTooSlow ? ms + (waitMs ?? 0) : ms
    this.#clients.charge(
      entry.request.client,
      this.#capped(this.model.onResponse(entry, judgedMs, nowMs)),
    )
    this.#floods.onResponse(entry, this.model.inFlight.oldest)
    this.#end(entry)
    this.#sendKnown(known, nowMs)
    this.#sendWaiting(nowMs)
  }

  /** The request has passed the gate, and waits for a free slot: in its known queue, or else for a whole target already. */
  queued(entry: GateEntry): void {
    const known = entry.state === 'sent' ? this.#findKnown(entry) : undefined
    if (known) {
      known.onWaiting(entry, this.#clock.nowMs())
      this.#watch(known)
    } else if (this.model.inFlight.all.has(entry)) this.model.judge.onQueued(this.#clock.nowMs())
  }

  /** The request has ended without a response that tells a latency. `hasGivenUp`: its client or a time limit ended the wait. */
  leave(entry: GateEntry, hasGivenUp: boolean): void {
    const { inFlight } = this.model
    if (entry.state === 'over') return
    if (entry.state === 'waiting') {
      if (!this.#findKnown(entry)?.held.delete(entry)) this.#dequeue(entry)
    } else {
      entry.spentMs = this.#clock.nowMs() - entry.sinceMs
      if (hasGivenUp && inFlight.all.has(entry)) {
        inFlight.abandoned.add(entry)
        this.#held.of(entry).onAbandoned()
      } else inFlight.delete(entry)
      this.#clients.charge(entry.request.client, entry.expectedMs)
    }
    this.#end(entry)
    this.#sendKnown(this.#findKnown(entry), this.#clock.nowMs())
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

  #refuses(rank: number): boolean {
    return this.#held.isOverloaded(rank) && this.model.judge.isFull
  }

  #findKnown({ request: { queue } }: GateEntry): KnownQueue | undefined {
    return queue === undefined ? undefined : this.#known.get(queue)
  }

  #openKnown({ request: { queue } }: GateEntry): KnownQueue | undefined {
    if (queue === undefined) return undefined
    return (
      this.#known.get(queue) ?? this.#known.set(queue, new KnownQueue(this.targetMs)).get(queue)
    )
  }

  /** Whether the known queue of the request has held it back, or has refused it. */
  #isHeldByKnown(entry: GateEntry, nowMs: number): boolean {
    const known = this.#openKnown(entry)
    if (known === undefined || known.admits(entry, nowMs)) return false
    if (known.refuses(entry, nowMs)) {
      known.held.of(entry).onRefused()
      this.#refuse(entry)
    } else known.held.add(entry)
    this.#watch(known)
    this.#poll()
    return true
  }

  #watch(known: KnownQueue): void {
    if (known.isNearLimit) this.#busy.add(known)
    else this.#busy.delete(known)
  }

  /** Whether the request passes the limit. What a flood has shown of its servers is no evidence against slow pages elsewhere. */
  #isExempt(entry: GateEntry, nowMs: number): boolean {
    const { model } = this
    if (model.isExempt(entry)) return true
    if (!this.#floods.isBystander(entry, nowMs, model)) return false
    const higherRanks = PRIORITIES.indexOf(entry.request.priority) * CLASSES
    return !this.#held.hasAny(higherRanks - 1)
  }

  #sendKnown(known: KnownQueue | undefined, nowMs: number): void {
    const { model } = this
    // The servers may also have a queue that nobody measures.
    while (known && (!model.judge.isCongested || model.hasRoom(0, nowMs))) {
      const entry = known.take(nowMs)
      if (entry === undefined) return
      this.#pass(entry, nowMs, false)
    }
  }

  #sendWaiting(nowMs: number): void {
    const { model } = this
    for (let rank = 0; this.#held.size > 0 && rank < this.#held.all.length; rank++) {
      const queue = this.#held.all[rank]!
      while (queue.size > 0 && model.hasRoom(rank % CLASSES, nowMs)) {
        queue.onServing()
        this.#admit(queue.next!, nowMs)
      }
      if (queue.size > 0) return
    }
  }

  /** The judge lets a waiting request go. */
  #admit(entry: GateEntry, nowMs: number, isExempt = false): void {
    this.#dequeue(entry)
    if (!this.#isHeldByKnown(entry, nowMs)) this.#pass(entry, nowMs, isExempt)
  }

  #pass(entry: GateEntry, nowMs: number, isExempt: boolean): void {
    this.#send(entry, nowMs, isExempt)
    entry.request.onDecided(true, entry)
  }

  #dequeue(entry: GateEntry): void {
    this.#held.delete(entry)
    this.#floods.onHeld(entry, this.#clock.nowMs())
  }

  #send(entry: GateEntry, nowMs: number, isExempt: boolean): void {
    entry.state = 'sent'
    entry.sinceMs = nowMs
    this.model.onSent(entry, isExempt)
    const known = this.#openKnown(entry)
    known?.onSent(entry)
    if (known) this.#watch(known)
  }

  #refuse(entry: GateEntry): void {
    this.#end(entry)
    entry.request.onDecided(false, entry)
  }

  #end(entry: GateEntry): void {
    const known = this.#findKnown(entry)
    if (entry.state === 'sent') {
      entry.kind.inFlight--
      known?.onEnd(entry)
    }
    if (known) this.#watch(known)
    if (known?.isIdle(this.#clock.nowMs())) this.#known.delete(entry.request.queue!)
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
    model.advance(nowMs, this.#held.size)
    if (nowMs < this.#periodEndMs) return
    const periodMs = targetMs * 2 ** Math.round(Math.log2(model.recent.deadlineMs / targetMs))
    const wallMs = this.#clock.wallMs()
    this.#periodEndMs = nowMs + periodMs - (wallMs % periodMs)
    for (const [name, known] of this.#known) if (known.isIdle(nowMs)) this.#known.delete(name)
    const { drains } = this.#held
    // A trial asks whether the servers are still full. Its cut makes requests late, which counts only against heavy clients.
    const isInDoubt = model.judge.isFull && model.judge.isCutting
    for (const [rank, queue] of this.#held.all.entries())
      if (!isInDoubt || rank % CLASSES >= HEAVY) queue.endPeriod(drains || !model.judge.isCongested)
    if (this.#held.size > 0 && Math.floor(wallMs / periodMs) % PERIODS_MAX === 0)
      model.judge.renew(nowMs)
  }

  #expire(rank: number, nowMs: number): void {
    const { model } = this
    const queue = this.#held.all[rank]!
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
    if (this.#isPolling || this.#held.size + this.#busy.size === 0) return
    this.#isPolling = true
    this.#clock.after(this.targetMs / 50, () => {
      const nowMs = this.#clock.nowMs()
      this.#isPolling = false
      this.#advance(nowMs)
      for (const known of this.#busy) this.#sendKnown(known, nowMs)
      this.#sendWaiting(nowMs)
      for (const rank of this.#held.all.keys()) this.#expire(rank, nowMs)
      for (const known of this.#busy) {
        for (const entry of known.expired(nowMs)) {
          if (known.hasQueue(entry.clientClass, nowMs)) this.#refuse(entry)
          else this.#pass(entry, nowMs, false)
        }
      }
      this.#poll()
    })
  }
}
