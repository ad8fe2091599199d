import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { PATIENT, TestCluster } from '../../helpers/cluster.ts'
import { openIn } from '../../helpers/open-files.ts'
import { until } from '../../helpers/until.ts'
import { Deploying } from './deploying.ts'

const KEYS = ['a', 'b', 'c', 'd', 'e', 'f']

/** A shop whose schema has these entries after the first one. */
const shop = (...more: string[]): string => `import { Worker } from 'aries'
export default class Shop extends Worker {
  static schema = ${JSON.stringify(['CREATE TABLE orders(id INTEGER PRIMARY KEY, cents INTEGER)', ...more])}
  fetch(request) {
    if (request.method === 'POST') {
      this.sql\`INSERT INTO orders(cents) VALUES (\${5})\`
      this.state.set('orders', (this.state.get('orders') ?? 0) + 1)
    }
    const [books] = this.sql\`SELECT count(*) AS rows, sum(cents) AS cents FROM orders\`
    const columns = this.sql\`SELECT * FROM pragma_table_info('orders')\`.length
    return Response.json({ ...books, columns, orders: this.state.get('orders') ?? 0 })
  }
}
`

interface Books {
  readonly rows: number
  readonly cents: number
  readonly columns: number
  readonly orders: number
}

t.test('databases in a cluster: deploys, a killed node, and the commands', async (t) => {
  const deploying = await Deploying.start(t, {}, { shop: shop() })
  const { cluster } = deploying
  const ask = async (key: string, method = 'GET'): Promise<Books> => {
    const response = await fetch(`${cluster.url}/shop/${key}`, { method })
    if (response.status !== 200) throw new Error(`${response.status} ${await response.text()}`)
    return (await response.json()) as Books
  }
  const placed = new Map(KEYS.map((key) => [key, 0]))
  let isOver = false
  const customers = KEYS.map(async (key) => {
    while (!isOver) {
      const { rows, orders, cents } = await ask(key, 'POST')
      placed.set(key, placed.get(key)! + 1)
      t.same([rows, orders, cents], [placed.get(key), placed.get(key), rows * 5])
      await new Promise((resolve) => setTimeout(resolve, 20))
    }
  })
  await until('all have ordered', () => [...placed.values()].every((count) => count > 5))

  deploying.write('shop.js', shop('ALTER TABEL orders ADD COLUMN who TEXT'))
  const refused = await deploying.deploy()
  t.not(refused.code, 0)
  t.match(JSON.stringify(refused.reports), /schema\[1\] failed: near .*TABEL/)
  t.equal((await ask('a')).columns, 2, 'the old code goes on')

  deploying.write('shop.js', shop('ALTER TABLE orders ADD COLUMN who TEXT'))
  t.equal((await deploying.deploy()).code, 0)
  for (const key of KEYS) t.equal((await ask(key)).columns, 3, key)
  isOver = true
  await Promise.all(customers)

  const admin = ['--admin', cluster.adminAddress]
  const read = await aries([
    'sql',
    'shop/a',
    'SELECT count(*) AS n FROM orders',
    '--json',
    ...admin,
  ])
  t.same(JSON.parse(read.stdout), [{ n: placed.get('a') }])
  const file = join(deploying.folder, 'a.checkpoint')
  t.equal((await aries(['checkpoint', 'shop/a', '--output', file, ...admin])).code, 0)
  await ask('a', 'POST')
  t.equal((await aries(['recover', file, '--replace', ...admin])).code, 0)
  t.equal((await ask('a')).rows, placed.get('a'))
  t.equal((await aries(['recover', file, '--as', 'shop/copy', ...admin])).code, 0)
  t.equal((await ask('copy', 'POST')).rows, placed.get('a')! + 1)
  const tables = join(deploying.folder, 'a.db')
  t.equal((await aries(['checkpoint', 'shop/a', '--sqlite', tables, ...admin])).code, 0)
  t.match(await aries(['recover', tables, '--as', 'shop/tables', ...admin]), { code: 0 })
  t.match(await ask('tables', 'POST'), { rows: placed.get('a')! + 1, columns: 3, orders: 1 })

  process.kill(cluster.pid('n1'), 'SIGKILL')
  for (const [key, rows] of placed) {
    t.same(await ask(key), { rows, orders: rows, cents: rows * 5, columns: 3 }, key)
  }
  if (!t.passing()) t.comment(cluster.logs())
})

const NOTES = `import { Worker } from 'aries'
export default class Notes extends Worker {
  static schema = ['CREATE TABLE notes(text)']
  fetch() {
    this.sql\`INSERT INTO notes VALUES (randomblob(20000000))\`
    return Response.json({})
  }
}
`

const skip = process.platform !== 'linux' && 'needs /proc'

t.test('a reader may leave a checkpoint at any time', { skip }, async (t) => {
  const folder = t.testdir({ temporary: {}, 'notes.js': NOTES })
  const temporary = join(folder, 'temporary')
  const cluster = await TestCluster.start({
    nodes: 1,
    config: PATIENT,
    env: () => ({ TMPDIR: temporary }),
    routes: [{ path: '/notes/:key', worker: join(folder, 'notes.js') }],
  })
  t.teardown(() => cluster.stop())
  t.equal((await fetch(`${cluster.url}/notes/a`, { method: 'POST' })).status, 200)
  const url = new URL(`${cluster.adminUrl('n1')}/api/workers/notes/a/checkpoint`)
  const copies = (): number => openIn({ pid: cluster.pid('n1') }, temporary, 20_000_000)
  const before = copies()

  const early = connect(Number(url.port), url.hostname).resume()
  early.end(`GET ${url.pathname} HTTP/1.1\r\nHost: ${url.host}\r\n\r\n`)
  await once(early, 'close')
  await (await fetch(url)).body!.cancel()
  t.ok((await (await fetch(url)).arrayBuffer()).byteLength > 20_000_000)
  await until('the node has closed its copies', () => copies() <= before)
  t.notMatch(cluster.logs(), /"level":"error"/)
})

t.test('names the reason when a node cannot write temporary files', async (t) => {
  const folder = t.testdir({ temporary: {}, 'notes.js': NOTES })
  const temporary = join(folder, 'temporary')
  const cluster = await TestCluster.start({
    nodes: 1,
    config: { front: { ownerTimeoutMs: 1_000 } },
    env: () => ({ TMPDIR: temporary }),
    routes: [{ path: '/notes/:key', worker: join(folder, 'notes.js') }],
  })
  t.teardown(() => cluster.stop())
  const codeOf = async (key: string): Promise<string | undefined> => {
    const response = await fetch(`${cluster.url}/notes/${key}`, { method: 'POST' })
    return ((await response.json()) as { error?: { code: string } }).error?.code
  }
  await until('it is served', async () => (await codeOf('a')) === undefined)
  rmSync(temporary, { recursive: true })
  t.equal(await codeOf('b'), 'ARIES_E_DATABASE_FILE')
  t.match(cluster.logs(), /temporary: ENOENT.*"worker":"notes\/b"/)

  await cluster.kill('n1')
  cluster.startNode('n1')
  const isTold = async (): Promise<boolean> => (await codeOf('a')) === 'ARIES_E_DATABASE_FILE'
  await until('it is told so while the worker opens', isTold)
  t.match(cluster.logs(), /temporary: ENOENT.*"worker":"notes\/a".*cannot open here/)
})
