/** Measures the writes of a server with a state for each key. */
import type { Outcome } from './benchmark.ts'
import { fire, type Hits } from './cannon.ts'
import type { Contender } from './peers.ts'
import { type Cpu, meterCpu } from './processes.ts'
import { type Column, cpuColumns, formatTable, progress } from './report.ts'

const CONNECTIONS = 50
/**
 * Runs requests before the measurement, so that the code is compiled and the spare processes are
 * ready. On two cores both take seconds: after 2 s Aries reached half of its speed after 6 s.
 */
const WARM_UP_MS = 6_000

/** The CPU time is that of all processes of the server, with its database. */
export interface Row extends Hits, Cpu {
  readonly case: string
  readonly contender: string
  /** As multiples of the speed of workerd and Express in the same round. */
  readonly timesWorkerd?: number
  readonly timesExpress?: number
  /** What `timesWorkerd` should reach. */
  readonly asked?: number
  /** As a multiple of the other Aries' CPU time. */
  readonly timesBeside?: number
}

export interface Case {
  readonly name: string
  readonly keys: number
  /** The keys have had no request before. */
  readonly areNew: boolean
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'case', title: 'durable writes' },
  { key: 'contender', title: 'server' },
  { key: 'perSecond', title: 'requests/s', spread: true },
  ...cpuColumns('request'),
  { key: 'timesBeside', title: '× beside', digits: 3, spread: true },
  { key: 'timesWorkerd', title: '× workerd', digits: 1, spread: true },
  { key: 'asked', title: 'asked' },
  { key: 'timesExpress', title: '× Express', digits: 1, spread: true },
  { key: 'p50Ms', title: 'p50 ms', digits: 1 },
  { key: 'p99Ms', title: 'p99 ms', digits: 1 },
  { key: 'errors', title: 'errors' },
]

export function outcomeOf(rows: readonly Row[]): Outcome {
  const columns = COLUMNS.filter(({ key }) => rows.some((row) => row[key] !== undefined))
  return {
    rows,
    paragraphs: [
      `${CONNECTIONS} connections, each sends its next request after the answer; each write is on disk before that`,
      formatTable(rows, columns),
    ],
    faults: rows
      .filter(({ contender, errors }) => contender.startsWith('Aries') && errors > 0)
      .map((row) => `${row.case}, ${row.contender}: ${row.errors} requests failed`),
  }
}

/** Measures the contenders in turn. */
export async function measureRound(
  contenders: readonly Contender[],
  one: Case,
  path: string,
  seconds: number,
): Promise<Row[]> {
  const rows: Row[] = []
  for (const contender of contenders) {
    const figures = await measure(contender, one, path, seconds)
    progress(`${one.name}: ${contender.name}, ${figures.perSecond.toFixed(0)}/s`)
    rows.push({ case: one.name, contender: contender.name, ...figures })
  }
  const [workerd, express] = ['workerd', 'Express'].map((name) =>
    rows.find(({ contender }) => contender.startsWith(name)),
  )
  return rows.map((row) => ({
    ...row,
    ...(workerd && { timesWorkerd: row.perSecond / workerd.perSecond }),
    ...(express && { timesExpress: row.perSecond / express.perSecond }),
  }))
}

async function measure(
  contender: Contender,
  one: Case,
  path: string,
  seconds: number,
): Promise<Hits & Cpu> {
  const pathOf = (key: number): string => `/${path}/k${key}`
  const running = await contender.start()
  try {
    const shot = { url: running.url, method: 'POST' as const, connections: CONNECTIONS }
    let next = 0
    const inTurn = (): string => pathOf(next++ % one.keys)
    // If the keys must be new, the warm-up uses a further key.
    const warmPath = one.areNew ? () => pathOf(one.keys) : inTurn
    // Uses each key once and then continues for a while. The measured speed decides how many
    // requests fill the time.
    const beganMs = performance.now()
    let warm = await fire({ ...shot, path: warmPath, amount: Math.max(one.keys, CONNECTIONS) })
    while (performance.now() - beganMs < WARM_UP_MS) {
      const amount = Math.max(CONNECTIONS, Math.round(warm.perSecond / 2))
      warm = await fire({ ...shot, path: warmPath, amount })
    }
    const random = (): string => pathOf(Math.floor(Math.random() * one.keys))
    const amount = one.areNew
      ? one.keys
      : Math.max(2 * CONNECTIONS, Math.round(warm.perSecond * seconds))
    const cpuFor = meterCpu()
    const hits = await fire({ ...shot, path: one.areNew ? inTurn : random, amount })
    return { ...hits, ...cpuFor(amount) }
  } finally {
    await running.stop()
  }
}
