/** Commits of one host beside a large neighbour, and while a backup holds its snapshot. */
import { randomBytes } from 'node:crypto'
import { mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { quantile } from '../test/helpers/load.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { countOption, namesOption } from './options.ts'
import { withReplicatedPostgres } from './replicated-postgres.ts'
import { formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'
import { openWriter } from './store-writer.ts'

const WORKERS = 50
const WRITES_PER_SECOND = { spread: 400, popular: 200, large: 2 }
const LARGE_BYTES = 5_000_000

interface Options extends RunOptions {
  readonly store: readonly string[]
  readonly minutes: number
  readonly seconds: number
}

interface Database {
  readonly name: string
  readonly url: string
  /** Runs a statement on the connection of the backup. */
  run(statement: string): unknown
  bytes(): Promise<number>
}

async function measure(database: Database, { minutes, seconds }: Options) {
  const writer = await openWriter(database.url, 'bench')
  const [popular, large, ...others] = await Promise.all(
    Array.from({ length: WORKERS + 2 }, (_, i) => writer.claim(i)),
  )
  const largeValue = randomBytes(LARGE_BYTES)

  /** Writers do not wait for each other. */
  async function scene(name: string, durationS: number, hasNeighbour = false) {
    progress(`${database.name}: ${name}`)
    const latenciesMs: number[] = []
    const beforeBytes = await database.bytes()
    const startMs = performance.now()
    const every = async (perSecond: number, write: (i: number) => Promise<void>): Promise<void> => {
      const writes = []
      for (let i = 0; i < perSecond * durationS; i++) {
        const waitMs = startMs + (1_000 * i) / perSecond - performance.now()
        if (waitMs > 0) await sleep(waitMs)
        writes.push(write(i))
      }
      await Promise.all(writes)
    }
    await Promise.all([
      every(WRITES_PER_SECOND.spread, async (i) => {
        const beganMs = performance.now()
        await writer.commit(others[i % WORKERS]!, randomBytes(8))
        latenciesMs.push(performance.now() - beganMs)
      }),
      every(WRITES_PER_SECOND.popular, () => writer.commit(popular!, randomBytes(8))),
      hasNeighbour && every(WRITES_PER_SECOND.large, () => writer.commit(large!, largeValue)),
    ])
    const [p50Ms, p99Ms] = [quantile(latenciesMs, 0.5), quantile(latenciesMs, 0.99)]
    const grownMb = ((await database.bytes()) - beforeBytes) / 2 ** 20
    return { store: database.name, scene: name, p50Ms, p99Ms, grownMb }
  }

  try {
    await scene('warm-up', 3)
    const rows = [await scene('calm', seconds)]
    await database.run('BEGIN; SELECT count(*) FROM aries_sections')
    for (let minute = 1; minute <= minutes; minute++) {
      rows.push(await scene(`backup, minute ${minute}`, 60))
    }
    await database.run('COMMIT')
    rows.push(await scene('afterwards', seconds), await scene('later', seconds))
    return [...rows, await scene('large neighbour', seconds, true)]
  } finally {
    await writer.close()
  }
}

function measurePostgres(options: Options) {
  return withReplicatedPostgres(async ({ url }) => {
    const backup = new pg.Client({ connectionString: url })
    await backup.connect()
    try {
      await backup.query("SET default_transaction_isolation = 'repeatable read'")
      const size = `SELECT pg_total_relation_size('aries_workers') + pg_total_relation_size('aries_sections') AS bytes`
      const bytes = async (): Promise<number> => Number((await backup.query(size)).rows[0].bytes)
      const run = (statement: string): unknown => backup.query(statement)
      return await measure({ name: 'PostgreSQL', url, run, bytes }, options)
    } finally {
      await backup.end()
    }
  })
}

async function measureSqlite(options: Options) {
  const dir = mkdtempSync(join(tmpdir(), 'aries-bench-'))
  const path = join(dir, 'aries.db')
  let backup: DatabaseSync | undefined
  const run = (statement: string): void => {
    backup ??= new DatabaseSync(path)
    backup.exec(statement)
  }
  const bytes = async (): Promise<number> =>
    readdirSync(dir).reduce((sum, file) => sum + statSync(join(dir, file)).size, 0)
  try {
    return await measure({ name: 'SQLite', url: `sqlite:${path}`, run, bytes }, options)
  } finally {
    backup?.close()
    rmSync(dir, { recursive: true, force: true })
  }
}

const STORES = [
  { name: 'postgres', measure: measurePostgres },
  { name: 'sqlite', measure: measureSqlite },
]

async function run(options: Options): Promise<Outcome> {
  const rows = []
  for (const store of STORES.filter(({ name }) => options.store.includes(name))) {
    rows.push(...(await inRounds(options.rounds, () => store.measure(options))))
  }
  const table = formatTable(rows, [
    { key: 'store', title: 'store' },
    { key: 'scene', title: 'scene' },
    { key: 'p50Ms', title: 'p50 ms', digits: 1, spread: true },
    { key: 'p99Ms', title: 'p99 ms', digits: 1, spread: true },
    { key: 'grownMb', title: 'growth, MiB', digits: 1 },
  ])
  const { spread, popular } = WRITES_PER_SECOND
  const about = `Times of ${spread} writes a second to ${WORKERS} workers, beside ${popular} to a popular one.`
  return { rows, paragraphs: [about, table], faults: [] }
}

await runBenchmark<Options>({
  options: [
    namesOption('--store', STORES),
    countOption('--minutes <n>', 'how long the backup takes', 5),
    countOption('--seconds <n>', 'duration of each other scene', 20),
  ],
  rounds: 1,
  quick: { minutes: 1, seconds: 3 },
  run,
})
