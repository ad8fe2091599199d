/** What members tell each other twice a second while they have work. A report fits into a datagram of gossip. */
import type { Doubt, Finding } from './compare.ts'
import { BUCKETS, type Figures } from './figures.ts'

export const REPORT_BYTES_MAX = 1_000
const WORDS_LENGTH_MAX = 300
const DOUBT_LENGTH_MAX = 120
/** With more classes, a doubt is about all. */
const DOUBT_CLASSES_MAX = 4

/** Cores and memory. */
export interface Room {
  readonly cores: number
  readonly bytes: number
}

export interface Report {
  /** For members of the same role: the sender's own figures, each with the hash of its name. */
  readonly figures?: readonly (readonly [hash: number, figures: Figures])[]
  /** For members of the same role: how much more work the sender could take. */
  readonly spare?: Room
  /** The sender has had work in its last round, so further reports will follow. */
  readonly isWorking?: boolean
  /** The sender is a front that an operator has drained. */
  readonly isDrained?: boolean
  /** The sender is a node that is probably sick, and peers test the store. */
  readonly isSuspect?: boolean
  /** The sender is a node whose clients fare clearly worse than those of its peers, with the evidence. */
  readonly doubt?: Doubt
  /** The sender is a node that the store does not answer. */
  readonly lacksStore?: boolean
  /** The sender is a node whose probes to three machines, or to all, have become slow. */
  readonly hasSlowProbes?: boolean
  /** The rounds of the sender are late, which it announces to all only if it has work. */
  readonly lags?: boolean
  /** The receiver has been late for long, while the sender and the other machines were punctual. */
  readonly findsStarved?: boolean
  /** From a front to a node: how its requests fare there. */
  readonly finding?: Finding
  /** Why the sender is sick. */
  readonly why?: string
}

/** Leaves out the last figures if they do not fit. */
export function encodeReport(report: Report): string {
  const { finding, why, doubt } = report
  const slowness = finding?.slowness && shortened(finding.slowness)
  const short = {
    ...report,
    ...(finding && {
      finding: {
        ...finding,
        words: finding.words.slice(0, WORDS_LENGTH_MAX),
        ...(slowness && { slowness }),
      },
    }),
    ...(doubt !== undefined && { doubt: shortened(doubt) }),
    ...(why !== undefined && { why: why.slice(0, WORDS_LENGTH_MAX) }),
  }
  const figures = [...(report.figures ?? [])]
  for (;;) {
    const text = JSON.stringify(report.figures ? { ...short, figures } : short)
    if (Buffer.byteLength(text) <= REPORT_BYTES_MAX || figures.pop() === undefined) return text
  }
}

function shortened({ words, classes, ...rest }: Doubt): Doubt {
  const areFew = classes !== undefined && classes.length <= DOUBT_CLASSES_MAX
  return { ...rest, words: words.slice(0, DOUBT_LENGTH_MAX), ...(areFew && { classes }) }
}

/** Undefined: it is malformed. Later releases may add fields. */
export function decodeReport(text: string): Report | undefined {
  try {
    const report = JSON.parse(text) as Report
    const { figures = [], spare, finding, why = '', doubt } = report
    const isValid =
      figures.every(([, each]) => areFigures(each)) &&
      (spare === undefined || [spare.cores, spare.bytes].every(Number.isFinite)) &&
      (finding === undefined || isFinding(finding)) &&
      typeof why === 'string' &&
      isDoubt(doubt)
    return isValid ? report : undefined
  } catch {
    return undefined
  }
}

function areFigures({ rounds, units, typicalMs, leftOut = [0, 0] }: Figures): boolean {
  const areCounts = (counts: readonly number[], length: number): boolean =>
    counts.length === length && counts.every((n) => Number.isInteger(n) && n >= 0 && n < 2 ** 20)
  const areHistograms = areCounts(rounds, BUCKETS) && areCounts(units, BUCKETS)
  return areHistograms && areCounts(leftOut, 2) && Number.isFinite(typicalMs)
}

function isFinding({ level, excess, words, slowness, examples }: Finding): boolean {
  if (examples && ![examples.bad, examples.good].every(Array.isArray)) return false
  const isLevel = level === 'well' || level === 'worse' || level === 'clear'
  return isLevel && Number.isFinite(excess) && typeof words === 'string' && isDoubt(slowness)
}

function isDoubt(doubt: Doubt = { words: '' }): boolean {
  const { words, classes = [], confirmedAgoMs = 0, workersMax = 0 } = doubt
  const areTexts = [words, ...classes].every((text) => typeof text === 'string')
  return Array.isArray(classes) && areTexts && [confirmedAgoMs, workersMax].every(Number.isFinite)
}
