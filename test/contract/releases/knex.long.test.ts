/** Knex migrates PostgreSQL in pushes under load. */
import t from 'tap'
import { copyKnex, KNEX_COMMAND, KNEX_RELEASES } from '../../helpers/knex-project.ts'
import { startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, PATIENCE_MS, watch } from './fleet.ts'
import { startShop } from './push-commands.ts'

t.setTimeout(600_000)
const SLOW = { timeout: PATIENCE_MS }
const postgres = await startPostgres()
t.teardown(() => postgres.stop())
const fleet = new Fleet(t)
const { web, configure } = await startShop(fleet, { SHOP_DATABASE: postgres.url })
const CLIENTS = Array.from({ length: 4 }, () => '/products')

copyKnex(fleet.project)
configure({
  push: { before: KNEX_COMMAND },
  routes: [{ path: '/products', task: '../tasks/products.mjs' }],
})
fleet.write(KNEX_RELEASES.table)
await fleet.push()
await until('it serves', async () => (await get(web, '/products')) === 'tea', PATIENCE_MS)

await t.test('a push adds a column, and no request fails', SLOW, async (t) => {
  const stop = watch(web, CLIENTS, 10)
  fleet.write(KNEX_RELEASES.column)
  t.match(await fleet.aries('push', '--trial', '2s'), {
    code: 0,
    stderr: 'Batch 2 run: 1 migrations',
  })
  t.same(await stop(), ['tea', 'tea 3'])
})

await t.test('a failing migration stops the push', SLOW, async (t) => {
  const stop = watch(web, CLIENTS, 10)
  fleet.write(KNEX_RELEASES.failing)
  t.match(await fleet.aries('push', '--trial', '2s'), {
    code: 1,
    stderr: /relation "prodcuts" does not exist.*is refused.*push\.before has failed on n1/s,
  })
  t.same(await stop(), ['tea 3'])
})
