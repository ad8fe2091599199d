/**
 * `npm run bench:balance`: Aries beside HAProxy and nginx (`apt-get install haproxy nginx`; a missing
 * one is skipped) in the situations that operators meet, with real sockets and the same requests.
 * docs/reference/balancing.md has the method.
 */
import { readFileSync } from 'node:fs'
import { Command, InvalidArgumentError, Option } from 'commander'
import { writableFile } from '../src/cli/terminal/report-file.ts'
import { findContenders } from './balance/real/contenders.ts'
import { type Report, writePage } from './balance/real/page.ts'
import { LATE_MS_MAX, type Result, resultOf, tableOf, verdictOf } from './balance/real/results.ts'
import { ALL, type Run, run } from './balance/real/run.ts'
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

const NAMES = ALL.map(({ name }) => name)
const QUICK = ['long-tail', 'slow', 'blip', 'refuses']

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

function print(results: readonly Result[]): void {
  const [titles, ...rows] = tableOf(results)
  const columns = titles!.map((title, i) => ({ key: `${i}`, title }))
  console.log(`\n${machineLine()}`)
  console.log('rivals: leastconn, random and roundrobin of HAProxy; nginx with least_conn')
  console.log('a failed request counts with the deadline as its latency\n')
  console.log(
    formatTable(
      rows.map((row) => Object.fromEntries(row.entries())),
      columns,
    ),
  )
  if (results.some(({ lateMs }) => lateMs > LATE_MS_MAX)) {
    console.log(
      `\nnot valid: clients and servers were over ${LATE_MS_MAX} ms late (p99); the machine is too busy`,
    )
  }
}

async function main(options: Options): Promise<number> {
  const { only = options.quick ? QUICK : NAMES, rounds, seed, shards, json } = options
  const contenders = findContenders(options.beside)
  const names = contenders.map(({ name }) => name)
  const situations = ALL.filter(({ name }) => only.includes(name))
  const results: Result[] = []
  let exitCode = 0
  for (const [i, situation] of situations.entries()) {
    progress(`${i + 1} of ${situations.length}, ${situation.name}: ${situation.title}`)
    const runs: Run[] = []
    for (let round = 0; round < rounds; round++) {
      if (rounds > 1) progress(`  round ${round + 1} of ${rounds}`)
      runs.push(await run(situation, contenders, { seed: seed + round, shards }))
    }
    const result = resultOf(situation, names, runs, { seed, shards })
    results.push(result)
    for (const { name, p50Ms, p99Ms, failed } of result.scores) {
      progress(
        `  ${name.padEnd(10)} p50 ${p50Ms.toFixed(0)} ms, p99 ${p99Ms.toFixed(0)} ms, ${failed} failed`,
      )
    }
    progress(`  ${verdictOf(result)}`)
    const { dropped } = result.scores[0]!
    if (dropped > 0 && situation.load < 1) {
      progress(`  Aries failed ${dropped} requests that no server failed`)
      exitCode = 1
    }
    // After each situation, so that an interrupted run leaves its figures.
    if (json) writeJson(json, results)
  }
  print(results)
  if (options.docs) writePage([{ machine: machine(), rows: results }])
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
  .option('--quick', `only ${QUICK.join(', ')}`)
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
