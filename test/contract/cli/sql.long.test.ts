/** `aries sql`, and SQLite files in `aries checkpoint` and `aries recover`. */
import { execFileSync } from 'node:child_process'
import {
  cpSync,
  createReadStream,
  lstatSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { buffer } from 'node:stream/consumers'
import t from 'tap'
import { PATIENT, TestCluster } from '../../helpers/cluster.ts'
import { Operator } from '../../helpers/operator.ts'

const routes = [{ path: '/shop/:key', worker: join(import.meta.dirname, 'fixtures/shop.ts') }]
const cluster = await TestCluster.start({ nodes: 1, routes, config: PATIENT })
t.teardown(() => cluster.stop())
const operator = new Operator(cluster.adminAddress)
const execute = async (key: string, body: string): Promise<unknown> =>
  (await fetch(`${cluster.url}/shop/${key}`, { method: 'POST', body })).json()
await execute('a', "INSERT INTO orders(who, note) VALUES ('ann', x'0102'), ('b\u001b[31mob', NULL)")

t.test('sql reads the database of a worker', async (t) => {
  t.equal(
    await operator.reads('sql', 'shop/a', 'SELECT who, id, note FROM orders'),
    'who       id  note\nann        1  <2 B>\nb?[31mob   2  NULL\n',
  )
  const every = 'SELECT id, note, id + 9007199254740992 AS big FROM orders'
  t.same(await operator.parses('sql', 'shop/a', every), [
    { id: 1, note: 'AQI=', big: '9007199254740993' },
    { id: 2, note: null, big: '9007199254740994' },
  ])
  t.match(await operator.reads('sql', 'shop/a'), /^CREATE TABLE orders\(id .*\);\n$/)
  t.match(await operator.reads('state', 'shop/a'), /class\nit has a database: aries sql shop\/a\n$/)
})

t.test('sql refuses writes, syntax errors and several statements', async (t) => {
  await fetch(`${cluster.url}/counter/a`, { method: 'POST' })
  for (const [worker, statement, stderr] of [
    ['shop/a', 'DELETE FROM orders', /only the worker can change its database/],
    ['shop/a', 'SELEKT', /syntax error/],
    ['shop/a', 'SELECT 1; SELECT 2', /give one statement/],
    ['counter/a', 'SELECT 1', /counter\/a has no database/],
  ] as const) {
    t.match(await operator.types('sql', worker, statement), { code: 2, stderr })
  }
})

t.test('recover takes a SQLite file of any form', async (t) => {
  const file = join(t.testdir(), 'old.db')
  const db = new DatabaseSync(file)
  db.exec(`PRAGMA page_size = 8192; PRAGMA auto_vacuum = FULL; PRAGMA journal_mode = WAL; CREATE TABLE orders(id, who, note);
    PRAGMA user_version = 1`)
  const insert = db.prepare('INSERT INTO orders VALUES (?, ?, zeroblob(5000))')
  for (let i = 0; i < 100; i++) insert.run(i, 'ann')
  db.close()
  t.match(await operator.types('recover', file), { code: 2, stderr: /--as <class\/key>/ })
  const done = await operator.reads('recover', file, '--as', 'shop/old')
  t.equal(done, `shop/old has the database of ${file}\n`)
  await execute('old', "INSERT INTO orders VALUES (1, 'bob', 1)")
  t.same(await execute('old', 'SELECT count(*) n, sum(id) s FROM orders'), [{ n: 101, s: 4951 }])
  t.same(await execute('old', 'PRAGMA integrity_check'), [{ integrity_check: 'ok' }])
  t.match(await operator.types('recover', file, '--as', 'shop/old'), {
    code: 1,
    stderr: 'ARIES_E_WORKER_EXISTS',
  })
})

t.test('recover refuses invalid SQLite files with the reason', async (t) => {
  const folder = t.testdir()
  const file = join(folder, 'old.db')
  const refuses = async (stderr: RegExp, path = file): Promise<void> => {
    t.match(await operator.types('recover', path, '--as', 'shop/new'), { code: 1, stderr })
  }
  writeFileSync(file, 'SQLite format 3\0 and nothing more')
  await refuses(/old\.db: /)
  writeFileSync(file, Buffer.alloc(8_192, 'x'))
  await refuses(/old\.db is neither a checkpoint nor a SQLite file/)

  rmSync(file)
  const db = new DatabaseSync(file)
  db.exec('PRAGMA user_version = 7')
  await refuses(/it has no tables; .*-wal/)
  db.exec('CREATE TABLE orders(id); PRAGMA user_version = -3')
  await refuses(/`PRAGMA user_version` is -3; set it to the number of entries of `schema`/)
  db.exec('PRAGMA user_version = 20260101')
  await refuses(/`PRAGMA user_version` is 20260101;/)

  db.exec('PRAGMA user_version = 7')
  await refuses(/`PRAGMA user_version = 7`, but the `schema` of shop is shorter/)
  db.exec('PRAGMA user_version = 0')
  t.match(await operator.types('recover', file, '--as', 'shop/new'), {
    code: 0,
    stderr: /all entries of `schema` will run on it/,
  })

  // As after a crash: the file is half changed, and its journal knows how it was.
  db.exec('CREATE TABLE large(x); INSERT INTO large VALUES (zeroblob(100000))')
  db.exec('PRAGMA cache_size = 1; BEGIN; UPDATE large SET x = zeroblob(200000)')
  for (const end of ['', '-journal']) cpSync(`${file}${end}`, join(folder, `crashed.db${end}`))
  db.close()
  await refuses(
    /a program has ended while it changed the file; open it with `sqlite3` once/,
    join(folder, 'crashed.db'),
  )
})

t.test('checkpoint --sqlite saves a file that every SQLite opens', async (t) => {
  const file = join(t.testdir(), 'shop.db')
  t.match(await operator.types('checkpoint', 'shop/a', '--sqlite', file), { code: 0 })
  t.equal(statSync(file).mode & 0o777, 0o600)
  const db = new DatabaseSync(file, { readOnly: true })
  t.match(db.prepare('SELECT count(*) n FROM orders').get(), { n: 2 })
  t.match(db.prepare('PRAGMA journal_mode').get(), { journal_mode: 'delete' })
  db.close()

  const user = new DatabaseSync(file)
  user.exec('PRAGMA journal_mode = WAL; DELETE FROM orders')
  const again = await operator.types('checkpoint', 'shop/a', '--sqlite', file)
  t.match(again, { code: 1, stderr: /shop\.db-wal exists: a program has .* open/ })
  user.close()
  t.match(await operator.types('checkpoint', 'shop/a', '--sqlite', file), { code: 0 })
  const saved = new DatabaseSync(file, { readOnly: true })
  t.match(saved.prepare('SELECT count(*) n FROM orders').get(), { n: 2 })
  saved.close()
})

t.test('checkpoint --sqlite writes into a pipe and leaves it where it is', async (t) => {
  const pipe = join(t.testdir(), 'pipe')
  execFileSync('mkfifo', [pipe])
  const reading = buffer(createReadStream(pipe))
  t.match(await operator.types('checkpoint', 'shop/a', '--sqlite', pipe), { code: 0 })
  t.equal((await reading).toString('latin1', 0, 15), 'SQLite format 3')
  t.ok(statSync(pipe).isFIFO())
})

t.test('a file that cannot be written is no fault of Aries', async (t) => {
  const folder = t.testdir()
  const device = join(folder, 'full')
  symlinkSync('/dev/full', device)
  for (const [file, stderr] of [
    [join(folder, 'none/a.checkpoint'), /^aries: ENOENT: .*none\/a\.checkpoint.*\n.*ARIES_E_FILE/],
    [device, /^aries: ENOSPC: .*\n.*ARIES_E_FILE/],
  ] as const) {
    t.match(await operator.types('checkpoint', 'shop/a', '--output', file), { code: 1, stderr })
  }
  t.ok(lstatSync(device).isSymbolicLink(), 'a device is not replaced')
})
