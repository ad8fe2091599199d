/** Learns from their responses whether some servers have a queue, and how many requests keep it short. */

import { CapacityJudge } from './capacity-judge.ts'
import { HEAVY } from './client-weights.ts'
import type { GateEntry } from './gate-entry.ts'
import { PERIODS_MAX } from './gate-queue.ts'
import { InFlight } from './in-flight.ts'
import { isDelayed, type LearnedLatency, RecentLatency, slackMs } from './recent-latency.ts'
import {
  BASE_SAMPLES_MIN,
  type Kind,
  type LearnedKind,
  MANY_SAMPLES,
  RequestKinds,
} from './request-kinds.ts'

/** A request is in no queue if one that was sent so many targets later has its response. */
export const LONG_TARGETS = 2.5
/** Heavy clients may fill this part of the queue at the servers. */
const HEAVY_PART = 0.6
const LATENCY_MS_MIN = 0.01
/** The recent latency and concurrency of a kind are moving averages over about so many responses. */
const RECENT_SAMPLES = 4
/** The shares of a kind's healthy and long responses cover about so many responses. */
const SHARE_SAMPLES = 4

export interface LearnedModel {
  readonly kinds: readonly LearnedKind[]
  readonly ordinary: LearnedLatency
  readonly heavy: LearnedLatency
  readonly calmInFlight: number
  readonly slowdowns: number
  readonly isCongested: boolean
}

export class LatencyModel {
  readonly kinds = new RequestKinds()
  readonly inFlight = new InFlight()
  readonly judge: CapacityJudge
  /** Of the requests of all clients, and of heavy ones. */
  readonly recent: RecentLatency
  readonly #heavy: RecentLatency
  readonly #targetMs: number
  /** When the servers last got a request that counts. */
  #sentMs = 0

  constructor(targetMs: number) {
    this.#targetMs = targetMs
    this.recent = new RecentLatency(targetMs)
    this.#heavy = new RecentLatency(targetMs)
    this.judge = new CapacityJudge(targetMs, this.recent, this.inFlight, this.kinds)
  }

  get learned(): LearnedModel {
    return {
      kinds: this.kinds.learned,
      ordinary: this.recent,
      heavy: this.#heavy,
      calmInFlight: this.judge.calmInFlight,
      slowdowns: this.judge.slowdowns,
      isCongested: this.judge.isFull,
    }
  }

  assume(learned: LearnedModel): void {
    this.kinds.assume(learned.kinds)
    this.recent.assume(learned.ordinary)
    this.#heavy.assume(learned.heavy)
    this.judge.assume(learned.calmInFlight, learned.slowdowns, learned.isCongested)
  }

  /** At full servers, heavy clients have a limit of their own. It leaves the others room, however long their requests take. */
  get #heavyLimit(): number {
    const { rate, baseMs } = this.#heavy
    if (!this.judge.isFull) return Number.POSITIVE_INFINITY
    const own = rate * (baseMs + HEAVY_PART * slackMs(this.#targetMs, 0))
    // In a trial, too, one place remains for the others.
    return Math.min(own, Math.max(1, Math.floor(this.judge.limit) - 1))
  }

  /** So many requests in flight are far from the limit. */
  get allowance(): number {
    const { limit } = this.judge
    return this.judge.isCongested || !Number.isFinite(limit) ? 0 : limit / 2
  }

  hasRoom(clientClass: number, nowMs: number): boolean {
    // Only a response can show that those in flight are long polls.
    if (nowMs - this.#sentMs > this.recent.deadlineMs) return true
    const { all, heavy } = this.inFlight
    return all.size + 1 <= this.judge.limit && (clientClass < HEAVY || heavy < this.#heavyLimit)
  }

  /** Whether the request is in no queue that the limit could shorten. */
  isExempt({ kind, clientClass }: GateEntry): boolean {
    if (kind.isLong) return !this.judge.isCongested || clientClass < HEAVY
    // If its own queue has only just drained, a flood must not follow.
    const ownLimit =
      (kind.recentInFlight / kind.recentMs) * (kind.baseMs + slackMs(this.#targetMs, kind.baseMs))
    if (kind.healthyShare <= 0.5 || kind.inFlight >= 2 * ownLimit) return false
    return this.judge.isCongested || this.recent.hasDelay
  }

  onSent(entry: GateEntry, isExempt: boolean): void {
    const { inFlight } = this
    // Until there is a congestion, healthy kinds count, so that they can show one.
    if (!isExempt || (!this.judge.isCongested && !entry.kind.isLong)) {
      inFlight.add(entry)
      this.#sentMs = entry.sinceMs
    }
    entry.inFlight = inFlight.all.size
    entry.heavyInFlight = inFlight.heavy
    entry.kindInFlight = ++entry.kind.inFlight
    entry.overtaken = inFlight.overtaken
    entry.wasCongested = this.judge.isCongested
    entry.wasCut = this.judge.isCutting
    if (inFlight.all.has(entry)) this.judge.onSent(entry)
  }

  /** Returns the time that the servers have worked for it. */
  onResponse(entry: GateEntry, ms: number, nowMs: number): number {
    const { inFlight } = this
    entry.spentMs = ms
    entry.isAnswered = true
    this.judge.onResponse()
    for (const older of inFlight.all.has(entry) ? inFlight.abandoned : []) {
      if (older.sinceMs <= entry.sinceMs) inFlight.delete(older)
    }
    const { baseMs } = this.#learn(entry, Math.max(ms, LATENCY_MS_MIN), nowMs)
    for (const older of inFlight.all) {
      // A kind that can be quick is no long poll: it has a queue of its own.
      const targets = this.#isQuick(this.kinds.ownOf(older.request, older.kind))
        ? PERIODS_MAX
        : LONG_TARGETS
      if (entry.sinceMs - older.sinceMs < targets * this.#targetMs) break
      this.#onOvertaken(older, nowMs)
    }
    return Math.max(baseMs, ms - Math.max(this.recent.ms, this.recent.goalMs - this.recent.baseMs))
  }

  /** Lets time pass. `waiting`: the requests that wait for the limit. */
  advance(nowMs: number, waiting: number): void {
    for (const entry of this.inFlight.abandoned) {
      const ms = nowMs - entry.sinceMs
      if (ms <= Math.max(this.recent.deadlineMs, entry.kind.recentMs)) break
      // Servers that work for nobody give no responses to learn from.
      if ((waiting > 0 || this.recent.showsQueue) && entry.kind.samples > 0)
        this.#learn(entry, ms, nowMs)
      else this.inFlight.delete(entry)
    }
    this.judge.advance(nowMs, waiting)
  }

  /** Returns the kind that has learned. A request that is over has taken at least `ms`. */
  #learn(entry: GateEntry, ms: number, nowMs: number): Kind {
    const { recent } = this
    const atEnd = this.inFlight.all.size
    const atStart = Math.max(
      1,
      Math.min(atEnd, entry.inFlight),
      entry.inFlight - (this.inFlight.overtaken - entry.overtaken),
    )
    const isCounted = this.inFlight.delete(entry)
    const isCalm = !entry.wasCongested && Math.max(atStart, atEnd) <= this.judge.calmInFlight + 1
    const hasPassed = !entry.wasCut && this.#hasPassedDelayed(entry, nowMs)
    const kind = this.#teachKinds(entry, ms, { isCalm, isCounted, hasPassed })
    // A healthy kind must not hide the queue that it passes by.
    if (!isCounted || (hasPassed && kind.healthyShare > 0.5)) return kind
    const weight = recent.weightOf(kind.recentMs)
    if (!entry.wasCut) {
      recent.add(weight, ms, kind.baseMs, atStart)
      if (entry.clientClass >= HEAVY)
        this.#heavy.add(this.#heavy.weightOf(kind.recentMs), ms, kind.baseMs, entry.heavyInFlight)
    }
    this.judge.onEnd(entry, kind, weight, nowMs)
    return kind
  }

  #teachKinds(
    entry: GateEntry,
    ms: number,
    { isCalm, isCounted, hasPassed }: Record<'isCalm' | 'isCounted' | 'hasPassed', boolean>,
  ): Kind {
    const { recent } = this
    const queueMs = entry.wasCongested ? Math.max(0, recent.ms - recent.baseMs) : 0
    // The first responses of a kind are its quickest, so a few do not tell its base.
    const firstSamples = entry.wasCongested ? BASE_SAMPLES_MIN : MANY_SAMPLES / 2
    const wasRelieved = entry.wasCut && this.judge.isFull
    return this.kinds.teach(entry.request, entry.kind, (kind) => {
      if (kind.slowdowns !== this.judge.slowdowns)
        kind.baseMs = Math.max(kind.baseMs, kind.recentMs)
      kind.slowdowns = this.judge.slowdowns
      if (wasRelieved && kind.recentMs < kind.baseMs) kind.addBase(ms)
      else if (entry.state === 'sent' && (isCalm || kind.samples < firstSamples))
        kind.addBase(Math.max(ms - queueMs, LATENCY_MS_MIN))
      kind.hasCalmBase ||= isCalm && kind.name !== entry.request.kinds.at(-1)
      kind.recentMs += (ms - kind.recentMs) / (kind.recentMs === 0 ? 1 : RECENT_SAMPLES)
      kind.recentInFlight += (entry.kindInFlight - kind.recentInFlight) / RECENT_SAMPLES
      const isHealthy = !isDelayed(this.#targetMs, kind.baseMs, ms)
      if (hasPassed || !isHealthy)
        kind.healthyShare += (Number(isHealthy) - kind.healthyShare) / SHARE_SAMPLES
      if (isCounted || ms < this.#targetMs) kind.longShare -= kind.longShare / SHARE_SAMPLES
    })
  }

  /** Whether an earlier request of another kind is still in flight, and is delayed. */
  #hasPassedDelayed(entry: GateEntry, nowMs: number): boolean {
    const oldest = this.inFlight.oldest ?? entry
    const ageMs = nowMs - oldest.sinceMs
    if (oldest.sinceMs > entry.sinceMs || !isDelayed(this.#targetMs, 0, ageMs)) return false
    const kind = this.kinds.find(oldest.request, oldest.kind)
    if (kind === entry.kind) return false
    return isDelayed(this.#targetMs, kind.baseMs, Math.min(kind.recentMs, ageMs))
  }

  #isQuick({ samples, baseMs }: Kind): boolean {
    return samples >= BASE_SAMPLES_MIN && baseMs < this.#targetMs
  }

  #onOvertaken(entry: GateEntry, nowMs: number): void {
    this.inFlight.delete(entry)
    this.inFlight.overtaken++
    this.recent.inFlight *= 1 - 1 / (this.inFlight.all.size + 2)
    this.kinds.teach(entry.request, entry.kind, (kind) => {
      if (kind.samples < BASE_SAMPLES_MIN) kind.addBase(nowMs - entry.sinceMs)
      else if (this.#isQuick(kind)) return
      kind.longShare += (1 - kind.longShare) / SHARE_SAMPLES
    })
  }
}
