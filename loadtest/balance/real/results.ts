/** The figures of a situation over all rounds, as `--json` has them, and their table. */
import { quantile } from '../../../test/helpers/load.ts'
import { BESIDE } from '../../beside.ts'
import type { Cpu } from '../../processes.ts'
import { type Summary, spreadOf, summaryOf, withSpread } from '../../rounds.ts'
import { type Comparison, compare, type Figures, figuresOf, TOLERANCE } from '../figures.ts'
import type { Situation } from '../situation.ts'
import { ARIES } from './contenders.ts'
import type { Run, Sample, Settings } from './run.ts'

/** If clients and servers are later than this, the run measures the machine. */
export const LATE_MS_MAX = 20
const STEP_MS = 500

/** The requests that were due in each step of time. */
export interface Series {
  readonly fromMs: number
  readonly stepMs: number
  /** Of those that did not fail; null if all did. */
  readonly p95Ms: readonly (number | null)[]
  readonly failedPercent: readonly number[]
}

export interface Score extends Figures, Partial<Cpu> {
  readonly name: string
  /** Failed requests whose error came from the balancer, not from a server. */
  readonly dropped: number
  /** The p99 of the requests that did not fail. */
  readonly answeredP99Ms: number
  readonly series: Series
}

export interface Result {
  readonly name: string
  readonly title: string
  readonly deadlineMs: number
  /** The options of the run. */
  readonly settings: Settings & { readonly rounds: number }
  /** The p99 of the lateness of clients and servers, in the worst round. */
  readonly lateMs: number
  /** The latencies are those of the requests of all rounds together. */
  readonly scores: readonly Summary<Score>[]
  /** Aries beside the best rival in each round. Empty without a rival. */
  readonly rounds: readonly Comparison[]
  /** The same for the tuned contenders, which got the same requests at the same time. */
  readonly tuned?: Result
}

export function resultOf(
  situation: Situation,
  names: readonly string[],
  runs: readonly Run[],
  settings: Settings,
): Result {
  const scoresOf = (some: readonly Run[]): Score[] =>
    names.map((name, i) =>
      scoreOf(
        name,
        situation,
        some.flatMap(({ samples }) => samples[i]!),
      ),
    )
  const rounds = runs.map((one) => scoresOf([one]))
  return {
    name: situation.name,
    title: situation.title,
    deadlineMs: situation.deadlineMs,
    settings: { rounds: runs.length, ...settings },
    lateMs: Math.max(...runs.map(({ lateMs }) => quantile(lateMs, 0.99))),
    scores: scoresOf(runs).map((score, i) => {
      const each = rounds.map((scores, round) => {
        const { p50Ms, p99Ms } = scores[i]!
        return { p50Ms, p99Ms, ...runs[round]!.cpu[i]! }
      })
      return { ...summaryOf(each), ...score }
    }),
    rounds: rounds.flatMap((scores) => comparisonOf(scores) ?? []),
  }
}

function scoreOf(name: string, situation: Situation, samples: readonly Sample[]): Score {
  const { warmUpMs, endMs, deadlineMs } = situation
  const latencyOf = ({ outcome, latencyMs }: Sample): number =>
    outcome === 'answered' && latencyMs <= deadlineMs ? latencyMs : Number.POSITIVE_INFINITY
  const steps = Array.from({ length: Math.ceil((endMs - warmUpMs) / STEP_MS) }, (): number[] => [])
  for (const sample of samples) {
    steps[Math.floor((sample.atMs - warmUpMs) / STEP_MS)]?.push(latencyOf(sample))
  }
  const answered = steps.map((step) => step.filter(Number.isFinite))
  return {
    name,
    ...figuresOf(samples.map(latencyOf), deadlineMs),
    dropped: samples.filter(({ outcome }) => outcome === 'dropped').length,
    answeredP99Ms: figuresOf(answered.flat(), deadlineMs).p99Ms,
    series: {
      fromMs: warmUpMs,
      stepMs: STEP_MS,
      p95Ms: answered.map((step) => (step.length === 0 ? null : Math.round(quantile(step, 0.95)))),
      failedPercent: steps.map(
        ({ length }, i) =>
          Math.round((1_000 * (length - answered[i]!.length)) / (length || 1)) / 10,
      ),
    },
  }
}

export function rivalsOf(scores: readonly Score[]): Score[] {
  return scores.filter(({ name }) => name !== ARIES && name !== BESIDE)
}

function comparisonOf(scores: readonly Score[]): Comparison | undefined {
  const rivals = rivalsOf(scores)
  return rivals.length === 0 ? undefined : compare(scores[0]!, rivals)
}

export function verdictOf({ scores, lateMs }: Result): string {
  if (lateMs > LATE_MS_MAX) return `not valid: ${lateMs.toFixed(0)} ms late`
  const comparison = comparisonOf(scores)
  if (comparison === undefined) return ''
  const { loss, moreFailed, p99 } = comparison
  if (moreFailed > 0) return loss > TOLERANCE ? 'slower, fails more' : 'fails more'
  if (loss > TOLERANCE) return 'slower'
  if (moreFailed < 0) return 'fails less'
  return p99 < 1 / TOLERANCE ? 'faster' : 'level'
}

interface Cells {
  readonly ours: string
  readonly beside: string
  /** The figure of the best rival, and its name unless all rivals have that figure. */
  readonly best: string
  /** With the range of the rounds, if there are several. */
  readonly ratio: string
}

/** One figure of a situation for a table. */
function cellsOf(
  { scores, rounds, deadlineMs }: Result,
  key: 'p50Ms' | 'p99Ms' | 'failed' | 'answeredP99Ms',
): Cells {
  const text = (score: Score | undefined): string =>
    score === undefined ? '' : Math.round(score[key]).toLocaleString('en-US')
  const ours = text(scores[0])
  const beside = text(scores.find(({ name }) => name === BESIDE))
  const rivals = rivalsOf(scores).toSorted((a, b) => a[key] - b[key])
  const [best] = rivals
  if (best === undefined) return { ours, beside, best: '', ratio: '' }
  const isTie = rivals.length > 1 && rivals.at(-1)![key] === best[key]
  const named = isTie ? text(best) : `${text(best)} ${best.name}`
  if (key !== 'p50Ms' && key !== 'p99Ms') return { ours, beside, best: named, ratio: '' }
  // A latency that is only the deadline has no ratio.
  if (Math.max(scores[0]![key], best[key]) >= deadlineMs)
    return { ours, beside, best: named, ratio: '–' }
  const ratios = rounds.map(({ p50, p99 }) => (key === 'p50Ms' ? p50 : p99))
  const ratio = withSpread(scores[0]![key] / best[key], spreadOf(ratios), (one) => one.toFixed(2))
  return { ours, beside, best: named, ratio }
}

/** The titles, and then a row for each situation. */
export function tableOf(results: readonly Result[]): string[][] {
  const hasBeside = results.some(({ scores }) => scores.some(({ name }) => name === BESIDE))
  const line = (cells: Cells, hasRatio = true): string[] => [
    cells.ours,
    ...(hasBeside ? [cells.beside] : []),
    cells.best,
    ...(hasRatio ? [cells.ratio] : []),
  ]
  const titles = (ours: string): Cells => ({ ours, beside: BESIDE, best: 'best rival', ratio: '×' })
  return [
    [
      'situation',
      ...line(titles('p50 ms')),
      ...line(titles('p99 ms')),
      ...line(titles('failed'), false),
      ...line(titles('p99 of the rest'), false),
      'Aries',
    ],
    ...results.map((result) => [
      result.name,
      ...line(cellsOf(result, 'p50Ms')),
      ...line(cellsOf(result, 'p99Ms')),
      ...line(cellsOf(result, 'failed'), false),
      ...line(cellsOf(result, 'answeredP99Ms'), false),
      verdictOf(result),
    ]),
  ]
}
