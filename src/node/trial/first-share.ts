/** Chooses the workers of a node that run new code first. Pure. */
import type { EventKind } from '../../wire/trial.ts'
import { lotOf, SHARE_DIVISOR } from '../../wire/trial-lot.ts'

export interface Candidate {
  readonly name: string
  /** The kinds of turns that it has had lately. */
  readonly kinds: ReadonlySet<EventKind>
  /** It fails with the old code, or a move would disturb it. */
  readonly isUnfit: boolean
}

/**
 * A twentieth of the workers of one class, and at least one. The first ones have as many kinds of turns as possible.
 * Chance decides otherwise: the busiest workers would differ from the rest under any code.
 */
export function firstShare(candidates: readonly Candidate[], trialId: string): string[] {
  const count = Math.ceil(candidates.length / SHARE_DIVISOR)
  const inOrder = candidates
    .map((candidate) => ({ ...candidate, lot: lotOf(candidate.name, trialId) }))
    .sort((a, b) => Number(a.isUnfit) - Number(b.isUnfit) || a.lot - b.lot)
  const active = inOrder.filter(({ kinds, isUnfit }) => kinds.size > 0 && !isUnfit)
  const chosen = new Set<string>()
  const met = new Set<EventKind>()
  const gainOf = ({ kinds }: Candidate): number =>
    [...kinds].filter((kind) => !met.has(kind)).length
  while (chosen.size < count && active.some((each) => gainOf(each) > 0)) {
    const best = active.reduce((a, b) => (gainOf(b) > gainOf(a) ? b : a))
    chosen.add(best.name)
    for (const kind of best.kinds) met.add(kind)
  }
  for (const { name } of inOrder) if (chosen.size < count) chosen.add(name)
  return [...chosen]
}
