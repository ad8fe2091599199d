/** Calls of gRPC and gRPC-Web through the front, its own answers to them, and their deadlines. */

import { once } from 'node:events'
import type { ServerHttp2Stream } from 'node:http2'
import { buffer } from 'node:stream/consumers'
import t from 'tap'
import { sharedFront } from '../../../helpers/front.ts'
import { askHttp2, serveHttp2, session } from '../../../helpers/http2.ts'
import { OK, rawOrigin } from '../../../helpers/raw-socket.ts'
import { until } from '../../../helpers/until.ts'
import { frontOf, frontTo, logged } from '../forwarding.ts'

function message(text: string, kind = 0): Buffer {
  const head = Buffer.alloc(5)
  head[0] = kind
  head.writeUInt32BE(text.length, 1)
  return Buffer.concat([head, Buffer.from(text)])
}

t.test('gRPC-Web of browsers reaches a server of gRPC', async (t) => {
  const server = await serveHttp2(
    t,
    async (stream, { ':path': path, te, 'content-type': type }) => {
      t.equal(te, 'trailers')
      const head = { 'content-type': String(type) }
      if (path === '/crash') {
        stream.on('end', () => stream.session?.destroy()).resume()
        return
      }
      if (path === '/none') {
        stream.respond({ ...head, 'grpc-status': '5', 'grpc-message': 'gone' }, { endStream: true })
        return
      }
      const body = await buffer(stream)
      stream.respond(head, { waitForTrailers: true })
      stream.on('wantTrailers', () =>
        stream.sendTrailers({ 'grpc-status': '0', 'Grpc-Message': `${type}` }),
      )
      stream.write(message(`got ${body.toString('latin1', 5)}`))
      stream.end(message('more'))
    },
  )

  const front = await sharedFront({
    routes: [
      { path: '/down', upstreams: ['h2c://127.0.0.1:1'], grpcWeb: true },
      { path: '/closed', upstreams: ['h2c://127.0.0.1:1'], grpcWeb: true, deny: ['127.0.0.1'] },
      { path: '/*', upstreams: [server.url], grpcWeb: true },
    ],
  })
  const ask = async (type: string, body: string | Buffer, path = '/a.B/C', accept = '*/*') => {
    const headers = { 'content-type': type, 'x-grpc-web': '1', accept }
    const { status, headers: got, bytes } = await front.ask(path, { headers, body })
    return { status, type: got['content-type'], headers: got, text: bytes.toString('latin1') }
  }
  const answerTo = (type: string): string =>
    Buffer.concat([
      message('got ann'),
      message('more'),
      message(`grpc-status: 0\r\ngrpc-message: ${type}\r\n`, 0x80),
    ]).toString('latin1')

  const plain = await ask('application/grpc-web+proto', message('ann'))
  t.equal(plain.type, 'application/grpc-web+proto')
  t.equal(plain.text, answerTo('application/grpc+proto'))

  const sent = message('ann')
  const whole = sent.toString('base64')
  const parts = sent.toString('base64', 0, 5) + sent.toString('base64', 5)
  for (const body of [whole, parts]) {
    const { type, text } = await ask('application/grpc-web-text', body)
    t.equal(type, 'application/grpc-web-text')
    const bytes = (text.match(/[^=]+=*/g) ?? []).map((part) => Buffer.from(part, 'base64'))
    t.equal(Buffer.concat(bytes).toString('latin1'), answerTo('application/grpc'))
  }

  const none = await ask('application/grpc-web', message(''), '/none')
  t.match(none, { type: 'application/grpc-web', text: '', headers: { 'grpc-status': '5' } })

  const [BINARY, TEXT] = ['application/grpc-web', 'application/grpc-web-text']
  for (const [kind, accept, wanted] of [
    [BINARY, TEXT, TEXT],
    [BINARY, `text/html, ${TEXT}+proto;q=0.5`, TEXT],
    [BINARY, `${TEXT};q=0`, BINARY],
    [BINARY, `${TEXT}, ${BINARY}`, BINARY],
    [TEXT, BINARY, BINARY],
  ] as const) {
    const body = kind === TEXT ? whole : sent
    const { type, text } = await ask(kind, body, '/a.B/C', accept)
    const start = wanted === TEXT ? sent.toString('base64', 0, 3) : answerTo('application/grpc')
    t.same([type, text.startsWith(start)], [wanted, true], `${kind} that accepts ${accept}`)
    t.equal((await ask(kind, body, '/closed', accept)).type, wanted, 'also for an error')
  }
  for (const [path, code] of Object.entries({ '/down': '14', '/closed': '7', '/crash': '2' })) {
    const headers = { 'grpc-status': code, 'grpc-message': /\w/, 'content-length': '0' }
    t.match(await ask(BINARY, sent, path), { status: 200, headers }, `${path} over HTTP/1.1`)
  }

  const client = session(t, front.port)
  const web = { ':method': 'POST', 'content-type': 'application/grpc-web+proto' }
  const second = await askHttp2(client, { ...web, ':path': '/a.B/C' }, String(message('ann')))
  t.equal(Buffer.from(second.body).subarray(0, 12).toString(), String(message('got ann')))
  t.match(second.body, 'grpc-status: 0\r\n')
  t.match((await askHttp2(client, { ...web, ':path': '/down' }, 'x')).headers, {
    'content-type': 'application/grpc-web+proto',
    'grpc-status': '14',
  })
  const grpc = { ...web, 'content-type': 'application/grpc', te: 'trailers', ':path': '/a.B/C' }
  const own = await askHttp2(client, grpc, String(message('ann')))
  t.match(own.trailers, { 'grpc-status': '0' }, 'gRPC itself is passed on')
})

const GRPC = { ':method': 'POST', 'content-type': 'application/grpc+proto', te: 'trailers' }

t.test(
  'an error of the front is a head with a status of gRPC, a fixed response is not',
  async (t) => {
    const silent = await serveHttp2(t, (stream) => stream.resume())
    const broken = await serveHttp2(t, (stream) => stream.resume().on('end', () => stream.close(2)))
    const front = await frontOf([
      { path: '/down', upstreams: ['h2c://127.0.0.1:1'] },
      { path: '/silent', upstreams: [silent.url] },
      { path: '/broken', upstreams: [broken.url] },
      {
        path: '/fixed',
        respond: { status: 403, body: 'no' },
        rateLimits: [{ requests: 1, windowMs: 3_600_000 }],
      },
    ])
    const client = session(t, front.port)
    const call = (path: string, more = {}) =>
      askHttp2(client, { ...GRPC, ':path': path, ...more }, 'x')
    t.match(await call('/fixed'), { status: 403, body: 'no' })
    for (const [path, timeout, status, why] of [
      ['/down', 'S', '14', /cannot be reached/],
      ['/silent', '60m', '4', /within its grpc-timeout \(60 ms\)/],
      ['/silent', '50000u', '4', /\(50 ms\)/],
      ['/silent', '40000000n', '4', /\(40 ms\)/],
      ['/broken', '1H', '2', /may have been applied/],
      ['/fixed', '2M', '8', /requests/],
      ['/100%25', '-1S', '12', /100%2525/],
      ['/..', '60S', '3', /segment/],
    ] as const) {
      const headers = {
        'content-type': 'application/grpc',
        'grpc-status': status,
        'grpc-message': why,
      }
      t.match(
        await call(path, { 'grpc-timeout': timeout }),
        { status: 200, body: /^$/, headers },
        path,
      )
    }
    t.match(await call('/fixed'), { headers: { 'retry-after': /\d/ } })
    t.match(await logged(front, { url: 'h2c://127.0.0.1:1' }), [{ status: 502 }], 'as over HTTP')
    t.match(await call('/down', { 'content-type': 'text/plain' }), { status: 502 })
  },
)

t.test('streams of Connect and gRPC-Web have the time limits of gRPC', async (t) => {
  const late = await rawOrigin(t)
  const { port, ask } = await frontTo(late, { responseTimeoutMs: 100, bodyIdleTimeoutMs: 100 })
  const client = session(t, port)
  const streaming = async (type: string): Promise<unknown> => {
    const stream = client.request({ ':method': 'POST', 'content-type': type })
    // More may follow.
    stream
      .on('error', () => {})
      .resume()
      .write('x')
    return (await once(stream, 'response'))[0][':status']
  }
  const whole = async (type: string) =>
    (await ask('/', { headers: { 'content-type': type }, body: 'x' })).status
  const streams = [
    streaming('application/connect+json'),
    whole('application/grpc-web+proto'),
    whole('application/connect+proto'),
  ]
  await until('they are there', () => late.requests() === 3)
  for (const _ of [1, 2])
    t.same([await streaming('application/json'), await whole('application/proto')], [408, 504])
  for (const connection of late.connections.slice(0, 3)) connection.write(OK)
  t.same(await Promise.all(streams), [200, 200, 200])
})

t.test(
  'passes on messages both ways at any time, trailers, errors and cancellations',
  async (t) => {
    const calls: ServerHttp2Stream[] = []
    const target = await serveHttp2(t, (stream, headers) => {
      t.match(headers, {
        te: 'trailers',
        'grpc-timeout': '5M',
        'content-type': GRPC['content-type'],
      })
      calls.push(stream)
      if (headers[':path'] === '/none')
        return stream.respond({ 'grpc-status': '5' }, { endStream: true })
      stream.respond({ 'content-type': 'application/grpc' }, { waitForTrailers: true })
      stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0', 'x-more': 'y' }))
      return stream.pipe(stream, { end: headers[':path'] === '/talk' })
    })
    const client = session(t, (await frontTo(target)).port)
    const call = (path: string) => client.request({ ...GRPC, ':path': path, 'grpc-timeout': '5M' })
    const [talk, cancelled] = [call('/talk'), call('/endless')]
    for (const stream of [talk, cancelled, talk]) {
      stream.write(message('one'))
      t.same(await once(stream, 'data'), [message('one')])
    }
    const [[trailers]] = await Promise.all([once(talk.end(), 'trailers'), once(talk, 'close')])
    t.match([trailers, talk.rstCode], [{ 'grpc-status': '0', 'x-more': 'y' }, 0])
    cancelled.close(8)
    await until('the target hears it', () => calls[1]!.rstCode === 8)
    const [headers, flags] = await once(call('/none').end(message('x')), 'response')
    t.same([headers['grpc-status'], flags & 1], ['5', 1], 'with END_STREAM')
    t.equal(target.sessions.length, 1, 'the connection stays')
  },
)
