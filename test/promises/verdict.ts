import type { Test } from 'tap'
import { DIFFERENCES } from './exceptions.ts'

/** What the name of a unit has before that of its check. */
export const PREFIX = 'promises/'

/** The checks that `DIFFERENCES` names. */
export const listedChecks = new Set(DIFFERENCES.flatMap(({ where }) => Object.keys(where)))

/** Fails for each difference that is not listed for the check `t`, and for each listed one that was not found. */
export function judge(t: Test, found: ReadonlyMap<string, string>): void {
  const check = t.name.replace(PREFIX, '')
  const listed = DIFFERENCES.flatMap(({ where }) => where[check] ?? []).map(String)
  const faults = [
    ...[...found].filter(([place]) => !listed.includes(place)),
    ...listed
      .filter((place) => !found.has(place))
      .map(
        (place) => [place, 'does not differ: remove it from test/promises/exceptions.ts'] as const,
      ),
  ]
  for (const [place, diff] of faults) t.fail(`${check}: ${place}`, { diff, at: null, stack: '' })
  if (faults.length === 0) t.pass(`${check}: holds, with ${listed.length} listed differences`)
}
