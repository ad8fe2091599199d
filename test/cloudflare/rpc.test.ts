import { mock } from 'node:test'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import t, { type Test } from 'tap'
import { DurableObject, RpcStub, RpcTarget, WorkerEntrypoint } from '../../src/cloudflare/index.ts'
import { Arrivals, CallOrder } from '../../src/cloudflare/rpc/call-order.ts'
import { until } from '../helpers/until.ts'
import { type Any, CALLERS, Runner, requestFor, runJob } from './callers.ts'
import { projectHere } from './here.ts'

const disposed: string[] = []

setFlagsFromString('--expose-gc')
const collectGarbage = runInNewContext('gc') as () => void

class Counter extends RpcTarget {
  #count: number
  own = 'a field'

  constructor(count = 0) {
    super()
    this.#count = count
  }

  add(by: number): number {
    this.#count += by
    return this.#count
  }

  get count(): number {
    return this.#count
  }

  [Symbol.dispose](): void {
    disposed.push('counter')
  }
}

class Room extends DurableObject {
  own = 'a field'
  #kept: Any
  readonly block = <T>(work: () => Promise<T>): Promise<T> => {
    return (this.ctx as Any).blockConcurrencyWhile(work)
  }

  same(value: unknown): unknown {
    return value
  }

  get title(): string {
    return 'lobby'
  }

  get tools(): object {
    return { double: (n: number) => n * 2, deeper: { text: 'found' } }
  }

  reset(): void {
    ;(this.ctx as Any).abort('on purpose')
  }

  members(): Counter {
    return new Counter(3)
  }

  both(): object {
    const counter = new Counter(5)
    return { counter, time: new Date(0), [Symbol.dispose]: () => disposed.push('both') }
  }

  async each(values: number[], call: (value: number) => Promise<number>): Promise<number[]> {
    const results: number[] = []
    for (const value of values) results.push(await call(value))
    return results
  }

  eachAlone(values: number[], call: (value: number) => Promise<number>): Promise<number[]> {
    return this.block(() => this.each(values, call))
  }

  keep(stub: Any, isDuplicate: boolean): void {
    this.#kept = isDuplicate ? stub.dup() : stub
  }

  useKept(): Promise<unknown> {
    return this.#kept()
  }

  resetAndDispose(): void {
    try {
      this.reset()
    } finally {
      this.#kept[Symbol.dispose]()
      disposed.push('after the reset')
    }
  }

  fail(): never {
    throw Object.assign(new RangeError('too far'), { limit: 3, inner: new Error('why') })
  }

  alarm(): void {}

  numbers(count: number): ReadableStream<number> {
    return new ReadableStream({
      pull(controller) {
        if (count === 0) controller.close()
        else if (count < 0) controller.error(new RangeError('no such number'))
        else controller.enqueue(count--)
      },
      cancel: () => void disposed.push('numbers'),
    })
  }

  text(stream: ReadableStream<Uint8Array>): Promise<string> {
    return new Response(stream).text()
  }

  async write(stream: WritableStream<string>, texts: string[]): Promise<void> {
    const writer = stream.getWriter()
    for (const text of texts) await writer.write(text)
    await writer.close()
  }

  async answer(request: Request): Promise<Response> {
    const headers = new Headers([...request.headers, ['set-cookie', 'a=1'], ['set-cookie', 'b=2']])
    return new Response(`${request.method} ${await request.text()}`, { status: 201, headers })
  }
}

class Greeter extends WorkerEntrypoint {
  greet(name: string): string {
    return `${(this.ctx as Any).props.greeting ?? 'hello'} ${name}`
  }

  fetch(request: Request): Response {
    return new Response(`${request.method} ${new URL(request.url).pathname}`)
  }
}

const { workers, fetch } = projectHere(
  { default: { fetch: runJob }, Room, Runner, Greeter },
  { objects: { ROOM: 'Room', RUNNER: 'Runner' }, services: { GREETER: 'Greeter' } },
)

/** The same from a task and from another object. */
function fromBoth(name: string, job: (t: Test, env: Any, ctx: Any) => Promise<void>): void {
  for (const caller of CALLERS) {
    t.test(`${name}, from ${caller === 'task' ? 'a task' : 'an object'}`, async (t) => {
      await fetch(requestFor(caller, (env, ctx) => job(t, env, ctx)))
    })
  }
}

function fromTask(name: string, job: (t: Test, env: Any) => Promise<void>): void {
  t.test(name, async (t) => {
    await fetch(requestFor('task', (env) => job(t, env)))
  })
}

fromBoth('data arrives as a copy', async (t, env) => {
  const room = env.ROOM.getByName('data')
  const cyclic: Any = { name: 'a' }
  cyclic.self = cyclic
  const value = {
    map: new Map([[{ a: 1 }, new Set([1n])]]),
    bytes: new Uint8Array([1, 2]),
    time: new Date(5),
    pattern: /a+/g,
    nothing: undefined,
    error: Object.assign(new TypeError('no'), { code: 7 }),
  }
  const result = await room.same(value)
  t.strictSame(result, value)
  t.equal(result.error.code, 7)
  t.not(result.time, value.time)
  const round = await room.same(cyclic)
  t.equal(round.self, round)
  await t.rejects(waited(room.same(new (class Point {})())), { name: 'DataCloneError' })
})

fromBoth('functions are called back in order, and may throw', async (t, env) => {
  const room = env.ROOM.getByName('functions')
  const heard: number[] = []
  const results = await room.each([1, 2, 3], (value: number) => {
    heard.push(value)
    return value * 2
  })
  t.same(results, [2, 4, 6])
  t.same(heard, [1, 2, 3])
  const failing = (): never => {
    throw new RangeError('of the caller')
  }
  await t.rejects(waited(room.each([1], failing)), { name: 'RangeError', message: 'of the caller' })
})

fromBoth('an object that lets nobody in hears what it has asked for', async (t, env) => {
  const room = env.ROOM.getByName('alone')
  t.same(await room.eachAlone([1, 2], (value: number) => value * 2), [2, 4])
})

fromBoth('results can be used before they are there', async (t, env) => {
  const room = env.ROOM.getByName('results')
  t.equal(await room.members().add(2), 5)
  t.equal(await room.members().count, 3)
  t.equal(await room.both().counter.add(1), 6)
  t.equal(await room.title, 'lobby')
  t.equal(await room.tools.double(4), 8)
  t.equal(await room.tools.deeper.text, 'found')
  const counter = await room.members()
  const sums = await Promise.all([1, 1, 1, 1].map((by) => counter.add(by)))
  t.same(sums, [4, 5, 6, 7])
})

fromBoth('what is private cannot be reached', async (t, env) => {
  const room = env.ROOM.getByName('private')
  const refused = async (call: Promise<unknown>, message: RegExp): Promise<void> => {
    await t.rejects(waited(call), { name: 'TypeError', message, remote: true })
  }
  for (const name of ['own', 'env', 'ctx', 'hasNo']) await refused(room[name](), /not implement/)
  await refused(room.own, /not implement/)
  await refused(room.alarm(), /reserved/)
  await refused(room.title(), /is not a function/)
  await refused(room.members().own, /not implement/)
  await refused(room.members().dup.call, /reserved/)
  t.equal(room.then, undefined)
})

fromBoth('an error arrives with its properties', async (t, env) => {
  const room = env.ROOM.getByName('errors')
  const error = await room.fail().catch((thrown: unknown) => thrown)
  t.match(error, { name: 'RangeError', message: 'too far', limit: 3, remote: true })
  t.equal(error.inner.message, 'why')
  t.equal(error.durableObjectId, String(room.id))
  t.match(error.stack, /Room\.fail[\s\S]+at async/, 'it says who called')
})

fromBoth('streams pass in both directions', async (t, env) => {
  const room = env.ROOM.getByName('streams')
  t.same(await all(await room.numbers(3)), [3, 2, 1])
  const bytes = new Blob(['some ', 'text']).stream()
  t.equal(await room.text(bytes), 'some text')
  const heard: string[] = []
  await room.write(new WritableStream({ write: (text: string) => void heard.push(text) }), [
    'a',
    'b',
  ])
  t.same(heard, ['a', 'b'])
})

fromBoth('the end of a stream is heard on its other side', async (t, env) => {
  const room = env.ROOM.getByName('ends')
  const failing = { name: 'RangeError', message: 'no such number' }
  await t.rejects(all(await room.numbers(-1)), failing)
  disposed.length = 0
  for await (const _ of await room.numbers(3)) break
  await until('it is cancelled', () => disposed.includes('numbers'))
  const full = new WritableStream({
    write: () => {
      throw new RangeError('full')
    },
  })
  await t.rejects(waited(room.write(full, ['a', 'b'])), { name: 'RangeError', message: 'full' })
})

fromBoth('requests, responses and files pass', async (t, env) => {
  const room = env.ROOM.getByName('http')
  const request = new Request('http://a/b', { method: 'POST', body: 'text', headers: { a: 'b' } })
  const response = await room.answer(request)
  t.match(response, { status: 201 })
  t.equal(await response.text(), 'POST text')
  t.equal(response.headers.get('a'), 'b')
  t.same(response.headers.getSetCookie(), ['a=1', 'b=2'])
  const file = await room.same(new Blob(['bytes'], { type: 'text/plain' }))
  t.equal(file.type, 'text/plain')
  t.equal(await file.text(), 'bytes')
})

fromBoth('what is no longer needed is disposed', async (t, env) => {
  const room = env.ROOM.getByName('disposal')
  disposed.length = 0
  const result = await room.both()
  t.equal(await result.counter.add(1), 6)
  result[Symbol.dispose]()
  await t.rejects(waited(result.counter.add(1)), /disposed/)
  await until('both are disposed', () => disposed.includes('both') && disposed.includes('counter'))

  // An argument belongs to the object only while the call runs.
  disposed.length = 0
  await room.keep(new Counter(), false)
  await until('it is disposed', () => disposed.includes('counter'))
  await room.keep(() => 'kept', false)
  await t.rejects(waited(room.useKept()), /disposed/)
  await room.keep(() => 'kept', true)
  t.equal(await room.useKept(), 'kept')

  using _plain = await room.same({ a: 1 })
  using stub = new RpcStub(new Counter(1)) as Any
  await room.same(stub)
  t.equal(await stub.add(1), 2, 'the caller keeps what it passes')
})

fromBoth('what is forgotten is disposed when its memory is freed', async (t, env) => {
  const room = env.ROOM.getByName('forgotten')
  disposed.length = 0
  await (async () => {
    const counter = await room.members()
    t.equal(await counter.add(1), 4)
  })()
  await until('it is disposed', () => {
    collectGarbage()
    return disposed.includes('counter')
  })
})

fromBoth('nobody keeps too much open', async (t, env) => {
  const functions = Array.from({ length: 10_001 }, () => () => undefined)
  await t.rejects(waited(env.ROOM.getByName('limits').same(functions)), /can hold 10000/)
})

fromBoth('stubs of objects and entrypoints pass', async (t, env, ctx) => {
  const room = env.ROOM.getByName('stubs')
  const other = await room.same({ stub: env.ROOM.getByName('other') })
  t.equal(other.stub.name, 'other')
  t.equal(await other.stub.title, 'lobby')
  const greeter = await room.same(ctx.exports.Greeter({ props: { greeting: 'good day' } }))
  t.equal(await greeter.greet('Ann'), 'good day Ann')
  t.equal(await env.GREETER.greet('Bob'), 'hello Bob')
  t.equal(await (await env.GREETER.fetch('http://x/path', { method: 'PUT' })).text(), 'PUT /path')
})

fromTask(
  'a stub breaks when its object moves, and the next call reaches the object',
  async (t, env) => {
    const room = env.ROOM.getByName('moving')
    // A move waits for a new link.
    mock.timers.enable({ apis: ['setTimeout'] })
    const members = await room.members()
    const broken = Promise.withResolvers<Error>()
    members.onRpcBroken(broken.resolve)
    const moved = workers.get('Room', 'moving').move()
    mock.timers.tick(10_000)
    mock.timers.reset()
    await moved
    t.match(await broken.promise, { retryable: true, message: /moved/ })
    await t.rejects(waited(members.add(1)), /moved/)
    t.equal(await room.title, 'lobby')
  },
)

/** `rejects` takes no promises that can be called. */
async function waited(call: PromiseLike<unknown>): Promise<unknown> {
  return call
}

async function all<T>(stream: AsyncIterable<T>): Promise<T[]> {
  const values: T[] = []
  for await (const value of stream) values.push(value)
  return values
}

fromTask('a stub breaks when its object begins anew', async (t, env) => {
  const room = env.ROOM.getByName('resetting')
  const members = await room.members()
  const broken = new Promise((resolve) => members.onRpcBroken(resolve))
  await members.add(1)
  await t.rejects(waited(room.reset()), /on purpose/)
  t.type(await broken, Error)
  t.equal(await room.title, 'lobby')
})

fromTask('an object that was reset can dispose of stubs from before', async (t, env) => {
  const room = env.ROOM.getByName('left')
  await room.keep(() => 'kept', true)
  await t.rejects(waited(room.resetAndDispose()), /on purpose/)
  t.ok(disposed.includes('after the reset'))
})

t.test('a later call does not overtake one that may not yet go on', async (t) => {
  const begun: string[] = []
  const goOn: (() => void)[] = []
  const arrivals = new Arrivals(() => new Promise((resolve) => goOn.push(resolve)))
  const order = new CallOrder()
  const [first, second, third] = [order.next(), order.next(), order.next()]
  const arrive = async (name: string, turn: ReturnType<CallOrder['next']>): Promise<void> => {
    await arrivals.admit(turn)
    begun.push(name)
  }
  const calls = [arrive('second', second), arrive('first', first)]
  await calls[1]
  calls.push(arrive('third', third))
  await new Promise(setImmediate)
  t.same(begun, ['first'], 'the scheduler has not let the second go on')
  goOn.shift()!()
  await calls[0]
  await new Promise(setImmediate)
  goOn.shift()!()
  await Promise.all(calls)
  t.same(begun, ['first', 'second', 'third'])
})
