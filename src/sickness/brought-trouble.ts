/** Workers that mostly failed before they came to their node. Their trouble may have followed them, so it says nothing about the node. */
import type { Outcome } from './sampler.ts'

/** The weight of a turn in the share of a worker's turns that fail, and the share up to which its trouble is over. */
const WEIGHT = 1 / 4
const SHARE_MAX = 0.05
/** Above this share, a worker takes its trouble along. With less, a class that fails now and then would hide every fault. */
export const BROUGHT_SHARE = 0.5
/** After this time, a worker counts on its new node, too. */
export const BROUGHT_MS = 600_000
const WORKERS_MAX = 10_000

/** The share of failed turns after one more turn. 0: the worker is not in trouble. */
export function nextBadShare(share: number, isBad: boolean): number {
  const next = share + WEIGHT * (Number(isBad) - share)
  return next > SHARE_MAX ? next : 0
}

/** What a front knows of the workers of one kind of work. */
export class BroughtTrouble {
  /** By unit, oldest first: the node on which its trouble began, and when the worker was last seen there. */
  readonly #troubled = new Map<
    number,
    { node: string; atMs: number; share: number; isBrought?: boolean }
  >()

  get isEmpty(): boolean {
    return this.#troubled.size === 0
  }

  /** Notes the outcome. Returns whether it counts for the node. */
  counts(node: string, { id, unit, result }: Outcome, nowMs: number): boolean {
    const known = this.#troubled.get(unit)
    if (unit === id || (!known && result !== 'failed')) return true
    const isElsewhere = known !== undefined && known.node !== node
    const isBrought = isElsewhere && (known.isBrought === true || known.share > BROUGHT_SHARE)
    if (result === 'open') return !isBrought
    const share = nextBadShare(known?.share ?? 0, result === 'failed')
    if (!isBrought || share === 0) this.#troubled.delete(unit)
    if (isBrought) Object.assign(known, { share, isBrought })
    else if (share > 0 && this.#troubled.size < WORKERS_MAX)
      this.#troubled.set(unit, { node, atMs: nowMs, share })
    return !isBrought
  }

  endRound(nowMs: number): void {
    for (const [unit, { atMs }] of this.#troubled) {
      if (nowMs - atMs < BROUGHT_MS) return
      this.#troubled.delete(unit)
    }
  }
}
