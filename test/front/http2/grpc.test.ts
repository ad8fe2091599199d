/** The front's own answers to clients of gRPC, and the deadlines that they set. */
import { once } from 'node:events'
import { createServer, type ServerHttp2Stream } from 'node:http2'
import { type AddressInfo, connect } from 'node:net'
import t, { type Test } from 'tap'
import { AriesError } from '../../../src/base/errors.ts'
import { grpcHeaders, grpcTimeoutMs } from '../../../src/front/plan/grpc.ts'
import { replyError } from '../../../src/front/plan/reply.ts'
import type { Target } from '../../../src/front/plan/request.ts'
import { ask as askPlain, CLOSED_PORT, rawOrigin, targetAt } from '../forward/harness.ts'
import { ask, session, startH2, startH2To } from './harness.ts'

const GRPC = {
  ':method': 'POST',
  ':path': '/pkg.Service/Call',
  'content-type': 'application/grpc+proto',
  te: 'trailers',
}

function h2c(port: number): Target {
  const http2 = () => connect({ host: '127.0.0.1', port, noDelay: true })
  return { ...targetAt(port), http2 }
}

async function origin(t: Test, handle: (stream: ServerHttp2Stream) => void): Promise<number> {
  const server = createServer()
  server.on('session', (one) => {
    one.on('error', () => {})
    t.teardown(() => one.destroy())
  })
  server.on('stream', (stream) => {
    stream.on('error', () => {})
    handle(stream)
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => server.close())
  return (server.address() as AddressInfo).port
}

t.test('an error of the front is a head with a status of gRPC', async (t) => {
  const front = await startH2To(t, h2c(CLOSED_PORT))
  const client = session(t, front.h2)
  const answer = await ask(client, GRPC, 'x')
  t.equal(answer.status, 200)
  t.equal(answer.body, '')
  t.match(answer.headers, {
    'content-type': 'application/grpc',
    'grpc-status': '14',
    'grpc-message': /cannot be reached/,
  })
  t.equal(front.records[0]!.status, 502, 'what it would be over HTTP')
  const plain = await ask(client, { ...GRPC, 'content-type': 'text/plain' }, 'x')
  t.match([plain.status, plain.headers['grpc-status']], [502, undefined])
})

t.test('a refusal of the planner is a gRPC status, a plain reply is not', async (t) => {
  const front = await startH2(t, ({ path }) =>
    path === '/plain'
      ? { kind: 'reply', status: 403, headers: [], body: 'no' }
      : replyError(new AriesError('ARIES_E_RATE_LIMITED', 'zu schnell: 100 % mehr, ü'), [
          ['retry-after', '7'],
        ]),
  )
  const client = session(t, front.h2)
  t.match((await ask(client, GRPC, 'x')).headers, {
    ':status': 200,
    'grpc-status': '8',
    'grpc-message': 'zu schnell: 100 %25 mehr, %C3%BC',
    'retry-after': '7',
  })
  t.match(await ask(client, { ...GRPC, ':path': '/plain' }, 'x'), { status: 403, body: 'no' })
})

t.test('reports an exceeded deadline, and an unknown outcome', async (t) => {
  let isBroken = false
  const port = await origin(t, (stream) => {
    stream.resume()
    if (isBroken) stream.on('end', () => stream.close(2))
  })
  const front = await startH2To(t, h2c(port))
  const client = session(t, front.h2)
  const late = await ask(client, { ...GRPC, 'grpc-timeout': '60m' }, 'x')
  t.match(late.headers, { 'grpc-status': '4', 'grpc-message': /within its grpc-timeout \(60 ms\)/ })
  isBroken = true
  const broken = await ask(client, { ...GRPC, 'grpc-timeout': '60S' }, 'x')
  t.match(broken.headers, { 'grpc-status': '2', 'grpc-message': /may have been applied/ })
})

t.test('streams of Connect and gRPC-Web have the time limits of gRPC', async (t) => {
  const limits = { responseTimeoutMs: 100, bodyIdleTimeoutMs: 100 }
  const late = await rawOrigin(t, (connection) => {
    if (/\r\n\r\n[\s\S]*x/.test(connection.text)) {
      setTimeout(() => connection.write('HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok'), 600)
    }
  })
  const front = await startH2To(t, targetAt(late.port), limits)
  const client = session(t, front.h2)
  const statusOf = async (type: string): Promise<unknown> => {
    const stream = client.request({ ':method': 'POST', 'content-type': type })
    stream.on('error', () => {}).resume()
    // More may follow.
    stream.write('x')
    const [headers] = (await once(stream, 'response')) as [Record<string, unknown>]
    stream.close()
    return headers[':status']
  }
  t.equal(await statusOf('application/connect+json'), 200)
  t.equal(await statusOf('application/json'), 408, 'no stream')
  const head = 'POST / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: 1'
  for (const [type, status] of Object.entries({
    'application/grpc-web+proto': 200,
    'application/connect+proto': 200,
    'application/proto': 504,
  })) {
    const answer = await askPlain(t, front.port, `${head}\r\nContent-Type: ${type}\r\n\r\nx`)
    t.match(answer, new RegExp(`^HTTP/1.1 ${status} `), type)
  }
  const down = await startH2To(t, targetAt(CLOSED_PORT))
  const web = { ...GRPC, 'content-type': 'application/grpc-web+proto' }
  const { headers } = await ask(session(t, down.h2), web, 'x')
  t.match(headers, { 'content-type': 'application/grpc-web+proto', 'grpc-status': '14' })
})

t.test('converts timeouts and statuses', async (t) => {
  t.same(
    ['1H', '2M', '3S', '4m', '5u', '6n', '123456789S', '1', 'S', '-1S', undefined].map(
      grpcTimeoutMs,
    ),
    [3_600_000, 120_000, 3_000, 4, 0.005, 0.000006, ...Array(5).fill(undefined)],
  )
  const statuses = (['ARIES_E_NO_ROUTE', 'ARIES_E_INTERNAL', 'ARIES_E_BAD_REQUEST'] as const).map(
    (code) => grpcHeaders(new AriesError(code, 'a\nb'), '', [])[1]![1],
  )
  t.same(statuses, ['12', '13', '3'])
  t.equal(grpcHeaders(new AriesError('ARIES_E_INTERNAL', 'a\nb'), '', [])[2]![1], 'a%0Ab')
})
