/** The recent requests cover so many targets, and their usual number is a mean over so many. */
const [RECENT_TARGETS, USUAL_TARGETS] = [2, 10]
/** The recent requests are usual up to the first multiple of that number, and a surge beyond the second. */
const [USUAL_FACTOR, SURGE_FACTOR] = [1.6, 2]
/** So many further requests can coincide by chance. */
const CHANCE_REQUESTS = 8
/** A kind that usually has fewer recent requests is too rare to show a surge, which may be spread over many such kinds. */
const USUAL_REQUESTS_MIN = 4
/** The servers do not keep up with a kind if its usual requests of so many targets are in flight. */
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

  get isUsual(): boolean {
    return this.usual >= USUAL_REQUESTS_MIN && this.recent <= USUAL_FACTOR * this.usual + 1
  }

  get isSurge(): boolean {
    return this.recent > SURGE_FACTOR * this.usual + CHANCE_REQUESTS
  }

  /**
   * Only a young gate learns the usual number during a congestion, because a surge would creep into that number.
   * `ageTargets`: how long the gate has existed. `inFlight`: the kind's requests at the servers.
   */
  onRequest(ageTargets: number, isCongested: boolean, inFlight: number): void {
    const targets = ageTargets - (this.#askedTargets ?? ageTargets)
    const span = Math.max(RECENT_TARGETS, Math.min(USUAL_TARGETS, ageTargets))
    const backlog = (BACKLOG_TARGETS / RECENT_TARGETS) * this.usual + CHANCE_REQUESTS
    if (isCongested && inFlight > backlog) this.usual = 0
    else if (!isCongested || (ageTargets < USUAL_TARGETS && this.isUsual))
      this.usual = this.usual * Math.exp(-targets / span) + RECENT_TARGETS / span
    this.recent = this.recent * Math.exp(-targets / RECENT_TARGETS) + 1
    this.#askedTargets = ageTargets
  }
}
