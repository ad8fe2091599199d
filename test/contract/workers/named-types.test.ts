/** The types that authors name in their own signatures fit the values that Aries gives and takes. */
import {
  type AlarmSetting,
  type Bytes,
  type CallOptions,
  type Durability,
  type IdempotencyLimits,
  type ListOptions,
  type SqlCursor,
  type SqlFunctions,
  type SqlInput,
  type SqlValue,
  type StopReason,
  Worker,
  type WorkerCalls,
  type WorkerClass,
  type WorkerContext,
  type WorkerHandle,
  type WorkerSocket,
  type WorkerTcpSocket,
} from 'aries'
import type { ClientCalls } from 'aries/client'
import {
  type TestClasses,
  type TestClient,
  type TestTcpClient,
  type TestWorker,
  TestWorkers,
} from 'aries/testing'
import t from 'tap'

const stops: StopReason[] = []
const BYTES: Bytes = new TextEncoder().encode('bytes')

class Shop extends Worker {
  static override readonly durability: Durability = 'relaxed'
  static override readonly idempotency: IdempotencyLimits = { keysMax: 1 }
  static override readonly schema = ['CREATE TABLE orders(item)']
  static override readonly sqlFunctions: SqlFunctions = { twice: (text: string) => text + text }
  static readonly clientMethods = ['greet'] as const
  readonly #alarms: AlarmSetting

  constructor(context: WorkerContext) {
    super(context)
    this.#alarms = context.alarm
  }

  fetch(): Response {
    this.setAlarm(2e12)
    return Response.json(this.#alarms.get())
  }

  order(item: SqlInput): SqlValue[] {
    this.sql`INSERT INTO orders VALUES (twice(${item}))`
    const rows: SqlCursor<{ item: SqlValue }> = this.sql.exec('SELECT item FROM orders')
    return rows.toArray().map((row) => row.item)
  }

  others(options: ListOptions): Promise<string[]> {
    return this.workers.list('shop', options)
  }

  greet(_socket: WorkerSocket, name: string): string {
    return `hello ${name}`
  }

  override alarm(): void {}

  override stop(reason: StopReason): void {
    stops.push(reason)
  }

  override webSocketMessage(socket: WorkerSocket): void {
    socket.send(BYTES)
  }

  override tcpData(socket: WorkerTcpSocket): void {
    socket.write(BYTES)
  }
}

const workers = new TestWorkers({ shop: Shop satisfies WorkerClass } satisfies TestClasses)
const shop: TestWorker<Shop> = workers.get('shop', 'a')

t.test('handles, calls and their options', async (t) => {
  const callsWith = (handle: WorkerHandle<Shop>, options: CallOptions): WorkerCalls<Shop> =>
    handle.with(options).call
  t.strictSame(await callsWith(shop, { key: 'first' }).order('a'), ['aa'])
  t.strictSame(await callsWith(shop, { key: 'first' }).order('a'), ['aa'])
  await callsWith(shop, { key: 'second' }).order('b')
  t.equal((await callsWith(shop, { key: 'first' }).order('a')).length, 3, 'one reply is kept')
  t.strictSame(await workers.get('shop', 'b').call.others({ prefix: 'a', limit: 1 }), ['a'])
})

t.test('the context, the reason of a stop, and clients', async (t) => {
  t.equal(await (await shop.fetch('/')).json(), 2e12)
  await shop.move()
  t.strictSame(stops, ['moved'])
  const client: TestClient = await shop.connect()
  const raw: TestTcpClient = await shop.connectTcp()
  await Promise.all([client.send('x'), raw.send('x')])
  t.strictSame([Buffer.from(client.messages[0]!).toString(), raw.text], ['bytes', 'bytes'])
})

// The type checker is the test here: a client calls without the socket, and waits for the result.
const calls: ClientCalls<typeof Shop> = { greet: async (name) => name.trim() }
// @ts-expect-error: only `clientMethods` are open to clients.
void calls.order
