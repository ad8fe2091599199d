import t from 'tap'
import { AriesError } from '../../../src/base/errors.ts'
import { Tokens, tokenSet } from '../../../src/base/keys.ts'
import { ConnectionQueue, type PoolWaiter } from '../../../src/front/forward/connection-queue.ts'
import type { UpstreamConnection } from '../../../src/front/forward/upstream-connection.ts'
import { UpstreamPools } from '../../../src/front/forward/upstream-pools.ts'
import { Http1Server, MEMBER_LIMITS } from '../../../src/host/http/http1-server.ts'
import { Deadlines } from '../../../src/net/time.ts'
import { LINK_PROTOCOL } from '../../../src/wire/headers.ts'
import { MuxStream } from '../../../src/wire/link.ts'
import { Links } from '../../../src/wire/links.ts'
import { transport } from '../../helpers/transport.ts'
import { until } from '../../helpers/until.ts'
import { KeptConnection } from '../start.ts'
import {
  connectionsTo,
  dial,
  FORWARDERS,
  forwardTo,
  rawOrigin,
  startFrontTo,
  targetAt,
} from './harness.ts'

class Waiter implements PoolWaiter {
  readonly connectTimeoutMs: number
  connection: UpstreamConnection | undefined
  error: AriesError | undefined

  constructor(connectTimeoutMs: number) {
    this.connectTimeoutMs = connectTimeoutMs
  }

  connected(connection: UpstreamConnection): void {
    this.connection = connection
  }
  connectFailed(error: AriesError): void {
    this.error = error
  }
}

t.test('past the limit requests wait in line, and not for ever', async (t) => {
  const origin = await rawOrigin(t, () => {})
  const target = { ...targetAt(origin.port), connectionsMax: 2 }
  const deadlines = new Deadlines()
  t.teardown(() => deadlines.stop())
  const links = new Links(transport, new Tokens())
  const pools = new UpstreamPools({ transport, links, deadlines })
  const waiters = Array.from({ length: 5 }, () => new Waiter(200))
  for (const waiter of waiters) pools.acquire(target, waiter, false)
  await until('two connections', () => waiters[1]!.connection !== undefined)
  t.equal(connectionsTo(target), 2)
  pools.cancel(target, waiters[2]!)
  waiters[0]!.connection!.abandon()
  await until('the next in line', () => waiters[3]!.connection !== undefined)
  await until('the end of the wait', () => waiters[4]!.error !== undefined)
  t.ok(waiters[4]!.error instanceof AriesError)
  t.match(waiters[4]!.error, {
    message: 'the upstream gave no connection within connectTimeoutMs (200)',
  })
  t.equal(waiters[2]!.connection ?? waiters[2]!.error, undefined, 'a cancelled one hears nothing')
  for (const { connection } of waiters) connection?.abandon()
  await until('all closed', () => connectionsTo(target) === 0)
})

t.test('a request that is cancelled when another fails is not failed, too', async (t) => {
  const deadlines = new Deadlines()
  t.teardown(() => deadlines.stop())
  const queue = new ConnectionQueue(deadlines)
  const [first, second] = [new Waiter(100), new Waiter(100)]
  first.connectFailed = (error) => {
    first.error = error
    queue.cancel(second)
  }
  for (const waiter of [first, second]) queue.add(waiter, targetAt(1))
  await until('the first to fail', () => first.error !== undefined)
  t.equal(second.error, undefined)
  t.equal(queue.waiting.length, 0)
})

t.test('reuses the connection used last, and closes idle ones', async (t) => {
  const quickIsDone = Promise.withResolvers<void>()
  const origin = await rawOrigin(t, async (connection, index) => {
    const isSlow = connection.text.includes('/slow')
    connection.text = ''
    if (isSlow) await quickIsDone.promise
    connection.write(
      `HTTP/1.1 200 OK\r\nKeep-Alive: timeout=2\r\nContent-Length: 1\r\n\r\n${index}`,
    )
  })
  const target = targetAt(origin.port)
  const front = await startFrontTo(t, target)
  const first = await dial(t, front.port)
  const second = await dial(t, front.port)
  first.write('GET /slow HTTP/1.1\r\nHost: a\r\n\r\n')
  await until('first request', () => origin.connections.length === 1)
  second.write('GET /quick HTTP/1.1\r\nHost: a\r\n\r\n')
  await until('the quick answer', () => front.records.length === 1)
  quickIsDone.resolve()
  await until('both answers', () => front.records.length === 2)
  second.text = ''
  second.write('GET /again HTTP/1.1\r\nHost: a\r\n\r\n')
  await second.has('\r\n\r\n0')
  t.equal(connectionsTo(target), 2)
  await until('idle ones to close', () => connectionsTo(target) === 0)
})

for (const forwarder of FORWARDERS) {
  t.test(
    `${forwarder}: learns that a server closes after each response, and that it stopped`,
    async (t) => {
      let closes = true
      const answered = new Set<number>()
      const origin = await rawOrigin(t, (connection, index) => {
        if (!connection.text.endsWith('ab') || (closes && answered.has(index))) return
        const body = answered.has(index) ? 'reused' : 'opened'
        answered.add(index)
        connection.write(`HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n${body}`)
        if (closes) setTimeout(() => connection.socket.end(), 20)
      })
      const front = await startFrontTo(t, forwardTo(t, forwarder, origin.port))
      const client = new KeptConnection(t, front.port)
      const post = () => {
        client.write('POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nab')
        return client.answer()
      }
      let failed = 0
      // For longer than the front watches a connection.
      for (const untilMs = performance.now() + 900; performance.now() < untilMs; ) {
        if ((await post()).status !== 200) failed++
      }
      t.ok(failed <= 1, `${failed} failed`)
      await until('all are closed', () => origin.connections.every(({ closed }) => closed))
      closes = false
      await until('a connection is reused', async () => (await post()).body === 'reused')
    },
  )
}

t.test('http-proxy loses no POST at a server whose response implies the close', async (t) => {
  for (const head of ['HTTP/1.0 200 OK\r\nContent-Length: 2', 'HTTP/1.1 200 OK']) {
    const origin = await rawOrigin(t, ({ text, socket }) => {
      if (text.endsWith('ab')) socket.end(`${head}\r\n\r\nok`)
    })
    const front = await startFrontTo(t, forwardTo(t, 'http-proxy', origin.port))
    const client = await dial(t, front.port)
    client.write('POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nab'.repeat(20))
    await until('all responses', () => front.records.length === 20)
    t.same(new Set(front.records.map(({ status }) => status)), new Set([200]), head)
  }
})

t.test('a target that is told of the client has connections for that client alone', async (t) => {
  const origin = await rawOrigin(t, (connection, index) => {
    connection.write(
      `HTTP/1.1 200 OK\r\nKeep-Alive: timeout=60\r\nContent-Length: 5\r\n\r\nfrom${index}`,
    )
  })
  const target = { ...targetAt(origin.port), sendProxy: 'v1' } as const
  const front = await startFrontTo(t, target)
  const clients = [await dial(t, front.port), await dial(t, front.port)]
  for (const [i, client] of clients.entries()) {
    for (let n = 1; n <= 3; n++) {
      client.write('GET / HTTP/1.1\r\nHost: a\r\n\r\n')
      await until('the answer', () => client.text.split(`from${i}`).length === n + 1)
    }
    const { localPort } = client.socket
    const first = `PROXY TCP4 127.0.0.1 127.0.0.1 ${localPort} ${front.port}\r\nGET / HTTP/1.1\r\n`
    t.ok(origin.connections[i]!.text.startsWith(first))
    t.equal(origin.connections[i]!.text.split('PROXY').length, 2)
  }
  clients[0]!.socket.destroy()
  const gone = () => origin.connections[0]!.closed
  await until('its connection to end, long before it is idle for too long', gone, 20_000)
  t.equal(connectionsTo(target), 1)
})

t.test('first requests to another machine wait for its link', async (t) => {
  const tokens = new Tokens(tokenSet(['a key'], { encrypts: true, requiresTls: false }))
  const server = new Http1Server(
    {
      request: (http) => http.send(200, ''),
      over: () => undefined,
      upgrade: () => ({ protocol: LINK_PROTOCOL, take: (link) => server.acceptLink(link, '') }),
      refuse: (http) => http.send(400, ''),
    },
    MEMBER_LIMITS,
    tokens,
  )
  const port = await server.listen({ host: '127.0.0.1' }, 'a test')
  const deadlines = new Deadlines()
  const links = new Links(transport, tokens)
  t.teardown(async () => {
    deadlines.stop()
    links.destroy()
    await server.close()
  })
  const pools = new UpstreamPools({ transport, links, deadlines })
  // No loopback address, but it reaches this machine.
  const target = { ...targetAt(port), host: '0.0.0.0', process: 'host' } as const
  const waiters = Array.from({ length: 50 }, () => new Waiter(10_000))
  for (const waiter of waiters) pools.acquire(target, waiter, false)
  await until('all have a connection', () => waiters.every(({ connection }) => connection))
  t.ok(waiters.every(({ connection }) => connection!.stream instanceof MuxStream))
  for (const { connection } of waiters) connection!.abandon()
})
