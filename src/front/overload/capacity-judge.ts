/**
 * Tells full servers from slow ones, and sets the limit of the requests in flight. Without evidence, the limit doubles in each
 * round trip. If the latency has grown with the requests in flight, a trial cuts the limit for a moment. The servers are full
 * only if the latency then falls, which means that the further requests had brought no further responses.
 */
import { HEAVY } from './client-weights.ts'
import type { GateEntry } from './gate-entry.ts'
import type { InFlight } from './in-flight.ts'
import { COMPARED_MIN, LatencySamples } from './latency-samples.ts'
import { isDelayed, type RecentLatency } from './recent-latency.ts'
import type { Kind, RequestKinds } from './request-kinds.ts'

/** Numbers in flight and rates differ clearly if one is so many times the other. */
const CLEAR_FACTOR = 1.5
/** The requests may be a surge, have risen, or have leapt if they are so many times the usual responses. */
const [SURGE_FACTOR, RISE_FACTOR, LEAP_FACTOR] = [1.25, 1.6, 2]
/** The servers are swamped if the requests are so many times the responses. */
const SWAMP_FACTOR = 3
/** The usual rate is known after so many targets without a delay. */
const USUAL_TARGETS_MIN = 4
/** A leap also needs so many further requests in a target, because a few visits of a small site can coincide. */
const LEAP_REQUESTS_MIN = 12
/** A leap has caused a delay only if the delayed kind has this part of the requests. */
const DELAYED_PART = 0.25
/** Requests are sent with about the same number in flight if they have this part of it. */
const SAME_PART = 0.75
/** A trial leaves between these parts of the requests in flight. */
const [CUT_MIN, CUT_MAX] = [1 / 3, 1 / 2]
/** In a surge, a trial fails after so many targets at the earliest, because other fronts may cut their limits later. */
const TRIAL_TARGETS = 1.75
/** After a short delay, it fails after so many at the latest, because slow servers would serve those who wait. */
const SHORT_TRIAL_TARGETS = 2
/** Without a surge, a slow dependency is the likelier cause, and both times are shorter. */
const PLAIN_TRIAL_TARGETS = 1.25
/** A pause extends a trial by at most so many targets. Slow servers under a low limit seem to pause again and again. */
const PAUSE_TARGETS = 2
/** For so many targets after a pause, the responses are few and late because of that pause. */
const RESUME_TARGETS = 2
/** After a failed trial, the requests in flight may leap to so many times their number before it. */
const BACKLOG_FACTOR = 6
/** A backlog is deep if the servers need so many targets for it. */
const DEEP_TARGETS = 10
/** A delay is short below this part of the target. */
const SHORT_DELAY_PART = 0.75
/** Requests are quick if their base is below this part of the target. */
const QUICK_PART = 0.3
/** A round trip is over when this part of the requests in flight has been both sent and answered in it. */
const ROUND_PART = 0.25
/** Lighter responses, see `RecentLatency.weightOf`, have passed the delay by, and say nothing about it. */
const WEIGHT_MIN = 0.25
/** The share of the requests whose clients gave up covers at least so many requests, or half of those in flight. */
const LOST_SAMPLES = 12
/** A delay that has led to no trial for so many targets becomes the base. A congestion is remembered for half as long. */
const STEADY_TARGETS = 10
/** The peak of the responses fades over so many targets. */
const PEAK_TARGETS = 60

/**
 * - `open`: nothing shows that the servers are full.
 * - `trial`: a cut of the limit is finding that out.
 * - `overrun`: they count as full after a leap of the requests, and a trial will follow.
 * - `full`: more requests in flight have brought no more responses.
 * - `retrial`: they count as full while a cut checks that.
 */
type State = 'open' | 'trial' | 'overrun' | 'full' | 'retrial'

interface Trial {
  readonly limit: number
  /** The requests in flight before the cut, and samples of them. */
  readonly uncutLimit: number
  readonly before: readonly GateEntry[]
  readonly isRenewal: boolean
  readonly isSurge: boolean
  /** Further time: a pause, or the long requests of heavy clients, must end before the others can feel relief. */
  graceMs: number
  /** If the delay was short, a queue must show itself within this time. */
  readonly shortMs: number | undefined
  readonly beganMs: number
  /** Its time counts from here. That is later than `beganMs` if the servers first had to work off abandoned requests. */
  sinceMs: number
}

export class CapacityJudge {
  /** So many requests in flight have had no queue. Bases are measured with no more. */
  calmInFlight = 0
  /** How often the servers have proved slower than their base. */
  slowdowns = 0
  readonly #targetMs: number
  readonly #recent: RecentLatency
  readonly #inFlight: InFlight
  readonly #samples: LatencySamples
  #state: State = 'open'
  /** The cut of the states `trial` and `retrial`. */
  #trial: Trial | undefined
  /** The open limit of this round trip, and the requests in flight that the next one doubles. */
  #round = { limit: 0, inFlight: 0, sinceMs: 0, responses: 0 }
  #lostShare = 0
  /** The responses for each millisecond, over the last half target and over the last few targets. */
  #shortRate = 0
  #longRate = 0
  /** The same while there was no delay, and the time that it covers. */
  #usualRate = 0
  #usualMs = 0
  /** The highest recent short rate. A stall of the servers soon halves the usual rate of a young gate, but not its peak. */
  #peakRate = 0
  /** The requests for each millisecond, over the last target and over the last few. */
  #demand = 0
  #longDemand = 0
  /** The requests and the responses since the judge last looked. */
  #requests = 0
  #responses = 0
  /** The responses for each millisecond when the servers proved full. */
  #provenRate = 0
  /** Their highest rate since the servers began to count as full. Further trials do not lower it. */
  #fullRateMax = 0
  /** After a failed trial, the next one needs so many requests in flight. */
  #trialInFlightMin = 0
  /** When the last response came, and when the newest request with a response was sent. */
  #heardMs = 0
  #heardSentMs = 0
  /** The requests in flight at that time, and the kind of the last response if that was clearly delayed. */
  #heardInFlight = 0
  #delayedKind: Kind | undefined
  /** When the judge last looked, ended a trial, held requests back for a congestion, and saw a delay or none. */
  #judgedMs = Number.NEGATIVE_INFINITY
  #triedMs = Number.NEGATIVE_INFINITY
  #congestedMs = Number.NEGATIVE_INFINITY
  #delayedMs: number | undefined
  #calmMs = 0
  /** When full servers had last been silent for a target. */
  #pausedMs = Number.NEGATIVE_INFINITY
  /** When a request had last waited a target for a slot. */
  #queuedMs = Number.NEGATIVE_INFINITY

  constructor(targetMs: number, recent: RecentLatency, inFlight: InFlight, kinds: RequestKinds) {
    this.#targetMs = targetMs
    this.#recent = recent
    this.#inFlight = inFlight
    this.#samples = new LatencySamples(targetMs, kinds)
  }

  assume(calmInFlight: number, slowdowns: number, isFull: boolean): void {
    Object.assign(this, { calmInFlight, slowdowns })
    this.#state = isFull ? 'full' : 'open'
    this.#provenRate = this.#recent.rate
  }

  get isFull(): boolean {
    return this.#state !== 'open' && this.#state !== 'trial'
  }

  get isCutting(): boolean {
    return this.#state === 'trial' || this.#state === 'retrial'
  }

  /** Whether the servers are full, or a trial is finding that out. */
  get isCongested(): boolean {
    return this.#state !== 'open'
  }

  /** The most requests in flight. The limits of several fronts converge by the 1. */
  get limit(): number {
    const { rate, ms, goalMs } = this.#recent
    if (this.#trial !== undefined) return this.#trial.limit
    if (this.isFull) return rate * goalMs + 1
    return Math.max(rate * Math.max(goalMs, 2 * ms) + 1, this.#round.limit)
  }

  /** Whether more requests come than the servers have answered before. A slow dependency does not cause that. */
  get #hasRisen(): boolean {
    const isYoung = this.#usualMs < USUAL_TARGETS_MIN * this.#targetMs
    return isYoung || this.#longDemand > RISE_FACTOR * this.#usualRate
  }

  /** Whether the servers seem to wait for something else. A request that is held back would then only be later still. */
  get seemsSlow(): boolean {
    if (this.isCongested || this.#hasRisen || this.#hasManyHeavy) return false
    return !this.#isDelayShort || this.hasGap
  }

  /** Whether the responses of an open gate have just become fewer. Full servers would go on responding. */
  get hasGap(): boolean {
    const hasFallen = CLEAR_FACTOR * this.#shortRate < this.#longRate
    return hasFallen && !this.isCongested && !this.#isDeep && this.#lostShare <= 0.5
  }

  /** Whether nothing points to a queue. The backlog of a congestion that has just ended would bring the queue back. */
  isCalm(hasBase: boolean, nowMs: number): boolean {
    if (nowMs - this.#congestedMs <= (STEADY_TARGETS / 2) * this.#targetMs) return false
    // In a surge, the means would show the delay only after the backlog has been sent.
    if (this.#demand > LEAP_FACTOR * this.#usualRate && this.#delayedKind !== undefined)
      return false
    // The delay of other kinds may be chance, and says little about a new kind.
    return hasBase ? !this.#recent.hasDelay : !this.#recent.showsQueue
  }

  onSent(entry: GateEntry): void {
    const recent = this.#recent
    if (!recent.hasDelay || recent.weightOf(entry.kind.recentMs || recent.ms) > WEIGHT_MIN)
      this.#samples.onSent(entry)
  }

  /** Of any kind. */
  onRequest(): void {
    this.#requests++
  }

  /** Of any kind. */
  onResponse(): void {
    this.#responses++
  }

  /** A request that counts has a response, or its client has given up. */
  onEnd(entry: GateEntry, kind: Kind, weight: number, nowMs: number): void {
    const recent = this.#recent
    if (entry.isAnswered && (weight > WEIGHT_MIN || entry.wasCut)) {
      this.#heardMs = nowMs
      this.#delayedKind = this.#isClearlyDelayed(kind.baseMs, entry.spentMs!) ? kind : undefined
      if (entry.sinceMs >= this.#heardSentMs) this.#heardInFlight = entry.inFlight
      this.#heardSentMs = Math.max(this.#heardSentMs, entry.sinceMs)
      if (entry.sinceMs >= this.#round.sinceMs) this.#round.responses++
    }
    const samples = Math.max(LOST_SAMPLES, this.#inFlight.all.size / 2)
    this.#lostShare += (weight * (Number(!entry.isAnswered) - this.#lostShare)) / samples
    if (recent.hasDelay) this.#delayedMs = nowMs
    if (recent.hasDelay || this.isCongested || entry.wasCut) return
    if (recent.ms <= recent.baseMs) this.calmInFlight = recent.inFlight
    this.#trialInFlightMin = 0
  }

  /**
   * A request has waited a target for a free slot. A slow dependency causes that, too, and so does a client that keeps more
   * calls open than one server has slots. Only in a surge that swamps the servers does it replace a trial.
   */
  onQueued(nowMs: number): void {
    // A heavy client may have filled only the server that it uses, which says nothing about the others.
    const isSwamped = this.#demand > SWAMP_FACTOR * this.#longRate && !this.#hasManyHeavy
    const isSurge = this.#hasRisen && this.#demand > RISE_FACTOR * this.#peakRate
    if (!isSwamped || this.#recent.ms === 0 || !(this.isFull || isSurge)) return
    if (!this.isFull) this.#provenRate = this.#recent.rate
    this.#state = this.isCutting ? 'retrial' : 'full'
    this.#queuedMs = this.#delayedMs = nowMs
  }

  /** Lets time pass. `waiting`: the requests that wait for the limit. */
  advance(nowMs: number, waiting: number): void {
    if (nowMs - this.#judgedMs < this.#targetMs / 20) return
    const ms = Math.min(nowMs - this.#judgedMs, STEADY_TARGETS * this.#targetMs)
    const follow = (rate: number, targets: number, count = this.#responses): number =>
      rate + (count / ms - rate) * (1 - Math.exp(-ms / (targets * this.#targetMs)))
    this.#shortRate = follow(this.#shortRate, 0.5)
    this.#longRate = follow(this.#longRate, 3)
    this.#peakRate = Math.max(this.#shortRate, follow(this.#peakRate, PEAK_TARGETS, 0))
    if (!this.#recent.hasDelay && ms < this.#targetMs) {
      this.#usualMs = Math.min(this.#usualMs + ms, STEADY_TARGETS * this.#targetMs)
      this.#usualRate += (this.#responses - ms * this.#usualRate) / this.#usualMs
    }
    this.#demand = follow(this.#demand, 1, this.#requests)
    this.#longDemand = follow(this.#longDemand, 3, this.#requests)
    if (this.#usualMs < USUAL_TARGETS_MIN * this.#targetMs) this.#longDemand = this.#usualRate
    this.#requests = this.#responses = 0
    this.#judgedMs = nowMs
    if (this.isCongested) this.#congestedMs = nowMs
    if (this.isCongested || !this.#hasLastingDelay(nowMs)) this.#calmMs = nowMs
    this.#fullRateMax = this.isFull ? Math.max(this.#fullRateMax, this.#recent.rate) : 0
    if (this.#isPaused(nowMs)) this.#pausedMs = nowMs
    if (this.#isRefuted(nowMs)) {
      const uncutLimit = this.#inFlight.all.size + waiting
      this.#endTrial({ uncutLimit, isRenewal: true }, false, nowMs, waiting)
    }
    if (this.#trial !== undefined) this.#watchTrial(this.#trial, nowMs, waiting)
    else if (this.isFull) this.#watchFull(nowMs, waiting > 0)
    else if (this.#isOverrun(waiting)) this.#presumeFull(nowMs)
    else this.#watchOpen(nowMs, waiting > 0)
  }

  /** Repeats the trial, because a slow dependency can keep the latency at the goal by chance. */
  renew(nowMs: number): void {
    const isFresh = nowMs - this.#triedMs < 2 * TRIAL_TARGETS * this.#targetMs
    if (this.isFull && !this.isCutting && !isFresh) this.#beginTrial(nowMs, true)
  }

  /**
   * Whether the responses have become fewer and late despite the limit, although no more requests come than usual.
   * A further trial would not tell: a dependency that slows in waves can recover during each trial, which looks like relief.
   */
  #isRefuted(nowMs: number): boolean {
    if (nowMs - this.#pausedMs <= RESUME_TARGETS * this.#targetMs) return false
    const { rate, ms, deadlineMs, showsQueue } = this.#recent
    const hasFallen = CLEAR_FACTOR * rate < this.#fullRateMax
    return hasFallen && showsQueue && ms > deadlineMs && !this.#mayBeSurge
  }

  #isPaused(nowMs: number): boolean {
    return this.isFull && nowMs - this.#heardMs > this.#targetMs
  }

  get #mayBeSurge(): boolean {
    return this.#demand > SURGE_FACTOR * this.#usualRate
  }

  get #isDeep(): boolean {
    return this.#inFlight.all.size > DEEP_TARGETS * this.#targetMs * this.#longRate
  }

  get #hasManyHeavy(): boolean {
    return this.#inFlight.heavy >= CUT_MIN * this.#inFlight.all.size
  }

  get #isDelayShort(): boolean {
    return this.#recent.ms - this.#recent.baseMs < SHORT_DELAY_PART * this.#targetMs
  }

  /**
   * Whether a leap of the requests has brought delay instead of responses. A dependency that slows causes no such leap.
   * Servers that respond in batches, as threads for tasks do, give too few samples for a comparison before the doubling
   * limit has swamped them.
   */
  #isOverrun(waiting: number): boolean {
    const { baseMs, ms } = this.#recent
    if (!this.#isClearlyDelayed(baseMs, ms) || !this.#isDelayShort || this.#trialInFlightMin > 0)
      return false
    const hasLeapt =
      this.#demand > LEAP_FACTOR * this.#usualRate + LEAP_REQUESTS_MIN / this.#targetMs
    const { size } = this.#inFlight.all
    // New long polls seem delayed after their quickest responses, and can coincide with a slow response of another kind.
    const kind = this.#delayedKind
    const isOwnDelay =
      kind?.hasCalmBase === true && kind.requests >= DELAYED_PART * (size + waiting)
    return hasLeapt && isOwnDelay && waiting >= size
  }

  /** Only quick requests show a delay clearly. Long ones often seem delayed by chance. */
  #isClearlyDelayed(baseMs: number, ms: number): boolean {
    return baseMs < QUICK_PART * this.#targetMs && isDelayed(this.#targetMs, baseMs, ms)
  }

  #presumeFull(nowMs: number): void {
    this.#state = 'overrun'
    this.#provenRate = this.#recent.rate
    this.#delayedMs = this.#triedMs = nowMs
  }

  #watchOpen(nowMs: number, isHolding: boolean): void {
    const { ms, goalMs, showsQueue } = this.#recent
    const { size } = this.#inFlight.all
    const { limit, inFlight, sinceMs, responses } = this.#round
    const lasts = (fromMs: number, latencies: number): boolean =>
      nowMs - fromMs > Math.max(this.#targetMs / 2, latencies * ms)
    const isSilent = lasts(Math.max(this.#heardMs, sinceMs), 1)
    const isRoundOver = responses >= ROUND_PART * size || lasts(sinceMs, 2)
    // A few quick responses that overtake slow requests hide their silence. The limit would then take two long rounds to double.
    const isOvertaken =
      (this.#inFlight.oldest?.sinceMs ?? nowMs) < Math.min(sinceMs, this.#heardSentMs)
    const isOverdue = isHolding && isOvertaken && lasts(sinceMs, 2)
    const mayHaveQueue =
      (showsQueue && ms > goalMs && !this.hasGap) || (isHolding && this.#isBlocked(nowMs))
    if (mayHaveQueue && size >= COMPARED_MIN && this.#isSuspect(nowMs))
      this.#beginTrial(nowMs, false)
    else if (nowMs - this.#calmMs > STEADY_TARGETS * this.#targetMs) this.#rebase()
    else if (isSilent || isOverdue) this.#beginRound(2 * size, nowMs)
    else if (isHolding && isRoundOver)
      this.#beginRound(Math.max(size, 2 * Math.min(size, inFlight)), nowMs)
    else if (!isHolding && !lasts(this.#heardMs, 0))
      this.#beginRound(Math.min(2 * size, limit), nowMs)
  }

  /** A single slow response raises the mean, and the mean does not fall again while no response comes. */
  #hasLastingDelay(nowMs: number): boolean {
    const { deadlineMs, hasDelay, showsQueue } = this.#recent
    return nowMs - this.#heardMs < deadlineMs ? hasDelay : showsQueue
  }

  /** Whether ordinary requests are stuck behind those of a heavy client. Long ones hide that from the means for seconds. */
  #isBlocked(nowMs: number): boolean {
    const { all, heavy } = this.#inFlight
    if (!this.#hasManyHeavy) return false
    let stuck = 0
    for (const { clientClass, kind, sinceMs } of all)
      if (clientClass < HEAVY && this.#isClearlyDelayed(kind.baseMs, nowMs - sinceMs)) stuck++
    return stuck >= Math.max(COMPARED_MIN, (all.size - heavy) / 2)
  }

  /** Whether the latency has grown with the requests in flight. A dependency that slows gradually looks the same. */
  #isSuspect(nowMs: number): boolean {
    if (this.#lostShare > 0.5) return true
    const samples = this.#samples
    const sent = samples.latest(({ sinceMs }) => sinceMs <= this.#heardSentMs)
    const inFlight = sent.find(({ isAnswered }) => isAnswered)?.inFlight ?? 0
    if (inFlight < this.#trialInFlightMin || this.#heardSentMs < this.#triedMs) return false
    // A trial holds requests back for about one latency. If that is long, more requests must have come, and must still be piling up.
    const hasGrown = this.#hasRisen && this.#longRate >= this.#usualRate
    const isPilingUp =
      (hasGrown || this.#hasManyHeavy) && this.#inFlight.all.size >= CLEAR_FACTOR * inFlight
    if (!this.#isDelayShort && !isPilingUp) return false
    const more = sent
      .filter((entry) => entry.inFlight >= SAME_PART * inFlight)
      .slice(0, Math.max(6, inFlight / 2))
    // Where requests share the cores, later ones delay earlier ones, so only a wider comparison shows the growth.
    const isEarly = this.#recent.ms - this.#recent.baseMs < this.#targetMs / 2
    return (isEarly ? [CLEAR_FACTOR, 2 * CLEAR_FACTOR] : [CLEAR_FACTOR]).some((factor) => {
      const fewer = samples.latest((entry) => factor * entry.inFlight <= inFlight)
      return samples.showRelief(fewer.slice(0, Math.max(8, more.length)), more, nowMs)
    })
  }

  #watchFull(nowMs: number, isHolding: boolean): void {
    const { rate, ms, goalMs, deadlineMs } = this.#recent
    const hasFallen = CLEAR_FACTOR * rate < this.#provenRate && ms > goalMs
    // A successor begins with the congestion of its predecessor. A pause of the servers does not end it.
    this.#delayedMs ??= nowMs
    if ((isHolding ? this.#heardMs : nowMs) - this.#delayedMs > 2 * deadlineMs) {
      this.#state = 'open'
    } else if (
      isHolding &&
      (hasFallen || this.#state === 'overrun') &&
      nowMs - this.#triedMs > this.#targetMs
    )
      this.#beginTrial(nowMs, false)
  }

  #beginTrial(nowMs: number, isRenewal: boolean): void {
    const { size } = this.#inFlight.all
    const { rate, ms, baseMs } = this.#recent
    const oldMs = nowMs - 2 * Math.max(ms, this.#targetMs)
    // A deep backlog that has doubled within one round trip is evidence by itself, and its trial would come too late.
    const isEvident = this.#isDeep && size >= 2 * this.#heardInFlight
    this.#state = this.isFull || isEvident ? 'retrial' : 'trial'
    let graceMs = 0
    for (const { clientClass, expectedMs } of this.#hasManyHeavy ? this.#inFlight.all : [])
      if (clientClass >= HEAVY) graceMs = Math.max(graceMs, 2 * expectedMs)
    const isSurge = this.#mayBeSurge
    const shortTargets = isSurge ? SHORT_TRIAL_TARGETS : PLAIN_TRIAL_TARGETS
    this.#trial = {
      graceMs,
      limit: Math.max(1, CUT_MIN * size, Math.min(CUT_MAX * size, rate * baseMs)),
      uncutLimit: size,
      before: this.#samples.latest(
        ({ inFlight, sinceMs }) => inFlight >= SAME_PART * size && sinceMs > oldMs,
      ),
      isRenewal,
      isSurge,
      shortMs:
        this.isFull || !this.#isDelayShort
          ? undefined
          : Math.min((CLEAR_FACTOR * size) / rate, shortTargets * this.#targetMs),
      beganMs: nowMs,
      sinceMs: nowMs,
    }
  }

  #watchTrial(trial: Trial, nowMs: number, waiting: number): void {
    const { before, limit, sinceMs } = trial
    const { ms } = this.#recent
    // While the servers pause, or work only for clients that have left, the cut harms nobody, and shows nothing.
    const isPaused = this.#isPaused(nowMs)
    const isDrowned = this.#lostShare > 0.5 && 2 * before.filter(isLost).length > before.length
    const showsRelief = (untilMs: number): boolean | undefined => {
      const after = this.#samples.latest(
        (entry) =>
          entry.wasCut &&
          entry.inFlight <= limit + 1 &&
          entry.sinceMs >= sinceMs &&
          entry.sinceMs <= untilMs &&
          !(isDrowned && isLost(entry)),
      )
      return this.#samples.showRelief(after, before, nowMs)
    }
    const spentMs = nowMs - sinceMs - trial.graceMs
    const targets = this.isFull || trial.isSurge ? TRIAL_TARGETS : PLAIN_TRIAL_TARGETS
    const overtimeMs = spentMs - targets * this.#targetMs
    const isOver =
      trial.shortMs === undefined ? overtimeMs > CLEAR_FACTOR * ms : spentMs > trial.shortMs
    const isQueued = nowMs - this.#queuedMs < CLEAR_FACTOR * this.#targetMs
    // One quick response, as of a worker with a short queue, brings in many samples that are too new to show anything.
    const olderShowRelief = showsRelief(nowMs - ms / 2)
    if (olderShowRelief || showsRelief(this.#heardSentMs))
      this.#endTrial(trial, true, nowMs, waiting)
    else if (isDrowned && this.#heardSentMs < trial.beganMs)
      trial.sinceMs = Math.max(sinceMs, nowMs - this.#targetMs)
    else if (isPaused)
      trial.graceMs = Math.max(
        trial.graceMs,
        Math.min(nowMs - sinceMs, PAUSE_TARGETS * this.#targetMs),
      )
    else if (overtimeMs > 0 && (isOver || olderShowRelief === false))
      this.#endTrial(trial, isQueued, nowMs, waiting)
  }

  #endTrial(
    { uncutLimit, isRenewal }: Pick<Trial, 'uncutLimit' | 'isRenewal'>,
    isFull: boolean,
    nowMs: number,
    waiting: number,
  ): void {
    this.#trial = undefined
    this.#state = isFull ? 'full' : 'open'
    this.#provenRate = this.#recent.rate
    this.#delayedMs = this.#triedMs = nowMs
    this.#trialInFlightMin = isFull || isRenewal ? 0 : CLEAR_FACTOR * uncutLimit
    this.#lostShare = 0
    // Slow servers get the backlog of the trial at once. A far larger backlog is a surge, whatever the trial has shown.
    const wanted = this.#inFlight.all.size + waiting
    this.#beginRound(
      isFull
        ? 0
        : wanted <= BACKLOG_FACTOR * uncutLimit && !isRenewal
          ? Math.max(2 * uncutLimit, CLEAR_FACTOR * wanted)
          : 2 * uncutLimit,
      nowMs,
    )
  }

  #beginRound(limit: number, nowMs: number): void {
    this.#round = {
      limit,
      inFlight: Math.max(limit, this.#inFlight.all.size),
      sinceMs: nowMs,
      responses: 0,
    }
  }

  #rebase(): void {
    this.slowdowns++
    this.#recent.rebase()
  }
}

function isLost({ spentMs, isAnswered }: GateEntry): boolean {
  return spentMs !== undefined && !isAnswered
}
