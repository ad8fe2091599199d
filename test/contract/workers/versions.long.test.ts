/** States that move between nodes with older and newer code. */
import t from 'tap'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

/** A class whose version 2 runs on `n2`. `migrate` does what the entry `how` says. */
const BASKET = `const isNew = process.env.CODE === 'n2' && isOpen('upgraded')
export default class extends Scripted {
  static version = isNew ? 2 : 1
  static async migrate(state, from) {
    state.set('list', [from, state.get('n')]).delete('n')
    await Promise.resolve()
    if (state.get('how') === 'throws') throw new Error('no idea what to do')
    if (state.get('how') === 'grows') state.set('more', 'x'.repeat(3000))
  }
  start() { this.started = this.state.get('list') }
}`
const BANK = `export default class extends Scripted {
  static schema = ['CREATE TABLE entries(cents)', "ALTER TABLE entries ADD currency DEFAULT 'EUR'"]
    .slice(0, process.env.CODE === 'n2' && isOpen('upgraded') ? 2 : 1)
}`
const SLOW = `export default class extends Scripted {
  static version = isOpen('upgraded') ? 2 : 1
  static async migrate() { await wait('migrates') }
}`
const app = await ScriptedCluster.start(t, {
  nodes: 2,
  env: (id) => ({ CODE: id }),
  workers: { basket: BASKET, bank: BANK, slow: SLOW },
  config: {
    classes: {
      slow: { requestTimeoutMs: 1_000, pin: 'n2' },
      basket: { stateBytesMax: 2_000 },
      bank: { sqlBytesMax: 200_000 },
    },
  },
})

// The states are written by the old code. Then the host of n2 starts again, with the new one.
const baskets = {
  fine: app.worker('basket'),
  throws: app.worker('basket'),
  grows: app.worker('basket'),
}
const [bank, slow, scout] = [app.worker('bank'), app.worker('slow'), app.worker('basket')]
for (const [how, worker] of Object.entries({ ...baskets, bank, scout })) {
  await worker.run((self, how) => self.state.set('how', how) && self.add(), how)
  await worker.move('n1')
}
await until('it has a state', async () => Number(await slow.add()) > 0)
app.open('upgraded')
await app.crash('n2')
// The source of a move learns the port of the new host by gossip.
await until('n1 reaches the new host', async () => (await scout.move('n2')).to === 'n2')

t.test('a move to newer code migrates before `start`, and none leads back', async (t) => {
  const worker = baskets.fine
  await worker.move()
  t.same(await worker.run((self) => Reflect.get(self, 'started')), [1, 1])
  t.same(Object.keys(await worker.stored()), ['how', 'list'])
  await t.rejects(worker.move(), /ARIES_E_CLASS_OLDER/)
  t.equal(await worker.run((self) => self.node), 'n2')
})

t.test('a worker that cannot be migrated goes on with the old code', async (t) => {
  for (const [how, why] of [
    ['throws', /ARIES_E_MIGRATE_FAILED.*no idea what to do/],
    ['grows', /\b2000\b.*stateBytesMax/],
  ] as const) {
    const worker = baskets[how]
    const [, meanwhile] = await Promise.all([t.rejects(worker.move(), why), worker.add()])
    t.same([meanwhile, await worker.state()], [2, { how, n: 2 }])
  }
})

t.test('a longer schema extends the database, which older code does not open then', async (t) => {
  const worker = bank
  await worker.run((self) => self.sql`INSERT INTO entries VALUES (5)`)
  await worker.move()
  t.same(await worker.run((self) => self.sql`SELECT * FROM entries`), [
    { cents: 5, currency: 'EUR' },
  ])
  await t.rejects(worker.move(), /ARIES_E_CLASS_OLDER/)
})

t.test('a turn that exceeds the limit of the database is undone', async (t) => {
  const worker = app.worker('bank')
  const fill = () =>
    worker.ask((self) => self.sql`INSERT INTO entries(cents) VALUES (zeroblob(110000))`)
  t.equal((await fill()).status, 200)
  t.match(await fill(), { code: 'ARIES_E_STATE_TOO_LARGE', body: /\b200000\b.*sqlBytesMax/ })
  t.same(await worker.run((self) => self.sql`SELECT count(*) n FROM entries`), [{ n: 1 }])
})

t.test('a turn that is given up while it migrates never runs, not even in another', async (t) => {
  const worker = slow
  await until('a request has begun to migrate', async () => {
    t.equal((await worker.ask((self) => self.add('given up'))).status, 504)
    return app.notes('migrates').length > 1
  })
  const { length } = app.notes('migrates')
  const next = until('it serves', async () => (await worker.ask(() => 0)).status === 200)
  await app.noted('migrates', length + 1)
  app.open('migrates')
  await next
  t.same(Object.keys(await worker.stored()), ['n'])
})

t.test('a cordoned node takes no worker', async (t) => {
  const worker = baskets.throws
  await app.cluster.post('/api/nodes/n2/cordon')
  await t.rejects(worker.move(), /ARIES_E_MOVE_REFUSED.*cordoned/)
  t.equal(await worker.run((self) => self.node), 'n1')
})
