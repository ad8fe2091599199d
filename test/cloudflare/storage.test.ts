/** The keys and the database of a Durable Object. */
import { mock } from 'node:test'
import t from 'tap'
import { scheduler } from '../../src/cloudflare/index.ts'
import type { SqlStorage } from '../../src/cloudflare/storage/sql-storage.ts'
import { SectionState } from '../../src/worker/state.ts'
import { inObject, move } from './in-object.ts'

t.test('reads, writes and deletes one key or many', async (t) => {
  await inObject('many', async ({ storage }) => {
    await storage.put('b', 1)
    await storage.put({ a: [2], c: undefined, d: null })
    t.same(await storage.get('b'), 1)
    t.same(await storage.get('c'), undefined)
    t.same(
      [...((await storage.get(['d', 'b', 'x', 'a', 'a'])) as Map<string, unknown>)],
      [
        ['a', [2]],
        ['b', 1],
        ['d', null],
      ],
    )
    t.equal(await storage.delete('x'), false)
    t.equal(await storage.delete(['a', 'b', 'x']), 2)
    t.same([...(await storage.list())], [['d', null]])
  })
})

t.test('stores copies of values', async (t) => {
  await inObject('copies', async ({ storage }) => {
    const value = { at: new Date(5), all: new Map([[1, new Set(['a'])]]) }
    const put = storage.put('value', value)
    value.at.setTime(6)
    await put
    const got = (await storage.get('value')) as typeof value
    t.same(got, { ...value, at: new Date(5) })
    t.not(got, await storage.get('value'))
  })
})

t.test('a value that cannot be stored is refused, and leaves nothing', async (t) => {
  await inObject('refused', async ({ storage }) => {
    await t.rejects(
      storage.put('a', () => 1),
      { name: 'DataCloneError' },
    )
    await t.rejects(storage.put('a'), /put\(\) called with undefined value/)
    await t.rejects(storage.put({ a: 1, b: Promise.resolve() }), { name: 'DataCloneError' })
    t.throws(() => storage.kv.put({ a: 1 } as never, undefined), /a key and a value/)
    t.equal((await storage.list()).size, 0)
  })
})

t.test('keys can be any text', async (t) => {
  const keys = ['', 'a\0', 'a\ud800', 'ü'.repeat(1024), 'x'.repeat(5000), '\u{1f600}', '\uff00']
  const all = () =>
    inObject('keys', async ({ storage }) => [...(await storage.list())].map(([key]) => key))
  await inObject('keys', ({ storage }) => {
    for (const [i, key] of keys.entries()) storage.kv.put(key, i)
    for (const [i, key] of keys.entries()) t.equal(storage.kv.get(key), i)
  })
  const sorted = [0, 1, 2, 4, 3, 6, 5].map((i) => keys[i]!)
  t.same(await all(), sorted)
  await move('keys')
  t.same(await all(), sorted)
  await inObject('keys', ({ storage }) => storage.delete(keys))
  t.same(await all(), [])
})

t.test('lists a part, in the order of UTF-8', async (t) => {
  await inObject('list', async ({ storage }) => {
    const listed = async (options: object): Promise<string> => {
      return [...(await storage.list(options)).keys()].join(' ')
    }
    for (const key of ['b', 'ab', 'c', 'a', 'ba', 'abc']) await storage.put(key, 1)
    t.equal(await listed({}), 'a ab abc b ba c')
    t.equal(await listed({ prefix: 'a' }), 'a ab abc')
    t.equal(await listed({ prefix: 'a', start: 'ab', end: 'b' }), 'ab abc')
    t.equal(await listed({ prefix: 'b', end: 'a' }), '')
    t.equal(await listed({ startAfter: 'ab', limit: 2 }), 'abc b')
    t.equal(await listed({ start: 'ab', end: 'c', reverse: true }), 'ba b abc ab')
    t.equal(await listed({ prefix: 'a', reverse: true, limit: 1 }), 'abc')
    await t.rejects(storage.list({ limit: 0 }), /limit must be positive/)
    await t.rejects(storage.list({ start: 'a', startAfter: 'a' }), /both start and startAfter/)
    await storage.delete('abc')
    await storage.put('aa', 1)
    t.equal(await listed({ prefix: 'a' }), 'a aa ab')
  })
})

t.test('a list of `kv` sees changes', async (t) => {
  await inObject('live', ({ storage: { kv } }) => {
    for (const key of ['a', 'b', 'c']) kv.put(key, key)
    const seen: string[] = []
    for (const [key] of kv.list()) {
      seen.push(key)
      if (key !== 'a') continue
      kv.delete('b')
      kv.put('bb', 1)
    }
    t.same(seen, ['a', 'bb', 'c'])
  })
})

t.test('sorts all keys only once', async (t) => {
  const names = mock.method(SectionState.prototype, 'names')
  t.teardown(() => names.mock.restore())
  await inObject('sorted', async ({ storage }) => {
    for (let i = 0; i < 100; i++) {
      await storage.put(`message ${1000 + i}`, i)
      t.same([...(await storage.list({ reverse: true, limit: 1 })).values()], [i])
    }
  })
  t.equal(names.mock.callCount(), 1)
})

t.test('deleteAll deletes keys, tables and the alarm', async (t) => {
  await inObject('all', async ({ storage }) => {
    await storage.put({ a: 1, ['x'.repeat(600)]: 2 })
    await storage.setAlarm(Date.now() + 1e6)
    storage.sql.exec(`
      CREATE TABLE users (id INTEGER PRIMARY KEY AUTOINCREMENT);
      CREATE TABLE posts (of INTEGER REFERENCES users);
      CREATE VIEW authors AS SELECT of FROM posts;
      CREATE VIRTUAL TABLE words USING fts5(text);
      INSERT INTO users VALUES (1); INSERT INTO posts VALUES (1)`)
    await storage.deleteAll()
    t.equal((await storage.list()).size, 0)
    t.equal(await storage.getAlarm(), null)
  })
  const tables = "SELECT name FROM sqlite_schema WHERE name <> 'sqlite_sequence'"
  t.same(await inObject('all', ({ storage }) => storage.sql.exec(tables).toArray()), [])
})

const inSql = <T>(name: string, code: (sql: SqlStorage) => T | Promise<T>): Promise<T> => {
  return inObject(name, ({ storage }) => code(storage.sql))
}

t.test('values are those of JavaScript', async (t) => {
  await inSql('values', (sql) => {
    const types = 'SELECT typeof(?) a, typeof(?) b, typeof(?) c, typeof(?) d, typeof(?) e'
    const row = sql.exec(types, 5, true as never, undefined as never, new Date(0) as never, null)
    t.same(row.one(), { a: 'real', b: 'text', c: 'null', d: 'text', e: 'null' })
    const read = sql.exec('SELECT 9007199254740993 big, x\'0102\' bytes, "text" quoted')
    t.same(read.one(), { big: 2 ** 53, bytes: Uint8Array.of(1, 2).buffer, quoted: 'text' })
    t.throws(() => sql.exec('SELECT ?', 5n), TypeError)
  })
})

t.test('a cursor has the interface of Cloudflare', async (t) => {
  await inSql('cursor', (sql) => {
    sql.exec(
      'CREATE TABLE n (i INTEGER, j TEXT); INSERT INTO n VALUES (1, ?), (2, ?), (3, ?)',
      'a',
      'b',
      'c',
    )
    const all = sql.exec('SELECT i, j FROM n')
    t.same(all.columnNames, ['i', 'j'])
    t.same(all.next(), { done: false, value: { i: 1, j: 'a' } })
    for (const row of all) {
      t.same(row, { i: 2, j: 'b' })
      break
    }
    t.same(all.raw().toArray(), [[3, 'c']], 'after a break, the rest is there')
    t.equal(all.next().done, true)
    t.equal(all.rowsRead, 3)
    t.equal(sql.exec('UPDATE n SET i = i + 1 WHERE i > 1').rowsWritten, 2)
    t.throws(() => sql.exec('SELECT i FROM n').one(), /got multiple results/)
    t.throws(() => sql.exec('SELECT i FROM n WHERE i = 9').one(), /got no results/)
  })
})

t.test('a cursor can be read after a wait, a change and a dropped table', async (t) => {
  await inSql('waits', async (sql) => {
    sql.exec('CREATE TABLE n (i INTEGER); INSERT INTO n VALUES (1), (2), (3)')
    const [waits, dropped] = [sql.exec('SELECT i FROM n'), sql.exec('SELECT i FROM n')]
    waits.next()
    await scheduler.wait(1)
    sql.exec('DELETE FROM n')
    t.same(waits.toArray(), [{ i: 2 }, { i: 3 }])
    sql.exec('DROP TABLE n')
    t.equal(dropped.toArray().length, 3)
    const endless =
      'WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT i FROM n'
    const many = sql.exec(endless)
    await scheduler.wait(1)
    t.throws(() => many.toArray(), /rows were left when the event waited/)
    const left = sql.exec(endless)
    const [first] = left
    await scheduler.wait(1)
    t.same([first, left.rowsRead], [{ i: 1 }, 2], 'nobody wants the others')
  })
})

t.test('errors name the code of SQLite', async (t) => {
  await inSql('errors', (sql) => {
    t.throws(() => sql.exec('SELECT * FROM nowhere'), {
      message: 'no such table: nowhere: SQLITE_ERROR',
    })
    sql.exec('CREATE TABLE n (i INTEGER UNIQUE); INSERT INTO n VALUES (1)')
    const message =
      /UNIQUE constraint failed: n\.i: SQLITE_CONSTRAINT \(extended: SQLITE_CONSTRAINT_UNIQUE\)/
    t.throws(() => sql.exec('INSERT INTO n VALUES (1)'), message)
    t.throws(() => sql.exec('INSERT INTO n VALUES (?); SELECT 1', 2), /only the last statement/)
    t.throws(() => sql.exec('SELECT ?, ?', 2), /more values/)
  })
})

t.test('refuses statements that belong to the runtime', async (t) => {
  await inSql('refused', (sql) => {
    for (const text of ['BEGIN', 'COMMIT', 'ROLLBACK', 'SAVEPOINT a']) {
      t.throws(() => sql.exec(text), /state\.storage\.transactionSync\(\)/)
    }
    for (const text of [
      'CREATE TABLE _cf_x (a)',
      'CREATE VIRTUAL TABLE _CF_x USING fts5(a)',
      'CREATE VIRTUAL TABLE x USING fts4(a)',
      'CREATE TEMP TABLE x (a)',
      "ATTACH 'x' AS x",
      'PRAGMA journal_mode = DELETE',
      'PRAGMA user_version = 5',
      'PRAGMA table_info(_cf_KV)',
      'PRAGMA defer_foreign_keys = maybe',
      'SELECT sqlite_version()',
    ]) {
      t.throws(() => sql.exec(text), /not authorized/, text)
    }
    for (const text of [
      'CREATE TABLE x (a, b)',
      'ALTER TABLE x RENAME TO y',
      'ALTER TABLE y RENAME COLUMN a TO c',
      'ALTER TABLE y DROP COLUMN c',
      'PRAGMA table_info("y")',
      'PRAGMA defer_foreign_keys = "yes"',
      'PRAGMA optimize(0x10002)',
      'PRAGMA quick_check(10)',
      'ANALYZE',
    ]) {
      sql.exec(text)
    }
  })
})

t.test('foreign keys can be off for a migration', async (t) => {
  await inSql('keys', async (sql) => {
    sql.exec('CREATE TABLE a (id INTEGER PRIMARY KEY); CREATE TABLE b (a INTEGER REFERENCES a)')
    const add = (): unknown => sql.exec('INSERT INTO b VALUES (7)')
    t.throws(add, /FOREIGN KEY/)
    await scheduler.wait(1)
    sql.exec('PRAGMA foreign_keys = OFF')
    add()
    await scheduler.wait(1)
    sql.exec('PRAGMA foreign_keys = ON')
    t.throws(add, /FOREIGN KEY/)
  })
})

t.test('the database moves with the object', async (t) => {
  const sizeOf = (): Promise<number> => inSql('moves', (sql) => sql.databaseSize)
  await inSql('moves', (sql) => sql.exec('CREATE TABLE n (i); INSERT INTO n VALUES (1)'))
  const size = await sizeOf()
  t.equal(size % 4096, 0)
  await move('moves')
  t.same(await inSql('moves', (sql) => sql.exec('SELECT i FROM n').one()), { i: 1 })
  t.equal(await sizeOf(), size)
})
