/** The arithmetic of the verdict. Pure. */

/** `bad` of `all` turns, or of all workers. */
export class Share {
  bad = 0
  all = 0

  add(bad: number, all: number): this {
    this.bad += bad
    this.all += all
    return this
  }

  get rate(): number {
    return this.all === 0 ? 0 : this.bad / this.all
  }
}

/** New code is clearly worse if it has this many times the bad turns, or half the good ones. */
const WORSE_FACTOR = 3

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

/** Whether `fresh` is clearly worse than `old`, with at least this `surprise` if both had one rate (a G-test). */
export function isWorse(fresh: Share, old: Share, surpriseMin: number): boolean {
  if (old.all === 0 || fresh.rate <= toleratedRate(old.rate)) return false
  const rate = (fresh.bad + old.bad) / (fresh.all + old.all)
  return surprise(fresh, rate) + surprise(old, rate) >= surpriseMin
}
