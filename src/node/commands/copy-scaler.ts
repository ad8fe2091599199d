/**
 * Chooses the number of copies of one command with `copies: auto` on this node. Pure. While requests wait, it tries more
 * copies, and keeps them only if the cluster then answers more. See docs/internals/auto-copies.md.
 */
import { CopyDemand, type DemandFacts, Period } from './copy-demand.ts'

/** Requests have to wait for this long before a try. */
const WAITING_MS = 3_000
/** After a change, the reports of the fronts are about the earlier copies for this long. */
const SETTLE_MS = 2_000
/** A try is measured until its result is clear, or for `ms` and `answers`, but never beyond `msMax`. */
const MEASURE = { msMin: 2_000, ms: 12_000, answers: 60, msMax: 120_000 }
/** Of the answers that further copies would bring if they were as fast as the others: these pay, and these ask for more. */
const GAIN = { enough: 0.4, full: 0.7 }
/** After a try that has not helped. It triples with each, until nothing has waited for `forgotten`. */
const PAUSE_MS = { first: 15_000, max: 900_000, forgotten: 60_000 }
/** Copies end when they have not been needed for this long. It is four times as long when they are needed again within `regret`. */
const IDLE_MS = { first: 30_000, max: 900_000, regret: 300_000, starts: 20 }
/** When others end, a copy is left with at most this part of a core, and of what it can answer. */
const USE_MAX = 0.75
/** A copy that uses less of a core needs no idle core. */
const SMALL_CPU = 0.15
/** A further copy needs its memory twice, because a push runs it twice, and some more so that it can stay. */
const COPY_MEMORY_FACTOR = 2.5
/** The memory of an ended copy is free after this time. */
const RELIEF_MS = 6_000

export interface ScalerFacts extends DemandFacts {
  readonly copiesMax: number
  /** A copy has failed to start. */
  readonly hasFailed: boolean
  readonly idleCores: number
  /** That of its largest copy. */
  readonly copyBytes: number
  /** The memory that would be left if all copies of the node ran twice. Negative: it is short. */
  readonly spareBytes: number
}

/** What a node keeps through its restart. */
export interface Scale {
  readonly copies: number
  /** What one copy answers when requests wait for it. Undefined: unknown. */
  readonly copyPerSecond?: number | undefined
}

export type ScaleReason = 'waiting' | 'no help' | 'no start' | 'idle' | 'needed' | 'memory'

interface Step {
  readonly copies: number
  readonly period: Period
}

interface Try {
  readonly before: Step
  readonly after: Period
}

export class CopyScaler {
  readonly demand = new CopyDemand()
  copies: number
  /** Why `copies` has last changed. */
  reason: ScaleReason | undefined
  #copyPerSecond: number | undefined
  #nowMs = 0
  #changedMs = 0
  /** Since when the copies have been ready. */
  #readyMs: number | undefined
  #startMs = 0
  #try: Try | undefined
  /** The last seconds in which requests have waited. */
  #waited = new Period()
  #isStepSmall = false
  /** The number before the tries that have only helped a swamped program, as each copy without a queue does at first. */
  #unswamped: number | undefined
  #failed: { tries: number; untilMs: number; perSecond: number } | undefined
  #waitedMs = 0
  #idleMs = IDLE_MS.first
  #shrunkMs = Number.NEGATIVE_INFINITY
  /** The copies that were needed in the last periods. */
  #needs: { readonly atMs: number; readonly copies: number }[]

  constructor({ copies, copyPerSecond }: Scale) {
    this.copies = copies
    this.#copyPerSecond = copyPerSecond
    this.#needs = [{ atMs: 0, copies }]
    // If each answer waits inside the program, the fastest one says nothing, and only a try tells.
    this.demand.isBlind = true
  }

  /** Without the copies of a try. */
  get scale(): Scale {
    return { copies: this.#try?.before.copies ?? this.copies, copyPerSecond: this.#copyPerSecond }
  }

  /** Call it in place of `step` while the requests say nothing about the number, as in a deploy. A try is given up. */
  hold(): void {
    this.#set(this.scale.copies, 'no help')
  }

  /** `ms` have passed. */
  step(ms: number, facts: ScalerFacts): void {
    this.#nowMs += ms
    const { copies } = this
    const isRelieved = this.#nowMs - this.#changedMs >= RELIEF_MS
    if (copies > facts.copiesMax) this.#set(facts.copiesMax, undefined)
    else if (facts.spareBytes < 0 && copies > 1 && isRelieved) {
      this.#pause(Number.POSITIVE_INFINITY)
      this.#set(copies - 1, 'memory')
    } else if (facts.copies >= copies) this.#observe(ms, facts)
    else if (facts.hasFailed && facts.copies > 0) {
      this.#pause(Number.POSITIVE_INFINITY)
      this.#set(Math.min(this.scale.copies, copies - 1), 'no start')
    }
  }

  /** All copies are ready. */
  #observe(ms: number, facts: ScalerFacts): void {
    if (this.#readyMs === undefined) {
      this.#readyMs = this.#nowMs
      if (this.copies > this.scale.copies) this.#startMs = this.#nowMs - this.#changedMs
    }
    if (this.#try) {
      this.#measure(ms, this.#try, facts)
      return
    }
    this.#waited.add(ms, facts)
    const period = this.demand.add(ms, facts)
    if (period) this.#review(period, facts)
  }

  #review(period: Period, facts: ScalerFacts): void {
    const { waitingMs } = this.demand
    const nowMs = this.#nowMs
    const waited = this.#waited
    if (waitingMs > 0) this.#waitedMs = nowMs
    else if (!period.isSwamped) this.#unswamped = undefined
    // The first period is often one of rising traffic, and an old one may be of other traffic.
    if (waitingMs <= period.ms || waited.ms > MEASURE.ms) this.#waited = new Period()
    if (nowMs - this.#waitedMs > PAUSE_MS.forgotten) {
      this.#failed = undefined
      this.#isStepSmall = false
    }
    const isLasting = waitingMs >= WAITING_MS && waitingMs > period.ms
    const failed = this.#failed
    // More answers than before the failed try show that the limit has moved.
    const isPaused = failed && nowMs < failed.untilMs && waited.perSecond <= 1.5 * failed.perSecond
    if (isLasting && !isPaused && this.#tryMore(waited, facts)) return
    this.#needs.push({ atMs: nowMs, copies: this.#neededIn(period, waitingMs > 0) })
    if (isLasting || waitingMs === 0) this.#shrink(isLasting ? waited : undefined)
  }

  #neededIn({ inFlight, perSecond, cpu, isSwamped }: Period, isWaiting: boolean): number {
    const busy = this.#copyPerSecond && perSecond / this.#copyPerSecond
    if (isWaiting && isSwamped) return this.copies
    // Copies whose worth is unknown have to show it.
    if (isWaiting) return Math.max(1, busy === undefined ? this.copies - 1 : whole(busy))
    const forRequests = Math.min(whole(inFlight), Math.ceil((busy ?? inFlight) / USE_MAX))
    return Math.max(1, forRequests, Math.ceil(cpu / USE_MAX))
  }

  /** `waited`: requests wait although the copies answer little. Only a try tells whether fewer copies would do. */
  #shrink(waited: Period | undefined): void {
    const idleMs = Math.min(IDLE_MS.max, Math.max(this.#idleMs, IDLE_MS.starts * this.#startMs))
    const sinceMs = this.#nowMs - idleMs + SETTLE_MS
    this.#needs = this.#needs.filter(({ atMs }) => atMs > sinceMs)
    const needed = Math.max(...this.#needs.map(({ copies }) => copies))
    if (needed >= this.copies) return
    if (waited) this.#begin(Math.max(needed, Math.floor(this.copies / 1.5)), waited, 'no help')
    else {
      this.#shrunkMs = this.#nowMs
      this.#set(needed, 'idle')
    }
  }

  #tryMore(period: Period, facts: ScalerFacts): boolean {
    const { copies } = this
    const copyCpu = period.cpu / copies
    const added = Math.min(
      this.#isStepSmall ? Math.ceil(copies / 8) : Math.max(1, Math.floor(copies / 2)),
      whole(period.inFlight) - copies,
      facts.copiesMax - copies,
      Math.floor(facts.spareBytes / (COPY_MEMORY_FACTOR * facts.copyBytes)),
      copyCpu < SMALL_CPU ? copies : Math.round(facts.idleCores / copyCpu),
    )
    if (added < 1) return false
    if (this.#shrunkMs > Number.NEGATIVE_INFINITY) {
      const isRegretted = this.#nowMs - this.#shrunkMs < Math.max(IDLE_MS.regret, this.#idleMs)
      this.#idleMs = isRegretted ? Math.min(IDLE_MS.max, 4 * this.#idleMs) : IDLE_MS.first
      this.#shrunkMs = Number.NEGATIVE_INFINITY
    }
    this.#begin(copies + added, period, 'waiting')
    return true
  }

  #begin(copies: number, period: Period, reason: ScaleReason): void {
    const before = { copies: this.copies, period }
    this.#set(copies, reason)
    this.#try = { before, after: new Period() }
  }

  #measure(ms: number, { before, after }: Try, facts: ScalerFacts): void {
    const servedMs = this.#nowMs - this.#readyMs!
    // A swamped program works for clients that have left, so a new copy may answer only at first.
    if (servedMs <= SETTLE_MS && !before.period.isSwamped) return
    after.add(ms, facts)
    if (after.ms < MEASURE.msMin) return
    const now = { copies: this.copies, period: after }
    const isMore = now.copies > before.copies
    const [few, many] = isMore ? [before, now] : [now, before]
    const { gain, doubt } = gainOf(few, many)
    const isOver =
      after.ms >= MEASURE.msMax || (after.ms >= MEASURE.ms && after.answers >= MEASURE.answers)
    const isWaiting = this.demand.waitsIn(after, now.copies)
    const slowness = (after.meanMs ?? 0) / (before.period.meanMs ?? 0)
    const copyPerSecond = few.period.perSecond / few.copies || undefined
    // Where a little more was enough, the copies answer hardly more, but much sooner. So they do behind a slow
    // database when clients leave, but then each has answered less than it can.
    const wereFull = (copyPerSecond ?? 0) >= 0.8 * (this.#copyPerSecond ?? 0)
    const hasEndedWait = isMore && wereFull && !isWaiting && slowness < 0.6 && gain > -doubt
    const helps = hasEndedWait || gain >= Math.max(GAIN.enough, doubt / 2)
    if (!isOver && !hasEndedWait && Math.abs(gain - GAIN.enough) < doubt) return
    // A program that is slow to load is often slow at first, too.
    const warmMs = Math.max(SETTLE_MS + MEASURE.msMin, Math.min(MEASURE.msMax, 2 * this.#startMs))
    if (isMore && !helps && servedMs < warmMs) return
    if (!isWaiting && !after.isSwamped) this.#unswamped = undefined
    if (!helps) {
      this.demand.isBlind = false
      const pauseMs = this.#pause(few.period.perSecond)
      if (isMore && pauseMs === PAUSE_MS.max) this.demand.forgetSpeed()
      this.#copyPerSecond ??= copyPerSecond
      this.#isStepSmall = true
      this.#set(Math.min(few.copies, this.#unswamped ?? few.copies), 'no help')
      return
    }
    // Where nothing has waited, more traffic brings more answers that take as long as before.
    const isProven = !isMore || Math.abs(slowness - 1) > 0.1
    if (gain - doubt < GAIN.enough) this.#copyPerSecond ??= copyPerSecond
    else this.#copyPerSecond = isProven && !few.period.isSwamped ? copyPerSecond : undefined
    this.#needs.push({ atMs: this.#nowMs, copies: many.copies })
    this.#set(many.copies, isMore ? 'waiting' : 'needed')
    if (!isMore) return
    if (few.period.isSwamped && (isWaiting || after.isSwamped)) this.#unswamped ??= few.copies
    else if (!after.isSwamped) this.#failed = this.#unswamped = undefined
    this.#isStepSmall = gain < GAIN.full
    const wantsMore = isWaiting || (isProven && gain >= GAIN.full)
    if (wantsMore) this.#tryMore(after, facts)
  }

  /** `perSecond`: the answers that the copies had no help with. Returns the length of the pause. */
  #pause(perSecond: number): number {
    const tries = this.#failed?.tries ?? 0
    const pauseMs = Math.min(PAUSE_MS.max, PAUSE_MS.first * 3 ** tries)
    this.#failed = { tries: tries + 1, untilMs: this.#nowMs + pauseMs, perSecond }
    return pauseMs
  }

  #set(copies: number, reason: ScaleReason | undefined): void {
    if (copies !== this.copies) {
      this.reason = reason
      this.#changedMs = this.#nowMs
      this.#readyMs = undefined
    }
    this.copies = copies
    this.#try = undefined
    this.#waited = new Period()
    this.demand.restart()
  }
}

/** Rounds up, except for what may be an error of measurement. */
function whole(copies: number): number {
  return Math.ceil(copies - 0.2)
}

/**
 * 1: the further copies answer as much as the others did. `doubt`: two standard deviations of that. Behind one database,
 * a node gains what the other nodes lose, so the cluster has to gain, too.
 */
function gainOf(few: Step, many: Step): { gain: number; doubt: number } {
  const [one, other] = [few.period, many.period]
  const copyPerSecond = Math.max(one.perSecond / few.copies, other.perSecond / many.copies)
  const expected = copyPerSecond * (many.copies - few.copies)
  if (expected === 0) return { gain: 0, doubt: 0 }
  const gained = Math.min(
    other.perSecond - one.perSecond,
    other.clusterPerSecond - one.clusterPerSecond,
  )
  const variance = 1_000 * (one.clusterPerSecond / one.ms + other.clusterPerSecond / other.ms)
  return { gain: gained / expected, doubt: (2 * Math.sqrt(variance)) / expected }
}
