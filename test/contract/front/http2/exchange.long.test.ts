/** Requests of HTTP/2 clients to targets that speak HTTP/1. */

import { once } from 'node:events'
import { buffer } from 'node:stream/consumers'
import t from 'tap'
import { askHttp2, session } from '../../../helpers/http2.ts'
import { dialRaw, END_STREAM, pseudo, TYPE } from '../../../helpers/http2-frames.ts'
import { dial, OK, rawOrigin } from '../../../helpers/raw-socket.ts'
import { serve } from '../../../helpers/servers.ts'
import { until } from '../../../helpers/until.ts'
import { frontTo, frontToEach, logged, replying } from '../forwarding.ts'
import { POURED_BYTES, Pour, pouring } from '../pour.ts'

t.test('translates requests to HTTP/1.1, and their responses back', async (t) => {
  const hops = 'Connection: x-hop\r\nX-Hop: 1\r\nKeep-Alive: timeout=9'
  const own = 'Set-Cookie: a=1\r\nSet-Cookie: b=2\r\nX-Own: Yes\r\nContent-Length: 5'
  const origin = await rawOrigin(t, `HTTP/1.1 200 Fine\r\n${hops}\r\n${own}\r\n\r\nhello`)
  const front = await frontTo(origin)
  const client = session(t, front.port)
  const answer = await askHttp2(client, {
    ':path': '/p?q=1',
    ':authority': 'shop.example:8080',
    cookie: ['a=1', 'b=2'],
    te: 'trailers',
    'x-own': 'yes',
    'x-forwarded-for': '6.6.6.6',
    'aries-worker': 'forged',
  })
  t.match(answer, { status: 200, body: 'hello', code: 0 })
  t.same(answer.headers['set-cookie'], ['a=1', 'b=2'])
  t.match(answer.headers, { 'x-own': 'Yes', 'content-length': '5', 'aries-node': 'f1' })
  t.match(answer.headers['date'], / GMT$/)
  for (const name of ['connection', 'x-hop', 'keep-alive']) {
    t.equal(answer.headers[name], undefined, name)
  }
  const asked = origin.connections[0]!.text
  t.ok(asked.startsWith('GET /p?q=1 HTTP/1.1\r\nHost: shop.example:8080\r\n'), asked)
  for (const line of ['Cookie: a=1; b=2', 'x-own: yes', 'X-Forwarded-Proto: http']) {
    t.ok(asked.includes(`\r\n${line}\r\n`), line)
  }
  t.notMatch(asked, /^(:|te:|aries-|transfer-encoding)/im)
  t.notMatch(asked, /6\.6\.6\.6/)
  t.match(await logged(front, origin), [
    { method: 'GET', path: '/p', http: '2.0', status: 200, bytesOut: 5 },
  ])
})

t.test('handles bodies with and without a length, empty bodies and HEAD', async (t) => {
  const origin = await rawOrigin(t, (connection) => {
    const { text } = connection
    if (!text.includes('\r\n\r\n') || (/gth: 3/i.test(text) && !text.endsWith('abc'))) return
    connection.text = ''
    const body = text.startsWith('HEAD') ? '' : text
    connection.write(`HTTP/1.1 200 OK\r\nContent-Length: ${text.length}\r\n\r\n${body}`)
  })
  const front = await frontTo(origin)
  const client = session(t, front.port)
  const POST = { ':method': 'POST' }
  const open = await askHttp2(client, POST, 'abc')
  t.match(open.body, /\r\nContent-Length: 3\r\n[\s\S]*\r\n\r\nabc$/)
  const sized = await askHttp2(client, { ...POST, 'content-length': 3 }, 'abc')
  t.match(sized.body, /\r\ncontent-length: 3\r\n[\s\S]*\r\n\r\nabc$/i)
  const empty = await askHttp2(client, POST)
  t.notMatch(empty.body, /transfer-encoding/i)
  const head = await askHttp2(client, { ':method': 'HEAD', ':path': '/' })
  t.match(head, { status: 200, body: '', code: 0 })
  t.ok(Number(head.headers['content-length']) > 0)
  t.equal(origin.connections.length, 1, 'one after the other over one connection')
})

t.test('concurrent streams have a connection to the target each', async (t) => {
  const waiting: (() => void)[] = []
  const origin = await serve(t, ({ url }, res) => {
    if (waiting.push(() => res.end(url)) === 20) for (const answer of waiting) answer()
  })
  const client = session(t, (await frontTo(origin)).port)
  const paths = Array.from({ length: 20 }, (_, i) => `/${i}`)
  const bodyAt = async (path: string) => (await askHttp2(client, { ':path': path })).body
  t.same(await Promise.all(paths.map(bodyAt)), paths)
})

t.test('trailers both ways, and 103 on the way', async (t) => {
  const origin = await rawOrigin(t, (connection) => {
    const { text } = connection

    if (text.endsWith('\r\n\r\n') && !text.endsWith('0\r\nsum: 7\r\n\r\n')) {
      connection.write('HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n')
    } else if (text.endsWith('sum: 7\r\n\r\n')) {
      connection.write(
        'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\nGrade: A\r\n\r\n',
      )
    }
  })
  const front = await frontTo(origin)
  const client = session(t, front.port)
  const stream = client.request({ ':method': 'POST', ':path': '/' }, { waitForTrailers: true })
  stream.on('wantTrailers', () => stream.sendTrailers({ sum: '7', 'content-type': 'x' }))
  const seen: unknown[] = []
  stream.on('headers', (headers) => {
    seen.push(headers[':status'], headers['link'])
    stream.end('body')
  })
  stream.on('trailers', (headers) => seen.push(headers['grade']))
  stream.resume()
  await once(stream, 'close')
  t.same(seen, [103, '</a.css>', 'A'])
  t.match(origin.connections[0]!.text, /\r\n\r\n4\r\nbody\r\n0\r\nsum: 7\r\n\r\n$/)
})

t.test('streams events, and ends a response without a length', async (t) => {
  const origin = await rawOrigin(t, 'HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n1')
  const stream = session(t, (await frontTo(origin)).port).request()
  t.equal(String(await once(stream, 'data')), '1')
  origin.connections[0]!.socket.end('2')
  const [second] = await Promise.all([once(stream, 'data'), once(stream, 'close')])
  t.same([String(second), stream.rstCode], ['2', 0])
})

t.test('a response that breaks off is an error of its stream, not an end', async (t) => {
  const framings = ['Content-Length: 10\r\n\r\n123', 'Transfer-Encoding: chunked\r\n\r\n3\r\n123']
  const origin = await rawOrigin(t, ({ socket }, index) => {
    socket.write(`HTTP/1.1 200 OK\r\n${framings[index % 2]}`)
    if (index < 2) socket.end()
  })
  const client = await dialRaw(t, (await frontTo(origin)).port)
  for (const index of [0, 1, 2, 3]) {
    const stream = 2 * index + 1
    client.request(stream, pseudo())
    const pieces = () => client.of(TYPE.data, stream)
    await until('the first piece', () => pieces().length > 0)
    origin.connections[index]!.socket.end()
    t.equal(await client.code(stream), 2, 'INTERNAL_ERROR')
    t.equal(Buffer.concat(pieces().map(({ payload }) => payload)).toString(), '123')
    t.notOk(pieces().some(({ flags }) => (flags & END_STREAM) !== 0))
  }
})

t.test('a body too large is answered before it came, and its rest not wanted', async (t) => {
  const front = await replying('never', { bodyBytesMax: 100_000 })
  const client = session(t, front.port)
  const stream = client.request({ ':method': 'POST', ':path': '/', 'content-length': 1_000_000 })
  stream.write(Buffer.alloc(50_000))
  const [[headers]] = await Promise.all([once(stream.resume(), 'response'), once(stream, 'close')])
  t.same([headers[':status'], stream.rstCode], [413, 0], 'NO_ERROR: the answer counts')
  t.match(await askHttp2(client, { ':path': '/' }), { status: 200, body: 'never' })
})

t.test('a reset stream is cancelled at the target, and others continue', async (t) => {
  const origin = await rawOrigin(t)
  const front = await frontTo(origin)
  const client = session(t, front.port)
  const stream = client.request({ ':path': '/slow' })
  stream.on('error', () => {})
  await until('it is there', () => origin.requests() === 1)
  stream.close(8)
  await origin.connections[0]!.gone()
  t.match(await logged(front, origin), [{ status: 499 }])
  t.equal(client.closed, false)
})

t.test('a slow reader holds its own target back, and no other stream', async (t) => {
  const origin = await pouring(t, `HTTP/1.1 200 OK\r\nContent-Length: ${POURED_BYTES}\r\n\r\n`)
  const client = session(t, (await frontToEach([origin, await rawOrigin(t, OK)])).port)
  const slow = client.request({ ':path': '/0' })
  await once(slow, 'response')
  t.match(await askHttp2(client, { ':path': '/1' }), { body: 'ok' })
  await origin.pours[0]!.isHeldBack(t)
  t.equal((await buffer(slow)).length, POURED_BYTES)
})

t.test('a target that does not read holds its stream back, and no other', async (t) => {
  const origin = await serve(t, (request, response) => {
    if (request.url !== '/stuck') request.resume().on('end', () => response.end('ok'))
  })
  const client = session(t, (await frontTo(origin)).port)
  await until('it may send several windows', () => client.state.remoteWindowSize! > 1_000_000)
  const held = client.request({ ':method': 'POST', ':path': '/stuck' }).on('error', () => {})
  await new Pour(held).isHeldBack(t)
  const answer = await askHttp2(client, { ':method': 'POST', ':path': '/' }, 'x'.repeat(4_000_000))
  t.equal(answer.body, 'ok')
})

t.test('HTTP/1 at a port of prior knowledge, byte by byte, and no HTTP/2 at others', async (t) => {
  const front = await replying('hello')
  const plain = await dial(t, front.port)
  await plain.drip('PUT / HTTP/1.1\r\nHost: a\r\n\r\n')
  t.match(await plain.answer(), { body: 'hello' })
  t.not((await askHttp2(session(t, front.listeners[1]!.port), { ':path': '/' })).status, 200)
})
