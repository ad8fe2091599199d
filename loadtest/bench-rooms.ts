/**
 * `npm run bench -- rooms`: what durable sessions cost. Clients in rooms wait for their own message before they send
 * the next one, so each message is handled, committed and sent to everybody in its room. Compares the example room
 * with the same room without durable sessions, and with a server of `ws` that has no proxy and keeps nothing.
 * Their clients take turns. Exits with 1 when a client was disconnected.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { TestCluster } from '../test/helpers/cluster.ts'
import { quantile } from '../test/helpers/load.ts'
import { startPostgres } from '../test/helpers/postgres.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { BESIDE, besideOption } from './beside.ts'
import { inSlices } from './front/slices.ts'
import { countOption, secondsOption, storeOption } from './options.ts'
import { type Cpu, membersOf } from './processes.ts'
import { type Column, cpuColumns, formatTable, progress } from './report.ts'
import { Talker } from './rooms/talker.ts'
import { inRounds } from './rounds.ts'

const LOBBY = fileURLToPath(new URL('../test/chaos/fixtures/lobby.ts', import.meta.url))
const PLAIN = fileURLToPath(new URL('./rooms/plain-child.ts', import.meta.url))
const PATHS = { durable: '/room', 'not durable': '/lobby' }
const WARM_UP_MS = 4_000

interface Options extends RunOptions {
  readonly rooms: number
  readonly clients: number
  readonly seconds: number
  readonly store: 'sqlite' | 'postgres'
  readonly beside?: string
}

interface Row extends Cpu {
  readonly sessions: string
  readonly timesBeside?: number
  readonly perSecond: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly bad: number
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'sessions', title: 'sessions' },
  { key: 'perSecond', title: 'messages/s', spread: true },
  ...cpuColumns('message'),
  { key: 'timesBeside', title: 'CPU × beside', digits: 2, spread: true },
  { key: 'p50Ms', title: 'p50 ms', digits: 2 },
  { key: 'p99Ms', title: 'p99 ms', digits: 2, spread: true },
  { key: 'bad', title: 'bad' },
]

interface Server {
  readonly sessions: string
  /** Of its rooms, without the name of one. */
  readonly url: string
  readonly pids: readonly number[]
}

/** The clients of one server, paused. */
class Talk {
  readonly #ms: number[] = []
  readonly #talkers: Talker[]
  /** Of the messages that `take` has counted last. */
  takenMs: number[] = []

  constructor(url: string, { rooms, clients }: Options) {
    this.#talkers = Array.from({ length: rooms * clients }, (_, i) => {
      return new Talker(new URL(`${url}/r${i % rooms}?from=c${i}`), this.#ms)
    })
    this.pause()
  }

  pause(): void {
    for (const talker of this.#talkers) talker.pause()
  }

  resume(): void {
    for (const talker of this.#talkers) talker.resume()
  }

  take(): { count: number; errors: number } {
    this.takenMs = this.#ms.splice(0)
    return { count: this.takenMs.length, errors: this.#talkers.filter(({ isBad }) => isBad).length }
  }

  [Symbol.dispose](): void {
    for (const talker of this.#talkers) talker.end()
  }
}

async function measure(servers: readonly Server[], options: Options): Promise<Row[]> {
  using talks = new DisposableStack()
  const sides = servers.map((one) => ({ ...one, load: talks.use(new Talk(one.url, options)) }))
  progress('warming up')
  await inSlices(sides, WARM_UP_MS)
  return await inRounds(options.rounds, async () => {
    const results = await inSlices(sides, options.seconds * 1_000)
    return results.map(({ errors, ...result }, i) => {
      const { sessions, load } = sides[i]!
      const other = results[sides.findIndex((one) => one.sessions === `${sessions}, ${BESIDE}`)]
      return {
        sessions,
        ...result,
        ...(other && { timesBeside: result.cpuUs / other.cpuUs }),
        p50Ms: quantile(load.takenMs, 0.5),
        p99Ms: quantile(load.takenMs, 0.99),
        bad: errors,
      }
    })
  })
}

async function run(options: Options): Promise<Outcome> {
  await using started = new AsyncDisposableStack()
  const aries = async (suffix: string, checkout?: string): Promise<Server[]> => {
    const postgres = options.store === 'postgres' ? await startPostgres() : undefined
    started.defer(() => postgres?.stop())
    const cluster = await TestCluster.start({
      times: 'production',
      heuristics: 'all',
      ...(postgres && { store: postgres.url }),
      ...(checkout && { checkout }),
      routes: [{ path: '/lobby/:key', worker: LOBBY }],
    })
    started.defer(() => cluster.stop())
    return Object.entries(PATHS).map(([kind, path]) => {
      return { sessions: kind + suffix, url: cluster.url + path, pids: membersOf(cluster) }
    })
  }
  const plain = async (): Promise<Server[]> => {
    const child = started.adopt(fork(PLAIN), (each) => each.disconnect())
    const [port] = (await once(child, 'message')) as [number]
    return [{ sessions: 'ws, nothing kept', url: `http://127.0.0.1:${port}`, pids: [child.pid!] }]
  }
  const own = await aries('')
  const others = options.beside ? await aries(`, ${BESIDE}`, options.beside) : await plain()
  const rows: Row[] = []
  // Two kinds of one cluster cannot take turns, because they share its processes.
  for (const [i, one] of own.entries()) {
    rows.push(...(await measure([one, ...others.slice(i, i + 1)], options)))
  }
  const about = `${options.rooms} rooms of ${options.clients} clients, ${options.store}`
  const faults = rows.flatMap(({ sessions, bad }) =>
    bad > 0 ? `${sessions}: ${bad} clients were disconnected` : [],
  )
  return { rows, paragraphs: [about, formatTable(rows, COLUMNS)], faults }
}

await runBenchmark<Options>({
  options: [
    countOption('--rooms <n>', 'how many', 20),
    countOption('--clients <n>', 'in each room', 5),
    secondsOption(5),
    storeOption(),
    besideOption('compare with the Aries of another checkout instead'),
  ],
  rounds: 3,
  quick: { rounds: 2, seconds: 1 },
  run,
})
