/** `npm run test:full` and `npm run test:gate`. See docs/internals/testing.md. */
import { constants } from 'node:os'
import { matchesGlob, normalize } from 'node:path'
import { Writable } from 'node:stream'
import { Command, InvalidArgumentError, Option } from 'commander'
import t from 'tap'
import { readQuantity } from '../../src/config/text/units.ts'
import { releaseUnits } from '../release.ts'
import { GATE } from './gate.ts'
import { Inputs } from './inputs.ts'
import { inOrder, standingOf } from './plan.ts'
import { RECORD_FOLDER, readRecord, type Verdict } from './record.ts'
import * as report from './report.ts'
import { LONG_JOBS, Runner } from './runner.ts'
import { aloneFirst, isQuick, supervisedUnitsOf, testFiles, type Unit, unitsOf } from './units.ts'

const PROGRESS_INTERVAL_MS = 60_000
/** Node's timers take no more. */
const TIME_LIMIT_MAX_MS = 2 ** 31 - 1
const EXIT = { failed: 1, incomplete: 2 }

interface Options {
  readonly timeLimit?: number
  readonly again?: true
  readonly list?: true
  readonly failures?: true
  readonly json?: true
  readonly gate?: true
}

function durationMs(text: string): number {
  const ms = /[a-z]/.test(text) ? readQuantity(text, 'ms') : undefined
  if (ms && ms <= TIME_LIMIT_MAX_MS) return ms
  throw new InvalidArgumentError('Give a time with its unit, such as 90s, 20m or 1h30m.')
}

const program: Command = new Command('npm run test:full --')
  .description(
    'Run each test file, promise and check of a release that has not passed with the same inputs. Failed units come first, and then those that have not run for the longest time.',
  )
  .argument('[unit...]', 'only the units whose names begin like this, or match this glob')
  .option('--time-limit <duration>', 'stop after this time, such as 20m', durationMs)
  .option('--again', 'also run the units that have passed')
  .option('--list', 'print each unit with its state and its seconds, and run none')
  .option('--failures', 'print each failure on record, and run nothing')
  .option('--json', 'print a line of JSON for each unit or verdict, and nothing else')
  .addOption(
    new Option('--gate', 'run the units of test/run/gate.ts, whatever the record says').conflicts([
      'timeLimit',
      'failures',
    ]),
  )
  .addHelpText(
    'after',
    `
The exit code is 0 if all chosen units have passed, ${EXIT.failed} if one has failed, and ${EXIT.incomplete} if one has
skipped a test or did not run. The record is in ${RECORD_FOLDER}.

Examples:
  npm run test:full -- --time-limit 30m     goes on where the last run has stopped
  npm run test:full -- test/store           runs a folder
  npm run test:full -- promises/0.8.0       opens the data of a release
  npm run test:full -- release/package      runs a check of a release`,
  )
  .parse()
const options = program.opts<Options>()
const say = options.json ? () => undefined : console.log
if (options.gate && program.args.length > 0) program.error('error: the gate chooses its own units')
const patterns = options.gate ? GATE : program.args.map(normalize)
const matches = (name: string, pattern: string): boolean =>
  name.startsWith(pattern) || matchesGlob(name, pattern)
const isChosen = (name: string): boolean =>
  patterns.length === 0 || patterns.some((pattern) => matches(name, pattern))

if (options.failures) {
  const failures = [...readRecord().values()]
    .flat()
    .filter(({ unit, outcome }) => outcome === 'failed' && isChosen(unit))
    .toSorted((a, b) => a.beganAt.localeCompare(b.beganAt))
  for (const each of failures)
    console.log(options.json ? JSON.stringify(each) : report.failure(each))
  say(`${failures.length} failures are on record.`)
} else await runOrList()

async function allUnits(): Promise<Unit[]> {
  const files = testFiles()
  // To list the promises takes seconds, because it checks the last release out.
  const needsPromises =
    patterns.length === 0 || patterns.some((each) => !/^(test|release)/.test(each))
  const promises = needsPromises ? await import('../promises/units.ts') : undefined
  const lack = promises?.whyNoPromises()
  if (lack !== undefined) program.error(`error: ${lack}`)
  const tests = [...unitsOf(files), ...supervisedUnitsOf(files)]
  return [
    ...aloneFirst(tests),
    ...aloneFirst((await promises?.promiseUnits()) ?? []),
    ...releaseUnits(),
  ]
}

async function runOrList(): Promise<void> {
  // An exit removes the copies of the releases, which the default of a signal does not.
  let end = (code?: number): never => process.exit(code)
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.on(signal, () => end(128 + constants.signals[signal]))
  }
  // Before anything is copied, so that a later change of a file is noticed.
  const inputs = new Inputs()
  const all = await allUnits()
  const unknown = patterns.find((pattern) => !all.some(({ name }) => matches(name, pattern)))
  if (unknown !== undefined) program.error(`error: no unit is named like "${unknown}"; see --list`)
  const record = readRecord()
  const standing = (unit: Unit) => standingOf(record.get(unit.name) ?? [], inputs.of(unit))
  const isIn = ({ name }: Unit): boolean => isChosen(name)
  const chosen = options.gate ? aloneFirst(all.filter(isIn)) : inOrder(all.filter(isIn), standing)
  if (options.list) {
    for (const unit of chosen) {
      const { state, seconds } = standing(unit)
      const row = { unit: unit.name, state, seconds, runsAlone: unit.runsAlone }
      console.log(options.json ? JSON.stringify(row) : report.row(state, seconds, unit.name))
    }
    return
  }

  const runsAll = options.again || options.gate
  const due = chosen.filter((unit) => runsAll || standing(unit).state !== 'passed')
  say(
    `Running ${due.length} units. ${chosen.length - due.length} others have passed with the same inputs.`,
  )
  const verdicts: Verdict[] = []
  const limitMs = options.timeLimit ?? Number.POSITIVE_INFINITY
  const runner = new Runner({
    jobs: LONG_JOBS,
    inputs,
    mayStart: (units) =>
      performance.now() + units.reduce((ms, unit) => ms + standing(unit).seconds * 1_000, 0) <
      limitMs,
    onVerdict(verdict, output) {
      verdicts.push(verdict)
      record.set(verdict.unit, [...(record.get(verdict.unit) ?? []), verdict])
      if (options.json) console.log(JSON.stringify(verdict))
      else console.log(report.verdict(verdict, output, `${verdicts.length}/${due.length}`))
    },
  })

  /** Exits, and so ends the processes of the units that still run. */
  end = (code) => {
    runner.recordStop()
    const races = chosen
      .map(standing)
      .flatMap((each) => (each.state === 'passed' ? each.failures : []))
    if (races.length > 0) say(report.races(races))
    if (options.gate) {
      const ofNpmTest = new Set(unitsOf(testFiles().filter(isQuick)).map(({ name }) => name))
      const isLeftOut = (unit: Unit): boolean => !isIn(unit) && !ofNpmTest.has(unit.name)
      say(report.leftOut(all.filter(isLeftOut).map(({ name }) => name)))
    }
    const counts = report.count(verdicts, { due: due.length, earlier: chosen.length - due.length })
    say(report.summary(verdicts, counts, t.counts))
    // An error of a check can reach tap after the check has ended.
    const hasFailed = counts.failed > 0 || !t.passing()
    // The gate also serves machines on which some tests cannot run.
    const isComplete = counts.left === 0 && (options.gate || counts.skipped === 0)
    process.exit(code ?? (hasFailed ? EXIT.failed : isComplete ? 0 : EXIT.incomplete))
  }
  if (options.timeLimit) setTimeout(() => end(), limitMs - performance.now())
  setInterval(() => say(report.progress(runner.running)), PROGRESS_INTERVAL_MS)
  // The record has the output of each failure, and nobody reads the rest.
  t.pipe(new Writable({ write: (_text, _encoding, done) => done() }))
  await runner.run(due)
  end()
}
