import { copyFileSync, existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { pidsOf } from '../../chaos/processes.ts'
import { aries } from '../../helpers/aries.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { administer, adminOf, setReadOnly, startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'
import { storeLostForAWhile } from './lost-store.ts'

const POST = { method: 'POST' }
/** What a write may be told while the store takes none. */
const TOLD = ['ARIES_E_STORE', 'ARIES_E_OUTCOME_UNKNOWN']

/** Counts on one worker and keeps count. */
class Counting {
  acknowledged = 0
  unknown = 0
  readonly #url: string

  constructor(cluster: TestCluster, key = 'a') {
    this.#url = `${cluster.url}/counter/${key}`
  }

  /** The code of the error, or undefined when it was counted. */
  async post(): Promise<string | undefined> {
    const body = (await (await fetch(this.#url, POST)).json()) as { error?: { code: string } }
    if (!body.error) this.acknowledged++
    if (body.error?.code === 'ARIES_E_OUTCOME_UNKNOWN') this.unknown++
    return body.error?.code
  }

  /** Until a write counts again; then nothing is lost and nothing doubled. */
  async recovers(t: Test): Promise<void> {
    await until('writes go on', async () => (await this.post()) === undefined)
    const { value } = (await (await fetch(this.#url)).json()) as { value: number }
    const most = this.acknowledged + this.unknown
    t.ok(value >= this.acknowledged && value <= most, `${this.acknowledged} ≤ ${value} ≤ ${most}`)
  }
}

const postgres = await startPostgres()
t.teardown(() => postgres.stop())

t.test('a PostgreSQL in trouble', async (t) => {
  // It grows old during the first cases.
  const backup = await adminOf(t, postgres)
  await backup.query('SET application_name = pg_dump')
  await backup.query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1')
  const cluster = await TestCluster.start({
    times: 'production',
    nodes: 1,
    store: postgres.url,
    config: { host: { leaseMs: 1_500 }, front: { ownerTimeoutMs: 1_000 } },
  })
  t.teardown(() => cluster.stop())
  const counting = new Counting(cluster)
  // To open the worker may take longer than the limits above.
  await until('it counts', async () => (await counting.post()) === undefined)
  for (let i = 0; i < 2; i++) t.equal(await counting.post(), undefined)
  const isToldOf = async (codes: readonly string[]): Promise<void> => {
    const told = new Set<string>()
    await until('a write is refused for the store', async () => {
      const code = await counting.post()
      if (code) told.add(code)
      return code === 'ARIES_E_STORE'
    })
    t.same(
      [...told].filter((code) => !codes.includes(code)),
      [],
    )
  }

  await t.test('PostgreSQL is read-only', async (t) => {
    await setReadOnly(postgres, 'on')
    await isToldOf(TOLD)
    await setReadOnly(postgres, 'off')
    await counting.recovers(t)
  })

  await t.test('its tables cannot grow, but leases are renewed', async (t) => {
    await administer(
      postgres,
      `CREATE FUNCTION no_room() RETURNS trigger LANGUAGE plpgsql AS
        'BEGIN RAISE disk_full USING MESSAGE = ''No space left on device''; END'`,
      'CREATE TRIGGER no_room BEFORE INSERT ON aries_sections FOR EACH ROW EXECUTE FUNCTION no_room()',
    )
    t.equal(await counting.post(), 'ARIES_E_STORE', 'a refused change is not in doubt')
    const ask = (path: string): Promise<Response> => fetch(cluster.adminUrl('n1') + path)
    await until('the node is not ready, and says why', async () => {
      const response = await ask('/readyz')
      return response.status === 503 && /no new data.*No space left/.test(await response.text())
    })
    t.match(await (await ask('/metrics')).text(), /^aries_node_store_refusing\S* 1$/m)
    await administer(postgres, 'DROP TRIGGER no_room ON aries_sections')
    await until('it is ready without a request', async () => (await ask('/readyz')).ok)
    await counting.recovers(t)
  })

  await t.test('it is slow, and the status names an old snapshot', async (t) => {
    await administer(
      postgres,
      'DO $$ BEGIN FOR i IN 1..1000 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$',
      "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.05); RETURN NEW; END'",
      'CREATE TRIGGER slow BEFORE INSERT ON aries_sections EXECUTE FUNCTION slow()',
    )
    await until('the node has noticed both', async () => {
      await counting.post()
      const node = (await cluster.get('/api/status')).find(({ id }) => id === 'n1')
      return node?.['oldSnapshot'] !== undefined && Number(node['commitMs']) >= 50
    })
    await until('the status says so', async () => {
      const [{ stdout }] = await Promise.all([
        aries(['status'], { cwd: cluster.dir }),
        counting.post(),
      ])
      return /the store is slow for all.*process \d+ \(pg_dump\) has held a snapshot for \d+/.test(
        stdout,
      )
    })
    await administer(postgres, 'DROP TRIGGER slow ON aries_sections')
    await counting.recovers(t)
  })

  await t.test('away for longer than the lease', async (t) => {
    const hosts = await pidsOf(cluster, 'n1', ['host'])
    await postgres.halt()
    const haltedMs = performance.now()
    // For a while each call hopes that the server only restarts.
    await isToldOf([...TOLD, 'ARIES_E_TIMEOUT'])
    await until('the lease is long over', () => performance.now() - haltedMs > 3_000)
    t.equal(await counting.post(), 'ARIES_E_STORE')
    await postgres.restart()
    await counting.recovers(t)
    t.same(await pidsOf(cluster, 'n1', ['host']), hosts, 'no process had to be started')
  })
  if (!t.passing()) t.comment(cluster.logs())
})

t.test('an SQLite in trouble', async (t) => {
  const cluster = await TestCluster.start({
    times: 'production',
    nodes: 1,
    config: { host: { leaseMs: 9_000 } },
  })
  t.teardown(() => cluster.stop())
  await t.test('SQLite is locked by another process', (t) => storeLostForAWhile(t, cluster))
  await t.test('moved away, and back', (t) => movedAway(t, cluster))
  await t.test('corrupt, and good again', (t) => corrupt(t, cluster))
  if (!t.passing()) t.comment(cluster.logs())
})

async function movedAway(t: Test, cluster: TestCluster): Promise<void> {
  const counting = new Counting(cluster, 'moved')
  for (let i = 0; i < 3; i++) t.equal(await counting.post(), undefined)
  const file = join(cluster.dir, 'aries.db')
  const files = ['', '-wal', '-shm'].map((part) => file + part)
  for (const part of files) renameSync(part, `${part}.away`)
  t.not(await counting.post(), undefined, 'nothing is acknowledged into it')
  const [host] = await pidsOf(cluster, 'n1', ['host'])
  process.kill(host!, 'SIGKILL')
  await until('the next host finds no store', () => /host cannot start/.test(cluster.logs(100)))
  t.notOk(existsSync(file), 'and makes none')
  for (const part of files) renameSync(`${part}.away`, part)
  await counting.recovers(t)
}

async function corrupt(t: Test, cluster: TestCluster): Promise<void> {
  const counting = new Counting(cluster)
  for (let i = 0; i < 3; i++) t.equal(await counting.post(), undefined)
  await cluster.terminate('n1')
  const file = join(cluster.dir, 'aries.db')
  copyFileSync(file, `${file}.good`)
  for (const [what, spoil] of Object.entries(DAMAGE)) {
    writeFileSync(file, spoil(readFileSync(`${file}.good`)))
    cluster.startNode('n1')
    t.not(await cluster.exited('n1'), 0, `it does not start with ${what}`)
    const [last] = cluster.logs(3).split('--- n1').slice(-1)
    t.match(last, /aries\.db: (file is not a database|database disk image is malformed)/, what)
  }
  copyFileSync(`${file}.good`, file)
  cluster.startNode('n1')
  await cluster.readyNode('n1')
  await counting.recovers(t)
}

const DAMAGE: Readonly<Record<string, (good: Buffer) => Buffer>> = {
  'a spoilt head': (good) => Buffer.concat([Buffer.alloc(100, 7), good.subarray(100)]),
  'a spoilt schema': (good) =>
    Buffer.concat([good.subarray(0, 100), Buffer.alloc(3_996, 7), good.subarray(4_096)]),
}
