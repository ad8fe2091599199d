/**
 * `npm run bench -- rooms`: what durable sessions cost. Clients in rooms wait for their own message before they send
 * the next one, so each message is handled, committed and sent to everybody in its room. Compares the example room
 * with the same room without durable sessions, and with a server of `ws` that has no proxy and keeps nothing, in
 * turn. Exits with 1 when a client was disconnected.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { TestCluster } from '../test/helpers/cluster.ts'
import { quantile } from '../test/helpers/load.ts'
import { startPostgres } from '../test/helpers/postgres.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { countOption, secondsOption, storeOption } from './options.ts'
import { type Cpu, meterCpu } from './processes.ts'
import { type Column, cpuColumns, formatTable, progress } from './report.ts'
import { Talker } from './rooms/talker.ts'
import { inRounds } from './rounds.ts'

const LOBBY = fileURLToPath(new URL('../test/chaos/fixtures/lobby.ts', import.meta.url))
const PLAIN = fileURLToPath(new URL('./rooms/plain-child.ts', import.meta.url))
const KINDS = { durable: '/room', 'not durable': '/lobby', 'ws, nothing kept': '' } as const
type Kind = keyof typeof KINDS
const WARM_UP_MS = 2_000

interface Options extends RunOptions {
  readonly rooms: number
  readonly clients: number
  readonly seconds: number
  readonly store: 'sqlite' | 'postgres'
}

interface Row extends Cpu {
  readonly sessions: Kind
  readonly perSecond: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly bad: number
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'sessions', title: 'sessions' },
  { key: 'perSecond', title: 'messages/s', spread: true },
  ...cpuColumns('message'),
  { key: 'p50Ms', title: 'p50 ms', digits: 2 },
  { key: 'p99Ms', title: 'p99 ms', digits: 2, spread: true },
  { key: 'bad', title: 'bad' },
]

/** `roots`: the processes of the server, if the others should not count. */
async function measure(url: string, kind: Kind, options: Options, roots?: number[]): Promise<Row> {
  progress(kind)
  const ms: number[] = []
  const talkers = Array.from({ length: options.rooms * options.clients }, (_, i) => {
    return new Talker(new URL(`${url}${KINDS[kind]}/r${i % options.rooms}?from=c${i}`), ms)
  })
  await sleep(WARM_UP_MS)
  const cpuFor = meterCpu(roots)
  ms.length = 0
  await sleep(options.seconds * 1_000)
  const row = {
    perSecond: ms.length / options.seconds,
    ...cpuFor(ms.length),
    p50Ms: quantile(ms, 0.5),
  }
  const bad = talkers.filter(({ isBad }) => isBad).length
  for (const talker of talkers) talker.end()
  return { sessions: kind, ...row, p99Ms: quantile(ms, 0.99), bad }
}

async function run(options: Options): Promise<Outcome> {
  const postgres = options.store === 'postgres' ? await startPostgres() : undefined
  const cluster = await TestCluster.start({
    times: 'production',
    ...(postgres && { store: postgres.url }),
    routes: [{ path: '/lobby/:key', worker: LOBBY }],
  })
  const plain = fork(PLAIN)
  try {
    const [port] = (await once(plain, 'message')) as [number]
    const rows = await inRounds(options.rounds, async () => [
      await measure(cluster.url, 'durable', options),
      await measure(cluster.url, 'not durable', options),
      await measure(`http://127.0.0.1:${port}`, 'ws, nothing kept', options, [plain.pid!]),
    ])
    const about = `${options.rooms} rooms of ${options.clients} clients, ${options.store}`
    const faults = rows.flatMap(({ sessions, bad }) =>
      bad > 0 ? `${sessions}: ${bad} clients were disconnected` : [],
    )
    return { rows, paragraphs: [about, formatTable(rows, COLUMNS)], faults }
  } finally {
    plain.disconnect()
    await cluster.stop()
    await postgres?.stop()
  }
}

await runBenchmark<Options>({
  options: [
    countOption('--rooms <n>', 'how many', 20),
    countOption('--clients <n>', 'in each room', 5),
    secondsOption(5),
    storeOption(),
  ],
  rounds: 3,
  quick: { rounds: 2, seconds: 1 },
  run,
})
