/** Chooses the planned moves of addresses. Only the holder of an address moves it. */
import { type AddressView, CUT_OFF } from './holding.ts'

export interface PlannedMove {
  readonly address: string
  readonly to: string
  /** The address stays rather than cut a slow response. */
  readonly isOptional?: boolean
  /** The move only shares the addresses evenly, so it does not even wait for a slow response. */
  readonly canWait?: boolean
  /** This front serves well, so it may finish its connections after the address has moved. */
  readonly mayPassOn?: boolean
}

/** The moves that take all addresses off this front. An address that no other front can hold has none. */
export function movesAway(views: readonly AddressView[], self: string): PlannedMove[] {
  const counts = countsOf(views)
  return views.flatMap(({ address, holder, fronts }) => {
    const to = holder === self ? bestOf(fronts, self, counts) : undefined
    if (to === undefined) return []
    counts.set(to.id, (counts.get(to.id) ?? 0) + 1)
    return [{ address, to: to.id }]
  })
}

/**
 * A move to a front that is fitter, or that has at least two addresses fewer. `mayShare`: whether the address may move
 * for the second reason. `hangs`: clients get no response here, so it does not wait until its own fitness is steady.
 */
export function betterPlace(
  views: readonly AddressView[],
  self: string,
  mayShare: (address: string) => boolean,
  hangs = false,
): PlannedMove | undefined {
  const counts = countsOf(views)
  // The address that came last goes back first.
  const held = views.filter(({ holder }) => holder === self).sort((a, b) => b.sinceMs - a.sinceMs)
  for (const { address, fronts } of held) {
    const steady = fronts.filter(({ isSteady }) => isSteady)
    const own = (hangs ? fronts : steady).find(({ id }) => id === self)
    const best = bestOf(steady, self, counts)
    if (own === undefined || best === undefined || best.fitness < own.fitness) continue
    const isUneven = held.length >= (counts.get(best.id) ?? 0) + 2
    if (best.fitness > own.fitness || (isUneven && mayShare(address)))
      return { address, to: best.id }
  }
  return undefined
}

/** An address that would have no holder without that front. Undefined: other fronts can hold all. */
export function withoutSuccessor(views: readonly AddressView[], front: string): string | undefined {
  const counts = countsOf(views)
  return views.find(({ holder, fronts }) => holder === front && !bestOf(fronts, front, counts))
    ?.address
}

type Fronts = AddressView['fronts']

function bestOf(
  fronts: Fronts,
  self: string,
  counts: ReadonlyMap<string, number>,
): Fronts[number] | undefined {
  const countOf = (id: string): number => counts.get(id) ?? 0
  return fronts
    .filter(({ id, fitness }) => id !== self && fitness > CUT_OFF)
    .sort((a, b) => b.fitness - a.fitness || countOf(a.id) - countOf(b.id))[0]
}

function countsOf(views: readonly AddressView[]): Map<string, number> {
  const counts = new Map<string, number>()
  for (const { holder } of views) if (holder) counts.set(holder, (counts.get(holder) ?? 0) + 1)
  return counts
}
