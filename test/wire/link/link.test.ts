import { once } from 'node:events'
import { connect, createServer, type Socket } from 'node:net'
import { createServer as createTlsServer, type TLSSocket } from 'node:tls'
import t, { type Test } from 'tap'
import {
  credentialsFor,
  type MemberCredentials,
  NO_TOKENS,
  Tokens,
} from '../../../src/base/keys.ts'
import { HEADER, LINK_PROTOCOL } from '../../../src/wire/headers.ts'
import { MuxLink, type MuxStream, WINDOW_BYTES } from '../../../src/wire/link.ts'
import { Links } from '../../../src/wire/links.ts'
import { OwnerClient } from '../../../src/wire/owner-client.ts'
import { serveProcess } from '../../helpers/member-ports.ts'
import { post } from '../../helpers/owner-requests.ts'
import { listen } from '../../helpers/servers.ts'
import { pair as certificate } from '../../helpers/tls.ts'
import { transport } from '../../helpers/transport.ts'
import { until } from '../../helpers/until.ts'
import { pair as socketPair } from '../../host/http/pair.ts'

/** Two ends of a link; streams that `near` opens come out at `far`. */
async function pair(t: Test) {
  const dial = (port: number) => connect(port, '127.0.0.1')
  const { client: near, served: far } = await socketPair(t, dial, createServer())
  const streams: MuxStream[] = []
  let closed = 0
  const onClose = (): void => void closed++
  const links = {
    near: new MuxLink(near, { onClose }),
    far: new MuxLink(far, { onStream: (stream) => streams.push(stream), onClose }),
  }
  return { ...links, streams, sockets: { near, far }, closed: () => closed }
}

/** Bytes that tell where they stand. */
function pattern(bytes: number, seed: number): Buffer {
  const buffer = Buffer.alloc(bytes)
  for (let i = 0; i < bytes; i++) buffer[i] = (i * 31 + seed) & 0xff
  return buffer
}

t.test('carries many streams of any size at once', async (t) => {
  const { near, far, streams } = await pair(t)
  const sent = Array.from({ length: 40 }, (_, i) => pattern(i % 4 === 0 ? 1_500_000 : 10 + i, i))
  const back = sent.map(async (bytes) => {
    const stream = near.open()
    const pieces: Buffer[] = []
    stream.on('data', (piece: Buffer) => pieces.push(piece))
    stream.end(bytes)
    await once(stream, 'end')
    return Buffer.concat(pieces)
  })
  await until('all are open', () => streams.length === sent.length)
  for (const stream of streams) stream.pipe(stream)
  for (const [i, got] of (await Promise.all(back)).entries()) {
    t.ok(got.equals(sent[i]!), `stream ${i} has its ${sent[i]!.length} bytes`)
  }
  await until('nothing is left of them', () => near.size === 0 && far.size === 0)
})

t.test('a stream that is not read delays no other', async (t) => {
  const { near, streams } = await pair(t)
  const slow = near.open()
  const isTaken = slow.write(pattern(10_000_000, 1))
  t.notOk(isTaken)
  await until('it is open', () => streams.length === 1)
  const quick = near.open()
  quick.write('quick')
  await until('it is open, too', () => streams.length === 2)
  const [piece] = (await once(streams[1]!, 'data')) as [Buffer]
  t.equal(piece.toString(), 'quick')
  t.ok(streams[0]!.readableLength <= 2 * WINDOW_BYTES, 'what waits is bounded')
  streams[0]!.resume()
  await once(slow, 'drain')
})

t.test('a broken stream ends at the other side, and others continue', async (t) => {
  const { near, streams } = await pair(t)
  const [broken, whole] = [near.open(), near.open()]
  broken.write('a')
  whole.write('b')
  await until('both are open', () => streams.length === 2)
  const closed = once(streams[0]!, 'close')
  broken.destroy()
  await closed
  t.notOk(streams[0]!.readableEnded, 'its end was not said')
  const answered = once(whole, 'data')
  streams[1]!.write('still here')
  t.equal(String((await answered)[0]), 'still here')
})

t.test('a confirmed stream that is paused can be read up to its reset', async (t) => {
  const { near, streams } = await pair(t)
  const stream = near.open()
  let read = ''
  stream.setReader((piece) => (read += piece))
  stream.pause()
  await until('it is open', () => streams.length === 1)
  streams[0]!.confirm()
  streams[0]!.send('last words')
  streams[0]!.destroy()
  await until('the reset has arrived', () => stream.wasReset)
  await once(stream.resume(), 'close')
  t.equal(read, 'last words')
  t.notOk(stream.readableEnded)
})

t.test('a broken connection ends all streams', async (t) => {
  const lost = await pair(t)
  const stream = lost.near.open()
  stream.write('a')
  await until('it is open', () => lost.streams.length === 1)
  const closed = Promise.all([once(stream, 'close'), once(lost.streams[0]!, 'close')])
  lost.sockets.far.destroy()
  await closed
  await until('both know', () => lost.closed() === 2)
  t.notOk(lost.near.isOpen)

  const garbled = await pair(t)
  garbled.sockets.near.write('GET / HTTP/1.1\r\n\r\n')
  await until('it is cut', () => garbled.closed() === 2)
})

/** Reaches this machine, but is no loopback address. */
const HOST = '0.0.0.0'

function given(...keys: string[]): MemberCredentials {
  return credentialsFor({ keys })
}

/** The process of a member, behind a wire that keeps all that passes. */
async function member(t: Test, tokens: Tokens) {
  const sockets: (Socket | TLSSocket)[] = []
  const { server, port } = await serveProcess(
    t,
    {
      request: (http) => {
        const pieces: Buffer[] = []
        http.receive({
          data: (piece) => pieces.push(piece),
          end: () => http.send(200, 'x-told: the answer\r\n', Buffer.concat(pieces)),
          cut: () => undefined,
        })
      },
      upgrade: ({ fields }) => {
        const token = fields.get(HEADER.auth)
        if (!tokens.accept(token)) return 401
        const take = (socket: unknown): void => {
          sockets.push(socket as Socket)
          server.acceptLink(socket as Socket, token)
        }
        return { protocol: LINK_PROTOCOL, take }
      },
    },
    tokens,
  )
  let wire = ''
  const relay = createServer((from) => {
    const to = connect(port, '127.0.0.1')
    for (const [one, other] of [[from, to] as const, [to, from] as const]) {
      one.on('data', (data) => {
        wire += data.toString('latin1')
      })
      one.on('error', () => {}).on('close', () => other.destroy())
      one.pipe(other)
    }
  })
  const address = await listen(t, relay)
  return {
    server,
    sockets,
    to: { node: 'n2', host: HOST, port: address.port, epoch: 1 },
    wire: () => wire,
  }
}

function linksOf(t: Test, tokens: Tokens) {
  const links = new Links(transport, tokens)
  const client = new OwnerClient(links)
  t.teardown(async () => {
    await client.close()
    links.destroy()
  })
  const ask = (owner: Awaited<ReturnType<typeof member>>['to'], body: string): Promise<string> =>
    post(client, owner, { target: '/a-path', body: Buffer.from(body) })
  return { links, ask }
}

t.test('nothing that travels to another machine can be read', async (t) => {
  const tokens = new Tokens(given('a key'))
  const { to, wire, sockets } = await member(t, tokens)
  const { links, ask } = linksOf(t, tokens)
  t.equal(await ask(to, 'first'), 'first', 'on a connection of its own')
  await until('linked', () => links.hasOpen(to))
  const large = 'secret '.repeat(100_000)
  t.equal(await ask(to, large), large)
  const [socket] = sockets as [TLSSocket]
  t.equal(socket.getProtocol(), 'TLSv1.3')
  t.ok(wire().length > large.length * 2)
  for (const text of ['secret', 'first', 'a-path', 'HTTP', 'x-told', HEADER.auth, tokens.sent]) {
    t.notOk(wire().includes(text), text)
  }
})

t.test('recorded traffic stays secret if the key becomes known', async (t) => {
  const tokens = new Tokens(given('a key'))
  const { to } = await member(t, tokens)
  const socket = new Links(transport, tokens).connect(to) as TLSSocket
  t.teardown(() => socket.destroy())
  await once(socket, 'secureConnect')
  // Of the keys that were made for this connection alone.
  t.hasProp(socket.getEphemeralKeyInfo()!, 'type')
})

t.test('refuses members with another key', async (t) => {
  const { to } = await member(t, new Tokens(given('a key')))
  const { ask } = linksOf(t, new Tokens(given('another key')))
  await t.rejects(ask(to, 'x'), /handshake failure/)
})

t.test('a server with a certificate in place of the key is refused', async (t) => {
  let heard = 0
  const server = createTlsServer(certificate('any'), (socket) => {
    socket.on('error', () => undefined).on('data', () => heard++)
  })
  const { port } = await listen(t, server)
  const { ask } = linksOf(t, new Tokens(given('a key')))
  await t.rejects(ask({ node: 'n2', host: HOST, port, epoch: 1 }, 'x'), /verify/)
  t.equal(heard, 0)
})

t.test('while the key is replaced, each side accepts the key of the other', async (t) => {
  const own = new Tokens(given('old'))
  const { to, sockets } = await member(t, own)
  const others = new Tokens(given('old'))
  const { links, ask } = linksOf(t, others)
  await ask(to, 'x')
  await until('linked', () => links.hasOpen(to))
  own.set(given('old', 'new'))
  others.set(given('new', 'old'))
  t.equal(await ask(to, 'x'), 'x')
  t.equal(await linksOf(t, others).ask(to, 'y'), 'y')
  t.ok(sockets.every((socket) => !socket.destroyed))
})

t.test('loopback addresses stay plain', async (t) => {
  const tokens = new Tokens({ ...given('a key'), requiresTls: true })
  const { to, wire } = await member(t, tokens)
  const { ask } = linksOf(t, tokens)
  t.equal(await ask({ ...to, host: '127.0.0.1' }, 'open'), 'open')
  t.ok(wire().includes('open'))
})

t.test('without a key nothing is encrypted', async (t) => {
  const { to, wire } = await member(t, new Tokens(NO_TOKENS))
  const { ask } = linksOf(t, new Tokens())
  t.equal(await ask(to, 'open'), 'open')
  t.ok(wire().includes('open'))
})
