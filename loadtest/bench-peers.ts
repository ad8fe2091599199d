/**
 * `npm run bench -- peers`: Aries beside other systems that keep objects, Rivet and workerd: start, memory, durable
 * writes, a killed process, and objects that move while they are used. All store on the local disk. They run in
 * turn, in a network namespace that has only loopback, so none of them can reach other machines. Linux only.
 */
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { aries } from './objects/aries.ts'
import {
  CONNECTIONS,
  type Figures,
  measureKill,
  measureMoves,
  measureWrites,
  SOCKETS,
} from './objects/measure.ts'
import { rivet } from './objects/rivet.ts'
import type { System } from './objects/system.ts'
import { workerd } from './objects/workerd.ts'
import { namesOption, secondsOption } from './options.ts'
import { enterOwnNetwork } from './own-network.ts'
import { isInstalled } from './peer-modules.ts'
import { WORKERD_VERSION } from './peers.ts'
import { formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const SYSTEMS = { aries, rivet, workerd } as const
type Name = keyof typeof SYSTEMS

const PEERS = [
  { name: 'rivet', module: 'rivetkit', version: '3.0.0' },
  { name: 'workerd', module: 'workerd', version: WORKERD_VERSION },
] as const

const FIGURES: Readonly<Record<keyof Figures, readonly [figure: string, unit: string]>> = {
  startMs: ['start until the first answer', 'ms'],
  oneMb: ['memory with 1 object', 'PSS MB'],
  manyMb: ['memory with 1,000 objects', 'PSS MB'],
  onePerSecond: ['durable writes, 1 object', '1/s'],
  manyPerSecond: ['durable writes, 1,000 objects', '1/s'],
  userUs: ['… CPU for one in user space', 'µs'],
  kernelUs: ['… and in the kernel', 'µs'],
  againMs: ['killed: all objects answer again after', 'ms'],
  killedSockets: [`killed: closed WebSockets of ${SOCKETS}`, ''],
  gapMs: ['moved in use: longest gap', 'ms'],
  movedSockets: [`moved in use: closed WebSockets of ${SOCKETS}`, ''],
}

interface Options extends RunOptions {
  readonly system: readonly Name[]
  readonly seconds: number
}

export type Row = {
  readonly key: keyof Figures
  readonly figure: string
  readonly unit: string
} & {
  [name in Name]?: number | undefined
}

async function measure(system: System, seconds: number): Promise<Figures> {
  const figures: Figures = {}
  const steps = [
    () => measureWrites(system, seconds, figures),
    () => measureKill(system, figures),
    ...(system.canMove ? [() => measureMoves(system, figures)] : []),
  ]
  for (const step of steps) {
    try {
      await step()
    } catch (error) {
      progress(`continuing without a figure of ${system.name}: ${String(error)}`)
    }
  }
  return figures
}

async function measureRound(names: readonly Name[], seconds: number): Promise<Row[]> {
  const rows = Object.entries(FIGURES).map(
    ([key, [figure, unit]]) => ({ key, figure, unit }) as Row,
  )
  for (const name of names) {
    progress(SYSTEMS[name].name)
    const figures = await measure(SYSTEMS[name], seconds)
    for (const row of rows) row[name] = figures[row.key]
  }
  return rows
}

async function run({ system, rounds, seconds }: Options): Promise<Outcome> {
  const wanted = PEERS.filter(({ name }) => system.includes(name))
  await enterOwnNetwork(Object.fromEntries(wanted.map(({ module, version }) => [module, version])))
  const peers = wanted.filter(({ module, version }) => isInstalled(module, version))
  const setup = Object.fromEntries(peers.map(({ name, version }) => [name, version]))
  const names = system.filter((name) => name === 'aries' || name in setup)
  const rows = await inRounds(rounds, () => measureRound(names, seconds))
  const table = formatTable(rows, [
    { key: 'figure', title: 'figure' },
    { key: 'unit', title: 'unit' },
    ...names.map((key) => {
      return {
        key,
        title: `${SYSTEMS[key].name} ${setup[key] ?? ''}`.trim(),
        spread: true as const,
      }
    }),
  ])
  return { rows, setup, paragraphs: [`writes over ${CONNECTIONS} connections`, table], faults: [] }
}

await runBenchmark<Options>({
  options: [namesOption('--system', [{ name: 'aries' }, ...PEERS]), secondsOption(4)],
  rounds: 3,
  quick: { rounds: 1, seconds: 2 },
  run,
})
