/** All nodes lose PostgreSQL for longer than their leases, and one of them dies. */
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { startPostgres } from '../../helpers/postgres.ts'
import { Scripted } from '../../helpers/scripted.ts'
import { eventually, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const OWNER_TIMEOUT_MS = 8_000

t.test('an outage of the store pauses workers, and closes no WebSocket', async (t) => {
  const postgres = await startPostgres()
  t.teardown(() => postgres.stop())
  const app = await ScriptedCluster.start(t, {
    nodes: 3,
    store: postgres.url,
    config: { host: { leaseMs: 5_000 }, front: { ownerTimeoutMs: OWNER_TIMEOUT_MS } },
    workers: {
      plain: Scripted,
      durable: class extends Scripted {
        static readonly sessions = 'durable'
      },
      interleaving: class extends Scripted {
        static readonly interleaving = true
      },
    },
    tasks: ['task'],
  })
  const open = async (name: string, node: string) => {
    const worker = app.worker(name)
    await eventually('it is open', () => worker.state())
    await worker.move(node)
    return { worker, guest: await worker.connect() }
  }
  const rooms = [
    await open('plain', 'n1'),
    await open('durable', 'n2'),
    await open('interleaving', 'n2'),
    await open('durable', 'n3'),
  ]
  const ticker = await open('plain', 'n1')
  await ticker.worker.run((self) => {
    let ticks = 0
    setInterval(() => self.tell(String(ticks++)), 100)
  })

  const till = await open('plain', 'n2')
  await till.worker.add()

  await postgres.halt('immediate')
  // After this, the host has noticed that its connections are closed.
  await till.worker.ask(() => 1, { method: 'GET' })
  const payment = till.worker.ask((self) => self.add())
  for (const { guest } of rooms) guest.say('a')
  await app.cluster.kill('n3')
  await until('the sessions of n3 have had no owner for long', async () => {
    const statuses = await app.cluster.get('/api/status')
    const outage = statuses.find(({ id }) => id === 'n1')!['storeOutage'] as { ageMs: number }
    return outage.ageMs > 2 * OWNER_TIMEOUT_MS
  })
  for (const { guest } of rooms) guest.say('b')
  const { stdout } = await aries(['status'], { cwd: app.cluster.dir })
  t.match(stdout, /the store has been away for .*: workers on n1, n2 are paused/)
  const { worker } = rooms[0]!
  t.match(await worker.ask((self) => self.add()), { status: 503, code: 'ARIES_E_STORE' })
  t.equal((await worker.ask(() => 1, { method: 'GET' })).status, 503, 'no read without a lease')
  t.equal(await eventually('a task runs', () => app.task('task').run(() => 1)), 1)
  t.same(
    rooms.flatMap(({ guest }) => guest.heard),
    [],
    'nothing leaves before its commit',
  )

  await postgres.restart()
  for (const { guest } of rooms) t.same(await guest.hears(2), ['1:a', '2:b'])
  t.same(await worker.state(), { said: 2 })
  t.match(await payment, { status: 503, code: 'ARIES_E_STORE' }, 'a write that was never sent')
  till.guest.say('a')
  t.same(await till.guest.hears(1), ['1:a'], 'its worker keeps its WebSockets')
  t.equal(await till.worker.add(), 2, 'and has not applied it')
  await ticker.worker.add()
  const ticks = await ticker.guest.hears(ticker.guest.heard.length + 1)
  t.same(
    ticks,
    Array.from(ticks.keys(), String),
    'the timer goes on, and none of its messages is missing',
  )
  t.notMatch(app.cluster.logs(10_000), /lost the incarnation/)
})
