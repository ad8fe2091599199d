/** The recent requests cover so many targets, and their usual number is a mean over so many. */
const [RECENT_TARGETS, USUAL_TARGETS] = [2, 10]
/** The recent requests are usual up to the first multiple of that number, and a surge beyond the second. */
const [USUAL_FACTOR, SURGE_FACTOR] = [1.6, 2]
/** So many further requests can coincide by chance. */
const CHANCE_REQUESTS = 8
/** A kind that usually has fewer recent requests is too rare to show a surge, which may be spread over many such kinds. */
const USUAL_REQUESTS_MIN = 4
/** See `inFlightMax`. */
const BACKLOG_TARGETS = 5

export type LearnedDemand = Pick<KindDemand, 'recent' | 'usual'>

/** Tells whether the requests of one kind come as fast as they usually do. */
export class KindDemand {
  recent: number
  usual: number
  #askedTargets: number | undefined

  constructor({ recent = 0, usual = 0 }: Partial<LearnedDemand> = {}) {
    this.recent = recent
    this.usual = usual
  }

  get isRare(): boolean {
    return this.usual < USUAL_REQUESTS_MIN
  }

  get isUsual(): boolean {
    return this.recent <= USUAL_FACTOR * this.usual + 1
  }

  /** With more requests in flight, the servers do not keep up with the usual demand. */
  get inFlightMax(): number {
    return (BACKLOG_TARGETS / RECENT_TARGETS) * this.usual + CHANCE_REQUESTS
  }

  get isSurge(): boolean {
    return this.recent > SURGE_FACTOR * this.usual + CHANCE_REQUESTS
  }

  /**
   * Only a young gate learns the usual number during a congestion, because a surge would creep into that number.
   * `ageTargets`: how long the gate has existed.
   */
  onRequest(ageTargets: number, isCongested: boolean): void {
    const targets = ageTargets - (this.#askedTargets ?? ageTargets)
    const span = Math.max(RECENT_TARGETS, Math.min(USUAL_TARGETS, ageTargets))
    if (!isCongested || (ageTargets < USUAL_TARGETS && this.isUsual))
      this.usual = this.usual * Math.exp(-targets / span) + RECENT_TARGETS / span
    this.recent = this.recent * Math.exp(-targets / RECENT_TARGETS) + 1
    this.#askedTargets = ageTargets
  }
}
