/** Sleeping workers that their node releases. */
import t from 'tap'
import type { DrainReport } from '../../helpers/admin.ts'
import { NEEDS_FREE_MEMORY } from '../../helpers/aries.ts'
import { Scripted } from '../../helpers/scripted.ts'
import { type RemoteWorker, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

class Cart extends Scripted {
  static readonly sessions = 'durable'
}

class Brief extends Scripted {
  static override readonly idempotency = { ageMs: 5_000 }

  override start(): void {
    this.add('starts')
  }
}

interface Stored {
  readonly node: string
  readonly stateBytes: number
}

async function recordOf({ app, path, key }: RemoteWorker): Promise<Stored> {
  const page = await app.cluster.get(
    `/api/stored-workers?class=${path.split('/')[0]}&prefix=${key}`,
  )
  return (page as { workers: Stored[] }).workers[0]!
}

function released(worker: RemoteWorker): Promise<void> {
  return until(`${worker.path} is released`, async () => (await recordOf(worker)).node === '')
}

t.test('a node that keeps no sleepers', async (t) => {
  const app = await ScriptedCluster.start(t, {
    nodes: 2,
    workers: { cart: Cart, pinned: Cart, limited: Cart, brief: Brief },
    config: {
      host: { sleepAfterMs: 100, sleepersMax: 0 },
      classes: {
        pinned: { pin: 'n2' },
        limited: { perNodeMax: 5 },
      },
    },
  })
  t.jobs = 10
  const keyed = { headers: { 'idempotency-key': 'k' } }

  t.test('a released worker keeps its state and replies, and gets a large body', async (t) => {
    const cart = app.worker('cart')
    const add = (self: Scripted) => self.add()
    await cart.ask(add, keyed)
    await released(cart)
    const again = await cart.ask(add, keyed)
    t.same([again.body, again.headers.get('idempotent-replayed')], ['1', 'true'])
    await released(cart)
    const upload = await cart.ask(
      async (self, _, request) => [self.add(), (await request.text()).length],
      { body: 'x'.repeat(500_000) },
    )
    t.equal(upload.body, '[2,500000]')
  })

  t.test('it returns to the node of its pin', async (t) => {
    const worker = app.worker('pinned')
    await worker.add()
    await released(worker)
    t.equal(await worker.run((self) => self.node), 'n2')
  })

  t.test('its alarm fires without a request', async (t) => {
    const [soon, far] = [app.worker('cart'), app.worker('cart')]
    await soon.run((self) => self.setAlarm(Date.now() + 6_000))
    await far.run((self) => self.setAlarm(Date.UTC(2100, 0)))
    await Promise.all([soon.stores('alarm', 1), released(far)])
    t.equal(await far.run((self) => self.getAlarm()), Date.UTC(2100, 0))
  })

  t.test('its expired replies are erased, without `start`', async (t) => {
    const worker = app.worker('brief')
    const { body } = await worker.ask(
      (self) => [self.state.get('starts'), 'x'.repeat(2_000)],
      keyed,
    )
    await until('the reply is erased', async () => (await recordOf(worker)).stateBytes < 2_000)
    t.equal(Number((await worker.stored())['starts']), JSON.parse(body)[0])
  })

  t.test('sleepers with a WebSocket, or a place of `perNodeMax`, stay', async (t) => {
    const [room, limited, later] = [app.worker('cart'), app.worker('limited'), app.worker('cart')]
    const guest = await room.connect()
    await limited.add()
    await Promise.all([room.shows('asleep', true), limited.shows('asleep', true)])
    await later.add()
    await released(later)
    for (const worker of [room, limited]) t.not((await recordOf(worker)).node, '')
    guest.say('hello')
    t.same(await guest.hears(1), ['1:hello'])
    guest.socket.close()
    await released(room)
  })
})

t.test(
  'a deploy, a drain and a failover release sleepers instead of moving all of them',
  NEEDS_FREE_MEMORY,
  async (t) => {
    const count = 600
    const app = await ScriptedCluster.start(t, {
      nodes: 2,
      workers: { cart: Scripted },
      tasks: ['all'],
      config: { log: { level: 'info' }, pool: { threads: 1 }, host: { sleepAfterMs: 100 } },
    })
    const { cluster } = app
    const addToAll = () =>
      app.task('all').run(async (self, count) => {
        const sums = new Set<number>()
        for (let from = 0; from < count; from += 50) {
          const add = (_: unknown, i: number) =>
            self.workers.get<Scripted>('cart', `${from + i}`).call.add()
          for (const sum of await Promise.all(Array.from({ length: 50 }, add))) sums.add(sum)
        }
        return [...sums]
      }, count)
    await cluster.post('/api/nodes/n2/cordon')
    await addToAll()
    await app.measures('aries_node_workers', 'state="asleep"', count)
    const deploy = await cluster.post('/api/nodes/n1/deploy', { generation: 2 })
    t.has(deploy.body, { moved: 101, left: 0, failure: null }, 'the canary and the newest hundred')
    t.same(await addToAll(), [2])
    await app.measures('aries_node_workers', 'state="asleep"', count)
    await cluster.post('/api/nodes/n2/undrain')
    await until('n1 knows that', async () => {
      const { members } = (await (await fetch(`${cluster.adminUrl('n1')}/api/cluster`)).json()) as {
        members: unknown
      }
      return !JSON.stringify(members).includes('"cordoned":true')
    })
    const { moved, left } = (await cluster.post('/api/nodes/n1/drain')).body as DrainReport
    t.same({ moved, left }, { moved: 100, left: [] })
    t.same(await addToAll(), [3])
    await cluster.post('/api/nodes/n1/undrain')
    await cluster.kill('n2')
    t.equal(
      (await app.worker('cart', '0').ask((self) => self.node, { method: 'GET' })).body,
      '"n1"',
    )
    await app.logged(/"released":(?:99|100)\b.*took over the workers/)
    t.same(await addToAll(), [4])
  },
)
