/** Deploys that bring migrations of D1. */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { PATIENT, TestCluster } from '../../helpers/cluster.ts'
import { writeProject } from '../../helpers/project-cluster.ts'
import { eventually } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const TIMEOUT_MS = 240_000

const INDEX = `export default {
  async fetch(request, { DB }) {
    const rows = DB.prepare(await request.text()).raw()
    return Response.json(await rows.then((all) => all.flat(), (error) => error.message))
  },
}`

t.setTimeout(TIMEOUT_MS)

t.test('a deploy whose migration fails is refused and changes nothing', async (t) => {
  t.setTimeout(TIMEOUT_MS)
  const folder = writeProject({ files: { 'index.ts': INDEX } })
  t.teardown(() => rmSync(folder, { recursive: true }))
  const config = { ...PATIENT, cloudflare: folder }
  const cluster = await TestCluster.start({ nodes: 2, config })
  t.teardown(() => cluster.stop())
  const ask = async (body: string): Promise<unknown> =>
    (await fetch(`${cluster.url}/`, { method: 'POST', body })).json()
  const deploy = async (files: Record<string, string>): Promise<string> => {
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(join(folder, name)), { recursive: true })
      writeFileSync(join(folder, name), text)
    }
    const { code, stdout, stderr } = await aries(['deploy', '--admin', cluster.adminAddress])
    return code === 0 ? 'deployed' : stdout + stderr
  }

  const wrangler = { name: 'test', main: 'index.ts', d1_databases: [{ binding: 'DB' }] }
  const first = { 'wrangler.json': JSON.stringify(wrangler), 'migrations/1.sql': 'CREATE TABEL a' }
  t.match(await deploy(first), /D1 DB: the migration 1.sql failed: .*syntax error/)
  // With enough bytes for a database in a file.
  const tables = `CREATE TABLE people (name, photo);
    INSERT INTO people VALUES ('Ann', randomblob(1000000)), ('Ann', randomblob(1000000))`
  t.equal(await deploy({ 'migrations/1.sql': tables }), 'deployed')
  t.same(await ask('SELECT name FROM people'), ['Ann', 'Ann'])

  const refused = await deploy({
    'migrations/2.sql': 'ALTER TABLE people RENAME name TO title',
    'migrations/3.sql': 'CREATE UNIQUE INDEX titles ON people (title)',
  })
  t.match(refused, /the migration 3.sql failed: UNIQUE constraint failed/)
  t.same(await ask('SELECT name FROM people'), ['Ann', 'Ann'])

  await ask('DELETE FROM people WHERE rowid = 2')
  t.equal(await deploy({}), 'deployed')
  const stored = 'SELECT title FROM people UNION ALL SELECT name FROM d1_migrations'
  t.same(await ask(stored), ['Ann', '1.sql', '2.sql', '3.sql'])
  // The store has all transactions of the turn.
  const { node } = await eventually('the database is listed', async () => {
    return (await cluster.get('/api/workers')).find((each) => each.class === 'cloudflare-d1')
  })
  await cluster.kill(node)
  await until('another node has the database', async () =>
    Array.isArray(await ask(stored).catch(String)),
  )
  t.same(await ask(stored), ['Ann', '1.sql', '2.sql', '3.sql'])
  t.same(await ask('PRAGMA quick_check'), ['ok'])

  writeFileSync(join(folder, 'migrations/4.sql'), 'ALTER TABLE people ADD age DEFAULT 7')
  const trial = await aries(['deploy', '--trial', '1s', '--json', '--admin', cluster.adminAddress])
  t.match(JSON.parse(trial.stdout), { stage: 'accepted', migrated: ['cloudflare-d1/DB'] })
  t.same(await ask('SELECT age FROM people'), [7])
})
