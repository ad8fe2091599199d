import { AsyncLocalStorage } from 'node:async_hooks'
import { once } from 'node:events'
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { asSocket } from '../../../src/net/connection.ts'
import type { RingConnection } from '../../../src/net/ring/ring-connection.ts'
import { Outbox } from '../../../src/net/sockets.ts'
import { listen } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { Client, catchExceptions, echo, NEEDS_RING, serve } from './harness.ts'

const openFiles = (): number => readdirSync('/proc/self/fd').length

t.test('bytes go both ways over IPv4, IPv6 and Unix sockets', NEEDS_RING, async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'ring-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  for (const host of ['127.0.0.1', '::1', join(folder, 'socket')]) {
    const { port, accepted, transport } = await serve(t, echo, {}, host)
    const client = new Client(t, port, host)
    client.socket.write('from Node')
    await until('the echo', () => client.text === 'from Node')
    const { localPort } = client.socket
    const isUnix = host.startsWith('/')
    t.match(
      accepted[0],
      isUnix
        ? { remoteAddress: undefined, remotePort: undefined }
        : { remoteAddress: host, remotePort: localPort, localAddress: host, localPort: port },
    )
    const place = isUnix ? { host: '', port: 0, socketPath: host } : { host, port }
    const ring = transport.connect(place) as RingConnection
    let text = ''
    ring.on('data', (data) => {
      text += String(data)
    })
    ring.write('from the ring')
    await until('the echo', () => text === 'from the ring')
    t.match(ring, { bytesRead: 13, bytesWritten: 13 })
    ring.end()
    await once(ring, 'close')
    client.socket.end()
    await until('both ends', () => client.hasEnded)
  }
})

t.test('connecting fails as with a socket of Node', NEEDS_RING, async (t) => {
  const { transport, listening, port } = await serve(t, echo)
  void listening.close()
  const ring = transport.connect({ host: '127.0.0.1', port })
  const [error] = await once(ring, 'error')
  t.match(error, { code: 'ECONNREFUSED', syscall: 'connect', port })
})

t.test('a writer past the queue of the stream hears when to go on', NEEDS_RING, async (t) => {
  const { port, transport } = await serve(t, echo)
  const connection = transport.connect({ host: '127.0.0.1', port }) as RingConnection
  t.teardown(() => connection.destroy())
  connection.send('x'.repeat(300_000))
  t.ok(connection.needsDrain)
  connection.write('a piece in the queue')
  let drains = 0
  connection.on('drain', () => drains++)
  await until('the drain', () => drains > 0)
})

t.test('a paused reader holds its peer back, and loses nothing', NEEDS_RING, async (t) => {
  const { port, accepted } = await serve(t, () => {})
  const client = new Client(t, port)
  const data = Buffer.alloc(40_000_000, '0123456789')
  client.socket.end(data)
  await until('the connection', () => accepted.length === 1)
  const connection = accepted[0]!
  let bytes = 0
  let hasEnded = false
  connection.on('end', () => {
    hasEnded = true
  })
  connection.setReader((chunk) => {
    bytes += chunk.length
    if (bytes < 1_000_000) return
    connection.pause()
  })
  await until('the pause', () => connection.isPaused())
  const before = connection.bytesRead
  await new Promise((resolve) => setTimeout(resolve, 50))
  t.ok(connection.bytesRead - before <= 65_536, 'one more read at most')
  t.ok(client.socket.writableLength > 10_000_000, 'the rest waits at the peer')
  connection.setReader((chunk) => {
    bytes += chunk.length
  })
  connection.resume()
  await until('the end', () => hasEnded)
  t.equal(bytes, data.length)
})

t.test(
  'a new reader gets the queue of the stream first, also if it waits',
  NEEDS_RING,
  async (t) => {
    const { port, accepted } = await serve(t, (connection) => {
      connection.once('data', (data) => {
        connection.pause()
        connection.unshift(data)
      })
    })
    const client = new Client(t, port)
    client.socket.write('first, ')
    await until('the first part', () => accepted[0]?.readableLength === 7)
    const connection = accepted[0]!
    let text = ''
    connection.on('end', () => {
      text += '.'
    })
    connection.setReader((data) => {
      text += String(data)
    })
    client.socket.write('second')
    await until('the second part', () => connection.bytesRead === 13)
    client.socket.end()
    t.equal(text, '')
    connection.resume()
    await until('all of it', () => text === 'first, second.')
  },
)

t.test(
  'closing with operations in flight: the peer learns how, and no file stays',
  NEEDS_RING,
  async (t) => {
    const { port, accepted } = await serve(t, (connection) => connection.setReader(() => {}))
    const client = async (): Promise<Client> => {
      const made = new Client(t, port)
      const count = accepted.length
      await until('the connection', () => accepted.length > count)
      return made
    }
    const files = openFiles()
    const ended = await client()
    accepted.at(-1)!.destroy()
    await until('a normal end', () => ended.hasEnded)
    const reset = await client()
    accepted.at(-1)!.resetAndDestroy()
    await until('a reset', () => reset.isReset)
    const answered = await client()
    accepted.at(-1)!.send('last words')
    accepted.at(-1)!.destroy()
    await until('the end', () => answered.hasEnded)
    t.equal(answered.text, 'last words')
    for (const { socket } of [ended, reset, answered]) socket.destroy()
    await until('all files to be closed', () => openFiles() <= files)
  },
)

t.test('keeps data readable that arrived before a failed write', NEEDS_RING, async (t) => {
  const server = createServer((socket) => {
    socket.on('error', () => {})
    socket.once('data', () => {
      socket.write('no')
      setTimeout(() => socket.resetAndDestroy(), 20)
    })
  })
  const { port } = await listen(t, server)
  const { transport } = await serve(t, echo)
  const connection = transport.connect({ host: '127.0.0.1', port }) as RingConnection
  await once(connection, 'connect')
  let text = ''
  connection.pause()
  connection.setReader((data) => {
    text += String(data)
  })
  connection.on('error', () => {})
  const pour = setInterval(() => connection.send('x'.repeat(1_000)), 5)
  t.teardown(() => clearInterval(pour))
  await until('writing to fail', () => connection.needsDrain)
  connection.resume()
  await until('the close', () => connection.destroyed)
  t.equal(text, 'no')
})

t.test('a silent connection emits timeout, an active one does not', NEEDS_RING, async (t) => {
  let activeMs = 0
  let silentMs: number | undefined
  const { port, accepted } = await serve(t, (connection) => {
    connection.setReader((data) => {
      activeMs = performance.now()
      connection.send(data)
    })
    connection.setTimeout(1_000, () => (silentMs = performance.now() - activeMs))
  })
  const client = new Client(t, port)
  const talk = setInterval(() => client.socket.write('.'), 20)
  t.teardown(() => clearInterval(talk))
  await until('some echoes', () => client.text.length > 30)
  clearInterval(talk)
  await until('the timeout', () => silentMs !== undefined)
  // A pause of the process is silence, too. Timers count whole milliseconds.
  t.ok(silentMs! > 990, `after ${silentMs} ms of silence`)
  t.equal(accepted[0]!.timeout, 1_000)
})

t.test('a socket of Node can take over the connection with its data', NEEDS_RING, async (t) => {
  const { port } = await serve(t, (connection) => {
    connection.once('data', (data) => {
      connection.pause()
      connection.unshift(data)
      asSocket(connection, (socket) => socket.pipe(socket))
    })
  })
  // Each next one could be taken for the one before.
  for (let round = 0; round < 5; round++) {
    const clients = [new Client(t, port), new Client(t, port)]
    for (const { socket } of clients) socket.write('before, ')
    await until('the first part', () => clients.every(({ text }) => text === 'before, '))
    for (const { socket } of clients) socket.end('after')
    await until('the end', () => clients.every(({ hasEnded }) => hasEnded))
    for (const { text } of clients) t.equal(text, 'before, after')
  }
})

t.test('ticks and promises run before the next callback', NEEDS_RING, async (t) => {
  const order: string[] = []
  const { port, accepted } = await serve(t, (connection) => {
    connection.setReader(() => {
      order.push('data')
      process.nextTick(() => order.push('tick'))
      void Promise.resolve().then(() => order.push('promise'))
    })
  })
  const clients = Array.from({ length: 3 }, () => new Client(t, port))
  await until('all connections', () => accepted.length === 3)
  for (const { socket } of clients) socket.write('at the same time')
  await until('all data', () => order.length === 9)
  const each = ['data', 'tick', 'promise']
  t.strictSame(order, [...each, ...each, ...each])
})

t.test('writes of one turn leave in one call', NEEDS_RING, async (t) => {
  const { port, accepted, ring } = await serve(t, () => {})
  const client = new Client(t, port)
  await until('the connection', () => accepted.length === 1)
  const out = new Outbox(accepted[0]!)
  const { completions } = ring.stats
  for (let count = 0; count < 5; count++) {
    out.text('head ')
    out.flush()
  }
  await until('all of it', () => client.text.length === 25)
  t.equal(ring.stats.completions - completions, 1)
})

t.test(
  'an exception in a callback reaches the process, and the others go on',
  NEEDS_RING,
  async (t) => {
    const thrown = catchExceptions(t)
    const { port } = await serve(t, (connection) => {
      connection.setReader((data) => {
        if (String(data) === 'throw') throw new Error('thrown')
        connection.send(data)
      })
    })
    const clients = Array.from({ length: 40 }, () => new Client(t, port))
    await Promise.all(clients.map(({ socket }) => once(socket, 'connect')))
    for (const [at, { socket }] of clients.entries()) socket.write(at % 4 === 0 ? 'throw' : 'text')
    const answered = (): Client[] => clients.filter(({ text }) => text === 'text')
    await until('the answers', () => answered().length === 30 && thrown.length === 10)
    clients[0]!.socket.write('text')
    await until('one that threw before', () => answered().length === 31)
  },
)

t.test(
  'callbacks have the context of their connection, also in promises and ticks',
  NEEDS_RING,
  async (t) => {
    const context = new AsyncLocalStorage<string>()
    const { port, transport } = await serve(t, (connection) => {
      connection.setReader((data) => {
        const inherited = context.getStore() ?? 'none'
        context.enterWith(String(data))
        void Promise.resolve().then(() => {
          process.nextTick(() => connection.send(`${inherited} ${context.getStore()}`))
        })
      })
    })
    const ask = (text: string): Promise<string> =>
      context.run(text, async () => {
        const connection = transport.connect({ host: '127.0.0.1', port })
        connection.write(text)
        const heard = new Promise<string>((resolve) => {
          connection.once('data', (data) => resolve(`${String(data)} ${context.getStore()}`))
        })
        t.teardown(() => connection.destroy())
        return heard
      })
    const names = Array.from({ length: 20 }, (_, at) => `name${at}`)
    const answers = await Promise.all(names.map(ask))
    t.strictSame(
      answers,
      names.map((name) => `none ${name} ${name}`),
    )
  },
)
