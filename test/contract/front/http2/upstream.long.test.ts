/** Upstreams that speak HTTP/2. */

import { once } from 'node:events'
import { constants, type ServerHttp2Stream, sensitiveHeaders } from 'node:http2'
import { buffer } from 'node:stream/consumers'
import t from 'tap'
import { askHttp2, serveHttp2, session } from '../../../helpers/http2.ts'
import { askRaw, rawOrigin } from '../../../helpers/raw-socket.ts'
import { CLOSED_URL } from '../../../helpers/servers.ts'
import { frontOf, frontTo, frontToEach, get, post } from '../forwarding.ts'

const CHUNKED = 'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n'

t.test('requests of both versions share one connection, and none of its headers', async (t) => {
  const target = await serveHttp2(t, async (stream, headers) => {
    stream.respond({ 'set-cookie': ['a=1', 'b=2'] })
    stream.end(JSON.stringify({ ...headers, body: String(await buffer(stream)) }))
  })
  const { port, ask } = await frontTo(target)
  const plain = await ask('/a?b', { headers: { host: 'shop', cookie: 'x=1' }, body: 'abc' })
  t.match(plain, {
    status: 200,
    headers: { 'set-cookie': ['a=1', 'b=2'], 'transfer-encoding': 'chunked' },
  })
  t.has(JSON.parse(plain.text), {
    ':method': 'POST',
    ':path': '/a?b',
    ':authority': 'shop',
    cookie: 'x=1',
    body: 'abc',
  })
  const paths = Array.from({ length: 10 }, (_, i) => `/${i}`)
  const pathOf = async (path: string) =>
    JSON.parse((await askHttp2(session(t, port), { ':path': path })).body)[':path']
  t.same(await Promise.all(paths.map(pathOf)), paths)
  for (const lines of [
    'Upgrade: h2c\r\nHTTP2-Settings: AAMAAABk',
    'Upgrade: h2c\r\nHTTP2-Settings: AAMAAABk\r\nConnection: Upgrade',
    'Proxy-Connection: keep-alive\r\nKeep-Alive: timeout=5\r\nTE: gzip',
  ]) {
    const answer = await askRaw(t, port, get('/', lines, 'Connection: close'))
    t.match(answer, /^HTTP\/1\.1 200 OK/, lines)
    t.notMatch(answer, /settings|upgrade|keep-alive|"te"/, lines)
  }
  t.equal(target.sessions.length, 1)
})

t.test('a header that must never be indexed keeps that mark in both directions', async (t) => {
  const markedIn = (headers: object): unknown => Reflect.get(headers, sensitiveHeaders)
  const target = await serveHttp2(t, (stream, headers) => {
    stream.respond({ 'x-ticket': 'a', 'x-plain': 'b', [sensitiveHeaders]: ['x-ticket'] })
    stream.end(String(markedIn(headers)))
  })
  const { port } = await frontTo(target)
  const own = { 'x-token': 'c', 'x-plain': 'd', [sensitiveHeaders]: ['x-token'] }
  const stream = session(t, port).request({ ':path': '/', ...own })
  const [headers] = await once(stream, 'response')
  t.strictSame(markedIn(headers), ['x-ticket'])
  t.equal(String(await buffer(stream)), 'x-token')
})

t.test('opens no more streams than the target allows', async (t) => {
  let now = 0
  let most = 0
  const answer = (stream: ServerHttp2Stream): void => {
    most = Math.max(most, ++now)
    setTimeout(() => stream.end(`${--now}`), 20)
  }
  const { url, sessions } = await serveHttp2(t, answer, { settings: { maxConcurrentStreams: 2 } })
  const queue = { timeoutMs: 600_000 }
  const { ask } = await frontOf([{ path: '/', upstreams: [{ url, connectionsMax: 2 }], queue }])
  t.match(
    await Promise.all(Array.from({ length: 12 }, () => ask('/'))),
    Array(12).fill({ status: 200 }),
  )
  t.ok(sessions.length <= 2 && most <= 4, `${most} streams on ${sessions.length} connections`)
})

t.test('slow clients and silent streams delay no others of the same target', async (t) => {
  const target = await serveHttp2(
    t,
    (stream, { ':path': path }) => path === '/' && stream.end(Buffer.alloc(1_000_000)),
  )
  const { port, ask } = await frontOf([
    { path: '/', upstreams: [target.url] },
    { path: '/silent', upstreams: [target.url], limits: { responseTimeoutMs: '300ms' } },
  ])
  const slow = session(t, port)
  for (let i = 0; i < 5; i++)
    await once(
      slow.request().on('error', () => {}),
      'response',
    )
  t.match(await ask('/silent'), { status: 504 })
  t.same([(await ask('/')).bytes.length, target.sessions.length], [1_000_000, 1])
})

t.test('repeats requests that the target has not processed, with any method', async (t) => {
  let count = 0
  const target = await serveHttp2(t, (stream) =>
    ++count === 1 ? stream.close(7) : stream.end(`call ${count}`),
  )
  const front = await frontTo(target)
  const client = session(t, front.port)
  const post = { ':method': 'POST', ':path': '/' }
  t.match(await askHttp2(client, post, 'x'), { status: 200, body: 'call 2' }, 'REFUSED_STREAM')
  // GOAWAY between two requests, again and again.
  for (let i = 0; i < 5; i++) {
    target.sessions.at(-1)!.close()
    t.match(await askHttp2(client, post, 'x'), { status: 200 })
  }
})

t.test('a target that speaks no HTTP/2, or is not there, is a 502', async (t) => {
  const old = await rawOrigin(
    t,
    ({ socket }) => socket.writable && socket.end('HTTP/1.1 400 Bad Request\r\n\r\n'),
  )
  const { ask } = await frontToEach(
    [old.url, CLOSED_URL].map((url) => ({ url: url.replace('http', 'h2c') })),
  )
  t.match([await ask('/0'), await ask('/1')], [{ status: 502 }, { status: 502 }])
})

t.test('trailers and early hints can have names like constructor and __proto__', async (t) => {
  const lines = 'constructor: a\r\n__proto__: b\r\nconstructor: c\r\n\r\n'
  const wanted = Object.entries({ constructor: 'a, c', ['__proto__']: 'b' })
  const modern = await serveHttp2(t, (stream) =>
    stream.resume().on('trailers', (all) => stream.end(JSON.stringify(Object.entries(all)))),
  )
  const plain = await rawOrigin(t, `HTTP/1.1 103 Early Hints\r\n${lines}${CHUNKED}0\r\n${lines}`)
  const { port } = await frontToEach([modern, plain])
  const head = post('/0', 'Connection: close', 'Transfer-Encoding: chunked')
  t.match(await askRaw(t, port, `${head}0\r\n${lines}`), JSON.stringify(wanted))
  const { interims, trailers } = await askHttp2(session(t, port), { ':path': '/1' })
  t.match([Object.entries(trailers), Object.entries(interims[0]!).slice(1)], [wanted, wanted])
})

/** So many header lines with values of that size. */
const section = (lines: number, bytes: number) =>
  Object.fromEntries(Array.from({ length: lines }, (_, i) => [`x-${i}`, 'v'.repeat(bytes)]))
const asText = (lines: object): string =>
  `${Object.entries(lines)
    .map((line) => `${line.join(': ')}\r\n`)
    .join('')}\r\n`
const GENEROUS = { maxHeaderListPairs: 10_000, settings: { maxHeaderListSize: 1_000_000 } }

t.test('trailers have the limits of heads in both versions', async (t) => {
  const sectionFor = (text: string) =>
    text.includes('?many') ? section(1_000, 50) : section(10, 14_000)
  const modern = await serveHttp2(t, (stream, { ':path': path }) => {
    stream.respond({}, { waitForTrailers: true })
    stream.on('wantTrailers', () => stream.sendTrailers(sectionFor(path!))).end('body')
  })
  const plain = await rawOrigin(t, (connection) => {
    connection.write(`${CHUNKED}4\r\nbody\r\n0\r\n${asText(sectionFor(connection.text))}`)
    connection.text = ''
  })
  const { port } = await frontToEach([modern, plain])
  const client = session(t, port, GENEROUS)
  for (const path of ['/0', '/1']) {
    const many = await askHttp2(client, { ':path': `${path}?many` })
    t.match(
      [many, Object.keys(many.trailers).length],
      [{ status: 200, body: 'body', code: 0 }, 1_000],
    )
    t.match(await askHttp2(client, { ':path': path }), {
      status: 200,
      code: constants.NGHTTP2_INTERNAL_ERROR,
    })
    const old = (target: string) => askRaw(t, port, get(target, 'Connection: close'))
    t.match(await old(`${path}?many`), /\r\n0\r\nx-0: v+\r\n.*\r\nx-999: v+\r\n\r\n$/s)
    t.notMatch(await old(path), '\r\n0\r\n', 'it is cut')
  }
})

t.test('large response heads pass as with HTTP/1.1, as far as clients accept them', async (t) => {
  const modern = await serveHttp2(t, (stream, { ':path': path }) => {
    stream.respond(path === '/0?lines' ? section(2_000, 1) : section(100, 1_000))
    stream.end('ok')
  })
  const plain = await rawOrigin(
    t,
    `HTTP/1.1 200 OK\r\nContent-Length: 2\r\n${asText(section(200, 1_000))}ok`,
  )
  const { port } = await frontToEach([modern, plain])
  for (const path of ['/0?lines', '/0?bytes']) {
    t.match(
      await askHttp2(session(t, port, GENEROUS), { ':path': path }),
      { status: 200, body: 'ok' },
      path,
    )
    t.match(await askRaw(t, port, get(path, 'Connection: close')), /^HTTP\/1\.1 200 .*ok/s, path)
  }
  const strict = session(t, port)
  t.match(await askHttp2(strict, { ':path': '/1' }), { status: 502, body: /head of more than/ })
  t.notOk(strict.closed)
})
