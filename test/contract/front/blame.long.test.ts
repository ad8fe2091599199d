/** Failures that a client causes do not count against the upstream: no client can eject it for others. */

import { once } from 'node:events'
import t, { type Test } from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { askHttp2, serveHttp2, session } from '../../helpers/http2.ts'
import { askRaw, dial, rawOrigin } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { get } from './forwarding.ts'

/** More than it takes to be out. */
const TIMES = 4
const UPGRADE = 'Connection: Upgrade, close\r\nUpgrade:'

async function http2Origin(t: Test): Promise<string> {
  const { url } = await serveHttp2(t, (stream, headers) => {
    stream.respond()
    stream.end(`lines ${Object.keys(headers).filter((name) => /^x-\d/.test(name)).length}`)
  })
  return url
}

/** A front with one upstream of that address, and one that fails. */
async function watching(t: Test, upstream: string, limits = {}) {
  const ill = await serve(t, (_req, res) => res.writeHead(500).end())
  const routes = [
    { path: '/ill', upstreams: [ill.url] },
    { path: '/', upstreams: [upstream], limits },
  ]
  const outliers = { consecutive5xx: TIMES - 1 }
  const front = await sharedFront({ routes, outliers, health: { kind: 'none' } })
  const { port } = front
  const outs = async () => (await front.upstreams()).map((each) => each.outs)
  /** Whether it is in use after so many requests. */
  const bears = async (what: string, one: () => Promise<void>) => {
    for (let i = 0; i < TIMES; i++) await one()
    // News of both come by one way: when the later ones are here, so are the earlier.
    for (let i = 0; i < TIMES; i++) await front.ask('/ill')
    await until('the other is out', async () => (await outs())[0] === 1)
    t.equal((await outs())[1], 0, what)
  }
  return { port, bears }
}

t.test('an upstream of HTTP/2 is not blamed for many header lines, or for upgrades', async (t) => {
  const { port, bears } = await watching(t, await http2Origin(t))
  const lines = Array.from({ length: 98 }, (_, i) => `X-${i}: a`)
  await bears('odd requests', async () => {
    t.match(await askRaw(t, port, get('/', `${UPGRADE} foo`)), /^HTTP\/1\.1 200 OK.*lines 0/s)
    for (let i = 0; i < TIMES; i++)
      t.match(await askRaw(t, port, get('/', `${UPGRADE} websocket`)), /^HTTP\/1\.1 [45]\d\d /)
    t.match(await askRaw(t, port, get('/', 'Connection: close', ...lines)), /200 OK[\s\S]*lines 98/)
  })
})

t.test('an upstream may ignore an upgrade', async (t) => {
  const page = await serve(t, (_req, res) => res.end('page'))
  page.server.on('upgrade', (_req, socket) => {
    socket.end('HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\npage')
  })
  const { port, bears } = await watching(t, page.url)
  const client = session(t, port)
  await once(client, 'remoteSettings')
  const connect = { ':method': 'CONNECT', ':protocol': 'websocket', ':path': '/' }
  await bears('the page', async () => {
    t.match(await askHttp2(client, connect), { status: 502, body: /did not switch protocols/ })
  })
  t.match(await askRaw(t, port, get('/', `${UPGRADE} websocket`)), /^HTTP\/1\.1 200 OK[\s\S]*page$/)
})

t.test('a body that does not end is late, not the answer to it', async (t) => {
  const waits = await serve(t, (req, res) => {
    req.on('error', () => {})
    req.resume().on('end', () => res.end())
  })
  const limits = { requestTimeoutMs: '50ms' }
  const { port, bears } = await watching(t, waits.url, limits)
  await bears('half a body', async () => {
    const client = await dial(t, port)
    client.write('POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\nhalf')
    await client.has('limits.requestTimeoutMs of the route')
    t.match(client.text, /^HTTP\/1\.1 408 /)
    client.socket.destroy()
  })
})

t.test('an upstream is not blamed for a deadline of the client', async (t) => {
  const never = await serve(t, (req) => req.on('error', () => {}).resume())
  const { port, bears } = await watching(t, never.url)
  const client = session(t, port)
  const head = {
    ':method': 'POST',
    ':path': '/',
    'content-type': 'application/grpc',
    'grpc-timeout': '20m',
  }
  await bears('its deadline', async () => {
    t.match(await askHttp2(client, head, 'whole'), { headers: { 'grpc-status': '4' } })
    const stream = client.request(head, { endStream: false })
    stream.on('error', () => {})
    stream.write('half')
    const [headers] = await once(stream, 'response')
    t.match(headers, { 'grpc-status': '4' })
    stream.close()
  })
})

t.test('a switch of protocols ahead of the request body', async (t) => {
  const hasty = await rawOrigin(t, (connection) => {
    connection.write(
      'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n',
    )
  })
  const { port, bears } = await watching(t, hasty.url)
  await bears('no body', async () => {
    const client = await dial(t, port)
    client.write(get('/', `${UPGRADE} websocket`, 'Content-Length: 5'))
    await client.has('before the request body was complete')
    t.match(client.text, /^HTTP\/1\.1 400 /)
    client.socket.destroy()
  })
})
