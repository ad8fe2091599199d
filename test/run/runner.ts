/**
 * Runs units as subtests of tap, and records their verdicts.
 *
 * Programs run in plain Node processes. Tap's own runner adds hooks for coverage and mocks to every module of every
 * process and thread. They cost half a second of CPU in the smallest file, and half of the time of a large one.
 */
import { randomUUID } from 'node:crypto'
import { closeSync, openSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t, { type Base } from 'tap'
import { fillCores } from '../fill-cores.ts'
import { inProcesses } from '../groups.ts'
import { leash } from '../helpers/leash.ts'
import { temporary } from '../helpers/temporary.ts'
import { Inputs } from './inputs.ts'
import { addToRecord, type Verdict } from './record.ts'
import type { Program, Unit } from './units.ts'

/** Twice the cores of the CI machine, because a file waits for a third of its time. */
export const QUICK_JOBS = { min: 4, max: 4 }
/** Some long files mostly wait, and others fill a core. With too many of those at a time, members seem dead to each other. */
export const LONG_JOBS = { min: 2, max: 5 }

const TOGETHER = join(import.meta.dirname, '../together.ts')
// A warm-up takes three seconds of CPU for each member. Its own tests switch it on.
// Tap would remove the folder of `t.testdir` before the teardowns that follow it, while their processes still write there.
// So it stays in `.tap/` until its test runs again.
const ENV = {
  ARIES_WARM_UP: 'off',
  ARIES_POISON: '1',
  ...process.env,
  ...temporary(),
  TAP_SAVE_FIXTURE: '1',
}

type Result = Pick<Verdict, 'outcome' | 'seconds' | 'reasons'>

export interface RunOptions {
  readonly jobs: { readonly min: number; readonly max: number }
  /** The inputs at the start of the run. Without them, nothing is recorded. */
  readonly inputs: Inputs | undefined
  /** Asked when it is the turn of units that share a process. */
  readonly mayStart?: (units: readonly Unit[]) => boolean
  readonly onVerdict?: (verdict: Verdict, output: string) => void
}

export class Runner {
  /** When each running unit began. */
  readonly running = new Map<Unit, Date>()
  readonly #options: RunOptions
  #latest: Inputs | undefined

  constructor(options: RunOptions) {
    this.#options = options
    this.#latest = options.inputs
    t.jobs = options.jobs.max
    // Each unit has its own time limit.
    t.setTimeout(0)
  }

  /** Starts the units in their order. A unit that runs alone waits for the end of those before it. */
  async run(units: readonly Unit[]): Promise<void> {
    let waiting: Unit[][] = []
    const runWaiting = async (): Promise<void> => {
      const runs = waiting.map((own) => () => this.#start(own))
      waiting = []
      await fillCores(runs, this.#options.jobs)
    }
    for (const own of inProcesses(units)) {
      if (!own[0]!.runsAlone) waiting.push(own)
      else await runWaiting().then(() => this.#start(own))
    }
    await runWaiting()
  }

  /** Records the running units as stopped. Their processes end with this one. */
  recordStop(): void {
    for (const [unit, began] of this.running) {
      this.#record(unit, { outcome: 'stopped', seconds: (Date.now() - began.getTime()) / 1_000 })
    }
  }

  async #start(units: readonly Unit[]): Promise<void> {
    if (this.#options.mayStart?.(units) === false) return
    const began = new Date()
    for (const unit of units) this.running.set(unit, began)
    using stderr = new Capture()
    const { subtest, ended } = startSubtest(units, stderr.fd)
    const resultOf = watch(
      subtest,
      units.map(({ name }) => name),
    )
    await ended
    // A file that throws before its first test says why only there.
    const errors = stderr.read()
    process.stderr.write(errors)
    for (const unit of units) this.#record(unit, resultOf(unit.name), subtest.output + errors)
  }

  #record(unit: Unit, { seconds, ...result }: Result, output = ''): void {
    const { inputs: first, onVerdict } = this.#options
    const beganAt = this.running.get(unit)!.toISOString()
    this.running.delete(unit)
    if (first === undefined) return
    this.#latest = new Inputs(this.#latest)
    const verdict = {
      unit: unit.name,
      ...result,
      ...(this.#latest.isUntouchedSince(first, unit) && { inputs: first.of(unit) }),
      beganAt,
      seconds: Math.round(seconds * 10) / 10,
    }
    const written = addToRecord(verdict, output)
    onVerdict?.(written, output)
  }
}

/** A file without a name. A pipe would keep the unit from ending while a process that it has left behind runs. */
class Capture {
  readonly fd: number
  readonly #reading: number

  constructor() {
    const path = join(tmpdir(), `aries-stderr-${randomUUID()}`)
    this.fd = openSync(path, 'ax')
    this.#reading = openSync(path, 'r')
    rmSync(path)
  }

  read(): string {
    return readFileSync(this.#reading, 'utf8')
  }

  [Symbol.dispose](): void {
    closeSync(this.fd)
    closeSync(this.#reading)
  }
}

function startSubtest(
  units: readonly Unit[],
  stderr: number,
): { subtest: Base; ended: Promise<unknown> } {
  const [unit] = units as [Unit]
  // A program reports by itself where it hangs, so it gets a moment more.
  const options = { buffered: true, timeout: (unit.timeoutS + 10) * 1_000, at: null, stack: '' }
  const ended =
    'run' in unit
      ? t.test(unit.name, options, async (t) => unit.run(t))
      : spawn(units as Program[], { ...options, stdio: [0, 'pipe', stderr] })
  if (ended.subtest === null) throw new Error(`tap has ended, and cannot start ${unit.name}`)
  return { subtest: ended.subtest, ended }
}

function spawn(programs: readonly Program[], options: object): ReturnType<typeof t.spawn> {
  const [{ name, file, args = [], env: own, timeoutS }] = programs as [Program]
  const isGroup = programs.length > 1
  const { NODE_OPTIONS } = own ?? {}
  // NODE_OPTIONS would bring the hooks, and tap sets it for each child.
  const command = [
    '-u',
    'NODE_OPTIONS',
    ...(NODE_OPTIONS ? [`NODE_OPTIONS=${NODE_OPTIONS}`] : []),
    process.execPath,
    ...(isGroup ? [TOGETHER, ...programs.map(({ file }) => file)] : [file, ...args]),
  ]
  const env = { ...ENV, ...own, TAP_TIMEOUT: `${timeoutS}` }
  const title = isGroup ? `${name} and ${programs.length - 1} more` : name
  const ended = t.spawn('env', command, { ...options, env }, title)
  if (ended.subtest?.proc) leash(ended.subtest.proc)
  else ended.subtest?.on('process', leash)
  return ended
}

/** Returns a function that gives the result of each unit when the subtest has ended. In a group, each file is a subtest. */
function watch(subtest: Base, names: readonly string[]): (unit: string) => Result {
  const files = new Map<string, { isOk: boolean; reasons: string[]; seconds: number }>()
  let reasons: string[] = []
  subtest.parser.on('result', ({ skip, todo, name }) => {
    const reason = skip || todo
    if (reason && !files.has(name)) reasons.push(reason === true ? name : reason)
  })
  subtest.parser.on('assert', ({ name, ok, skip, time }) => {
    if (names.length === 1 || !names.includes(name)) return
    if (skip) reasons.push(String(skip))
    files.set(name, { isOk: ok, reasons, seconds: (time ?? 0) / 1_000 })
    reasons = []
  })
  return (unit) => {
    const { skip } = subtest.options
    const whole = {
      isOk: names.length === 1,
      reasons: skip ? [...reasons, String(skip)] : reasons,
      seconds: subtest.time / 1_000,
    }
    const own = files.get(unit) ?? whole
    const { seconds } = own
    if (!subtest.passing() || !own.isOk) {
      // A file can fail after its end, when another file gets the blame. So no file of a failed process has a pass.
      const isOtherBlamed =
        [...files.values()].some(({ isOk }) => !isOk) && (own.isOk || !files.has(unit))
      return { outcome: isOtherBlamed ? 'unclear' : 'failed', seconds }
    }
    if (own.reasons.length === 0) return { outcome: 'passed', seconds }
    return { outcome: 'skipped', seconds, reasons: [...new Set(own.reasons)] }
  }
}
