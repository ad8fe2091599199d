import { join } from 'node:path'
import t from 'tap'
import { Database } from './database.ts'

const SCHEMA = ['CREATE TABLE notes(id INTEGER PRIMARY KEY, text TEXT)']

t.test('a small database needs no file, and gets one when it grows', async (t) => {
  const folder = t.testdir()
  const database = new Database(t, SCHEMA)
  const grow = 'INSERT INTO notes(text) VALUES (hex(randomblob(100000)))'
  const count = 'SELECT count(*) n, sum(length(text)) bytes FROM notes'

  process.env['TMPDIR'] = join(folder, 'missing')
  for (let i = 0; i < 100; i++) database.turn(`INSERT INTO notes(text) VALUES ('note ${i}')`)
  t.throws(() => database.turn(grow), { code: 'ARIES_E_DATABASE_FILE' })
  t.same(
    database.turn(count),
    [{ n: 100, bytes: 690 }],
    'the turn that could not have a file is undone',
  )

  process.env['TMPDIR'] = folder
  database.turn(grow)
  t.same(database.turn(count), [{ n: 101, bytes: 200_690 }])
  database.turn('DELETE FROM notes WHERE id > 100')
  t.same(database.turn(count), [{ n: 100, bytes: 690 }])
})

t.test('many new workers each have the tables and their own rows', async (t) => {
  const owners = (schema: readonly string[]): Database[] =>
    Array.from({ length: 100 }, () => new Database(t, schema))
  const write = (i: number): string => `INSERT INTO notes(text) VALUES ('${i}') RETURNING id`
  const all = 'SELECT text FROM notes'
  const some = owners(SCHEMA)
  for (const [i, owner] of some.entries()) {
    t.same(owner.turn(all), [])
    t.equal(owner.state.sections.size, 0, 'a worker that was only read leaves nothing')
    t.throws(() => owner.turn(`${write(i)}; SELECT missing`), /missing/)
    t.same(owner.turn(write(i)), [{ id: 1 }])
  }
  // The databases of most were closed since.
  for (const [i, owner] of some.entries()) {
    t.same(owner.turn(write(i)), [{ id: 2 }])
    t.same(owner.turn(all), [{ text: `${i}` }, { text: `${i}` }])
  }
  const withRow = owners([...SCHEMA, "INSERT INTO notes(text) VALUES ('first')"])
  for (const owner of withRow) {
    t.same(owner.turn(all), [{ text: 'first' }])
    t.not(owner.state.sections.size, 0)
  }
})
