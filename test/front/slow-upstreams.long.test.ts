/** Upstreams that are far away, slow to accept, or have few connections. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer as createHttp2, createSecureServer } from 'node:http2'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import { fileURLToPath } from 'node:url'
import { Worker } from 'node:worker_threads'
import t, { type Test } from 'tap'
import { dial } from './forward/harness.ts'
import { startFront } from './start.ts'
import { StubMembership, serve, testConfig } from './stubs.ts'

/** Longer than the front waits for a connection while it has another upstream. */
const SLOW_MS = 1_600
const fixture = (name: string) => fileURLToPath(new URL(`./fixtures/tls/${name}`, import.meta.url))

async function listen(t: Test, server: Server): Promise<number> {
  server.on('connection', (socket: Socket) => {
    socket.on('error', () => {})
    t.teardown(() => void socket.destroy())
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void server.close())
  return (server.address() as AddressInfo).port
}

async function answerOf(url: string): Promise<string> {
  const response = await fetch(url)
  return `${response.status} ${await response.text()}`
}

t.test('waits for a slow handshake, unless another upstream can take the request', async (t) => {
  const pair = { cert: readFileSync(fixture('shop.pem')), key: readFileSync(fixture('shop.key')) }
  const far = createSecureServer({ ...pair, allowHTTP1: true }, (_, res) => res.end('far'))
  const farPort = await listen(t, far)
  const entry = async (scheme: string) => {
    const line = createServer((client) => {
      const server = connect(farPort, '127.0.0.1').on('error', () => {})
      setTimeout(() => client.pipe(server).pipe(client), SLOW_MS)
    })
    return { url: `${scheme}://localhost:${await listen(t, line)}`, tls: { ca: fixture('ca.pem') } }
  }
  const near = await serve(t, (_, res) => res.end('near'))
  const backup = { url: `http://127.0.0.1:${near.port}`, priority: 1 }
  const routes = [
    { path: '/alone', upstreams: [await entry('https')] },
    { path: '/http2', upstreams: [await entry('h2')] },
    { path: '/two', upstreams: [await entry('https'), await entry('https')] },
    { path: '/once', upstreams: [await entry('https'), backup], retry: { attemptsMax: 1 } },
    { path: '/backup', upstreams: [await entry('https'), backup] },
    { path: '/set', upstreams: [await entry('https')], limits: { connectTimeoutMs: 200 } },
  ]
  const { url } = await startFront(t, new StubMembership(), testConfig({ routes }))
  t.match(await Promise.all(routes.map(({ path }) => answerOf(url + path))), [
    ...Array(4).fill('200 far'),
    '200 near',
    /^503 .*connectTimeoutMs \(200\)/,
  ])
})

/** Accepts no connection until `workerData[0]` is set, so the system drops first packets when its backlog is full. */
const BUSY_SERVER = `
const { parentPort, workerData } = require('node:worker_threads')
const server = require('node:net').createServer((socket) => socket.on('error', () => {}).end('hello'))
server.listen({ host: '127.0.0.1', port: 0, backlog: 1 }, () => {
  parentPort.postMessage(server.address().port)
  Atomics.wait(workerData, 0, 0)
})`

t.test('a TCP client waits for its only server when first packets are lost', async (t) => {
  const gate = new Int32Array(new SharedArrayBuffer(4))
  const busy = new Worker(BUSY_SERVER, { eval: true, workerData: gate, execArgv: [] })
  t.teardown(() => busy.terminate())
  const [busyPort] = await once(busy, 'message')
  const listeners = [{ tcp: '127.0.0.1:0', upstreams: [`tcp://127.0.0.1:${busyPort}`] }]
  const routes = [{ path: '/', respond: { status: 200 } }]
  for (let i = 0; i < 2; i++) await dial(t, busyPort)
  const { port } = await startFront(t, new StubMembership(), testConfig({ listeners, routes }))
  const client = await dial(t, port)
  setTimeout(() => {
    Atomics.store(gate, 0, 1)
    Atomics.notify(gate, 0)
  }, SLOW_MS)
  await client.gone()
  t.equal(client.text, 'hello')
})

t.test(
  'requests beyond connectionsMax wait as long as the queue of the route allows',
  async (t) => {
    const slowly = (_: unknown, res: { end(text: string): void }): void => {
      setTimeout(() => res.end('done'), SLOW_MS)
    }
    const http1 = async () => `http://127.0.0.1:${(await serve(t, slowly)).port}`
    const settings = { maxConcurrentStreams: 1 }
    const http2 = async () =>
      `h2c://127.0.0.1:${await listen(t, createHttp2({ settings }, slowly))}`
    const routes = []
    for (const urlOf of [http1, http2]) {
      for (const timeoutMs of [30_000, 200]) {
        const upstreams = [{ url: await urlOf(), connectionsMax: 1 }]
        const limits = { connectTimeoutMs: 1_000 }
        routes.push({ path: `/${routes.length}`, upstreams, queue: { timeoutMs }, limits })
      }
    }
    const { url } = await startFront(t, new StubMembership(), testConfig({ routes }))
    const twice = async (path: string) =>
      (await Promise.all([answerOf(url + path), answerOf(url + path)])).sort()
    const served = ['200 done', '200 done']
    const refused = ['200 done', /^503 .*ARIES_E_OVERLOADED.*queueTimeoutMs/]
    t.match(await Promise.all(routes.map(({ path }) => twice(path))), [
      served,
      refused,
      served,
      refused,
    ])
  },
)
