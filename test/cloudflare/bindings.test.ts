import { readFileSync } from 'node:fs'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { createServer as createTcpServer, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { setDefaultCACertificates, TLSSocket } from 'node:tls'
import t, { type Test } from 'tap'
import { Ai } from '../../src/cloudflare/ai.ts'
import { Hyperdrive } from '../../src/cloudflare/hyperdrive.ts'
import { connect } from '../../src/cloudflare/modules/sockets.ts'
import type { RateLimit } from '../../src/cloudflare/stores/limit.ts'
import { freePorts } from '../helpers/ports.ts'
import { listen, serve } from '../helpers/servers.ts'
import { pair, tlsFile } from '../helpers/tls.ts'
import { projectHere } from './here.ts'

type Answer = (response: ServerResponse, body: string) => void

interface Asked {
  readonly url: string | undefined
  readonly headers: IncomingMessage['headers']
  readonly body: string
}

const asked: Asked[] = []
let answer: Answer
const server = await serve(t, async (request, response) => {
  const { url, headers } = request
  const body = await text(request)
  asked.push({ url, headers, body })
  answer(response, body)
})
const url = `${server.url}/accounts/me/ai`
const ai = new Ai({ url, token: 'secret' })

function json(value: unknown, status = 200): Answer {
  return (response) => {
    response.writeHead(status, { 'content-type': 'application/json', 'cf-ai-req-id': 'r1' })
    response.end(JSON.stringify(value))
  }
}

t.test('passes inputs to a model, and returns its result', async (t) => {
  answer = json({ result: { response: 'Hi' }, success: true, errors: [], messages: [] })
  const inputs = { messages: [{ role: 'user', content: 'Hello' }] }
  t.same(await ai.run('@cf/meta/llama-3.1-8b-instruct', inputs), { response: 'Hi' })
  t.match(asked.at(-1), {
    url: '/accounts/me/ai/run/@cf/meta/llama-3.1-8b-instruct',
    headers: { authorization: 'Bearer secret', 'content-type': 'application/json' },
    body: JSON.stringify(inputs),
  })
  t.equal(ai.lastRequestId, 'r1')
  const raw = (await ai.run('@cf/a/b', inputs, { returnRawResponse: true })) as Response
  t.same(await raw.json(), { response: 'Hi' })
})

t.test("sends the name of other providers' models in the body", async (t) => {
  answer = json({ result: { id: 1 }, success: true })
  const gateway = { id: 'own', skipCache: true, metadata: { user: 5 } }
  t.same(await ai.run('openai/gpt-4.1', { input: 'a' }, { gateway }), { id: 1 })
  t.match(asked.at(-1), {
    url: '/accounts/me/ai/run',
    headers: {
      'cf-aig-gateway-id': 'own',
      'cf-aig-skip-cache': 'true',
      'cf-aig-metadata': '{"user":5}',
    },
    body: '{"model":"openai/gpt-4.1","input":{"input":"a"}}',
  })
})

t.test('events arrive while the model still writes', async (t) => {
  const more = Promise.withResolvers<void>()
  answer = async (response) => {
    response.writeHead(200, { 'content-type': 'text/event-stream' })
    response.write('data: {"response":"a"}\n\n')
    await more.promise
    response.end('data: [DONE]\n\n')
  }
  const events = (await ai.run('@cf/a/b', { stream: true })) as ReadableStream<Uint8Array>
  const reader = (events as ReadableStream).pipeThrough(new TextDecoderStream()).getReader()
  t.match(await reader.read(), { value: /"a"/ })
  more.resolve()
  t.match(await reader.read(), { value: /DONE/ })
})

t.test('sound is sent as it is, with the other inputs beside it', async (t) => {
  answer = json({ result: { text: 'hello' } })
  const audio = { body: new Blob(['sound']).stream(), contentType: 'audio/mpeg' }
  t.same(await ai.run('@cf/deepgram/nova-3', { audio, detect_language: true }), { text: 'hello' })
  t.match(asked.at(-1), {
    url: '/accounts/me/ai/run/@cf/deepgram/nova-3?detect_language=true',
    headers: { 'content-type': 'audio/mpeg' },
    body: 'sound',
  })
})

t.test('converts documents to Markdown', async (t) => {
  const [first, second] = ['a.pdf', 'b.html'].map((name) => ({
    name,
    blob: new Blob([`<${name}>`]),
  }))
  answer = json({ result: [{ name: 'a.pdf', data: '# A' }], success: true })
  t.same(await ai.toMarkdown(first!), { name: 'a.pdf', data: '# A' })
  t.match(asked.at(-1), {
    url: '/accounts/me/ai/tomarkdown',
    body: /name="files"; filename="a\.pdf"/,
  })
  t.same(await ai.toMarkdown([first!, second!]), [{ name: 'a.pdf', data: '# A' }])
  t.match(asked.at(-1)!.body, /<b\.html>/)
})

t.test('errors have the message of the service', async (t) => {
  answer = json({ success: false, errors: [{ code: 5007, message: 'No such model' }] }, 400)
  await t.rejects(ai.run('@cf/a/b', {}), {
    name: 'InferenceUpstreamError',
    message: '5007: No such model',
  })
  answer = (response) => response.writeHead(502).end('bad gateway')
  await t.rejects(ai.run('@cf/a/b', {}), { message: 'bad gateway' })
  const { length } = asked
  await t.rejects(ai.run('@cf/../../../secrets', {}), /no model can have the name/)
  t.equal(asked.length, length)
  t.throws(() => Reflect.get(ai, 'models')(), /env\.AI\.models is not supported/)
})

const simple = { limit: 2, period: 60 }

t.test('a limit allows so many of each key in a period', async (t) => {
  const { fetch } = projectHere(
    {
      default: {
        async fetch(request: Request, { LIMIT }: { readonly LIMIT: RateLimit }) {
          return Response.json(await LIMIT.limit({ key: request.headers.get('x-key') ?? '' }))
        },
      },
    },
    { stores: { ratelimits: [{ name: 'LIMIT', namespace_id: '1', simple }] } },
  )
  const { now } = Date
  let nowMs = now()
  Date.now = () => nowMs
  t.teardown(() => {
    Date.now = now
  })
  const ask = async (key: string): Promise<boolean> => {
    const answer = await fetch(new Request('http://a/', { headers: { 'x-key': key } }))
    return ((await answer.json()) as { readonly success: boolean }).success
  }
  const long = 'a'.repeat(1_000)
  for (const key of ['ann', long]) {
    t.same([await ask(key), await ask(key), await ask(key)], [true, true, false])
  }
  t.equal(await ask('bob'), true)
  nowMs += 60_000
  t.equal(await ask('ann'), true)
})

async function serveTcp(t: Test, accept: (socket: Socket) => void): Promise<number> {
  return (await listen(t, createTcpServer({ allowHalfOpen: true }, accept))).port
}

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)

async function textOf(stream: ReadableStream<Uint8Array>): Promise<string> {
  return new Response(stream as unknown as ReadableStream).text()
}

t.test('both directions are streams that end', async (t) => {
  const port = await serveTcp(t, (socket) => void socket.pipe(socket))
  const socket = connect(`127.0.0.1:${port}`, { allowHalfOpen: true })
  t.match(await socket.opened, { remoteAddress: '127.0.0.1' })
  const writer = socket.writable.getWriter()
  await writer.write(bytes('a'.repeat(300_000)))
  await writer.write(bytes('b'))
  await writer.close()
  t.equal((await textOf(socket.readable)).length, 300_001)
  await socket.closed
})

t.test('a closed port fails the socket, and a closed socket ends its reader', async (t) => {
  const port = await serveTcp(t, () => undefined)
  const socket = connect({ hostname: '127.0.0.1', port })
  const read = socket.readable.getReader().read()
  await socket.opened
  await socket.close()
  t.match(await read, { done: true })
  const [closed = 0] = await freePorts(1)
  await t.rejects(connect({ hostname: '127.0.0.1', port: closed }).opened, /ECONNREFUSED/)
  t.throws(() => connect('nowhere'), /host:port/)
})

t.test('a connection can switch to TLS, as for PostgreSQL', async (t) => {
  setDefaultCACertificates([readFileSync(tlsFile('ca.pem'), 'utf8')])
  const port = await serveTcp(t, (plain) => {
    plain.once('data', () => {
      plain.write('S')
      const secure = new TLSSocket(plain, { isServer: true, ...pair('next') })
      secure.on('data', (data) => void secure.end(`secure ${data}`))
    })
  })
  const plain = connect({ hostname: 'localhost', port }, { secureTransport: 'starttls' })
  const writer = plain.writable.getWriter()
  const reader = plain.readable.getReader()
  await writer.write(bytes('TLS?'))
  t.same((await reader.read()).value, bytes('S'))
  writer.releaseLock()
  reader.releaseLock()
  const secure = plain.startTls()
  await secure.writable.getWriter().write(bytes('hello'))
  t.equal(await textOf(secure.readable), 'secure hello')
  t.throws(() => plain.startTls(), TypeError)
})

t.test('Hyperdrive has the parts of the URL', async (t) => {
  const url = 'postgres://me:a%40b@[::1]/my%20shop?sslmode=disable'
  const parts = { user: 'me', password: 'a@b', host: '::1', port: 5432, database: 'my shop' }
  t.match(new Hyperdrive(url), { connectionString: url, ...parts })
  t.equal(new Hyperdrive('mysql://a').port, 3306)
})
