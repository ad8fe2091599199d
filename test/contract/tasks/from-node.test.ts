import { AsyncLocalStorage } from 'node:async_hooks'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { Socket } from 'node:net'
import { Readable } from 'node:stream'
import { contextOf, fromNode, type TaskContext } from 'aries'
import t from 'tap'
import { until } from '../../helpers/until.ts'

const ctx = {} as TaskContext

t.test('a handler of node:http becomes a task', async (t) => {
  const task = fromNode(async (request: IncomingMessage, response: ServerResponse) => {
    let body = ''
    for await (const piece of request) body += String(piece)
    const { method, url, headers, socket } = request
    const seen = { method, url, host: headers.host, from: socket.remoteAddress, body }
    response.setHeader('set-cookie', ['a=1', 'b=2'])
    response.writeHead(201, { 'content-type': 'application/json' })
    response.write(JSON.stringify(seen).slice(0, 5))
    response.end(JSON.stringify(seen).slice(5))
  })
  const answer = await task(
    new Request('http://a.example:81/x/%C3%A9?y=1', {
      method: 'POST',
      body: 'héllo',
      headers: { 'x-forwarded-for': '192.0.2.1, 192.0.2.2' },
    }),
    ctx,
  )
  t.equal(answer.status, 201)
  t.same(answer.headers.getSetCookie(), ['a=1', 'b=2'])
  t.same(await answer.json(), {
    method: 'POST',
    url: '/x/%C3%A9?y=1',
    host: 'a.example:81',
    from: '192.0.2.2',
    body: 'héllo',
  })
})

t.test('answers without a body, streams, and clients that leave', async (t) => {
  let isClosed = false
  const task = fromNode((request, response) => {
    if (request.url === '/none') response.writeHead(204).end()
    else {
      response.write('first')
      response.on('close', () => {
        isClosed = true
      })
    }
  })
  t.equal((await task(new Request('http://a/none'), ctx)).status, 204)
  const abort = new AbortController()
  const answer = await task(new Request('http://a/', { signal: abort.signal }), ctx)
  const reader = answer.body!.getReader()
  t.equal(Buffer.from((await reader.read()).value!).toString(), 'first')
  abort.abort()
  await t.rejects(reader.read())
  await until('the handler knows', () => isClosed)
})

t.test('HEAD has the length that the app gives', async (t) => {
  const task = fromNode((_request, response) => {
    response.setHeader('content-length', 5_000)
    response.end()
  })
  const answer = await task(new Request('http://a/', { method: 'HEAD' }), ctx)
  t.equal(answer.headers.get('content-length'), '5000')
  t.equal(answer.body, null)
})

t.test('an app keeps its asynchronous context while its client reads slowly', async (t) => {
  const user = new AsyncLocalStorage<string>()
  const seen = new Set<string | undefined>()
  const pieces = Array.from({ length: 40 }, () => Buffer.alloc(50_000))
  const finished = Promise.withResolvers<void>()
  const task = fromNode((_request, response) =>
    user.run('ann', () => {
      response.on('drain', () => seen.add(user.getStore()))
      response.on('finish', () => {
        seen.add(user.getStore())
        finished.resolve()
      })
      Readable.from(pieces).pipe(response)
    }),
  )
  const answer = await task(new Request('http://a/'), ctx)
  await until('the app waits for its client', () => pieces.length > 0)
  t.equal((await user.run('reader', () => answer.arrayBuffer())).byteLength, 2_000_000)
  await finished.promise
  t.same([...seen], ['ann'])
})

t.test('an app sets up its socket as on a server of its own', async (t) => {
  const task = fromNode((request, response) => {
    const { socket } = request
    request.setTimeout(0)
    response.setTimeout(0)
    socket.setTimeout(0).setNoDelay(true).setKeepAlive(true).ref().unref()
    response.writeEarlyHints({ link: '</style.css>; rel=preload' })
    const { remoteFamily, readyState } = socket
    const isSecure = (socket as { encrypted?: boolean }).encrypted
    const isSocket = socket instanceof Socket && response.socket === socket
    const address = socket.address()
    response.end(JSON.stringify({ remoteFamily, readyState, isSecure, isSocket, address }))
  })
  const headers = { 'x-forwarded-for': '2001:db8::1' }
  const answer = await task(new Request('https://a/', { headers }), ctx)
  t.same(await answer.json(), {
    remoteFamily: 'IPv6',
    readyState: 'open',
    isSecure: true,
    isSocket: true,
    address: {},
  })
})

t.test('a silent client runs into the time limit of the app', async (t) => {
  const task = fromNode((_request, response) => {
    response.setTimeout(10, () => response.writeHead(503).end())
  })
  const isAlive = setInterval(() => undefined, 1_000)
  t.equal((await task(new Request('http://a/'), ctx)).status, 503)
  clearInterval(isAlive)
})

t.test('passes on bodies of all methods, and aborts interrupted ones', async (t) => {
  const ends: string[] = []
  let began = false
  const task = fromNode((request, response) => {
    request.on('aborted', () => ends.push('aborted')).on('error', () => ends.push('error'))
    request.once('data', () => {
      began = request.method === 'POST'
    })
    if (request.method === 'DELETE') request.pipe(response)
  })
  const body = Readable.toWeb(Readable.from([Buffer.from('a'), Buffer.from('b')]))
  const streamed = { method: 'DELETE', body: body as ReadableStream, duplex: 'half' as const }
  t.equal(await (await task(new Request('http://a/', streamed), ctx)).text(), 'ab')
  const cut = Readable.toWeb(
    Readable.from(
      (async function* () {
        yield Buffer.from('a')
        await until('the app reads', () => began)
        throw new Error('cut')
      })(),
    ),
  ) as ReadableStream
  const broken = { method: 'POST', body: cut, duplex: 'half' as const }
  await t.rejects(async () => task(new Request('http://a/', broken), ctx), { message: 'cut' })
  await until('the app knows', () => ends.length === 2)
  t.same(ends, ['aborted', 'error'])
})

t.test('reads a body that the author has replaced', async (t) => {
  const task = fromNode((request, response) => void request.pipe(response))
  const bare = new Request('http://a/', { headers: { 'content-length': '3' } })
  t.equal(await (await task(bare, ctx)).text(), '')
  for (const other of ['b', 'longer']) {
    const changed = new Request(bare, { method: 'POST', body: other })
    t.equal(await (await task(changed, ctx)).text(), other)
  }
})

t.test('an app that closes its connection breaks the answer off', async (t) => {
  const task = fromNode((request, response) => {
    if (request.url === '/early') request.socket.destroy()
    else response.write('first', () => response.destroy())
  })
  await t.rejects(async () => task(new Request('http://a/early'), ctx), { code: 'ECONNRESET' })
  const answer = await task(new Request('http://a/'), ctx)
  await t.rejects(answer.text())
})

t.test('a handler finds the context of its task', async (t) => {
  let found: TaskContext | undefined
  const task = fromNode((request, response) => {
    found = contextOf(request)
    response.end()
  })
  await task(new Request('http://a/'), ctx)
  t.equal(found, ctx)
  t.throws(() => contextOf({ socket: new Socket() }), { message: /does not belong to a task/ })
})

t.test('the socket of a handler counts sent bytes', async (t) => {
  const task = fromNode((request, response) => {
    t.equal(request.socket.bytesWritten, 0)
    response.write('x'.repeat(1_000), () => response.end(String(request.socket.bytesWritten)))
  })
  const text = await (await task(new Request('http://a.example/'), ctx)).text()
  t.ok(Number(text.slice(1_000)) > 1_000, text.slice(1_000))
})
