/** Bindings convert their arguments. The expected results are those of workerd. */
import { once } from 'node:events'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import t from 'tap'
import * as runtime from '../../src/cloudflare/index.ts'
import { serve } from '../helpers/servers.ts'
import { until } from '../helpers/until.ts'
import { projectHere } from './here.ts'

// biome-ignore lint/suspicious/noExplicitAny: it stands for code without types
type Untyped = any

const { Request, Response, WebSocketPair, fetch, env } = runtime as Untyped
const received: unknown[] = []
let code: (ctx: Untyped) => Promise<void>

class Subject extends runtime.DurableObject {
  run(): Promise<void> {
    return code(this.ctx)
  }
}

const handlers = {
  async fetch(): Promise<unknown> {
    await env.SUBJECT.getByName(Math.random()).run()
    return new Response()
  },
  queue: ({ messages }: Untyped) => received.push(...messages.map(({ body }: Untyped) => body)),
}
const project = projectHere(
  { Subject, default: handlers },
  {
    objects: { SUBJECT: 'Subject' },
    stores: {
      kv_namespaces: [{ binding: 'KV' }],
      queues: {
        producers: [{ binding: 'QUEUE', queue: 'q' }],
        consumers: [{ queue: 'q', max_batch_timeout: 60 }],
      },
    },
  },
)

async function inObject(run: typeof code): Promise<void> {
  code = run
  await project.fetch(new Request('http://test/'))
}

t.test('KV takes any value as a key, and numbers as texts', (t) =>
  inObject(async () => {
    const { KV } = env
    const bytes = Uint8Array.of(97)
    const put = KV.put(41, bytes, null)
    bytes[0] = 98
    await put
    await KV.put(42, '\ufeffb', { expirationTtl: '100.5' })
    await KV.put(new URL('http://a/'), 1)
    t.same([await KV.get(41), await KV.get('42'), await KV.get('http://a/')], ['a', '\ufeffb', '1'])
    t.same([...(await KV.get([41]))], [['41', 'a']])
    t.match(await KV.list({ prefix: 4, limit: '1.5' }), { keys: { length: 1, 0: { name: '41' } } })
    await KV.delete(41)
    t.equal((await KV.list({ limit: -1 })).keys.length, 2)
    await t.rejects(KV.get(42, 'JSON'), /Unknown response type/)
    await t.rejects(KV.put('a', 'a', { expiration: Date.now() }), /Value out of range/)
  }),
)

t.test('a queue converts types and delays', async (t) => {
  await inObject(async () => {
    await env.QUEUE.send(1, null)
    await env.QUEUE.send('a', { contentType: 'TEXT', delaySeconds: Number.NaN })
    await env.QUEUE.sendBatch([{ body: 'later', delaySeconds: undefined }], { delaySeconds: '600' })
    await t.rejects(env.QUEUE.send(Uint8Array.of(1), { contentType: 'xml' }), /Unsupported/)
  })
  await project.workers.get('cloudflare-queue', 'q').ring()
  await until('the batch is delivered', () => received.length > 0)
  t.same(received, [1, 'a'])
})

t.test('storage converts the bounds of a list, and loses no value', (t) =>
  inObject(async ({ storage }) => {
    await storage.put({ 1: 0, 10: 0, 2: 0, 3: 0 })
    const keys = async (options: object) => [...(await storage.list(options)).keys()]
    t.same(await keys({ prefix: 1, reverse: 1 }), ['10', '1'])
    t.same(await keys({ start: 2, end: 3 }), ['2'])
    await t.rejects(storage.put(new URL('http://a/'), 1), TypeError)
    storage.kv.put(new URL('http://a/'), 1)
    t.equal(storage.kv.get('http://a/'), 1)
    t.throws(() => env.SUBJECT.get('a name'), /not of type 'DurableObjectId'/)
  }),
)

t.test('a WebSocket sends a blob as bytes, and in its order', (t) =>
  inObject(async (ctx) => {
    ctx.setHibernatableWebSocketEventTimeout('5')
    t.equal(ctx.getHibernatableWebSocketEventTimeout(), 5)
    const [own, other] = new WebSocketPair()
    for (const end of [own, other]) end.accept()
    const messages: unknown[] = []
    other.binaryType = 'arraybuffer'
    other.addEventListener('message', ({ data }: Untyped) => messages.push(data))
    own.send(new Blob(['a']))
    own.send(5)
    own.close('1000')
    await once(other, 'close')
    t.same(messages, [Uint8Array.of(97).buffer, '5'])
  }),
)

t.test('fetch sends methods in capitals, and ignores what is for browsers', async (t) => {
  const { port } = await serve(t, ({ method, headers }, response) => {
    response.end(`${method} ${headers['x-price']} ${headers.authorization}`, 'latin1')
  })
  const url = `http://ann:secret@127.0.0.1:${port}`
  const headers = { 'x-price': '5€', expect: '100-continue' }
  const response = await fetch(url, { method: 'patch', mode: 'no-cors', headers })
  t.equal(await response.text(), 'PATCH 5€ undefined')
  t.equal(new Request('http://a/', null).method, 'GET')
  t.equal(new Request('http://a/', { redirect: 'MANUAL' }).redirect, 'manual')
  t.equal(new Response('', { status: 204 }).status, 204)
  t.equal(await Response.json(undefined).text(), 'undefined')
})

t.test('a signal aborts the body of a response, also after a collection of garbage', async (t) => {
  const { url } = await serve(t, (_, response) => response.write('a'))
  const controller = new AbortController()
  const text = (await fetch(url, { signal: controller.signal })).text()
  await nextTurn()
  setFlagsFromString('--expose-gc')
  runInNewContext('gc')()
  controller.abort()
  await t.rejects(text, { name: 'AbortError' })
})
