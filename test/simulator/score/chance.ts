import { seededRandom } from '../../../src/base/world.ts'

/** So many draws would reach the loss if its chance were exactly the limit. More would make the verdict sharper, and slower. */
const REACHING_MAX = 100

/**
 * Whether the sum of the losses, one for each seed, is too large for chance. If both sides are equally good, each loss
 * might as well have been a gain, so this draws their signs anew (a paired permutation test, one-sided). It says yes
 * for equally good sides with a probability of at most `chanceMax`, whatever the distribution is. A t-test would not:
 * many scores are near 1 on most seeds and near 0 on the rest.
 */
export function isBeyondChance(losses: readonly number[], chanceMax: number): boolean {
  const changed = losses.filter((loss) => loss !== 0)
  const total = changed.reduce((sum, loss) => sum + loss, 0)
  if (!(total > 0)) return false
  // Hoeffding's bound on that chance settles the plain cases, which would take the most draws.
  const squares = changed.reduce((sum, loss) => sum + loss * loss, 0)
  if (Math.exp(-(total * total) / (2 * squares)) <= chanceMax) return true
  const random = seededRandom(1)
  // The signs that were seen count as one draw.
  let reaching = 1
  for (let draws = 1; draws < REACHING_MAX / chanceMax; draws++) {
    let turned = 0
    for (const loss of changed) if (random.next() < 0.5) turned += loss
    if (turned <= 0 && ++reaching > REACHING_MAX) return false
  }
  return true
}
