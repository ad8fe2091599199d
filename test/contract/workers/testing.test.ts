import { mock } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import {
  type State,
  type Task,
  type TaskContext,
  Worker,
  type WorkerSocket,
  type WorkerTcpSocket,
} from 'aries'
import { TestWorkers } from 'aries/testing'
import { Hono } from 'hono'
import t from 'tap'

interface Entries {
  sum: number
  rang: number
}

class Account extends Worker<Entries> {
  static override readonly version: number = 2
  #opened = 0

  static override migrate(state: State<Entries & { total: number }>): void {
    state.set('sum', state.get('total') ?? 0)
    state.delete('total')
  }

  override start(): void {
    this.#opened++
  }

  override fetch(request: Request): Response {
    return Response.json({ path: new URL(request.url).pathname, sum: this.sum() })
  }

  sum(): number {
    return this.state.get('sum') ?? 0
  }

  opened(): number {
    return this.#opened++
  }

  add(amount: number): number {
    const sum = this.sum() + amount
    this.state.set('sum', sum)
    for (const socket of this.webSockets) socket.send(`sum ${sum}`)
    for (const socket of this.tcpSockets) socket.write(`${sum}\n`)
    if (amount < 0) throw new Error('no debts')
    return sum
  }

  async transfer(to: string, amount: number): Promise<void> {
    await this.workers.get<Account>('account', to).with({ key: 'once' }).call.add(amount)
  }

  others(prefix: string): Promise<string[]> {
    return this.workers.list('account', { prefix })
  }

  remind(atMs: number): void {
    this.setAlarm(atMs)
  }

  override alarm(at: number): void {
    if (at === 13) throw new Error('not today')
    this.state.set('rang', at)
    for (const socket of this.webSockets) socket.send(`rang ${at}`)
  }

  override webSocketOpen(ws: WorkerSocket): void {
    if (ws.url === '/closed') throw new Error('closed today')
    ws.send(ws.url)
  }

  override async webSocketMessage(_ws: WorkerSocket, message: string | Uint8Array): Promise<void> {
    await nextTurn()
    this.add(Number(message))
  }

  override webSocketClose(_ws: WorkerSocket, code: number): void {
    this.state.set('sum', code)
  }

  override tcpData(_socket: WorkerTcpSocket, bytes: Uint8Array): void {
    this.add(Number(bytes))
  }
}

const classes = { account: Account }

t.test('requests and calls are turns, which are undone by an error', async (t) => {
  const ann = new TestWorkers(classes).get('account', 'ann')
  const client = await ann.connect('/hello')
  t.equal(await ann.call.add(3), 3)
  const error = await ann.call.add(-1).catch((thrown: unknown) => thrown)
  t.match(error, { code: 'ARIES_E_WORKER_FAILED', message: 'account/ann: no debts' })
  t.match(error, { cause: { name: 'Error', message: 'no debts' } }, 'as in a cluster')
  t.match(error, { cause: { cause: { stack: /add.*testing\.test\.ts/ } } }, 'says where')
  t.same(await (await ann.fetch('/a?b')).json(), { path: '/a', sum: 3 })
  t.same(client.messages, ['/hello', 'sum 3'])
})

t.test('workers call each other, once under a key; a cycle is refused', async (t) => {
  const workers = new TestWorkers(classes)
  const ann = workers.get('account', 'ann')
  await ann.call.transfer('bob', 5)
  await ann.call.transfer('bob', 5)
  t.equal(await workers.get('account', 'bob').call.sum(), 5)
  await t.rejects(ann.call.transfer('ann', 5), /is itself waiting for this call/)
})

t.test('a repeated request gets the first response again, marked as such', async (t) => {
  const ann = new TestWorkers(classes).get('account', 'ann')
  const repeated = { method: 'POST', headers: { 'idempotency-key': 'k' } }
  const first = await ann.fetch('/', repeated)
  await ann.call.add(3)
  const again = await ann.fetch('/', repeated)
  t.same([await first.json(), await again.json()], Array(2).fill({ path: '/', sum: 0 }))
  t.equal(first.headers.get('idempotent-replayed'), null)
  t.equal(again.headers.get('idempotent-replayed'), 'true')
})

t.test('the test rings an alarm', async (t) => {
  const ann = new TestWorkers(classes).get('account', 'ann')
  const client = await ann.connect()
  await t.rejects(ann.ring(), /has no alarm/)
  const atMs = Date.now() + 3_600_000
  await ann.call.remind(atMs)
  await ann.ring()
  t.equal(client.messages.at(-1), `rang ${atMs}`)
  await t.rejects(ann.ring(), /has no alarm/)
  await ann.call.remind(13)
  await t.rejects(ann.ring(), /not today/)
})

t.test('the test can advance the time', async (t) => {
  const MINUTE_MS = 60_000
  class Trial extends Worker<{ rang: (readonly [string, number])[] }> {
    override fetch(): Response {
      return Response.json(Date.now())
    }
    begin(): void {
      this.setAlarm(Date.now() + 90 * MINUTE_MS)
      this.setAlarm('hourly', { everyMs: 60 * MINUTE_MS })
    }
    override alarm(at: number, name = ''): void {
      if (name === 'broken') throw new Error('no')
      const late = Date.now() - at
      this.state.set('rang', [...this.rang(), [name, late < 1_000 ? at : -1]])
    }
    rang(): (readonly [string, number])[] {
      return this.state.get('rang') ?? []
    }
    breakDown(): void {
      this.setAlarm('broken', Date.now() + MINUTE_MS)
    }
    async later(): Promise<number> {
      await new Promise((resolve) => setTimeout(resolve, 10 * MINUTE_MS))
      return 1
    }
  }
  const workers = new TestWorkers({ trial: Trial })
  const [a, b] = [workers.get('trial', 'a'), workers.get('trial', 'b')]
  const beginMs = Date.now()
  await a.call.begin()
  await b.call.begin()
  const minutes = async (worker: typeof a) =>
    (await worker.call.rang()).map(
      ([name, at]) => `${name} ${Math.round((at - beginMs) / MINUTE_MS)}`,
    )
  await workers.advance(59 * MINUTE_MS)
  t.same(await minutes(a), [])
  await workers.advance(62 * MINUTE_MS)
  for (const worker of [a, b]) t.same(await minutes(worker), ['hourly 60', ' 90', 'hourly 120'])
  t.equal(Math.round((Date.now() - beginMs) / MINUTE_MS), 121)
  const date = new Date()
  t.ok(date instanceof Date)
  t.equal(Math.round((date.getTime() - beginMs) / MINUTE_MS), 121)
  t.equal(new Date(5).getTime(), 5)
  const others = new TestWorkers({ trial: Trial })
  await others.get('trial', 'a').call.breakDown()
  await t.rejects(others.advance(MINUTE_MS + 5), /trial\/a: no/)
  await t.rejects(others.advance(-1), RangeError)

  mock.timers.enable({ apis: ['setTimeout', 'Date'], now: Date.now() })
  t.teardown(() => mock.timers.reset())
  const slept = b.call.later()
  await workers.get('trial', 'c').fetch('/')
  await workers.advance(10 * MINUTE_MS)
  t.equal(await slept, 1, 'what sleeps goes on')
})

t.test('state and clients go along when it moves, fields do not', async (t) => {
  const ann = new TestWorkers(classes).get('account', 'ann')
  const client = await ann.connect()
  const raw = await ann.connectTcp()
  await client.send('2')
  t.same([await ann.call.opened(), await ann.call.opened()], [1, 2])
  await ann.move()
  t.equal(await ann.call.opened(), 1)
  await client.send('3')
  await raw.send('4')
  t.same(client.messages, ['/', 'sum 2', 'sum 5', 'sum 9'])
  t.equal(raw.text, '2\n5\n9\n')
})

t.test('a move waits for pending messages', async (t) => {
  const ann = new TestWorkers(classes).get('account', 'ann')
  const client = await ann.connect()
  const sent = [client.send('1'), client.send('2')]
  await ann.move()
  t.same(client.messages, ['/', 'sum 1', 'sum 3'])
  await Promise.all(sent)
  t.equal(await ann.call.sum(), 3)
})

t.test('clients are turned away, cut off, and go', async (t) => {
  const ann = new TestWorkers(classes).get('account', 'ann')
  t.match((await ann.connect('/closed')).closed, { reason: /closed today/ })
  const client = await ann.connect()
  await client.send('-1')
  t.match(client.closed, { code: 1011, reason: /no debts/ })
  await t.rejects(client.send('1'), /the connection is closed/)
  await (await ann.connect()).close(4000)
  t.equal(await ann.call.sum(), 4000)
  const raw = await ann.connectTcp()
  t.notOk(raw.ended)
  await raw.end()
  t.ok(raw.ended, 'a worker without tcpEnd ends it, too')
})

t.test('a class without the methods for a client refuses it, as in a cluster', async (t) => {
  class Silent extends Worker {
    override fetch(): Response {
      return new Response()
    }
  }
  const one = new TestWorkers({ silent: Silent }).get('silent', 'one')
  const client = await one.connect()
  t.match(client.closed, { reason: 'class silent has no method `webSocketMessage`' })
  t.equal(client.response?.status, 400)
  await t.rejects(client.send('1'), /the connection is closed/)
  t.match((await one.connectTcp()).closed, { reason: 'class silent has no method `tcpData`' })
})

t.test('a task calls them', async (t) => {
  const workers = new TestWorkers(classes)
  await workers.get('account', 'ann').call.add(3)
  const sumOf: Task = async (request, ctx) => {
    const key = new URL(request.url).pathname.slice(1)
    return Response.json([ctx.task, await ctx.workers.get<Account>('account', key).call.sum()])
  }
  const answer = await workers.run(sumOf, new Request('http://test/ann'))
  t.same(await answer.json(), ['sumOf', 3])
  const app = new Hono()
  app.get('/:key', async (c) => {
    const { workers: own } = c.executionCtx as unknown as TaskContext
    return c.json(await own.get<Account>('account', c.req.param('key')).call.sum())
  })
  t.equal(await (await workers.run(app, new Request('http://test/ann'))).json(), 3)
})

t.test('workers and tasks list the workers that have a state', async (t) => {
  const workers = new TestWorkers(classes)
  workers.put('account', 'old/1', { total: 7 })
  for (const key of ['b', '\u{1F600}', '\uFFFD', 'a/2', 'a/10', 'a/1']) {
    await workers.get('account', key).call.add(3)
  }
  t.equal(await workers.get('account', 'a/0').call.sum(), 0)
  const list: Task = async (_request, ctx) =>
    Response.json([
      await ctx.workers.list('account'),
      await ctx.workers.list('account', { prefix: 'a/', after: 'a/1', limit: 1 }),
    ])
  const answer = await workers.run(list, new Request('http://test/'))
  const all = ['a/1', 'a/10', 'a/2', 'b', 'old/1', '\uFFFD', '\u{1F600}']
  t.same(await answer.json(), [all, ['a/10']])
  t.same(await workers.get('account', 'b').call.others('a/1'), ['a/1', 'a/10'])
  const unknown: Task = async (_request, ctx) => Response.json(await ctx.workers.list('acount'))
  await t.rejects(workers.run(unknown, new Request('http://test/')), {
    code: 'ARIES_E_CLASS_UNKNOWN',
    message: /"acount"/,
  })
})

t.test('workers go on while the test sets the time', async (t) => {
  class Trial extends Worker<{ ends: number }> {
    override fetch(): Response {
      this.state.set('ends', Date.now() + 86_400_000)
      this.setAlarm(this.state.get('ends')!)
      return Response.json(this.state.get('ends'))
    }
    async *days(): AsyncGenerator<number> {
      for (let day = 1; day <= 3; day++) yield day
    }
    override alarm(): void {
      this.state.delete('ends')
    }
    override webSocketMessage(): void {}
  }
  const workers = new TestWorkers({ trial: Trial })
  const apis = ['setInterval', 'setTimeout', 'setImmediate', 'Date'] as const
  mock.timers.enable({ apis: [...apis], now: Date.UTC(2030, 0, 1) })
  t.teardown(() => mock.timers.reset())
  const trial = workers.get('trial', 'a')
  t.equal(await (await trial.fetch('/')).json(), Date.UTC(2030, 0, 2))
  const days: number[] = []
  for await (const day of await trial.call.days()) days.push(day)
  t.same(days, [1, 2, 3])
  await (await trial.connect()).close()
  await trial.move()
  await trial.ring()
  await t.rejects(trial.ring(), /has no alarm/)
})

t.test('a state of an older version is migrated', async (t) => {
  const workers = new TestWorkers(classes)
  workers.put('account', 'old', { total: 7 })
  t.equal(await workers.get('account', 'old').call.sum(), 7)
})
