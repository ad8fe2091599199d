/** All clients share the connections to an upstream with HTTP/2. What one of them does must not reach the others. */

import { once } from 'node:events'
import type { ServerHttp2Stream } from 'node:http2'
import t from 'tap'
import { askHttp2, serveHttp2, session } from '../../../helpers/http2.ts'
import { dialRaw, pseudo, type RawPeer, serveRaw, TYPE } from '../../../helpers/http2-frames.ts'
import { until } from '../../../helpers/until.ts'
import { frontOf, frontTo } from '../forwarding.ts'

const HASTY = { ':method': 'POST', 'content-type': 'application/grpc', 'grpc-timeout': '50m' }

const respond = (peer: RawPeer, stream: number) => peer.request(stream, [[':status', '204']])

t.test(
  'expired deadlines cause no pings, and cut no other request of a busy upstream',
  async (t) => {
    const { url, peers } = await serveRaw(t, (peer) => (peer.onFrame = undefined))
    const front = await frontOf([{ path: '/*', upstreams: [{ url, connectionsMax: 1 }] }])
    const patient = front.ask('/', { body: 'x' })
    await until('it has arrived', () => peers[0]?.of(TYPE.headers).length === 1)
    const client = session(t, front.port)
    await until('new requests avoid the silent connection', async () => {
      await askHttp2(client, HASTY, 'x')
      return peers.length > 1
    })
    t.same(peers[0]!.of(TYPE.ping), [])
    respond(peers[0]!, 1)
    t.match(await patient, { status: 204 })
    await until('the silent connection is closed', () => peers[0]!.closed)
  },
)

t.test('cancelled requests stay below the limit that an upstream has for resets', async (t) => {
  const waiting: ServerHttp2Stream[] = []
  const { url, sessions } = await serveHttp2(
    t,
    (stream, { ':path': path }) =>
      path === '/now' ? stream.end('ok') : waiting.push(stream.resume()),
    { streamResetBurst: 200, streamResetRate: 1 },
  )
  const front = await frontOf([{ path: '/*', upstreams: [{ url, connectionsMax: 1 }] }], {
    http2: { streamsMax: 300 },
  })
  const patient = front.ask('/', { body: 'x' })
  await until('it has arrived', () => waiting.length === 1)
  const leaving = await dialRaw(t, front.port)
  for (let i = 0; i < 300; i++) leaving.request(1 + 2 * i, pseudo())
  await until('they have arrived', () => waiting.length === 301)
  leaving.socket.destroy()
  await until('many are cancelled', () => waiting.filter(({ closed }) => closed).length > 100)
  t.match(await front.ask('/now'), { text: 'ok' })
  t.equal(sessions.length, 2)
  waiting[0]!.end('ok')
  t.match(await patient, { text: 'ok' })
  await until('the rest ends with the connection', () => waiting.every(({ closed }) => closed))
})

t.test('a head above the limit of the upstream gets 431, and is not sent', async (t) => {
  const target = await serveHttp2(t, (stream) => stream.end('ok'), {
    settings: { maxHeaderListSize: 4_096 },
  })
  const { ask } = await frontTo(target)
  t.match(await ask('/', { headers: { a: 'b'.repeat(5_000) } }), {
    status: 431,
    text: /4096 bytes/,
  })
  t.match(await ask('/', { headers: { a: 'b'.repeat(3_000) } }), { status: 200 })
})

t.test('a body avoids a connection whose window an unread upload has filled', async (t) => {
  const target = await serveRaw(t, () => {})
  const { peers } = target
  const bodyAt = (i: number) =>
    peers[i]
      ?.of(TYPE.data)
      .map(({ payload }) => payload)
      .join('')
  const front = await frontTo(target)
  void askHttp2(session(t, front.port), { ':method': 'POST' }, 'x'.repeat(200_000))
  await until('the window is full', () => bodyAt(0)?.length === 65_535)
  const other = front.ask('/', { body: 'hello' })
  await until('the other body arrives', () => bodyAt(1) === 'hello')
  respond(peers[1]!, 1)
  t.match(await other, { status: 204 })
})

t.test('downloads that are not read block no other, on either connection', async (t) => {
  const body = Buffer.alloc(1_000_000)
  const target = await serveHttp2(t, (stream) => stream.end(body), { maxSessionMemory: 1_000 })
  const client = session(t, (await frontTo(target)).port)
  for (let i = 0; i < 99; i++)
    await once(
      client.request().on('error', () => {}),
      'response',
    )
  t.equal((await askHttp2(client, {})).body.length, body.length)
})
