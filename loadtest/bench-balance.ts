/**
 * `npm run bench -- balance`: Aries beside HAProxy and nginx (`apt-get install haproxy nginx`; a missing
 * one is skipped) in the situations that operators meet, with real sockets and the same requests.
 * docs/results/balancing.md has the method.
 */

import { runJoins } from './balance/joins.ts'
import { pickTimeUs } from './balance/pick-time.ts'
import { CLUSTER } from './balance/real/cluster.ts'
import { type Contender, findContenders } from './balance/real/contenders.ts'
import {
  isJoins,
  isResult,
  JOINS,
  type JoinsRow,
  joinsTable,
  type Row,
} from './balance/real/joins-row.ts'
import { LATE_MS_MAX, type Result, resultOf, tableOf, verdictOf } from './balance/real/results.ts'
import { ALL, run } from './balance/real/run.ts'
import { tunedContenders } from './balance/real/tuned.ts'
import type { Situation } from './balance/situation.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { besideOption } from './beside.ts'
import { countOption, listOption } from './options.ts'
import { cpuColumns, formatCells, formatTable, progress, writeJson } from './report.ts'
import { repeat } from './rounds.ts'

interface Options extends RunOptions {
  readonly only?: readonly string[]
  readonly seed: number
  readonly shards: number
  readonly beside?: string
}

const NAMES = [...ALL.map(({ name }) => name), JOINS]

function resultParagraphs(heading: string, results: readonly Result[]): string[] {
  if (results.length === 0) return []
  const scores = results.flatMap(({ name, scores }) =>
    scores.map((one) => ({ ...one, situation: name })),
  )
  const isLate = results.some(({ lateMs }) => lateMs > LATE_MS_MAX)
  return [
    `${heading}\na failed request counts with the deadline as its latency`,
    formatTable<(typeof scores)[number]>(scores, [
      { key: 'situation', title: 'situation' },
      { key: 'name', title: 'contender' },
      { key: 'p50Ms', title: 'p50 ms', spread: true },
      { key: 'p99Ms', title: 'p99 ms', spread: true },
      { key: 'failed', title: 'failed' },
      ...cpuColumns('request'),
    ]),
    formatCells(tableOf(results)),
    isLate
      ? `not valid: over 1 % of the requests left more than ${LATE_MS_MAX} ms late; the machine is too busy`
      : '',
  ]
}

async function measure(
  situation: Situation,
  contenders: readonly Contender[],
  options: Options,
): Promise<Result> {
  const { rounds, seed } = options
  const { shards = options.shards } = situation
  // Tasks have no settings for sizes and retries.
  const tuned = situation.name === CLUSTER.name ? [] : tunedContenders(situation)
  const runs = await repeat(rounds, (round) =>
    run(situation, [...contenders, ...tuned], { seed: seed + round, shards }),
  )
  const names = contenders.map(({ name }) => name)
  const result = resultOf(situation, names, runs, { seed, shards })
  progress(`  ${verdictOf(result)}`)
  if (tuned.length === 0) return result
  const from = contenders.length
  const tunedRuns = runs.map((one) => ({
    ...one,
    samples: one.samples.slice(from),
    cpu: one.cpu.slice(from),
  }))
  const tunedNames = tuned.map(({ name }) => name)
  const tunedResult = resultOf(situation, tunedNames, tunedRuns, { seed, shards })
  progress(`  tuned: ${verdictOf(tunedResult)}`)
  return { ...result, tuned: tunedResult }
}

async function measureJoins({ rounds, seed, quick = false }: Options): Promise<JoinsRow> {
  const results = await repeat(rounds, (round) => runJoins({ quick, seed: seed + round }))
  return { name: JOINS, settings: { rounds, seed, ...(quick && { quick }) }, rounds: results }
}

async function measureAll(options: Options): Promise<Outcome> {
  const { only = NAMES, json, rounds } = options
  const contenders = findContenders(options.beside)
  const names = NAMES.filter((name) => only.includes(name))
  const rows: Row[] = []
  const faults: string[] = []
  for (const [i, name] of names.entries()) {
    const situation = ALL.find((one) => one.name === name)
    progress(`${i + 1} of ${names.length}, ${name}: ${situation?.title ?? 'nodes join and leave'}`)
    if (situation === undefined) rows.push(await measureJoins(options))
    else {
      const result = await measure(situation, contenders, options)
      rows.push(result)
      const { dropped } = result.scores[0]!
      if (dropped > 0 && situation.load < 1) {
        faults.push(`${name}: Aries failed ${dropped} requests that no server failed`)
      }
    }
    // After each situation, so that an interrupted run leaves its figures.
    if (json) writeJson(json, rows, { rounds, faults })
  }
  const paragraphs = [
    ...resultParagraphs(
      'defaults: leastconn, random and roundrobin of HAProxy; nginx with least_conn',
      rows.filter(isResult),
    ),
    ...resultParagraphs(
      'tuned: all know the sizes of the servers, and retry',
      rows.filter(isResult).flatMap(({ tuned }) => tuned ?? []),
    ),
    ...rows
      .filter(isJoins)
      .flatMap((joins) => [`${JOINS}: ${joins.rounds[0]!.about}`, formatCells(joinsTable(joins))]),
    `a choice among 1,000 nodes takes ${pickTimeUs().toFixed(2)} µs of CPU`,
  ]
  return { rows, paragraphs, faults }
}

await runBenchmark<Options>({
  options: [
    listOption('--only', 'only these situations', NAMES),
    countOption('--seed <n>', 'seed of the requests of the first round; the next has the next', 1),
    countOption('--shards <n>', 'shards of Aries, threads of HAProxy, workers of nginx', 1),
    besideOption('also run the Aries of another checkout'),
  ],
  rounds: 1,
  quick: { only: ['long-tail', 'slow', 'blip', 'refuses', JOINS] },
  help: `A round of a situation takes about 25 s. --quick also shortens the phases of ${JOINS}. Exits with 1
when Aries itself answered with an error or closed a connection although the servers were not
overloaded. Latencies never decide the exit code.`,
  run: measureAll,
})
