/** Runs cases of a search and shrinks what they find: for the command and for the tests. */
import { fileURLToPath } from 'node:url'
import { Dice, type Search, type Setting } from './search.ts'
import { type Found, shrink } from './shrink.ts'

/** For each finding. After it, the smallest case so far is reported. */
const SHRINK_MS = 120_000

// After clients have broken many connections off, Node 26 may spin forever while it frees their handles at its end.
// `exit` skips that.
process.on('beforeExit', () => process.exit())

export interface Plan<Case> extends Partial<Setting> {
  /** Seeds, or cases as they are. */
  readonly cases: Iterable<number | Case>
  readonly shrinks?: boolean
  readonly onProgress?: (report: Report) => void
}

export interface Report {
  cases: number
  readonly counts: Record<string, number>
  /** The first of each kind. `replay` is a command. */
  readonly found: (Found<unknown> & { seed: number | undefined; replay: string })[]
}

export async function explore<Case>(search: Search<Case>, plan: Plan<Case>): Promise<Report> {
  const { checkout = fileURLToPath(new URL('../..', import.meta.url)), shrinks = true } = plan
  const { signal = new AbortController().signal } = plan
  const report: Report = { cases: 0, counts: {}, found: [] }
  const kinds = new Set<string>()
  const rig = await search.open({ checkout, signal })
  // The lanes share one iterator. The first that fails closes it, which stops the others.
  const queue = (function* () {
    yield* plan.cases
  })()
  const lane = async (): Promise<void> => {
    for (const next of queue) {
      const seed = typeof next === 'number' ? next : undefined
      const one = seed === undefined ? (next as Case) : search.draw(new Dice(seed))
      const { findings, counts = {} } = await rig.run(one)
      if (signal.aborted) return
      report.cases++
      for (const [name, n] of Object.entries(counts)) {
        report.counts[name] = (report.counts[name] ?? 0) + n
      }
      for (const finding of findings) {
        if (kinds.has(finding.kind)) continue
        kinds.add(finding.kind)
        const patience = AbortSignal.any([signal, AbortSignal.timeout(SHRINK_MS)])
        const first = { ...finding, case: one }
        const found = shrinks ? await shrink(search, rig, first, patience) : first
        const words = ['--case', JSON.stringify(found.case)]
        if (plan.checkout !== undefined) words.push('--checkout', checkout)
        const replay = `npm run search -- ${search.name} ${words.map(quoted).join(' ')}`
        report.found.push({ ...found, seed, replay })
      }
      plan.onProgress?.(report)
    }
  }
  const ends = await Promise.allSettled(Array.from({ length: search.lanes }, lane))
  await rig.close()
  for (const end of ends) if (end.status === 'rejected' && !signal.aborted) throw end.reason
  return report
}

export function* seedsFrom(first: number, count: number): Generator<number> {
  for (let i = 0; i < count; i++) yield first + i
}

function quoted(word: string): string {
  return /^[\w./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`
}
