/** Work that has failed without exception. Where work is rare, ten seconds have too little of it to rule out chance. */
import type { Outcome } from './sampler.ts'

/** Work that takes so long counts as failed, because a client that gives up leaves no other trace. */
const HOPELESS_MS = 4_000
/** A streak is over when nothing has failed for so long. */
const GAP_MS_MAX = 60_000
/** More units add nothing to the evidence. */
const UNITS_MAX = 64

/** How many units have fared badly, and how many there are. */
export interface Tally {
  readonly bad: number
  readonly all: number
}

export class Streak {
  /** How the same work has fared at the peers since the streak began, and up to which time that is counted. */
  peers: Tally = { bad: 0, all: 0 }
  peersUntilMs = 0
  /** The time of the first and of the last failure, and of the newest round. */
  firstMs = 0
  lastMs = 0
  nowMs = 0
  readonly #units = new Set<number>()

  /** The number of units that have failed. */
  get units(): number {
    return this.#units.size
  }

  endRound(outcomes: readonly Outcome[], nowMs: number): void {
    this.nowMs = nowMs
    const failed = outcomes.filter(({ result, ms }) => result === 'failed' || ms > HOPELESS_MS)
    const hasGood = outcomes.some(({ result, ms }) => result === 'done' && ms <= HOPELESS_MS)
    if (hasGood || nowMs - this.lastMs > GAP_MS_MAX) this.end()
    if (hasGood || failed.length === 0) return
    if (this.units === 0) {
      this.peers = { bad: 0, all: 0 }
      this.peersUntilMs = this.firstMs = nowMs
    }
    this.lastMs = nowMs
    for (const { unit } of failed) if (this.units < UNITS_MAX) this.#units.add(unit)
  }

  addPeers({ bad, all }: Tally): void {
    this.peers = { bad: this.peers.bad + bad, all: this.peers.all + all }
    this.peersUntilMs = this.nowMs
  }

  end(): void {
    if (this.units > 0) this.#units.clear()
  }
}
