import { MANY_SAMPLES } from './request-kinds.ts'

/** The queue at the servers may take this part of the time that the target leaves, and at least this part of the base. */
const SPARE_PART = 0.4
const BASE_PART = 0.3
/** A response is delayed if it has used this part of that slack. */
const DELAY_PART = 0.4
/** There is a queue if this share of the recent responses is delayed. */
const DELAYED_SHARE = 0.75
/** The means cover at least so many responses, and otherwise as many as there are requests in flight. */
const RECENT_SAMPLES = 6

/** How long a request whose latency without a queue is `baseMs` may wait at the servers. */
export function slackMs(targetMs: number, baseMs: number): number {
  return Math.max(SPARE_PART * (targetMs - baseMs), BASE_PART * baseMs)
}

export function isDelayed(targetMs: number, baseMs: number, ms: number): boolean {
  return ms > baseMs + DELAY_PART * slackMs(targetMs, baseMs)
}

export type LearnedLatency = Pick<RecentLatency, 'ms' | 'baseMs' | 'inFlight'>

/** Means over the recent responses of all kinds. */
export class RecentLatency {
  /** 0: there were none. */
  ms = 0
  baseMs = 0
  /** The requests in flight when they were sent. */
  inFlight = 0
  #delayedShare = 0
  #weight = 0
  readonly #targetMs: number

  constructor(targetMs: number) {
    this.#targetMs = targetMs
  }

  /** The responses for each millisecond, by Little's law. Without a queue, the servers can do more. */
  get rate(): number {
    return this.ms === 0 ? Number.POSITIVE_INFINITY : this.inFlight / this.ms
  }

  /** The latency that the limit aims at. */
  get goalMs(): number {
    return this.baseMs + slackMs(this.#targetMs, this.baseMs)
  }

  /** The target, unless the servers are too slow for it. They need a queue, too, to be used fully. */
  get deadlineMs(): number {
    return Math.max(this.#targetMs, 2 * this.goalMs - this.baseMs)
  }

  /** Whether nearly all requests are delayed, which is CoDel's test for a standing queue. */
  get showsQueue(): boolean {
    return this.#delayedShare > DELAYED_SHARE
  }

  /** Whether some are. Others may pass them by. */
  get hasDelay(): boolean {
    return isDelayed(this.#targetMs, this.baseMs, this.ms)
  }

  /** Quick kinds, such as cached pages, may pass a queue by. They must not hide it. */
  weightOf(kindMs: number): number {
    return Math.min(1, (2 * kindMs) / Math.min(this.ms, this.#targetMs))
  }

  add(weight: number, ms: number, baseMs: number, inFlight: number): void {
    const samples = Math.max(RECENT_SAMPLES, Math.min(inFlight, this.inFlight))
    this.#weight = Math.min(samples, this.#weight + weight * (1 - this.#weight / samples))
    const part = weight / this.#weight
    this.ms += (ms - this.ms) * part
    this.baseMs += (baseMs - this.baseMs) * part
    this.inFlight += (inFlight - this.inFlight) * part
    const delayed = Number(isDelayed(this.#targetMs, baseMs, ms))
    this.#delayedShare +=
      ((delayed - this.#delayedShare) * weight) / Math.min(samples, MANY_SAMPLES)
  }

  /** The servers are slow by themselves: what they take now is their base. */
  rebase(): void {
    this.baseMs = this.ms
    this.#delayedShare = 0
  }

  assume({ ms, baseMs, inFlight }: LearnedLatency): void {
    Object.assign(this, { ms, baseMs, inFlight })
    this.#weight = ms === 0 ? 0 : RECENT_SAMPLES
  }
}
