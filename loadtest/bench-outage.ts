/** Many open workers and WebSockets, while PostgreSQL is away. */
import { once } from 'node:events'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { WebSocket } from 'ws'
import { workConcurrently } from '../src/base/concurrency.ts'
import { TestCluster } from '../test/helpers/cluster.ts'
import { Client } from '../test/helpers/load.ts'
import { type Postgres, startPostgres } from '../test/helpers/postgres.ts'
import { until } from '../test/helpers/until.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { countOption } from './options.ts'
import { formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const CONCURRENCY = 100
/** So many workers are asked for a write as soon as the store is back. All at once would measure the throughput. */
const SAMPLE = 100

interface Options extends RunOptions {
  readonly workers: number
  readonly sockets: number
  readonly seconds: number
}

const keysBelow = (count: number): number[] => Array.from({ length: count }, (_, key) => key)
const pathOf = (key: number): string => `/${key % 2 === 0 ? 'plain' : 'durable'}/${key}`

async function forAll<T>(keys: readonly number[], use: (key: number) => Promise<T>): Promise<T[]> {
  const results: T[] = []
  const indexes = keys.keys()
  await workConcurrently(
    CONCURRENCY,
    () => indexes.next().value,
    async (i) => {
      results[i] = await use(keys[i]!)
    },
  )
  return results
}

async function measure(cluster: TestCluster, postgres: Postgres, options: Options) {
  const client = new Client(cluster.url, CONCURRENCY)
  /** Returns the name of the worker's instance. */
  const write = async (key: number): Promise<string> => {
    let instance = ''
    await until(`${pathOf(key)} writes`, async () => {
      const { status, body } = await client.send('POST', pathOf(key))
      instance = body
      return status === 200
    })
    return instance
  }
  progress(`opening ${options.workers} workers and ${options.sockets} WebSockets`)
  const workers = keysBelow(options.workers)
  const before = await forAll(workers, write)
  const sockets = await forAll(keysBelow(options.sockets), async (key) => {
    const socket = new WebSocket(cluster.url.replace('http', 'ws') + pathOf(key % workers.length))
    await once(socket, 'open')
    return socket
  })

  progress(`the store is away for ${options.seconds} s`)
  await postgres.halt('immediate')
  let echoes = 0
  for (const socket of sockets) socket.once('message', () => echoes++).send('a write')
  await sleep(options.seconds * 1_000)
  await postgres.restart()
  const backMs = performance.now()
  const secondsUntil = (done: Promise<unknown>) =>
    done.then(() => (performance.now() - backMs) / 1_000)
  const closed = (): number =>
    sockets.filter(({ readyState }) => readyState !== WebSocket.OPEN).length
  const sample = workers.filter((key) => key % Math.ceil(workers.length / SAMPLE + 1) === 0)
  const [writesS, echoesS] = await Promise.all([
    secondsUntil(forAll(sample, write)),
    secondsUntil(until('all messages are back', () => echoes + closed() >= sockets.length)),
  ])
  const after = await forAll(workers, write)
  const row = {
    size: `${workers.length} workers, ${sockets.length} WebSockets, ${options.seconds} s`,
    restarted: after.filter((instance, key) => instance !== before[key]).length,
    closed: closed(),
    writesS,
    echoesS,
  }
  for (const socket of sockets) socket.terminate()
  await client.close()
  return row
}

async function round(options: Options) {
  const postgres = await startPostgres()
  const cluster = await TestCluster.start({
    times: 'production',
    heuristics: 'all',
    nodes: 3,
    store: postgres.url,
    routes: ['plain', 'durable'].map((name) => ({
      path: `/${name}/:key`,
      worker: join(import.meta.dirname, `outage/${name}.ts`),
    })),
    config: {
      gossip: { preset: 'lan' },
      classes: {
        plain: { sleepAfterMs: 0, stay: true },
        durable: { sleepAfterMs: 0, stay: true },
      },
    },
  })
  try {
    return [await measure(cluster, postgres, options)]
  } finally {
    await cluster.stop()
    await postgres.stop()
  }
}

async function run(options: Options): Promise<Outcome> {
  const rows = await inRounds(options.rounds, () => round(options))
  const table = formatTable(rows, [
    { key: 'size', title: 'outage' },
    { key: 'restarted', title: 'instances lost' },
    { key: 'closed', title: 'WebSockets closed' },
    { key: 'writesS', title: 'new writes after, s', digits: 1, spread: true },
    { key: 'echoesS', title: 'all waiting messages after, s', digits: 1, spread: true },
  ])
  const isHarmed = rows.some(({ restarted, closed }) => restarted + closed > 0)
  return { rows, paragraphs: [table], faults: isHarmed ? ['workers or WebSockets closed'] : [] }
}

await runBenchmark<Options>({
  options: [
    countOption('--workers <n>', 'open workers', 10_000),
    countOption('--sockets <n>', 'WebSockets, half of them durable', 5_000),
    countOption('--seconds <n>', 'length of the outage', 60),
  ],
  rounds: 1,
  quick: { workers: 1_000, sockets: 500, seconds: 15 },
  help: 'Each WebSocket sends one message during the outage, which its worker stores and sends back.',
  run,
})
