/** Tells a host whose workers all block its event loop, as on a slow disk, from a host that a few workers block. */

/** A turn blocks if its synchronous part takes so long. */
const BLOCKING_MS = 50

/** Each worker has one vote in a report, however many turns it has had. */
export class BlockingVote {
  /** The number of the report that `lead` is for. */
  report = 0
  /** The worker's turns that have blocked, less its other turns. */
  lead = 0
}

export class Blocking {
  #report = 0
  /** The workers most of whose turns have blocked, less those most of whose turns have not. */
  #lead = 0
  /** The workers that have blocked since the others last had the lead. Two are enough. */
  readonly #blockers = new Set<BlockingVote>()

  /** The synchronous part of a turn has taken `ms`. */
  count(vote: BlockingVote, ms: number): void {
    const before = vote.report === this.#report ? vote.lead : 0
    const hasBlocked = ms >= BLOCKING_MS
    vote.report = this.#report
    vote.lead = before + (hasBlocked ? 1 : -1)
    this.#lead += Math.sign(vote.lead) - Math.sign(before)
    if (hasBlocked && this.#blockers.size < 2) this.#blockers.add(vote)
  }

  /** Ends a report. Returns whether most workers have blocked in it. A single worker never counts as most. */
  take(): boolean {
    const doMostBlock = this.#lead > 0 && this.#blockers.size > 1
    if (this.#lead < 0) this.#blockers.clear()
    // A long turn is often alone in its report, because the others wait for it. A quick worker of before outweighs it.
    this.#lead = this.#lead < 0 ? -1 : 0
    this.#report++
    return doMostBlock
  }
}
