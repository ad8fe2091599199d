/** Upstreams that are far away, slow to accept, or have few connections. */

import { createSecureServer } from 'node:http2'
import { connect, createServer } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { sharedFront, type TestFront } from '../../helpers/front.ts'
import { serveHttp2 } from '../../helpers/http2.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { listen, serve } from '../../helpers/servers.ts'
import { pair, tlsFile } from '../../helpers/tls.ts'
import { busyServer } from './forwarding.ts'

/** Longer than the front waits for a connection while it has another upstream. */
const SLOW_MS = 1_600

async function answerOf(front: TestFront, path: string): Promise<string> {
  const { status, text } = await front.ask(path)
  return `${status} ${text}`
}

t.test('waits for a slow handshake, unless another upstream can take the request', async (t) => {
  const options = { ...pair('shop'), allowHTTP1: true }
  const far = await listen(
    t,
    createSecureServer(options, (_, res) => res.end('far')),
  )
  const entry = async (scheme: string, isSilent = false) => {
    const line = createServer((client) => {
      if (isSilent) return
      const server = connect(far.port, '127.0.0.1').on('error', () => {})
      setTimeout(() => client.pipe(server).pipe(client), SLOW_MS)
    })
    const { port } = await listen(t, line)
    return { url: `${scheme}://localhost:${port}`, tls: { ca: tlsFile('ca.pem') } }
  }
  const backup = { url: (await serve(t, (_, res) => res.end('near'))).url, priority: 1 }
  const routes = [
    { path: '/alone', upstreams: [await entry('https')] },
    { path: '/http2', upstreams: [await entry('h2')] },
    { path: '/two', upstreams: [await entry('https'), await entry('https')] },
    { path: '/once', upstreams: [await entry('https'), backup], retry: { attemptsMax: 1 } },
    { path: '/backup', upstreams: [await entry('https', true), backup] },
    { path: '/set', upstreams: [await entry('https', true)], limits: { connectTimeoutMs: 200 } },
  ]
  const front = await sharedFront({ routes })
  t.match(await Promise.all(routes.map(({ path }) => answerOf(front, path))), [
    ...Array(4).fill('200 far'),
    '200 near',
    /^503 .*connectTimeoutMs \(200\)/,
  ])
})

t.test('a TCP client waits for its only server when first packets are lost', async (t) => {
  const busy = await busyServer(t)
  const listeners = [{ tcp: '127.0.0.1:0', upstreams: [`tcp://127.0.0.1:${busy.port}`] }]
  const client = await dial(t, (await sharedFront({ listeners })).port)
  await sleep(SLOW_MS)
  busy.accept()
  await client.gone()
  t.equal(client.text, 'hello')
})

t.test(
  'requests beyond connectionsMax wait as long as the queue of the route allows',
  async (t) => {
    const connectTimeoutMs = 3_000
    const free = Promise.withResolvers<void>()
    const answer = (res: { end(text: string): void }) =>
      void free.promise.then(() => res.end('done'))
    const settings = { maxConcurrentStreams: 1 }
    const routes = []
    for (const timeoutMs of [600_000, 200]) {
      for (const { url } of [
        await serve(t, (_, res) => answer(res)),
        await serveHttp2(t, answer, { settings }),
      ]) {
        const upstreams = [{ url, connectionsMax: 1 }]
        routes.push({ path: `/${routes.length}`, upstreams, queue: { timeoutMs } })
      }
    }
    const front = await sharedFront({ routes, front: { connectTimeoutMs } })
    const firsts = routes.map(({ path }) => answerOf(front, path))
    await front.counts({ aries_front_target_connect_seconds_count: 4 })
    const seconds = routes.map(({ path }) => answerOf(front, path))
    for (const refused of seconds.slice(2))
      t.match(await refused, /^503 .*ARIES_E_OVERLOADED.*queueTimeoutMs/)
    await sleep(connectTimeoutMs + 500)
    free.resolve()
    t.same(await Promise.all([...firsts, ...seconds.slice(0, 2)]), Array(6).fill('200 done'))
  },
)
