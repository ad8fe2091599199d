import { type Column, count, milliseconds, table } from '../admin/text.ts'
import { AriesError } from '../base/errors.ts'
import { SCALING_REQUIRED, type ScalingRow, scalingRows } from '../simulations/scaling/scaling.ts'
import {
  type Comparison,
  PolicyResults,
  type PolicySummary,
  type Ratio,
} from '../simulations/scenario/compare.ts'
import { loadScenario } from '../simulations/scenario/load.ts'
import { POLICIES } from '../simulations/scenario/policies.ts'
import type { Scenario } from '../simulations/scenario/schema.ts'
import { print, remark } from './terminal/output.ts'
import { writeReport } from './terminal/report-file.ts'

const PROGRESS_INTERVAL_MS = 2_000
const QUICK_SEEDS = 20

export interface SimulateOptions {
  readonly scenario: string
  readonly policy?: readonly string[]
  readonly seeds: number
  readonly from: number
  readonly json?: string
  readonly quick?: boolean
}

export function simulate(options: SimulateOptions): void {
  if (options.scenario === 'scaling') simulateScaling(options)
  else simulatePolicies(options)
}

function simulatePolicies(options: SimulateOptions): void {
  const asked = loadScenario(options.scenario)
  const rows: object[] = []
  for (const scenario of [asked, ...asked.beside.map(loadScenario)]) {
    if (scenario !== asked) print('')
    rows.push(...simulateOne(scenario, options))
  }
  if (options.json !== undefined) writeReport(options.json, rows)
}

function simulateOne(scenario: Scenario, options: SimulateOptions): object[] {
  const results = new PolicyResults(scenario, policiesOf(options))
  const seeds = options.quick ? Math.min(QUICK_SEEDS, options.seeds) : options.seeds
  let shownMs = performance.now()
  for (let done = 0; done < seeds; done++) {
    results.runSeed(options.from + done)
    if (performance.now() - shownMs < PROGRESS_INTERVAL_MS) continue
    shownMs = performance.now()
    remark(`${scenario.name}: ${done + 1} of ${seeds} seeds`)
  }
  const comparison = results.compare()
  printComparison(scenario, comparison)
  const { policies, ratios, ...about } = comparison
  return [
    ...policies.map((row) => ({ kind: 'policy', ...about, ...row })),
    ...ratios.map((row) => ({ kind: 'ratio', ...about, ...row })),
  ]
}

function policiesOf(options: SimulateOptions): string[] {
  const names = [...new Set(options.policy ?? Object.keys(POLICIES))]
  const unknown = names.filter((name) => !Object.hasOwn(POLICIES, name))
  if (unknown.length === 0) return names
  throw new AriesError(
    'ARIES_E_USAGE',
    `there is no policy ${unknown.join(', ')}; there are ${Object.keys(POLICIES).join(', ')}`,
  )
}

const POLICY_COLUMNS: readonly Column<PolicySummary>[] = [
  { title: 'SLOWDOWN', cell: ({ policy }) => policy },
  { title: 'MEAN BY JOB', right: true, cell: ({ meanByJob }) => meanByJob.toFixed(2) },
  { title: 'MEAN BY SEED', right: true, cell: ({ meanByRun }) => meanByRun.toFixed(2) },
  { title: 'MEDIAN SEED', right: true, cell: ({ medianRun }) => medianRun.toFixed(2) },
  { title: 'MEDIAN JOB', right: true, cell: ({ medianJob }) => medianJob.toFixed(2) },
  { title: 'MOVES/JOB', right: true, cell: ({ movesPerJob }) => movesPerJob.toFixed(2) },
  { title: 'RESTARTS', right: true, cell: ({ restarts }) => restarts },
]

const RATIO_COLUMNS: readonly Column<Ratio>[] = [
  { title: 'RATIO', cell: ({ policy, to }) => `${policy} / ${to}` },
  { title: 'OF MEANS', right: true, cell: ({ ofMeans }) => ofMeans.toFixed(3) },
  { title: 'PUBLISHED', right: true, cell: ({ published }) => published?.toFixed(3) ?? '' },
  { title: 'OF MEDIANS', right: true, cell: ({ ofMedians }) => ofMedians.toFixed(3) },
  { title: 'MEDIAN OF PAIRS', right: true, cell: ({ medianOfPairs }) => medianOfPairs.toFixed(3) },
]

function printComparison(scenario: Scenario, comparison: Comparison): void {
  const { machines, seeds, policies, ratios } = comparison
  const jobs = count(policies[0]?.jobs ?? 0, 'job')
  print(
    `${scenario.name}: ${count(machines, 'machine')}, ${count(seeds, 'seed')}, ${jobs}; identical for all policies`,
  )
  if (scenario.about !== '') print(scenario.about.trim())
  print(`\n${table(POLICY_COLUMNS, policies)}`)
  if (ratios.length > 0) print(`\n${table(RATIO_COLUMNS, ratios)}`)
}

const SCALING_COLUMNS: readonly Column<ScalingRow>[] = [
  { title: 'SCALING', cell: ({ kind }) => kind },
  { title: 'NODES', right: true, cell: ({ nodes }) => nodes },
  { title: '/S PER NODE', right: true, cell: ({ perNode }) => perNode.toFixed(1) },
  { title: 'TO ONE', right: true, cell: ({ throughput }) => throughput.toFixed(3) },
  { title: 'P99', right: true, cell: ({ p99Ms }) => milliseconds(p99Ms) },
  { title: 'TO ONE', right: true, cell: ({ latency }) => latency.toFixed(3) },
  { title: 'ASKED', right: true, cell: () => `≥ ${SCALING_REQUIRED}` },
  { title: 'AGE P50', right: true, cell: ({ ageP50Ms }) => ageCell(ageP50Ms) },
  { title: 'AGE P99', right: true, cell: ({ ageP99Ms }) => ageCell(ageP99Ms) },
]

function simulateScaling(options: SimulateOptions): void {
  const rows: ScalingRow[] = []
  for (const row of scalingRows({ quick: options.quick ?? false, seed: options.from })) {
    rows.push(row)
    remark(`scaling: ${row.kind}, ${row.nodes} nodes: ${row.throughput.toFixed(3)}`)
  }
  print(
    'The load per node is the same at every size. Results are relative to one node; 1 is linear scaling.',
  )
  print(
    'Requests: 4 cores, 90 % load, one front for 32 nodes. Workers: 50 per node, 50 % load of its event loop.',
  )
  print(`\n${table(SCALING_COLUMNS, rows)}`)
  if (options.json !== undefined) {
    writeReport(
      options.json,
      rows.map((row) => ({ ...row, asked: SCALING_REQUIRED })),
    )
  }
}

function ageCell(ms: number): string {
  return Number.isNaN(ms) ? '-' : milliseconds(ms)
}
