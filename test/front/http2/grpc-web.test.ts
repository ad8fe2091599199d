import { once } from 'node:events'
import { createServer } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import t from 'tap'
import { request } from 'undici'
import { startFront } from '../start.ts'
import { StubMembership, testConfig } from '../stubs.ts'
import { ask as askHttp2, session } from './harness.ts'

function frame(text: string, kind = 0): Buffer {
  const head = Buffer.alloc(5)
  head[0] = kind
  head.writeUInt32BE(text.length, 1)
  return Buffer.concat([head, Buffer.from(text)])
}

t.test('gRPC-Web of browsers reaches a server of gRPC', async (t) => {
  const server = createServer()
  server.on('session', (one) => t.teardown(() => one.destroy()))
  server.on('stream', async (stream, { ':path': path, te, 'content-type': type }) => {
    t.equal(te, 'trailers')
    const head = { 'content-type': String(type) }
    if (path === '/crash') {
      stream
        .on('error', () => {})
        .on('end', () => stream.session?.destroy())
        .resume()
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
    stream.write(frame(`got ${body.toString('latin1', 5)}`))
    stream.end(frame('more'))
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => server.close())
  const { port: upstream } = server.address() as AddressInfo
  const config = testConfig({
    listeners: [{ http: '127.0.0.1:0', http2: true }],
    routes: [
      { path: '/down', upstreams: ['h2c://127.0.0.1:1'], grpcWeb: true },
      { path: '/closed', upstreams: ['h2c://127.0.0.1:1'], grpcWeb: true, deny: ['127.0.0.1'] },
      { path: '/*', upstreams: [`h2c://127.0.0.1:${upstream}`], grpcWeb: true },
    ],
  })
  const { port, url } = await startFront(t, new StubMembership(), config)
  const ask = async (type: string, body: string | Buffer, path = '/a.B/C', accept = '*/*') => {
    const headers = { 'content-type': type, 'x-grpc-web': '1', accept }
    const answer = await request(url + path, { method: 'POST', headers, body })
    const text = Buffer.from(await answer.body.arrayBuffer()).toString('latin1')
    const { statusCode: status, headers: got } = answer
    return { status, type: got['content-type'], headers: got, text }
  }
  const answerTo = (type: string): string =>
    Buffer.concat([
      frame('got ann'),
      frame('more'),
      frame(`grpc-status: 0\r\ngrpc-message: ${type}\r\n`, 0x80),
    ]).toString('latin1')

  const plain = await ask('application/grpc-web+proto', frame('ann'))
  t.equal(plain.type, 'application/grpc-web+proto')
  t.equal(plain.text, answerTo('application/grpc+proto'))

  const message = frame('ann')
  const whole = message.toString('base64')
  const parts = message.toString('base64', 0, 5) + message.toString('base64', 5)
  for (const body of [whole, parts]) {
    const { type, text } = await ask('application/grpc-web-text', body)
    t.equal(type, 'application/grpc-web-text')
    const bytes = (text.match(/[^=]+=*/g) ?? []).map((part) => Buffer.from(part, 'base64'))
    t.equal(Buffer.concat(bytes).toString('latin1'), answerTo('application/grpc'))
  }

  const none = await ask('application/grpc-web', frame(''), '/none')
  t.match(none, { type: 'application/grpc-web', text: '', headers: { 'grpc-status': '5' } })

  const [BINARY, TEXT] = ['application/grpc-web', 'application/grpc-web-text']
  for (const [sent, accept, wanted] of [
    [BINARY, TEXT, TEXT],
    [BINARY, `text/html, ${TEXT}+proto;q=0.5`, TEXT],
    [BINARY, `${TEXT};q=0`, BINARY],
    [BINARY, `${TEXT}, ${BINARY}`, BINARY],
    [TEXT, BINARY, BINARY],
  ] as const) {
    const body = sent === TEXT ? whole : message
    const { type, text } = await ask(sent, body, '/a.B/C', accept)
    const start = wanted === TEXT ? message.toString('base64', 0, 3) : answerTo('application/grpc')
    t.same([type, text.startsWith(start)], [wanted, true], `${sent} that accepts ${accept}`)
    t.equal((await ask(sent, body, '/closed', accept)).type, wanted, 'also for an error')
  }
  for (const [path, code] of Object.entries({ '/down': '14', '/closed': '7', '/crash': '2' })) {
    const headers = { 'grpc-status': code, 'grpc-message': /\w/, 'content-length': '0' }
    t.match(await ask(BINARY, message, path), { status: 200, headers }, `${path} over HTTP/1.1`)
  }

  const client = session(t, port)
  const web = { ':method': 'POST', 'content-type': 'application/grpc-web+proto' }
  const second = await askHttp2(client, { ...web, ':path': '/a.B/C' }, String(frame('ann')))
  t.equal(Buffer.from(second.body).subarray(0, 12).toString(), String(frame('got ann')))
  t.match(second.body, 'grpc-status: 0\r\n')
  t.match((await askHttp2(client, { ...web, ':path': '/down' }, 'x')).headers, {
    'content-type': 'application/grpc-web+proto',
    'grpc-status': '14',
  })
  const grpc = { ...web, 'content-type': 'application/grpc', te: 'trailers', ':path': '/a.B/C' }
  const own = await askHttp2(client, grpc, String(frame('ann')))
  t.match(own.trailers, { 'grpc-status': '0' }, 'gRPC itself is passed on')
})
