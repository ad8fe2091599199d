/** A database that grants each new table to the roles of its data API, as Supabase does. */
import t from 'tap'
import { TestCluster } from '../../helpers/cluster.ts'
import { administer, startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'

const PUBLIC_ROLES = ['anon', 'authenticated', 'visitor', 'stranger']
const OWN_ROLES = ['backup', 'analyst', 'second']

const postgres = await startPostgres()
t.teardown(() => postgres.stop())
await administer(
  postgres,
  `CREATE ROLE shop LOGIN PASSWORD 'shop'; GRANT ALL ON SCHEMA public TO shop;
   CREATE ROLE anon; CREATE ROLE authenticated; CREATE ROLE visitor; CREATE ROLE stranger LOGIN;
   CREATE ROLE authenticator LOGIN NOINHERIT IN ROLE anon, authenticated, visitor;
   CREATE ROLE administrator LOGIN IN ROLE anon, authenticated;
   CREATE ROLE backup LOGIN; CREATE ROLE readers; CREATE ROLE analyst LOGIN IN ROLE readers;
   CREATE ROLE second LOGIN PASSWORD 'second'; CREATE ROLE dumps;
   ALTER DEFAULT PRIVILEGES FOR ROLE shop
     GRANT ALL ON TABLES TO PUBLIC, anon, authenticated, visitor, backup, readers, second;
   ALTER DEFAULT PRIVILEGES FOR ROLE shop GRANT ALL ON SEQUENCES TO anon`,
)

let user = 'shop'
const cluster = await TestCluster.start({
  nodes: 1,
  store: `postgres://${new URL(postgres.url).host}/postgres`,
  env: () => ({ PGUSER: user, PGPASSWORD: user }),
})
t.teardown(() => cluster.stop())

async function restartAs(name: string): Promise<void> {
  await cluster.terminate('n1')
  user = name
  cluster.startNode('n1')
  await cluster.readyNode('n1')
  const write = (): Promise<Response> => fetch(`${cluster.url}/counter/a`, { method: 'POST' })
  await until('the worker saves', async () => (await write()).ok)
}

/** Those of the roles that have a right to a table or sequence of Aries. */
async function withRights(roles: string[]): Promise<string[]> {
  const rows = await administer<{ name: string }>(
    postgres,
    `SELECT name FROM unnest('{${roles.join()}}'::text[]) name WHERE EXISTS (
       SELECT FROM pg_class WHERE relname LIKE 'aries%' AND relkind IN ('r', 'S')
         AND has_table_privilege(name, oid, 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE'))`,
  )
  return rows.map(({ name }) => name)
}

t.test('new tables are closed to public roles, and open to those of the owner', async (t) => {
  t.same(await withRights([...PUBLIC_ROLES, ...OWN_ROLES]), OWN_ROLES)
})

t.test('a user who does not own the tables serves, and says what to run', async (t) => {
  await administer(
    postgres,
    'GRANT ALL ON ALL TABLES IN SCHEMA public TO PUBLIC, anon, visitor, dumps',
  )
  await restartAs('second')
  t.match(cluster.logs(200), /run: REVOKE ALL ON aries_jobs, .* FROM PUBLIC, anon, visitor CASCADE/)
})

t.test('the owner closes a store that exists, and keeps what it has granted by name', async (t) => {
  await restartAs('shop')
  t.same(await withRights([...PUBLIC_ROLES, ...OWN_ROLES, 'dumps']), [...OWN_ROLES, 'dumps'])
})

t.test('an owner who may not read `pg_roles` closes it to the known roles', async (t) => {
  await administer(
    postgres,
    'REVOKE ALL ON pg_roles FROM PUBLIC; GRANT ALL ON aries_sections TO PUBLIC, anon',
  )
  await restartAs('shop')
  t.same(await withRights(PUBLIC_ROLES), [])
})
