/**
 * Aries gathers workers that call each other on one node. So chance has not spread them, and trouble that hits only such
 * a group, as a slow service of one customer does, says nothing about the node.
 */
import { hashText } from '../base/rendezvous.ts'
import type { OwnFigures } from './figures.ts'

const EXAMPLES = 16
/** Examples have so few digits that they fit into a report. */
const UNITS = 10_000_000
const GOLDEN_RATIO = (Math.sqrt(5) - 1) / 2
/** Chance may put so many groups with trouble on one node. */
const GROUPS_MAX = 3
/** At most one in so many bad examples is outside the groups, and so many times as many good ones are. */
const CONTRAST = 4
const GOOD_OUTSIDE_MIN = 2

/** Workers of one class, drawn evenly from its bad work and from its good work. */
export interface Examples {
  readonly className: string
  readonly bad: readonly number[]
  readonly good: readonly number[]
}

/** The busy workers of a node that call, or are called by, another worker of that node, by their names. */
export type Partners = ReadonlyMap<
  string,
  { readonly class: string; readonly key: string; readonly partner: string }
>

export function examplesOf(figures: OwnFigures, className: string, lateMs: number): Examples {
  const [units, timesMs] = [figures.timedUnits.flat(), figures.timesMs.flat()]
  const draw = (all: readonly number[]): number[] =>
    Array.from({ length: all.length === 0 ? 0 : EXAMPLES }, (_, i) =>
      shortened(all[Math.floor(((i * GOLDEN_RATIO) % 1) * all.length)]!),
    )
  const bad = draw(units.filter((_, i) => timesMs[i]! > lateMs))
  return { className, bad, good: draw(units.filter((_, i) => timesMs[i]! <= lateMs)) }
}

/** Whether the bad work is that of a few groups, while the other workers of the class do well. */
export function followsGroups({ className, bad, good }: Examples, partners: Partners): boolean {
  const groups = new Map<number, string>()
  const wanted = new Set([...bad, ...good])
  for (const [name, worker] of partners) {
    const unit = worker.class === className ? shortened(hashText(worker.key)) : -1
    if (wanted.has(unit)) groups.set(unit, groupOf(name, partners))
  }
  const troubled = [...Map.groupBy(bad, (unit) => groups.get(unit))]
    .filter(([group, units]) => group !== undefined && new Set(units).size > 1)
    .sort(([, a], [, b]) => b.length - a.length)
    .slice(0, GROUPS_MAX)
    .map(([group]) => group)
  const outside = (units: readonly number[]): number =>
    units.filter((unit) => !troubled.includes(groups.get(unit))).length
  const least = CONTRAST * outside(bad)
  return least <= bad.length && outside(good) >= Math.max(GOOD_OUTSIDE_MIN, least)
}

/** Partners lead to a worker without one, or into a circle. That is the same for all workers of a group. */
function groupOf(name: string, partners: Partners): string {
  const way = new Set<string>()
  let at = name
  for (; !way.has(at); at = partners.get(at)?.partner ?? at) way.add(at)
  const names = [...way]
  return names.slice(names.indexOf(at)).sort()[0]!
}

function shortened(unit: number): number {
  return (unit >>> 0) % UNITS
}
