/** How many durable writes one PostgreSQL carries: as hosts commit them, and as pgbench does with one UPDATE for each. */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { promisify } from 'node:util'
import { administer, type Postgres } from '../test/helpers/postgres.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { countOption } from './options.ts'
import { meterCpu } from './processes.ts'
import { withReplicatedPostgres } from './replicated-postgres.ts'
import { formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'
import { drive, endDriver, startDriver } from './store-drivers.ts'

const WORKERS = [1, 1_000, 100_000]
const BYTES = 100
const ROUND_TRIP_MS = 1
const PGBENCH_CLIENTS_MAX = 32

interface Options extends RunOptions {
  readonly seconds: number
}

/** A way to the server that delays what clients send. */
async function distant({ url }: Postgres): Promise<string> {
  const { hostname, port } = new URL(url)
  const relay = createServer({ noDelay: true }, (client) => {
    const server = connect({ port: Number(port), host: hostname, noDelay: true })
    client.on('data', (bytes) => setTimeout(() => server.write(bytes), ROUND_TRIP_MS))
    client.on('error', () => undefined).on('close', () => server.destroy())
    server.on('error', () => client.destroy()).pipe(client)
  })
  await once(relay.listen(0, hostname).unref(), 'listening')
  return url.replace(`:${port}/`, `:${(relay.address() as AddressInfo).port}/`)
}

/** Returns the number of writes. */
async function pgbench(url: string, rows: number, seconds: number): Promise<number> {
  const clients = Math.min(rows, PGBENCH_CLIENTS_MAX)
  const args = ['-n', '-Mprepared', `-c${clients}`, `-T${seconds}`, '-f-', url]
  const running = promisify(execFile)('pgbench', args)
  running.child.stdin!.end(
    `\\set id random(1, ${rows})\nUPDATE plain SET n = n + 1 WHERE id = :id\n`,
  )
  return Number(/actually processed: (\d+)/.exec((await running).stdout)?.[1])
}

async function measure(primary: Postgres, pid: number, { rounds, seconds }: Options) {
  const url = await distant(primary)
  await administer(
    primary,
    'CREATE TABLE plain (id int PRIMARY KEY, n bigint, value text) WITH (fillfactor = 80)',
    `INSERT INTO plain SELECT i, 0, repeat('x', ${BYTES}) FROM generate_series(1, ${WORKERS.at(-1)}) i`,
  )
  const driver = await startDriver(url, 0)
  const rows = []
  try {
    for (const workers of WORKERS) {
      const load = { workers, bytes: BYTES }
      // Creates the workers and their sections.
      await drive(driver, load, 0.5)
      const round = async () => {
        progress(`${workers} workers`)
        let cpuFor = meterCpu([pid])
        const { latenciesMs, perSecond } = await drive(driver, load, seconds)
        const perCpuSecond = 1e6 / cpuFor(latenciesMs.length).cpuUs
        cpuFor = meterCpu([pid])
        const writes = await pgbench(url, workers, seconds)
        const plainPerCpuSecond = 1e6 / cpuFor(writes).cpuUs
        const plain = { plainPerSecond: writes / seconds, plainPerCpuSecond }
        return [
          { workers, perSecond, perCpuSecond, ...plain, times: perCpuSecond / plainPerCpuSecond },
        ]
      }
      rows.push(...(await inRounds(rounds, round)))
    }
  } finally {
    await endDriver(driver)
  }
  return rows
}

async function run(options: Options): Promise<Outcome> {
  const rows = await withReplicatedPostgres((primary, pid) => measure(primary, pid, options))
  const table = formatTable(rows, [
    { key: 'workers', title: 'workers' },
    { key: 'perSecond', title: 'writes/s', spread: true },
    { key: 'plainPerSecond', title: 'pgbench', spread: true },
    { key: 'perCpuSecond', title: 'writes/s of CPU', spread: true },
    { key: 'plainPerCpuSecond', title: 'pgbench', spread: true },
    { key: 'times', title: '× pgbench', digits: 1, spread: true },
  ])
  const about = `One host; fsync, a synchronous standby, ${ROUND_TRIP_MS} ms to the primary. The CPU is that of the primary.`
  return { rows, paragraphs: [about, table], faults: [] }
}

await runBenchmark<Options>({
  options: [countOption('--seconds <n>', 'duration of a measurement', 6)],
  rounds: 3,
  quick: { rounds: 1, seconds: 2 },
  run,
})
