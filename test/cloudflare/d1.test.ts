/** The values and the migrations of D1. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { env } from '../../src/cloudflare/settings.ts'
import type { D1Database } from '../../src/cloudflare/stores/d1.ts'
import { readProject } from '../../src/cloudflare/wrangler/read-project.ts'
import { Problems } from '../../src/config/text/problems.ts'
import { writeProject } from '../helpers/project-cluster.ts'
import { projectHere } from './here.ts'

type Use = (db: D1Database) => unknown

function database(t: Test, files: Record<string, string> = {}, settings: object = {}) {
  const folder = writeProject({ files })
  t.teardown(() => rmSync(folder, { recursive: true }))
  let run: () => Promise<void>
  const fetch = async (): Promise<Response> => run().then(() => new Response())
  const stores = { d1_databases: [{ binding: 'DB', ...settings }] }
  const project = projectHere({ default: { fetch } }, { stores, folder })
  const use = (user: Use): Promise<unknown> =>
    new Promise((resolve, reject) => {
      run = () =>
        Promise.resolve(env['DB'] as D1Database)
          .then(user)
          .then(resolve, reject)
      void project.fetch(new Request('http://a/'))
    })
  const column = (text: string): Promise<unknown> =>
    use(async (db) => (await db.prepare(text).raw()).flat())
  return { use, column }
}

t.test('values are bound as at Cloudflare, and lists that are no bytes are refused', async (t) => {
  const { use } = database(t)
  const bound = (value: unknown) => use((db) => db.prepare('SELECT ? AS v').bind(value).first('v'))
  for (const list of [[300], [-1], ['red'], [[1]], [null], [0.5], new Float32Array([0.5])]) {
    await t.rejects(bound(list), /^D1_TYPE_ERROR: Type 'object' not supported/)
  }
  for (const bytes of [[1, 255], Buffer.from([1, 255]), new Uint16Array([1, 255])]) {
    t.same(await bound(bytes), [1, 255])
  }
  t.same(await bound([]), [])
  t.equal(await bound(Number.POSITIVE_INFINITY), null)
  const reused = await use((db) => {
    const bytes = Buffer.from([1])
    const statement = db.prepare('SELECT ?').bind(bytes)
    bytes[0] = 2
    return statement.raw(null as never)
  })
  t.same(reused, [[[1]]])
  t.equal(await use((db) => db.prepare('SELECT 1').first(1 as never)), 1)
  t.equal(await use((db) => db.prepare('SELECT 1 AS a, 2 AS a').first('a')), 2)
  t.match(await use((db) => db.exec('SELECT 1\n-- a comment\nSELECT 2')), { count: 2 })
})

t.test('migrations are found and ordered as wrangler does it', async (t) => {
  const ran = async (names: string[], others: string[], settings?: object): Promise<void> => {
    const files = [...names, ...others].map((name) => [`db/${name}`, '-- nothing yet'])
    const { column } = database(t, Object.fromEntries(files), { migrations_dir: 'db', ...settings })
    t.same(await column('SELECT name FROM d1_migrations ORDER BY id'), names)
  }
  await ran(
    ['1_a.sql', '02_b.sql', '2_a.sql', '10_c.sql', 'a.sql', 'b.sql'],
    ['.hidden.sql', 'notes.md', 'meta/1.sql', 'folder.sql/1.sql'],
  )
  await ran(['9_a/2.sql', '9_a/10.sql', '10_b/deep/1.sql', '11.sql'], ['9_a/snapshot.json'], {
    migrations_dir: './db/',
    migrations_pattern: 'db/**/*.sql',
  })

  const d1_databases = [{ binding: 'DB', migrations_dir: 'db', migrations_pattern: 'sql/*.sql' }]
  const folder = writeProject({ wrangler: { d1_databases }, files: {} })
  t.teardown(() => rmSync(folder, { recursive: true }))
  const problems = new Problems('aries.yaml')
  readProject(join(folder, 'wrangler.json'), {}, problems)
  t.match(problems.lines, [/migrations_pattern: must begin with the folder/])
})

const TABLES = `PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE teams (id INTEGER PRIMARY KEY);
CREATE TABLE people (team REFERENCES teams);
COMMIT;
PRAGMA defer_foreign_keys = ON`

t.test('migrations stay if the first query fails, and leave foreign keys on', async (t) => {
  const { column } = database(t, { 'migrations/1.sql': TABLES })
  await t.rejects(column('INSERT INTO people VALUES (1)'), /^D1_ERROR: FOREIGN KEY/)
  t.same(await column('SELECT count(*) FROM people'), [0])
})

t.test(
  'a migration that fails is undone, and the database serves with the earlier ones',
  async (t) => {
    for (const mistake of [
      'DROP TABLE peple',
      'INSERT OR ROLLBACK INTO teams VALUES (1)',
      'PRAGMA defer_foreign_keys = ON; INSERT INTO people VALUES (2)',
    ]) {
      const { column } = database(t, {
        'migrations/1.sql': TABLES,
        'migrations/2.sql': `INSERT INTO teams VALUES (1); ${mistake}`,
        'migrations/3.sql': 'INSERT INTO teams VALUES (2); CREATE TABLE later (id)',
      })
      t.same(await column('SELECT name FROM d1_migrations UNION SELECT id FROM teams'), ['1.sql'])
      await t.rejects(column('SELECT * FROM later'), /no such table.*the migration 2.sql failed/)
    }
  },
)
