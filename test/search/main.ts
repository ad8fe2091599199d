/** `npm run search`: see docs/internals/searches.md. */
import { existsSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { Argument, Command, InvalidArgumentError, Option } from 'commander'
import { explore, type Report, seedsFrom } from './explore.ts'
import type { Search } from './search.ts'

/** Each has a folder of its name, whose `search.ts` exports `search`. */
const SEARCHES = {
  beside: 'clients and servers talk through nginx, HAProxy and Aries',
  others: "nobody gets what is another's",
  once: 'nothing is applied twice or lost, wherever a process crashes',
  reload: 'an edit disturbs no client that it does not concern',
}
const PROGRESS_INTERVAL_MS = 5_000

interface Options {
  readonly minutes?: number
  readonly seeds?: number
  readonly seed?: number
  readonly case?: unknown
  readonly checkout?: string
  readonly shrink: boolean
  readonly json?: string
}

const list = Object.entries(SEARCHES).map(([name, about]) => `  ${name.padEnd(8)}${about}`)
const command = new Command('npm run search --')
  .description(
    `Search for faults with generated cases. Exit with 1 if there are any.\n\n${list.join('\n')}`,
  )
  .addArgument(new Argument('<search>', 'which one').choices(Object.keys(SEARCHES)))
  .option('--minutes <n>', 'begin new cases for so long (default: 1)', wholeNumber)
  .option('--seeds <n>', 'run so many cases', wholeNumber)
  .option(
    '--seed <n>',
    'the first seed, or alone the only one (default: by the clock)',
    wholeNumber,
  )
  .addOption(
    new Option('--case <json>', 'replay a case that a search has printed')
      .argParser(json)
      .conflicts(['minutes', 'seeds', 'seed']),
  )
  .option('--checkout <folder>', 'try the Aries of another checkout', checkoutAt)
  .option('--no-shrink', 'report cases as they were drawn')
  .option('--json <file>', 'write the report to a file')
  .parse()
const options = command.opts<Options>()
const name = command.args[0]!

const stop = new AbortController()
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => stop.abort())
let printed = 0
let progressMs = performance.now()

try {
  // A file that cannot be written must not cost a long run.
  if (options.json !== undefined) writeFileSync(options.json, '')
  const { search } = (await import(`./${name}/search.ts`)) as { search: Search<unknown> }
  const report = await explore(search, {
    cases: options.case === undefined ? seeds() : [options.case],
    ...(options.checkout !== undefined && { checkout: options.checkout }),
    signal: stop.signal,
    shrinks: options.shrink && options.case === undefined,
    onProgress,
  })
  for (const [what, count] of Object.entries(report.counts).toSorted(([a], [b]) =>
    a.localeCompare(b),
  )) {
    console.log(`${String(count).padStart(9)}  ${what}`)
  }
  console.log(summary(report))
  if (options.json !== undefined)
    writeFileSync(options.json, `${JSON.stringify(report, null, 2)}\n`)
  process.exitCode = report.found.length > 0 ? 1 : 0
} catch (error) {
  console.error(`${name} could not run:`, error)
  process.exitCode = 2
}

function* seeds(): Generator<number> {
  const { seed = Date.now() % 1e9, minutes = options.seeds ? Infinity : 1 } = options
  const isAlone = options.seed !== undefined && options.minutes === undefined
  const endMs = performance.now() + minutes * 60_000
  console.error(`${name}: from seed ${seed}`)
  for (const next of seedsFrom(seed, options.seeds ?? (isAlone ? 1 : Infinity))) {
    if (performance.now() > endMs || stop.signal.aborted) return
    yield next
  }
}

function onProgress(report: Report): void {
  for (const { kind, seed, text, replay } of report.found.slice(printed)) {
    console.log(
      `\n${kind}${seed === undefined ? '' : ` (seed ${seed})`}\n${text}\nreplay: ${replay}\n`,
    )
  }
  printed = report.found.length
  if (performance.now() - progressMs < PROGRESS_INTERVAL_MS) return
  progressMs = performance.now()
  console.error(summary(report))
}

function summary({ cases, found }: Report): string {
  return `${name}: ${cases} cases in ${Math.round(process.uptime())} s, ${found.length} findings`
}

function wholeNumber(text: string): number {
  if (/^[1-9]\d{0,14}$/.test(text)) return Number(text)
  throw new InvalidArgumentError('It must be a whole number from 1.')
}

function json(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch (error) {
    throw new InvalidArgumentError(`${(error as Error).message}.`)
  }
}

function checkoutAt(folder: string): string {
  // npm runs a script in the folder of the package.
  const path = resolve(process.env['INIT_CWD'] ?? '.', folder)
  if (existsSync(`${path}/src/cli/bin.js`)) return path
  throw new InvalidArgumentError('It is not a checkout of Aries: src/cli/bin.js is missing.')
}
