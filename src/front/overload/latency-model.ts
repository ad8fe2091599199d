/** Learns from their responses whether some servers have a queue, and how many requests keep it short. */
import { HEAVY } from './client-weights.ts'
import type { GateEntry } from './gate-entry.ts'
import { InFlight } from './in-flight.ts'
import { isDelayed, type LearnedLatency, RecentLatency, slackMs } from './recent-latency.ts'
import { CUT, PERIODS_MAX, ReliefTrial } from './relief-trial.ts'
import {
  FEW_SAMPLES,
  type Kind,
  type LearnedKind,
  MANY_SAMPLES,
  RequestKinds,
} from './request-kinds.ts'

/** A request is in no queue if one that was sent so many targets later has its response. */
export const LONG_TARGETS = 2.5
const LATENCY_MS_MIN = 0.01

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
  readonly trial = new ReliefTrial()
  /** Of the requests of ordinary clients, and of heavy ones. */
  readonly ordinary: RecentLatency
  readonly #heavy: RecentLatency
  /** Whether the servers have shown a queue lately. */
  isCongested = false
  readonly #targetMs: number
  /** So many requests in flight have had no queue. Bases are measured with no more. */
  #calmInFlight = 0
  #slowdowns = 0
  /** When the servers last showed a queue, responded, and got a request that counts. */
  #queueSeenMs: number | undefined
  #heardMs = 0
  #sentMs = 0

  constructor(targetMs: number) {
    this.#targetMs = targetMs
    this.ordinary = new RecentLatency(targetMs)
    this.#heavy = new RecentLatency(targetMs)
  }

  get learned(): LearnedModel {
    return {
      kinds: this.kinds.learned,
      ordinary: this.ordinary,
      heavy: this.#heavy,
      calmInFlight: this.#calmInFlight,
      slowdowns: this.#slowdowns,
      isCongested: this.isCongested,
    }
  }

  assume(learned: LearnedModel): void {
    this.kinds.assume(learned.kinds)
    this.ordinary.assume(learned.ordinary)
    this.#heavy.assume(learned.heavy)
    this.#calmInFlight = learned.calmInFlight
    this.#slowdowns = learned.slowdowns
    this.isCongested = learned.isCongested
  }

  /** The responses for each millisecond. */
  get rate(): number {
    return this.ordinary.ms === 0 ? this.#heavy.rate : this.ordinary.rate
  }

  /** The latency that the limit aims at. */
  get goalMs(): number {
    return this.ordinary.baseMs + slackMs(this.#targetMs, this.ordinary.baseMs)
  }

  /** The target, unless the servers are too slow for it. They need a queue, too, to be used fully. */
  get deadlineMs(): number {
    return Math.max(this.#targetMs, 2 * this.goalMs - this.ordinary.baseMs)
  }

  /** The most requests in flight. Without a queue, they may at least double. The limits of several fronts converge by the 1. */
  get limit(): number {
    const { rate, ms } = this.ordinary
    if (!this.isCongested) return rate * Math.max(this.goalMs, 2 * ms) + 1
    return Math.max(1, (rate * this.goalMs + 1) * (this.trial.isCutting ? CUT : 1))
  }

  /** Heavy clients have a limit of their own, too. It leaves the others room, however long their requests take. */
  get #heavyLimit(): number {
    const { rate, ms, baseMs, inFlight } = this.#heavy
    const queueMs = slackMs(this.#targetMs, 0)
    if (this.isCongested) return rate * (baseMs + CUT * queueMs) * (this.trial.isCutting ? CUT : 1)
    const calmMs = this.#heardMs - (this.#queueSeenMs ?? Number.NEGATIVE_INFINITY)
    const mayDouble =
      calmMs > PERIODS_MAX * this.#targetMs &&
      !this.ordinary.hasDelay &&
      !isDelayed(this.#targetMs, 0, ms - baseMs)
    return Math.max(rate * queueMs, (mayDouble ? 2 : 1) * inFlight + 1)
  }

  /** So many requests in flight are far from both limits. */
  get allowance(): number {
    const { limit } = this
    const isNear = this.isCongested || 2 * this.inFlight.heavy > this.#heavyLimit
    return isNear || !Number.isFinite(limit) ? 0 : limit / 2
  }

  hasRoom(clientClass: number, nowMs: number): boolean {
    // Only a response can show that those in flight are long polls.
    if (nowMs - this.#sentMs > this.deadlineMs) return true
    const { all, heavy } = this.inFlight
    return all.size + 1 <= this.limit && (clientClass < HEAVY || heavy < this.#heavyLimit)
  }

  /** Whether the request is in no queue that the limit could shorten. */
  isExempt({ kind, clientClass }: GateEntry): boolean {
    if (kind.isMixed && clientClass < HEAVY) return true
    if (kind.isLong) return !this.isCongested || clientClass < HEAVY
    // If its own queue has only just drained, a flood must not follow.
    const ownLimit =
      (kind.recentInFlight / kind.recentMs) * (kind.baseMs + slackMs(this.#targetMs, kind.baseMs))
    if (kind.healthyShare <= 0.5 || kind.inFlight >= 2 * ownLimit) return false
    return this.isCongested || this.ordinary.hasDelay
  }

  onSent(entry: GateEntry, isExempt: boolean): void {
    const { inFlight } = this
    // Until there is a congestion, healthy kinds count, so that they can show one.
    if (!isExempt || (!this.isCongested && !entry.kind.isLong)) {
      inFlight.add(entry)
      this.#sentMs = entry.sinceMs
    }
    entry.inFlight = inFlight.all.size
    entry.heavyInFlight = inFlight.heavy
    entry.kindInFlight = ++entry.kind.inFlight
    entry.overtaken = inFlight.overtaken
    entry.wasCongested = this.isCongested
    entry.wasCut = this.trial.isCutting
  }

  /** Returns the time that the servers have worked for it. */
  onResponse(entry: GateEntry, ms: number, nowMs: number): number {
    const { inFlight } = this
    this.#heardMs = nowMs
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
    return Math.max(baseMs, ms - Math.max(this.ordinary.ms, this.goalMs - this.ordinary.baseMs))
  }

  /** Lets time pass. `isHolding`: requests wait for the limit. */
  advance(nowMs: number, isHolding: boolean): void {
    for (const entry of this.inFlight.abandoned) {
      const ms = nowMs - entry.sinceMs
      if (ms <= Math.max(this.deadlineMs, entry.kind.recentMs)) break
      // Servers that work for nobody give no responses to learn from.
      if (isHolding && entry.kind.samples > 0) this.#learn(entry, ms, nowMs)
      else this.inFlight.delete(entry)
    }
    if (!this.isCongested) return
    // A successor begins with the congestion of its predecessor.
    this.#queueSeenMs ??= nowMs
    // A pause of the servers does not end it.
    const calmMs = (isHolding ? this.#heardMs : nowMs) - this.#queueSeenMs
    // While requests wait, the limit itself may be what keeps the servers calm, and their backlog would swamp them.
    if (calmMs < (isHolding ? PERIODS_MAX : 2) * this.deadlineMs) return
    this.isCongested = false
    this.trial.reset()
  }

  /** See `ReliefTrial.beginPeriod`. */
  beginPeriod(period: number, nowMs: number, isHolding: boolean): void {
    if (!this.isCongested || !this.trial.beginPeriod(period, isHolding)) return
    this.#slowdowns++
    this.#calmInFlight = this.ordinary.inFlight
    this.ordinary.rebase()
    this.#heavy.rebase()
    this.#queueSeenMs = Math.min(this.#queueSeenMs!, nowMs - (PERIODS_MAX - 1) * this.deadlineMs)
  }

  /** Returns the kind that has learned. A request that is over has taken at least `ms`. */
  #learn(entry: GateEntry, ms: number, nowMs: number): Kind {
    const { ordinary, trial } = this
    const atEnd = this.inFlight.all.size
    const atStart = Math.max(
      1,
      Math.min(atEnd, entry.inFlight),
      entry.inFlight - (this.inFlight.overtaken - entry.overtaken),
    )
    const isCounted = this.inFlight.delete(entry)
    const isCalm = !entry.wasCongested && Math.max(atStart, atEnd) <= this.#calmInFlight + 1
    const hasPassed = !entry.wasCut && this.#hasPassedDelayed(entry, nowMs)
    const kind = this.#teachKinds(entry, ms, { isCalm, isCounted, hasPassed })
    // A healthy kind must not hide the queue that it passes by.
    if (!isCounted || (hasPassed && kind.healthyShare > 0.5)) return kind
    const isHeavy = entry.clientClass >= HEAVY
    const own = isHeavy ? this.#heavy : ordinary
    const weight = own.weightOf(kind.recentMs)
    // Where requests share the cores, those that come later delay them, too.
    const side = entry.wasCut ? trial.cut : trial.whole
    if (entry.wasCongested && entry.state === 'sent')
      side.add(weight, (atStart + atEnd) / 2, ms, ms - kind.baseMs)
    if (!entry.wasCut) own.add(weight, ms, kind.baseMs, isHeavy ? entry.heavyInFlight : atStart)
    if (own.showsQueue || (trial.hasHelped && own.hasDelay)) {
      this.isCongested = true
      this.#queueSeenMs = nowMs
    }
    if (!this.isCongested && ordinary.ms <= ordinary.baseMs) this.#calmInFlight = ordinary.inFlight
    return kind
  }

  #teachKinds(
    entry: GateEntry,
    ms: number,
    { isCalm, isCounted, hasPassed }: Record<'isCalm' | 'isCounted' | 'hasPassed', boolean>,
  ): Kind {
    const { ordinary } = this
    const queueMs = entry.wasCongested ? Math.max(0, ordinary.ms - ordinary.baseMs) : 0
    // The first responses of a kind are its quickest, so a few do not tell its base.
    const firstSamples = entry.wasCongested ? FEW_SAMPLES : MANY_SAMPLES / 2
    const wasRelieved = entry.wasCut && this.trial.hasHelped
    return this.kinds.teach(entry.request, entry.kind, (kind) => {
      if (kind.slowdowns !== this.#slowdowns) kind.baseMs = Math.max(kind.baseMs, kind.recentMs)
      kind.slowdowns = this.#slowdowns
      if (wasRelieved && kind.recentMs < kind.baseMs) kind.addBase(ms)
      else if (entry.state === 'sent' && (isCalm || kind.samples < firstSamples))
        kind.addBase(Math.max(ms - queueMs, LATENCY_MS_MIN))
      kind.recentMs += (ms - kind.recentMs) / (kind.recentMs === 0 ? 1 : FEW_SAMPLES)
      kind.recentInFlight += (entry.kindInFlight - kind.recentInFlight) / FEW_SAMPLES
      const isHealthy = !isDelayed(this.#targetMs, kind.baseMs, ms)
      if (hasPassed || !isHealthy)
        kind.healthyShare += (Number(isHealthy) - kind.healthyShare) / FEW_SAMPLES
      const isPassed =
        entry.sinceMs < kind.quickSentMs &&
        ms > kind.baseMs + 2 * slackMs(this.#targetMs, kind.baseMs)
      if (isHealthy) kind.quickSentMs = Math.max(kind.quickSentMs, entry.sinceMs)
      kind.quickShare += (Number(isHealthy) - kind.quickShare) / MANY_SAMPLES
      kind.passedShare += (Number(isPassed) - kind.passedShare) / MANY_SAMPLES
      if (isCounted || ms < this.#targetMs) kind.longShare -= kind.longShare / FEW_SAMPLES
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
    return samples >= FEW_SAMPLES && baseMs < this.#targetMs
  }

  #onOvertaken(entry: GateEntry, nowMs: number): void {
    this.inFlight.delete(entry)
    this.inFlight.overtaken++
    this.ordinary.inFlight *= 1 - 1 / (this.inFlight.all.size + 2)
    this.kinds.teach(entry.request, entry.kind, (kind) => {
      if (kind.samples < FEW_SAMPLES) kind.addBase(nowMs - entry.sinceMs)
      else if (this.#isQuick(kind)) return
      kind.longShare += (1 - kind.longShare) / FEW_SAMPLES
    })
  }
}
