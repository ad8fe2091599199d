/** A large project is pushed to three machines under load, changed, and rolled back. With `--wrong`, releases with wrong answers are pushed instead. */
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { Fleet } from '../test/contract/releases/fleet.ts'
import { Client, OpenLoop, quantile } from '../test/helpers/load.ts'
import { Machines, SWITCH_ADDRESS } from '../test/helpers/machines.ts'
import { startPostgres } from '../test/helpers/postgres.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { countOption, listOption } from './options.ts'
import { enterOwnNetwork } from './own-network.ts'
import { memoryOf, treeOf } from './processes.ts'
import {
  PROGRAM_NAMES,
  pushWrongRelease,
  type WrongRow,
  writeRightRelease,
  wrongOutcome,
} from './push/wrong-answers.ts'
import { formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const FILE_BYTES = 10_000
const FILES_PER_FOLDER = 10
const KEYS = 30
const PER_SECOND = 100
const REST_MS = 8_000
/** The old processes of a deploy end meanwhile. */
const PAUSE_MS = 2_000
const SAMPLE_MS = 100
const PORT = 8080
const NODES = [1, 2, 3]

/** Members do not encrypt on loopback, so they reach each other at another address. */
const PLACE = `host: ${SWITCH_ADDRESS}, bind: 0.0.0.0`
const CLUSTER = `cluster: shop
epoch: 1
fronts: [{ id: f1, ${PLACE}, gossip: 7100, admin: 7300 }]
nodes:
${NODES.map((n) => `  - { id: n${n}, ${PLACE}, gossip: 710${n}, data: 720${n}, admin: 730${n} }`).join('\n')}
`
const HEAD = `store: \${STORE}
encryption: required
gossip: { preset: lan }
listeners: [{ http: 127.0.0.1:${PORT} }]
`
const CONFIG = `${HEAD}routes:
  - { path: /desk/:key, worker: ../desk.mjs }
  - { path: /greet, task: ../greet.mjs }
`

interface Options extends RunOptions {
  readonly files: number
  readonly wrong?: readonly string[]
}

interface PushRow {
  readonly project: string
  readonly change: string
  /** From the start of the command until all machines have the release on their disks. */
  readonly storedS?: number
  /** Until the last response of the old code. */
  readonly servedS?: number
  readonly commandS?: number
  /** The peak memory of the command, and of the largest process that writes a release. */
  readonly commandMib?: number
  readonly writerMib?: number
  readonly p99Ms: number
  readonly failed: number
}

interface Sample {
  readonly atMs: number
  readonly ms: number
  /** Undefined: the request has failed. */
  readonly body: string | undefined
}

/** Only `name.mjs` differs between the releases. */
const CODE = {
  'desk.mjs': `import { Worker } from 'aries'
import name from './name.mjs'
export default class Desk extends Worker {
  fetch() {
    this.state.set('visits', (this.state.get('visits') ?? 0) + 1)
    return new Response(name)
  }
}\n`,
  'greet.mjs': `import name from './name.mjs'\nexport default () => new Response(name)\n`,
}
const nameIs = (name: string) => ({ 'name.mjs': `export default '${name}'\n` })

/** Two of three requests write to a worker, and the third runs a task. */
function startClients() {
  const samples: Sample[] = []
  const client = new Client(`http://127.0.0.1:${PORT}`, 200)
  const loop = new OpenLoop(PER_SECOND, async (n) => {
    const beganMs = performance.now()
    const path = n % 3 === 0 ? '/greet' : `/desk/${n % KEYS}`
    const answer = await client.send('POST', path).catch(() => undefined)
    const atMs = performance.now()
    const body = answer?.status === 200 ? answer.body : undefined
    samples.push({ atMs, ms: atMs - beganMs, body })
  }).start()
  return { samples, stop: () => loop.stop().then(() => client.close()) }
}

function latencyOf(samples: readonly Sample[]): Pick<PushRow, 'p99Ms' | 'failed'> {
  const times = samples.map(({ ms }) => ms)
  const failed = samples.filter(({ body }) => body === undefined).length
  return { p99Ms: quantile(times, 0.99), failed }
}

function peakMibOf(pids: readonly number[], commandLine: RegExp): number {
  const peakOf = (pid: number): number => {
    try {
      const isIt = commandLine.test(readFileSync(`/proc/${pid}/cmdline`, 'utf8'))
      return (isIt && memoryOf([pid], 'VmHWM')) || 0
    } catch {
      // It has ended.
      return 0
    }
  }
  return Math.max(...pids.map(peakOf)) / 1024 ** 2
}

/** `oldName`: what the code responds that the command replaces. */
async function measure(fleet: Fleet, samples: Sample[], args: string[], oldName?: string) {
  await sleep(PAUSE_MS)
  samples.length = 0
  const beganMs = performance.now()
  const secondsAt = (atMs: number): number => (atMs - beganMs) / 1_000
  const figures: { storedS?: number; commandMib?: number; writerMib?: number } = {}
  const running = fleet.begin(...args)
  const timer = setInterval(() => {
    if (/^sent /m.test(running.stderr())) figures.storedS ??= secondsAt(performance.now())
    const pids = treeOf([process.pid])
    const commandMib = peakMibOf(pids, /\0(?:push|rollback)\0/)
    if (commandMib > (figures.commandMib ?? 0)) figures.commandMib = commandMib
    const writerMib = peakMibOf(pids, /disk-process/)
    if (writerMib > (figures.writerMib ?? 0)) figures.writerMib = writerMib
  }, SAMPLE_MS)
  const { code, stdout, stderr } = await running.ended.finally(() => clearInterval(timer))
  if (code !== 0) throw new Error(`aries ${args.join(' ')} has failed: ${stdout}${stderr}`)
  const commandS = secondsAt(performance.now())
  progress(stderr + stdout)
  const lastOld = oldName && samples.findLast(({ body }) => body === oldName)
  const served = lastOld && { servedS: secondsAt(lastOld.atMs) }
  return { ...figures, ...served, commandS, ...latencyOf(samples) }
}

/** Starts the members, and pushes the project that has been written. */
async function start(fleet: Fleet, store: string): Promise<void> {
  fleet.write({ 'config/cluster.yaml': CLUSTER })
  for (const n of NODES) fleet.setUp(`m${n}`, { 'cluster.yaml': CLUSTER })
  const env = { STORE: store, ARIES_WARM_UP: 'on' }
  await Promise.all([
    fleet.start('m1', 'f1', 7300, env),
    ...NODES.map((n) => fleet.start(`m${n}`, `n${n}`, 7300 + n, env)),
  ])
  await fleet.push()
}

async function playWrong(
  fleet: Fleet,
  store: string,
  names: readonly string[],
): Promise<WrongRow[]> {
  writeRightRelease(fleet, names, HEAD)
  await start(fleet, store)
  await sleep(PAUSE_MS)
  const rows: WrongRow[] = []
  for (const name of names)
    rows.push(await pushWrongRelease(fleet, `http://127.0.0.1:${PORT}`, name))
  return rows
}

async function play(fleet: Fleet, store: string, files: number): Promise<PushRow[]> {
  const project = `${(files * FILE_BYTES) / 1e6} MB, ${files.toLocaleString('en-US')} files`
  const packages = (): void => {
    for (let i = 0; i < files; i++) {
      const path = `node_modules/p${Math.floor(i / FILES_PER_FOLDER)}/f${i}.js`
      fleet.write({ [path]: randomBytes(FILE_BYTES) })
    }
  }
  fleet.write({ 'config/aries.yaml': CONFIG, ...CODE, ...nameIs('one') })
  await start(fleet, store)
  packages()
  // The project's own files must not count as writes of the machines.
  execFileSync('sync')
  const { samples, stop } = startClients()
  try {
    await sleep(REST_MS)
    samples.length = 0
    await sleep(REST_MS)
    const rows: PushRow[] = [{ project, change: 'none', ...latencyOf(samples) }]
    const add = async (change: string, args: string[], oldName?: string): Promise<void> => {
      rows.push({ project, change, ...(await measure(fleet, samples, args, oldName)) })
    }
    const push = ['push', '--trial', '0']
    fleet.write(nameIs('two'))
    await add('all files', push, 'one')
    fleet.write({ 'config/aries.yaml': `${CONFIG}  - { path: /new, respond: { body: new } }\n` })
    await add('one route', push)
    fleet.write(nameIs('three'))
    await add('one module', push, 'two')
    await add('rollback', ['rollback'], 'three')
    await add('`aries deploy` alone', ['deploy', '--trial', '0'])
    return rows
  } finally {
    await stop()
  }
}

async function withFleet<Row>(
  work: (fleet: Fleet, store: string) => Promise<Row[]>,
): Promise<Row[]> {
  const postgres = await startPostgres()
  const endings: (() => unknown)[] = []
  let hasPassed = false
  const teardown = (end: () => unknown): void => void endings.push(end)
  const fleet = new Fleet({ teardown, passing: () => hasPassed, comment: progress })
  try {
    const rows = await work(fleet, postgres.url)
    hasPassed = true
    return rows
  } finally {
    for (const end of endings) await end()
    await postgres.stop()
  }
}

async function run({ rounds, files, wrong }: Options): Promise<Outcome> {
  await enterOwnNetwork()
  await Machines.start(0)
  if (wrong) {
    const wrongRound = () => withFleet((fleet, store) => playWrong(fleet, store, wrong))
    return wrongOutcome(await inRounds(rounds, wrongRound))
  }
  const round = (count: number) => withFleet((fleet, store) => play(fleet, store, count))
  const rows = await inRounds(rounds, async () => [
    ...(await round(Math.ceil(files / 3))),
    ...(await round(files)),
  ])
  const table = formatTable(rows, [
    { key: 'project', title: 'project' },
    { key: 'change', title: 'change' },
    { key: 'storedS', title: 'stored, s', digits: 1, spread: true },
    { key: 'servedS', title: 'served, s', digits: 1, spread: true },
    { key: 'commandS', title: 'the command ends, s', digits: 1, spread: true },
    { key: 'commandMib', title: 'command, MiB' },
    { key: 'writerMib', title: 'writer, MiB' },
    { key: 'p99Ms', title: 'p99, ms', digits: 1, spread: true },
    { key: 'failed', title: 'failed' },
  ])
  const faults = rows.filter(({ failed }) => failed > 0)
  return {
    rows,
    paragraphs: [table],
    faults: faults.map(({ project, change }) => `requests failed (${project}; ${change})`),
  }
}

await runBenchmark<Options>({
  options: [
    countOption('--files <n>', 'files of 10 kB in the larger project', 30_000),
    listOption(
      '--wrong',
      'instead, measure what wrong answers of these programs cost with push.check',
      PROGRAM_NAMES,
    ),
  ],
  rounds: 1,
  quick: { files: 3_000 },
  help: 'The smaller project has a third of the files. The machines are folders, and share the cores and the disk.',
  run,
})
