/**
 * `npm run bench:balance`: Aries beside HAProxy and nginx (`apt-get install haproxy nginx`; a missing
 * one is skipped) in the situations that operators meet, with real sockets and the same requests.
 * docs/reference/balancing.md has the method.
 */

import { readFileSync } from 'node:fs'
import { Command, InvalidArgumentError, Option } from 'commander'
import { writableFile } from '../src/cli/terminal/report-file.ts'
import { runJoins } from './balance/joins.ts'
import { pickTimeUs } from './balance/pick-time.ts'
import { type Contender, findContenders } from './balance/real/contenders.ts'
import {
  isJoins,
  isResult,
  JOINS,
  type JoinsRow,
  joinsTable,
  type Row,
} from './balance/real/joins-row.ts'
import { type Report, writePage } from './balance/real/page.ts'
import { LATE_MS_MAX, type Result, resultOf, tableOf, verdictOf } from './balance/real/results.ts'
import { ALL, run } from './balance/real/run.ts'
import type { Situation } from './balance/situation.ts'
import { checkoutFolder } from './beside.ts'
import { wholeNumber } from './options.ts'
import { formatTable, machine, machineLine, progress, writeJson } from './report.ts'

interface Options {
  readonly only?: readonly string[]
  readonly rounds: number
  readonly seed: number
  readonly shards: number
  readonly beside?: string
  readonly quick?: boolean
  readonly json?: string
  readonly docs?: true | readonly Report[]
}

const NAMES = [...ALL.map(({ name }) => name), JOINS]
const QUICK = ['long-tail', 'slow', 'blip', 'refuses', JOINS]

function situationNames(text: string): string[] {
  const names = text.split(',')
  const unknown = names.find((name) => !NAMES.includes(name))
  if (unknown === undefined) return names
  throw new InvalidArgumentError(`"${unknown}" is not one of ${NAMES.join(', ')}`)
}

function addReport(file: string, earlier: readonly Report[] = []): Report[] {
  try {
    const report = JSON.parse(readFileSync(file, 'utf8')) as Report
    if (report.rows.every(({ name }) => NAMES.includes(name))) return [...earlier, report]
    throw new Error('it has other rows')
  } catch (error) {
    throw new InvalidArgumentError(`It is no file of --json: ${(error as Error).message}.`)
  }
}

function printTable([titles, ...rows]: readonly string[][]): void {
  const columns = titles!.map((title, i) => ({ key: `${i}`, title }))
  const keyed = rows.map((row) => Object.fromEntries(row.entries()))
  console.log(`\n${formatTable(keyed, columns)}`)
}

function print(results: readonly Result[], joins: JoinsRow | undefined): void {
  console.log(`\n${machineLine()}`)
  if (results.length > 0) {
    console.log('rivals: leastconn, random and roundrobin of HAProxy; nginx with least_conn')
    console.log('a failed request counts with the deadline as its latency')
    printTable(tableOf(results))
  }
  if (results.some(({ lateMs }) => lateMs > LATE_MS_MAX)) {
    console.log(
      `\nnot valid: over 1 % of the requests left more than ${LATE_MS_MAX} ms late; the machine is too busy`,
    )
  }
  if (joins !== undefined) {
    console.log(`\n${JOINS}: ${joins.rounds[0]!.about}`)
    printTable(joinsTable(joins))
  }
}

async function inRounds<T>(
  { rounds, seed }: Options,
  one: (seed: number) => Promise<T>,
): Promise<T[]> {
  const all: T[] = []
  for (let round = 0; round < rounds; round++) {
    if (rounds > 1) progress(`  round ${round + 1} of ${rounds}`)
    all.push(await one(seed + round))
  }
  return all
}

async function measure(
  situation: Situation,
  contenders: readonly Contender[],
  options: Options,
): Promise<Result> {
  const { shards } = options
  const runs = await inRounds(options, (seed) => run(situation, contenders, { seed, shards }))
  const names = contenders.map(({ name }) => name)
  const result = resultOf(situation, names, runs, { seed: options.seed, shards })
  for (const { name, p50Ms, p99Ms, failed } of result.scores) {
    const latencies = `p50 ${p50Ms.toFixed(0)} ms, p99 ${p99Ms.toFixed(0)} ms`
    progress(`  ${name.padEnd(10)} ${latencies}, ${failed} failed`)
  }
  progress(`  ${verdictOf(result)}`)
  return result
}

async function measureJoins(options: Options): Promise<JoinsRow> {
  const { rounds, seed, quick = false } = options
  const results = await inRounds(options, (seed) => runJoins({ quick, seed }))
  return { name: JOINS, settings: { rounds, seed, ...(quick && { quick }) }, rounds: results }
}

async function main(options: Options): Promise<number> {
  const { only = options.quick ? QUICK : NAMES, json } = options
  const contenders = findContenders(options.beside)
  const names = NAMES.filter((name) => only.includes(name))
  const rows: Row[] = []
  let exitCode = 0
  for (const [i, name] of names.entries()) {
    const situation = ALL.find((one) => one.name === name)
    progress(`${i + 1} of ${names.length}, ${name}: ${situation?.title ?? 'nodes join and leave'}`)
    if (situation === undefined) rows.push(await measureJoins(options))
    else {
      const result = await measure(situation, contenders, options)
      rows.push(result)
      const { dropped } = result.scores[0]!
      if (dropped > 0 && situation.load < 1) {
        progress(`  Aries failed ${dropped} requests that no server failed`)
        exitCode = 1
      }
    }
    // After each situation, so that an interrupted run leaves its figures.
    if (json) writeJson(json, rows)
  }
  print(rows.filter(isResult), rows.find(isJoins))
  console.log(`\na choice among 1,000 nodes takes ${pickTimeUs().toFixed(2)} µs of CPU`)
  if (options.docs) writePage([{ machine: machine(), rows }])
  return exitCode
}

await new Command('bench-balance')
  .description(
    'Compare how Aries, HAProxy and nginx choose among unequal, slow and failing servers.',
  )
  .option('--only <a,b>', `only these situations: ${NAMES.join(', ')}`, situationNames)
  .option('--rounds <n>', 'rounds of each situation, each with the next seed', wholeNumber, 1)
  .option('--seed <n>', 'seed of the requests of the first round', wholeNumber, 1)
  .option('--shards <n>', 'shards of Aries, threads of HAProxy, workers of nginx', wholeNumber, 1)
  .option('--beside <folder>', 'also run the Aries of another checkout', checkoutFolder)
  .option('--quick', `only ${QUICK.join(', ')}; the last with short phases`)
  .option('--json <file>', 'also write the figures of all contenders to this file', writableFile)
  .addOption(
    new Option(
      '--docs [files...]',
      'write docs/reference/balancing.md from this run, or from files of --json without a run',
    )
      .argParser(addReport)
      .conflicts(['only', 'quick']),
  )
  .addHelpText(
    'after',
    `
A round of a situation takes about 30 s. Exits with 1 when Aries itself answered with an error or
closed a connection although the servers were not overloaded. Latencies never decide the exit code.`,
  )
  .action(async (options: Options) => {
    if (Array.isArray(options.docs)) writePage(options.docs)
    else process.exitCode = await main(options)
  })
  .parseAsync()
