/** What all benchmarks share: `--rounds`, `--quick` and `--json`, the report, and the exit code. */
import { Command, Option } from 'commander'
import { runningProgram } from './list.ts'
import { countOption, jsonOption } from './options.ts'
import { cpuOf } from './processes.ts'
import { machine, machineLine, type Report, writeJson } from './report.ts'

export interface RunOptions {
  readonly rounds: number
  readonly quick?: boolean
  readonly json?: string
}

export interface Outcome extends Pick<Report, 'setup'> {
  /** For `--json`. */
  readonly rows: readonly object[]
  /** Tables and sentences. Empty ones are left out. */
  readonly paragraphs: readonly string[]
  /** What Aries did wrong. With any, the exit code is 1. Speed decides it only if a time is promised. */
  readonly faults: readonly string[]
}

interface Benchmark<Options extends RunOptions> {
  readonly rounds: number
  readonly options?: readonly Option[]
  /** The defaults of `--quick`. */
  readonly quick: Partial<Options>
  /** Follows the options in `--help`. */
  readonly help?: string
  run(options: Options): Promise<Outcome>
}

export async function runBenchmark<Options extends RunOptions>(
  benchmark: Benchmark<Options>,
): Promise<void> {
  const { name, about } = runningProgram()!
  const command = new Command(`npm run bench -- ${name}`).description(`Measures ${about}.`)
  const quick = Object.entries(benchmark.quick).map(([key, value]) => {
    return `--${key.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)} ${value}`
  })
  for (const option of [
    ...(benchmark.options ?? []),
    countOption('--rounds <n>', 'how often each figure is measured', benchmark.rounds),
    new Option('--quick', `a short run: ${quick.join(' ')}`).implies(benchmark.quick),
    jsonOption(),
  ]) {
    command.addOption(option)
  }
  if (benchmark.help) command.addHelpText('after', `\n${benchmark.help}`)
  const options = command.parse().opts<Options>()
  // Before the load begins.
  machine()
  const { paragraphs, rows, faults, setup } = await benchmark.run(options)
  const { rounds, json } = options
  const took = { seconds: process.uptime(), ...cpuOf([process.pid]) }
  const spread =
    rounds > 1
      ? `${rounds} rounds; brackets hold the lowest and the highest, if they differ`
      : '1 round; --rounds 3 shows the spread'
  const cpu = `${took.userSeconds.toFixed(1)} s of CPU in user space and ${took.kernelSeconds.toFixed(1)} s in the kernel`
  const parts = [
    `\n${machineLine()}\n${spread}`,
    ...paragraphs,
    `the run took ${took.seconds.toFixed(0)} s; servers and load used at least ${cpu}`,
    faults.map((fault) => `FAULT: ${fault}`).join('\n'),
  ]
  console.log(parts.filter((part) => part !== '').join('\n\n'))
  if (json) writeJson(json, rows, { rounds, took, faults, ...(setup && { setup }) })
  process.exitCode = faults.length > 0 ? 1 : 0
}
