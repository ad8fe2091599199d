/** Answers "is the new one worse?" for the trial of code, the trial of a configuration, and the warning after a deploy. Pure. */

/** `bad` of `all` turns, requests or workers. */
export class Share {
  bad = 0
  #all = 0

  add(bad: number, all: number): this {
    this.bad += bad
    this.#all += all
    return this
  }

  /** A response may break off long after it was counted, so a part of the counts can have more failures than turns. */
  get all(): number {
    return Math.max(this.bad, this.#all)
  }

  get rate(): number {
    return this.all === 0 ? 0 : this.bad / this.all
  }
}

/**
 * The `surprise` that undoes a release. A trial looks at many kinds of work twice a second, so a lower value would undo
 * good releases by chance. A higher value would miss the faults of rare work.
 */
export const CONVICTING_SURPRISE = 11
/** The `surprise` that is enough where a mistake costs little, such as some moves or a warning. */
export const SUSPICIOUS_SURPRISE = 7

/**
 * New code is clearly worse if it has this many times the bad turns, or half the good ones. With a lower factor, the
 * usual ups and downs of a busy service would convict, because they are no chance either.
 */
const WORSE_FACTOR = 3
/**
 * Work without a past is compared with this rate, so more than half of the work has to fail. A lower rate would blame a
 * release for rare work that has always been unreliable. A higher rate would need more failures for a verdict.
 */
const NEW_WORK_RATE = 1 / 6
/**
 * A release repairs something if it fails at most this part as often as the old release, less the margin. With a part
 * near 1, chance would excuse slow releases of an unreliable service. Without the margin, one stray failure would.
 */
const REPAIRED_PART = 0.75
const REPAIRED_MARGIN = 0.01

/** The highest rate of bad turns that is not clearly worse than `rate`. */
export function toleratedRate(rate: number): number {
  return Math.min(WORSE_FACTOR * rate, (1 + rate) / 2)
}

/**
 * How unlikely the share is if each turn is bad with the probability `rate`. The chance of a result as far off is at
 * most e to the minus this (the Chernoff bound): 7 stands for one in a thousand.
 */
export function surprise({ bad, all }: Share, rate: number): number {
  const term = (seen: number, expected: number): number =>
    seen === 0 ? 0 : seen * Math.log(seen / expected)
  return term(bad, all * rate) + term(all - bad, all * (1 - rate))
}

/** Whether `fresh` is clearly worse than `old`, and `differs` from it. */
export function isWorse(fresh: Share, old: Share, surpriseMin: number): boolean {
  if (old.all === 0 || fresh.rate <= toleratedRate(old.rate)) return false
  return differs(fresh, old, surpriseMin)
}

/** Whether two shares have different rates, with at least this `surprise` if both had one rate (a G-test). */
export function differs(one: Share, other: Share, surpriseMin: number): boolean {
  const rate = (one.bad + other.bad) / (one.all + other.all)
  return surprise(one, rate) + surprise(other, rate) >= surpriseMin
}

/** Whether work that only the new release does fails clearly too often. */
export function failsByItself(failures: Share, surpriseMin: number): boolean {
  return (
    failures.rate > toleratedRate(NEW_WORK_RATE) && surprise(failures, NEW_WORK_RATE) >= surpriseMin
  )
}

/**
 * Whether an undo would bring back more failures than it ends. The doubt counts for the new release, which loses this
 * excuse with its next failures. The caller has to rule out that the old failures were chance, or have passed.
 */
export function failsLess(fresh: Share, old: Share): boolean {
  return fresh.rate <= REPAIRED_PART * old.rate - REPAIRED_MARGIN
}
