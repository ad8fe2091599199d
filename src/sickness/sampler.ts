/** Draws a few samples of real work, and reports how they fared. Other work costs a counter. */

/** The kind of the samples that time the commits of a node. */
export const COMMITS = 'commits'
/** The kinds for the first turns of workers begin with these words. */
export const FIRST_TURNS = 'first turns'
/** Samples of one sampler in one round. */
export const SAMPLES_PER_ROUND = 32
/** Work that still runs is reported from this age on, because it may be late already. */
const OPEN_MS_MIN = 250
/** Work that runs for longer is no longer watched. */
const OPEN_MS_MAX = 5_000
/** Untimed work is watched for longer, because only its end says anything. */
const UNTIMED_MS_MAX = 60_000
/** Spreads the gaps between samples, so that they do not fall into step with the workers of a client. */
const GOLDEN_RATIO = (Math.sqrt(5) - 1) / 2

/** What a sample is of. */
export interface Work {
  /** Only work of one kind is compared: `requests for room`. That of workers ends with their class. Text after a tab tells kinds apart, and is not shown. */
  readonly kind: string
  /** All samples of one worker have the same number, and count as one. Undefined: each sample counts. */
  readonly unit?: number | undefined
  /** The work may be slow on any machine, so only its failure counts. */
  readonly isUntimed?: boolean
  /** The work opens or closes a worker or a session, or is Aries' own. It may go well where all clients fail. */
  readonly isIncidental?: boolean
}

export interface Outcome {
  /** Tells samples apart. */
  readonly id: number
  readonly kind: string
  /** That of its `Work`, or else `id`. */
  readonly unit: number
  /** See `Work.isIncidental`. */
  readonly isIncidental?: true
  readonly ms: number
  /** `open`: it still runs, and is reported again. */
  readonly result: 'done' | 'failed' | 'open'
}

export class Sample {
  readonly of: Pick<Outcome, 'id' | 'kind' | 'unit' | 'isIncidental'>
  readonly isUntimed: boolean
  sinceMs: number
  outcome: Outcome | 'discarded' | undefined

  constructor(of: Sample['of'], nowMs: number, isUntimed: boolean) {
    this.of = of
    this.isUntimed = isUntimed
    this.sinceMs = nowMs
  }

  /** The work waits for its client. It counts only if it is resumed in the same round. */
  pause(): void {
    this.sinceMs = Number.POSITIVE_INFINITY
  }

  resume(nowMs: number): void {
    this.sinceMs = Math.min(this.sinceMs, nowMs)
  }

  /** Only the first call of `end` or `discard` counts. */
  end(nowMs: number, hasFailed = false): void {
    if (nowMs < this.sinceMs) this.discard()
    const ms = this.isUntimed ? 0 : nowMs - this.sinceMs
    this.outcome ??= { ...this.of, ms, result: hasFailed ? 'failed' : 'done' }
  }

  discard(): void {
    this.outcome ??= 'discarded'
  }
}

export class Sampler {
  #samples: Sample[] = []
  #offered = 0
  #drawn = 0
  #serial = 0
  #wanted = SAMPLES_PER_ROUND
  #meanGap = 1
  #gap = 0

  /** Call it for each piece of work. True: `begin` a sample of it. */
  isDue(): boolean {
    this.#offered++
    if (--this.#gap > 0) return false
    const spread = (++this.#serial * GOLDEN_RATIO) % 1
    this.#gap = 1 + Math.floor(spread * (2 * this.#meanGap - 1))
    return this.#drawn < 2 * this.#wanted
  }

  begin({ kind, unit, isUntimed = false, isIncidental }: Work, nowMs: number): Sample {
    // The time keeps the samples of several threads and processes apart.
    const id = nowMs + (this.#serial % 1_024) / 1_024
    const of = { id, kind, unit: unit ?? id, ...(isIncidental && { isIncidental }) }
    const sample = new Sample(of, nowMs, isUntimed)
    this.#drawn++
    this.#samples.push(sample)
    return sample
  }

  get isIdle(): boolean {
    return this.#offered === 0 && this.#samples.length === 0
  }

  /** Ends a round. `wanted`: about how many samples the next one draws. */
  take(nowMs: number, wanted = SAMPLES_PER_ROUND): Outcome[] {
    const outcomes: Outcome[] = []
    const open: Sample[] = []
    for (const sample of this.#samples) {
      const { outcome } = sample
      const ms = nowMs - sample.sinceMs
      if (outcome === undefined) {
        if (ms >= OPEN_MS_MIN && !sample.isUntimed)
          outcomes.push({ ...sample.of, ms, result: 'open' })
        if (ms >= 0 && ms < (sample.isUntimed ? UNTIMED_MS_MAX : OPEN_MS_MAX)) open.push(sample)
      } else if (outcome !== 'discarded') outcomes.push(outcome)
    }
    this.#samples = open
    this.#wanted = wanted
    this.#meanGap = Math.max(1, this.#offered / wanted)
    this.#gap = Math.min(this.#gap, this.#meanGap)
    this.#offered = this.#drawn = 0
    return outcomes
  }
}
