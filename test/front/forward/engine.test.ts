/** What no client or upstream of a real front can bring about at will. */

import { once } from 'node:events'
import { createServer } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect as connectTls, createServer as createTlsServer } from 'node:tls'
import { Worker } from 'node:worker_threads'
import t, { type Test } from 'tap'
import type { AriesError } from '../../../src/base/errors.ts'
import { credentialsFor, Tokens } from '../../../src/base/keys.ts'
import { ConnectionQueue, type PoolWaiter } from '../../../src/front/forward/connection-queue.ts'
import type {
  UpstreamConnection,
  UpstreamLink,
  UpstreamUser,
} from '../../../src/front/forward/upstream-connection.ts'
import { UpstreamPools } from '../../../src/front/forward/upstream-pools.ts'
import { ClientRequest } from '../../../src/front/plan/client-request.ts'
import { Deadlines } from '../../../src/net/time.ts'
import { LINK_PROTOCOL } from '../../../src/wire/headers.ts'
import { MuxStream } from '../../../src/wire/link.ts'
import { Links } from '../../../src/wire/links.ts'
import { serveProcess } from '../../helpers/member-ports.ts'
import { dial, RawSocket } from '../../helpers/raw-socket.ts'
import { listen } from '../../helpers/servers.ts'
import { pair } from '../../helpers/tls.ts'
import { transport } from '../../helpers/transport.ts'
import { until } from '../../helpers/until.ts'
import { senderOf } from '../stubs.ts'
import { connectionsTo, ListPicker, reply, startFront, targetAt } from './harness.ts'

/** Answers the first bytes of a connection, resets it, and says so at `done[0]`. */
const ORIGIN = `
const { createServer } = require('node:net')
const { parentPort, workerData: done } = require('node:worker_threads')
const server = createServer((socket) => {
  socket.on('error', () => {})
  socket.once('data', () => {
    socket.write(done[1] ? 'HTTP/1.1 413 x\\r\\nContent-Length: 2\\r\\n\\r\\nno' : 'HTTP', () => {
      socket.once('close', () => {
        Atomics.store(done, 0, 1)
        Atomics.notify(done, 0)
      })
      socket.resetAndDestroy()
      server.close()
    })
  })
})
server.listen(0, '127.0.0.1', () => parentPort.postMessage(server.address().port))
`

class User implements UpstreamUser {
  readonly onMessage: string[] = []
  upstreamHead({ status }: { status: number }): 'body' {
    this.onMessage.push(String(status))
    return 'body'
  }
  upstreamData(piece: Buffer): void {
    this.onMessage.push(String(piece))
  }
  upstreamEnd(): void {
    this.onMessage.push('end')
  }
  upstreamFlush(): void {}
  upstreamDrain(): void {}
  upstreamFailed(): void {
    this.onMessage.push('failed')
  }
  upstreamDown(): void {}
  upstreamExpired(): void {
    this.onMessage.push('expired')
  }
}

/** What a user hears that writes on after the target has answered (`whole`: all of it) and gone. */
async function heardAfterReset(t: Test, whole: boolean): Promise<string[]> {
  const done = new Int32Array(new SharedArrayBuffer(8))
  done[1] = whole ? 1 : 0
  const origin = new Worker(ORIGIN, { eval: true, workerData: done, execArgv: [] })
  t.teardown(() => origin.terminate())
  const [port] = (await once(origin, 'message')) as [number]
  const deadlines = new Deadlines()
  t.teardown(() => deadlines.stop())
  const target = targetAt(port)
  const links = new Links(transport, new Tokens())
  const pools = new UpstreamPools({ transport, links, deadlines })
  const user = new User()
  const connection = await new Promise<UpstreamLink>((connected, connectFailed) => {
    pools.acquire(target, { connectTimeoutMs: 60_000, connected, connectFailed }, true)
  })
  connection.assign(user)
  const head = 'POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n'
  connection.begin(new ClientRequest(head, senderOf('')), target, false)
  connection.flush()
  // io_uring sends at the end of the turn.
  if (transport.name === 'io_uring') await new Promise((resolve) => setImmediate(resolve))
  // The event loop stands still: the reset is here before the answer was read.
  t.not(Atomics.wait(done, 0, 0, 60_000), 'timed-out')
  for (let i = 0; i < 3; i++) {
    connection.piece(Buffer.alloc(10_000))
    connection.flush()
  }
  await until('the end', () => /end|failed|expired/.test(user.onMessage.at(-1) ?? ''))
  await until('the connection is gone', () => connectionsTo(target) === 0)
  t.equal(connection.stream.destroyed, true)
  return user.onMessage
}

t.test('an answer that came before the write failed is heard', async (t) => {
  t.strictSame(await heardAfterReset(t, true), ['413', 'no', 'end'])
})

t.test('without a complete response, the request has failed', async (t) => {
  t.strictSame(await heardAfterReset(t, false), ['failed'])
})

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

t.test('first requests to another machine wait for its link', async (t) => {
  const tokens = new Tokens(credentialsFor({ keys: ['a key'] }))
  const { server, port } = await serveProcess(
    t,
    {
      upgrade: () => ({ protocol: LINK_PROTOCOL, take: (link) => server.acceptLink(link, '') }),
    },
    tokens,
  )
  const deadlines = new Deadlines()
  const links = new Links(transport, tokens)
  t.teardown(() => {
    deadlines.stop()
    links.destroy()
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

t.test('a fault of the planner is a 500 with a code, and the engine lives', async (t) => {
  const front = await startFront(t, ({ path }) => {
    if (path === '/throws') throw new Error('secret')
    if (path === '/breaks-out')
      return { kind: 'reply', status: 200, headers: [['X', 'y\r\nSet-Cookie: secret']], body: '' }
    const pick = () => Promise.reject(new Error('secret'))
    return { kind: 'forward', picker: Object.assign(new ListPicker([]), { pick }) }
  })
  const client = await dial(t, front.port)
  for (const path of ['/throws', '/breaks-out', '/rejects']) {
    t.match(await client.get(path), { status: 500, body: /ARIES_E_INTERNAL/ }, path)
  }
  t.notMatch(client.text, /secret/)
})

t.test(
  'a slow client that goes on reading gets all of an answer that was written at once',
  async (t) => {
    const body = 'x'.repeat(32_000_000)
    const front = await startFront(t, () => reply(body), { bodyIdleTimeoutMs: 100 })
    const secure = await listen(
      t,
      createTlsServer(pair('shop'), (socket) => front.engine.accept(socket)),
    )
    const tls = () =>
      new RawSocket(connectTls({ host: '127.0.0.1', port: secure.port, rejectUnauthorized: false }))
    for (const open of [() => dial(t, front.port), tls]) {
      // A slow machine may make a pause that is as long as the limit.
      await until('all of it arrives', async () => {
        const client = await open()
        client.keep = false
        client.write('GET / HTTP/1.0\r\n\r\n')
        const pace = setInterval(() => {
          client.socket.resume()
          setImmediate(() => client.socket.pause())
        }, 20)
        await client.gone().finally(() => clearInterval(pace))
        return !client.reset && client.bytes > body.length
      })
    }
  },
)

t.test('the wait for a login does not count for the time of a request', async (t) => {
  const origin = await listen(
    t,
    createServer((_, response) => setTimeout(() => response.end(), 300)),
  )
  const picker = new ListPicker([targetAt(origin.port)])
  const front = await startFront(
    t,
    () => ({ kind: 'wait', ready: sleep(2_200, () => ({ kind: 'forward', picker })) }),
    { requestTimeoutMs: 2_000 },
  )
  const client = await dial(t, front.port)
  t.match(await client.get('/'), { status: 200 })
})
