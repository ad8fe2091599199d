/** Health checks of the servers behind TCP listeners, and the PROXY header of checks. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer as createHttp } from 'node:http'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import t, { type Test } from 'tap'
import { freePorts } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'
import { startFront } from './start.ts'
import { StubMembership, testConfig } from './stubs.ts'

async function listen(t: Test, server: Server, port = 0, host = '127.0.0.1'): Promise<number> {
  server.on('connection', (socket: Socket) => {
    socket.on('error', () => {})
    t.teardown(() => socket.destroy())
  })
  server.listen(port, host)
  await once(server, 'listening')
  t.teardown(() => server.close())
  return (server.address() as AddressInfo).port
}

/** Answers each message by `answer`, and counts the connections that end without one. */
async function database(t: Test, answer: (text: string) => string, port = 0, host = '127.0.0.1') {
  const counts = { connections: 0, withoutLogin: 0 }
  const server = createServer((socket) => {
    counts.connections++
    socket.on('data', (data) => socket.write(answer(String(data))))
    socket.on('close', () => {
      if (socket.bytesRead === 0) counts.withoutLogin++
    })
  })
  return { counts, url: `tcp://${host}:${await listen(t, server, port, host)}` }
}

/** The answer to a client, or `closed`. */
function ask({ port }: { port: number }): Promise<string> {
  const socket = connect(port, '127.0.0.1').on('error', () => {})
  socket.write('who')
  return new Promise<string>((resolve) => {
    socket.once('data', (data) => resolve(String(data))).once('close', () => resolve('closed'))
  }).finally(() => socket.destroy())
}

async function frontOf(t: Test, listeners: object[], routes: object[] = []) {
  const ports = await freePorts(listeners.length)
  const all = listeners.map((listener, i) => ({ tcp: `127.0.0.1:${ports[i]}`, ...listener }))
  const config = testConfig({ listeners: all, routes, health: { intervalMs: 10, jitter: 0 } })
  const { front } = await startFront(t, new StubMembership(), config)
  const states = (): string =>
    front.states
      .list()
      .map(({ state }) => state)
      .join(' ')
  return { front, states, at: front.addresses() }
}

t.test('opens ever fewer connections to a server that gets no clients', async (t) => {
  const [spared, always, never] = await Promise.all([1, 2, 3].map(() => database(t, () => 'db')))
  const { at } = await frontOf(t, [
    { upstreams: [spared!.url] },
    { upstreams: [always!.url], health: { idleIntervalMs: 10 } },
    { upstreams: [never!.url], health: { kind: 'none' } },
  ])
  await until('100 intervals', () => always!.counts.withoutLogin > 100)
  t.ok(spared!.counts.withoutLogin <= 6, `${spared!.counts.withoutLogin} checks`)
  t.equal(never!.counts.connections, 0)
  const before = spared!.counts.withoutLogin
  t.equal(await ask(at[0]!), 'db')
  await until('checks after a client', () => spared!.counts.withoutLogin >= before + 3, 10_000)
})

t.test('without checks, clients try a server again after the interval', async (t) => {
  const [port] = await freePorts(1)
  const other = await database(t, () => 'other')
  const upstreams = [`tcp://127.0.0.1:${port}`, other.url]
  const { at, states } = await frontOf(t, [
    { upstreams, health: { kind: 'none', intervalMs: 500 } },
  ])
  await until('it is out', async () => (await ask(at[0]!)) === 'other' && states() === 'out in')
  const back = await database(t, () => 'back', port)
  await until('its clients', async () => (await ask(at[0]!)) === 'back')
  t.equal(back.counts.withoutLogin, 0)
})

t.test('sends clients only to servers that give the expected answer', async (t) => {
  const roles = ['slave', 'master']
  const servers = await Promise.all(
    [0, 1].map((i) =>
      database(t, (text) => (text === 'who' ? `db${i}` : `# Replication\r\nrole:${roles[i]}\r\n`)),
    ),
  )
  const send = 'AUTH secret\r\nINFO replication\r\n'
  const health = { send, expectText: 'role:master', timeoutMs: 300 }
  const { at, states, front } = await frontOf(t, [
    { upstreams: servers.map(({ url }) => url), health },
  ])
  await until('the replica is out', () => states() === 'out in')
  await until('the shard knows', async () => (await ask(at[0]!)) === 'db1')
  for (let i = 0; i < 5; i++) t.equal(await ask(at[0]!), 'db1')
  t.match(front.states.list()[0]!.why, /did not get "role:master"/)
  t.notMatch(JSON.stringify(front.states.list()), 'secret')
  roles[1] = 'slave'
  await until('no client reaches a replica', async () => (await ask(at[0]!)) === 'closed')
  roles[0] = 'master'
  await until('the new primary', async () => (await ask(at[0]!)) === 'db0')
})

t.test(
  'finds the text in pieces, and gives up on a server that closes or never stops',
  async (t) => {
    const servers = [
      (socket: Socket) => socket.write('+PO', () => setImmediate(() => socket.write('NG'))),
      (socket: Socket) => socket.end('-LOADING'),
      (socket: Socket) => socket.write(Buffer.alloc(1_000_000)),
    ]
    const ports = await Promise.all(servers.map((greet) => listen(t, createServer(greet))))
    const upstreams = ports.map((port) => `tcp://127.0.0.1:${port}`)
    const { states, front } = await frontOf(t, [{ upstreams, health: { expectText: '+PONG' } }])
    await until('the verdicts', () => states() === 'in out out')
    t.match(front.states.list().slice(1), [{ why: /before the end/ }, { why: /first 65536 bytes/ }])
  },
)

t.test('listeners ask the same servers for different roles, at another port', async (t) => {
  const [port] = await freePorts(1)
  let primary = 0
  const hosts = ['127.0.0.1', '127.0.0.2']
  const upstreams: string[] = []
  for (const [i, host] of hosts.entries()) {
    upstreams.push((await database(t, () => `db${i}`, 0, host)).url)
    const agent = createHttp(({ url }, response) => {
      response.writeHead((url === '/primary') === (primary === i) ? 200 : 503).end()
    })
    await listen(t, agent, port, host)
  }
  const listeners = ['/primary', '/replica'].map((path) => ({ upstreams, health: { port, path } }))
  const { at, states } = await frontOf(t, listeners)
  const answers = async (): Promise<string> => (await Promise.all(at.map(ask))).join(' ')
  await until(
    'the roles',
    async () => states() === 'in out out in' && (await answers()) === 'db0 db1',
  )
  primary = 1
  await until(
    'the change',
    async () => states() === 'out in in out' && (await answers()) === 'db1 db0',
  )
  t.pass()
})

t.test('a PROXY header of version 1 has the addresses of the check', async (t) => {
  const [cert, key] = ['pem', 'key'].map((ending) =>
    readFileSync(new URL(`fixtures/tls/shop.${ending}`, import.meta.url)),
  )
  const seen = new Set<string>()
  const serve = (name: string): Promise<number> => {
    const server = createServer((socket) => {
      const line = `PROXY TCP4 127.0.0.1 127.0.0.1 ${socket.remotePort} ${socket.localPort}\r\n`
      socket.once('readable', () => {
        if (String(socket.read(line.length)) !== line) socket.destroy()
        else if (name.startsWith('tcp')) seen.add(name)
        else {
          const http =
            name === 'https' ? new TLSSocket(socket, { isServer: true, cert, key }) : socket
          http.on('error', () => {}).once('data', () => seen.add(name) && http.end())
        }
      })
    })
    return listen(t, server)
  }
  const proxied = { sendProxyProtocol: 'v1' }
  const urlOf = async (scheme: string, name = scheme) =>
    `${scheme}://127.0.0.1:${await serve(name)}`
  const http = { url: await urlOf('http'), ...proxied }
  const https = { url: await urlOf('https'), tls: { verify: false }, ...proxied }
  await frontOf(
    t,
    [{ upstreams: [await urlOf('tcp')], ...proxied }],
    [
      { path: '/a', upstreams: [http, https], health: { path: '/' } },
      { path: '/b', upstreams: [{ url: await urlOf('http', 'tcp check'), ...proxied }] },
    ],
  )
  await until('all checks', () => seen.size === 4, 10_000)
  t.strictSame([...seen].toSorted(), ['http', 'https', 'tcp', 'tcp check'])
})
