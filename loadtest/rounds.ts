/** Repeats a measurement, and reduces its rounds to one row with their spread. */

/** The lowest and the highest. */
export type Spread = readonly [number, number]

/** `spread` has the figures whose rounds differ. */
export type Summary<Row> = Row & { readonly spread?: { readonly [Key in keyof Row]?: Spread } }

/** They are added up, because a median would hide the failures of one round. */
const FAILURES = new Set(['errors', 'bad', 'failed', 'refused', 'reset'])

/**
 * Runs the rounds, which count from 0. Rows with the same texts are the same measurement. A round should measure all
 * contenders and compute their ratios, because a slow phase of the machine then affects both sides.
 */
export async function inRounds<Row extends object>(
  count: number,
  measure: (round: number) => Promise<readonly Row[]>,
): Promise<Summary<Row>[]> {
  const rows = (await repeat(count, measure)).flat()
  return summariesOf(rows)
}

/** The result of each round. */
export async function repeat<T>(count: number, one: (round: number) => Promise<T>): Promise<T[]> {
  const all: T[] = []
  for (let round = 0; round < count; round++) {
    if (count > 1) process.stderr.write(`round ${round + 1} of ${count}\n`)
    all.push(await one(round))
  }
  return all
}

export function summariesOf<Row extends object>(rows: readonly Row[]): Summary<Row>[] {
  const textsOf = (row: Row): string =>
    JSON.stringify(Object.values(row).filter((value) => typeof value === 'string'))
  return Array.from(Map.groupBy(rows, textsOf).values(), summaryOf)
}

/** The median of each figure, over the rounds that have it. */
export function summaryOf<Row extends object>(rounds: readonly Row[]): Summary<Row> {
  const summary: Record<string, unknown> = Object.assign({}, ...rounds)
  const spread: Record<string, Spread> = {}
  for (const key of Object.keys(summary)) {
    const values = rounds
      .map((round): unknown => round[key as keyof Row])
      .filter((value) => typeof value === 'number')
      .filter((value) => !Number.isNaN(value))
    if (values.length === 0) continue
    if (FAILURES.has(key)) {
      summary[key] = values.reduce((sum, value) => sum + value)
      continue
    }
    summary[key] = median(values)
    const [lowest, highest] = spreadOf(values)
    if (lowest < highest) spread[key] = [lowest, highest]
  }
  return (Object.keys(spread).length > 0 ? { ...summary, spread } : summary) as Summary<Row>
}

export function spreadOf(values: readonly number[]): Spread {
  return [Math.min(...values), Math.max(...values)]
}

/** `12 (11–14)`. `text` formats a number. */
export function withSpread(
  value: number,
  spread: Spread | undefined,
  text: (value: number) => string,
): string {
  const ends = spread?.map(text) ?? []
  return ends.every((end) => end === text(value))
    ? text(value)
    : `${text(value)} (${ends.join('–')})`
}

function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b)
  const middle = (sorted.length - 1) / 2
  return (sorted[Math.floor(middle)]! + sorted[Math.ceil(middle)]!) / 2
}
