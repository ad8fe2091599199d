/**
 * Random turns on the database of a worker, and the accepted ones on a plain SQLite database. Both must have
 * the same rows at any time, also when the worker opens again from its state.
 */
import { createHash } from 'node:crypto'
import { DatabaseSync } from 'node:sqlite'
import t from 'tap'
import { type Random, randomInt, seededRandom } from '../../../../src/base/world.ts'
import { WorkerDatabase } from '../../../../src/host/worker/sql/worker-database.ts'
import { SectionState } from '../../../../src/worker/state.ts'

const SCHEMA = [
  'CREATE TABLE m(id INTEGER PRIMARY KEY, who TEXT, body BLOB); CREATE INDEX by_who ON m(who)',
  'CREATE VIRTUAL TABLE words USING fts5(text)',
]
const TURNS = 1_000

class Undone extends Error {}

/** Zeros would take no space in the state. */
const textOf = (bytes: number): string => `replace(hex(zeroblob(${bytes >> 2})), '00', 'text')`

/** Statements of one turn, with a size in bytes for the larger ones. */
function statements(random: Random): string[] {
  const id = randomInt(random, 2_000)
  const bytes = random.next() < 0.1 ? randomInt(random, 60_000) : randomInt(random, 200)
  const insert = `INSERT OR REPLACE INTO m VALUES (${id}, 'who ${id % 37}', ${textOf(bytes)})`
  const many = (count: number, size: number): string =>
    `WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < ${count})
     INSERT OR REPLACE INTO m SELECT i, 'many ' || i % ${1 + (id % 50)}, ${textOf(size)} FROM n`
  const kinds: (() => string[])[] = [
    () => [insert],
    () => [insert, `UPDATE m SET who = who || 'x' WHERE id % 91 = ${id % 91}`],
    () => [`DELETE FROM m WHERE id = ${id}`, `INSERT INTO words VALUES ('word${id} again')`],
    () => [`UPDATE m SET body = 'text ${id}' WHERE id > ${id} AND id < ${id + 20}`],
    () => ['SELECT count(*) FROM m'],
  ]
  const rare: (() => string[])[] = [
    () => [`DELETE FROM m WHERE id % 3 = ${id % 3}`, 'PRAGMA incremental_vacuum'],
    () => [many(100 + randomInt(random, 1_500), 1_800)],
    () => [
      `CREATE TABLE IF NOT EXISTS t${id % 3}(a, b)`,
      `INSERT INTO t${id % 3} VALUES (${id}, 1)`,
    ],
    () => [`DROP TABLE IF EXISTS t${id % 3}`],
    () => ['SAVEPOINT s', many(200, 500), 'ROLLBACK TO s', insert],
  ]
  const from = random.next() < 0.05 ? rare : kinds
  return from[randomInt(random, from.length)]!()
}

/** A digest of all rows. */
function contents(all: (text: string) => unknown[]): string {
  const digest = createHash('sha1')
  const tables = all(
    "SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE 'words_%' ORDER BY 1",
  )
  for (const [name] of tables.map((table) => Object.values(table as object))) {
    for (const row of all(`SELECT rowid, * FROM ${name} ORDER BY rowid`)) {
      for (const value of Object.values(row as object)) {
        digest.update(value instanceof Uint8Array ? value : `${value}\n`)
      }
    }
  }
  return digest.digest('hex')
}

for (const seed of [1, 2]) {
  t.test(`random turns, seed ${seed}`, async (t) => {
    const random = seededRandom(seed)
    const plain = new DatabaseSync(':memory:')
    plain.exec(SCHEMA.join(';'))
    let state = new SectionState()
    /** What the store has. */
    const stored = new Map<string, Uint8Array>()
    let database = new WorkerDatabase({ state, schema: SCHEMA, bytesMax: () => 4_000_000 })
    const check = (): void => {
      // As another host would open it after a crash.
      const copy = new SectionState(stored)
      const there = new WorkerDatabase({ state: copy, schema: SCHEMA, bytesMax: () => 1 })
      for (const [each, { sql }] of [
        [state, database],
        [copy, there],
      ] as const) {
        each.beginTurn()
        t.same(sql`PRAGMA integrity_check`, [{ integrity_check: 'ok' }])
        const found = contents((text) => sql.exec(text).toArray())
        t.equal(
          found,
          contents((text) => plain.prepare(text).all()),
        )
        each.rollBack()
      }
      database.rollBack()
      there.close()
    }
    let largest = 0
    for (let turn = 1; turn <= TURNS; turn++) {
      const texts = statements(random)
      const isUndone = random.next() < 0.15
      state.beginTurn()
      try {
        for (const text of texts) database.sql.exec(text)
        database.erase()
        if (isUndone) throw new Undone()
        database.commit()
        if (random.next() < 0.05) throw new Undone()
        const { set, remove } = state.endTurn()
        database.accepted()
        for (const name of remove) stored.delete(name)
        for (const { name, value } of set) stored.set(name, value)
        plain.exec(texts.join(';'))
      } catch (error) {
        const isExpected = error instanceof Undone || /sqlBytesMax/.test(String(error))
        if (!isExpected) throw error
        database.rollBack()
        state.rollBack()
      }
      if (random.next() < 0.01) {
        // After a move, or after a crash.
        const sections = random.next() < 0.5 ? state.sections : stored
        state = new SectionState(sections)
        database.close()
        database = new WorkerDatabase({ state, schema: SCHEMA, bytesMax: () => 4_000_000 })
      }
      largest = Math.max(largest, state.bytes)
      if (turn % 250 === 0) check()
    }
    database.close()
    t.ok(largest > 2_000_000, 'it was so large that its pages were not in memory')
  })
}
