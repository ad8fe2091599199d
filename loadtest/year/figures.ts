/** The file of `--json`, which is also where a run goes on. */
import { execFileSync } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { existsSync, readFileSync, renameSync } from 'node:fs'
import { type Report, writeJson } from '../report.ts'
import type { Deal, Progress, Turn } from './deck.ts'
import type { Conditions } from './stage.ts'
import type { Play } from './year.ts'

/** All plays of one file share these. */
export interface Plan extends Deal, Conditions {}

const KEYS = ['seed', 'rounds', 'programs', 'cases', 'busy', 'rate', 'trial'] as const

type Wanted = Omit<Plan, 'seed'> & { readonly seed?: number | undefined }

/** Without a file, nothing has been played, and the seed is fresh unless one is wanted. */
export function readFigures(file: string | undefined, wanted: Wanted): Progress & { plan: Plan } {
  if (file === undefined || !existsSync(file)) {
    const plan = { ...wanted, seed: wanted.seed ?? randomInt(1, 1_000_000) }
    return { plan, plays: [], faults: [] }
  }
  const report = JSON.parse(readFileSync(file, 'utf8')) as Report<Play>
  const { setup = {}, rows, faults = [] } = report
  const plan = { ...wanted, seed: wanted.seed ?? Number(setup['seed']) }
  const refusal = (why: string) => new Error(`${file} ${why}. Delete it to begin anew.`)
  if ((setup['busy'] ?? setup['rate']) === undefined)
    throw refusal('is from an older model of the year')
  const had: Record<string, string | undefined> = { ...setup, rounds: `${report.rounds}` }
  for (const key of KEYS) {
    if (plan[key]?.toString() === had[key]) continue
    throw refusal(`goes on only ${had[key] ? `with --${key} ${had[key]}` : `without --${key}`}`)
  }
  const earlier = setup['earlierFaults']?.split('\n') ?? []
  const firstLines = faults.map((fault) => fault.split('\n')[0]!)
  return { plan, plays: rows, faults: [...earlier, ...firstLines] }
}

/** The `setup` of the file. A later run does not make the faults of earlier ones vanish. */
export function setupOf(plan: Plan, missing: readonly Turn[], earlierFaults: readonly string[]) {
  const counts = Map.groupBy(missing, ({ event }) => event)
  const setup = {
    seed: `${plan.seed}`,
    programs: plan.programs.join(),
    cases: plan.cases ?? '',
    busy: `${plan.busy ?? ''}`,
    rate: `${plan.rate ?? ''}`,
    trial: plan.trial ?? '',
    missing: Array.from(counts, ([event, { length }]) => `${length} of \`${event}\``).join(', '),
    earlierFaults: earlierFaults.join('\n'),
  }
  return Object.fromEntries(Object.entries(setup).filter(([, text]) => text !== ''))
}

/** A kill leaves the old file or the new one. */
export function writeFigures(...[file, ...content]: Parameters<typeof writeJson>): void {
  writeJson(`${file}.new`, ...content)
  renameSync(`${file}.new`, file)
}

/** Changes in `docs/` do not count, because the figures are there. */
export function currentCommit(): string {
  const git = (...args: string[]): string =>
    execFileSync('git', args, { cwd: import.meta.dirname, encoding: 'utf8' }).trim()
  const changes = git('status', '--porcelain', '--untracked-files=no', '--', ':/', ':!/docs')
  return git('rev-parse', '--short=8', 'HEAD') + (changes === '' ? '' : '-dirty')
}
