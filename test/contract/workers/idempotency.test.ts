/** Requests with an `Idempotency-Key`. */
import { setImmediate } from 'node:timers/promises'
import { Worker } from 'aries'
import { TestWorkers } from 'aries/testing'
import t from 'tap'

class Till extends Worker<Record<string, number>> {
  static override readonly idempotency = { keysMax: 3, ageMs: 3_600_000 }

  override async fetch(request: Request): Promise<Response> {
    const query = new URL(request.url).searchParams
    const count = this.count() + 1
    this.state.set(query.get('name') ?? 'count', count)
    await setImmediate()
    if (query.has('throw')) throw new Error('as asked')
    const headers = new Headers({ 'set-cookie': 'a=1' })
    headers.append('set-cookie', 'b=2')
    const body = `${count}${await request.text()}`.padEnd(Number(query.get('bytes')))
    return new Response(body, { status: 201, headers })
  }

  count(): number {
    return this.state.get('count') ?? 0
  }

  names(): string[] {
    return [...this.state.keys()]
  }
}

function setUp() {
  const workers = new TestWorkers({ till: Till })
  const till = workers.get('till', 'a')
  const post = (key: string, path = '/', init: RequestInit = {}): Promise<Response> =>
    till.fetch(path, { method: 'POST', headers: { 'idempotency-key': key }, ...init })
  return { workers, till, post, text: async (key: string) => (await post(key)).text() }
}

t.test('repetitions get the whole first reply, also if they come at once', async (t) => {
  const { till, post } = setUp()
  const all = await Promise.all(Array.from({ length: 5 }, () => post('one', '/', { body: ' a' })))
  for (const [i, reply] of all.entries()) {
    t.same(
      [reply.status, await reply.text(), ...reply.headers.getSetCookie()],
      [201, '1 a', 'a=1', 'b=2'],
    )
    t.match(reply.headers.get('content-type'), 'text/plain')
    t.equal(reply.headers.get('idempotent-replayed'), i === 0 ? null : 'true')
  }
  for (const [path, init] of [
    ['/', { body: ' b' }],
    ['/?x', { body: ' a' }],
    ['/', { body: ' a', method: 'PUT' }],
  ] as const) {
    await t.rejects(post('one', path, init), { code: 'ARIES_E_KEY_REUSED' })
  }
  t.equal(await till.call.count(), 1)
})

t.test('a turn that throws, or whose reply is too large, leaves its key free', async (t) => {
  const { till, post } = setUp()
  await t.rejects(post('one', '/?throw'), /as asked/)
  await t.rejects(post('one', '/?bytes=65536'), { code: 'ARIES_E_REPLY_TOO_LARGE' })
  t.match(await (await post('one', '/?bytes=65000')).text(), /^1 {64999}$/)
  t.equal((await (await till.fetch('/?bytes=200000')).text()).length, 200_000, 'without a key')
})

t.test('replies are limited by number and age', async (t) => {
  const { workers, till, text } = setUp()
  for (const key of 'abcd') await text(key)
  await till.move()
  t.same([await text('b'), await text('a')], ['2', '5'])
  await workers.advance(1_800_000)
  t.same([await text('e'), await text('d')], ['6', '4'])
  await workers.advance(1_801_000)
  t.same([await text('d'), await text('e')], ['7', '6'])
})

t.test('a worker can neither see nor forge its stored replies', async (t) => {
  const { till, post } = setUp()
  await post('one')
  t.same(await till.call.names(), ['count'])
  await t.rejects(till.fetch('/?name=%01replies/0'), { code: 'ARIES_E_WORKER_FAILED' })
})
