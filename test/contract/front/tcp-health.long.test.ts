/** Health checks of the servers behind TCP listeners, and the PROXY header of checks. */

import { createServer as createHttp } from 'node:http'
import { connect, createServer, type Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import t, { type Test } from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { freePorts } from '../../helpers/ports.ts'
import { listen } from '../../helpers/servers.ts'
import { pair } from '../../helpers/tls.ts'
import { until } from '../../helpers/until.ts'

/** Answers each message by `answer`, and counts the connections that end without one. */
async function database(
  t: Test,
  answer: (text: string) => string,
  port?: number,
  host = '127.0.0.1',
) {
  const counts = { connections: 0, withoutLogin: 0 }
  const server = createServer((socket) => {
    counts.connections++
    socket.on('data', (data) => socket.write(answer(String(data))))
    socket.on('close', () => {
      if (socket.bytesRead === 0) counts.withoutLogin++
    })
  })
  return { counts, url: (await listen(t, server, { scheme: 'tcp', host, port })).url }
}

/** The answer to a client, or `closed`. */
function ask({ port }: { port: number }): Promise<string> {
  const socket = connect(port, '127.0.0.1').on('error', () => {})
  socket.write('who')
  return new Promise<string>((resolve) => {
    socket.once('data', (data) => resolve(String(data))).once('close', () => resolve('closed'))
  }).finally(() => socket.destroy())
}

async function start(listeners: object[], routes: object[] = []) {
  const all = listeners.map((listener) => ({ tcp: '127.0.0.1:0', ...listener }))
  const front = await sharedFront({
    listeners: all,
    routes,
    health: { intervalMs: '10ms', jitter: 0 },
  })
  const states = async () => (await front.upstreams()).map(({ state }) => state).join(' ')
  return { front, states, at: front.listeners }
}

t.test('opens ever fewer connections to a server that gets no clients', async (t) => {
  const startMs = performance.now()
  const [spared, always, never] = await Promise.all([1, 2, 3].map(() => database(t, () => 'db')))
  const { at } = await start([
    { upstreams: [spared!.url] },
    { upstreams: [always!.url], health: { idleIntervalMs: '10ms' } },
    { upstreams: [never!.url], health: { kind: 'none' } },
  ])
  await until('100 intervals', () => always!.counts.withoutLogin > 100)
  // The interval grows fourfold, so it takes this many checks to reach the time that has passed.
  const most = Math.max(6, Math.log(performance.now() - startMs) / Math.log(4))
  t.ok(spared!.counts.withoutLogin <= most, `${spared!.counts.withoutLogin} checks`)
  t.equal(never!.counts.connections, 0)
  const before = spared!.counts.withoutLogin
  t.equal(await ask(at[0]!), 'db')
  await until('checks after a client', () => spared!.counts.withoutLogin >= before + 3)
})

t.test('without checks, clients try a server again after the interval', async (t) => {
  const [port] = await freePorts(1)
  const other = await database(t, () => 'other')
  const upstreams = [`tcp://127.0.0.1:${port}`, other.url]
  const { at, states } = await start([{ upstreams, health: { kind: 'none', intervalMs: 500 } }])
  await until(
    'it is out',
    async () => (await ask(at[0]!)) === 'other' && (await states()) === 'out in',
  )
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
  const health = { send, expectText: 'role:master', timeoutMs: 1_000 }
  const { at, states, front } = await start([{ upstreams: servers.map(({ url }) => url), health }])
  await until('the replica is out', async () => (await states()) === 'out in')
  await until('the shard knows', async () => (await ask(at[0]!)) === 'db1')
  for (let i = 0; i < 5; i++) t.not(await ask(at[0]!), 'db0')
  t.match((await front.upstreams())[0]!.why, /did not get "role:master"/)
  t.notMatch(JSON.stringify(await front.upstreams()), 'secret')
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
    const urlOf = async (greet: (socket: Socket) => void) =>
      (await listen(t, createServer(greet), { scheme: 'tcp' })).url
    const upstreams = await Promise.all(servers.map(urlOf))
    const { states, front } = await start([{ upstreams, health: { expectText: '+PONG' } }])
    await until('the verdicts', async () => (await states()) === 'in out out')
    t.match((await front.upstreams()).slice(1), [
      { why: /before the end/ },
      { why: /first 65536 bytes/ },
    ])
  },
)

t.test('listeners ask the same servers for different roles, at another port', async (t) => {
  const [port] = await freePorts(1)
  let primary = 0
  const hosts = ['127.0.0.1', '127.0.0.2']
  const upstreams: string[] = []
  for (const [i, host] of hosts.entries()) {
    upstreams.push((await database(t, () => `db${i}`, undefined, host)).url)
    const agent = createHttp(({ url }, response) => {
      response.writeHead((url === '/primary') === (primary === i) ? 200 : 503).end()
    })
    await listen(t, agent, { port, host })
  }
  const listeners = ['/primary', '/replica'].map((path) => ({ upstreams, health: { port, path } }))
  const { at, states } = await start(listeners)
  const answers = async (): Promise<string> => (await Promise.all(at.map(ask))).join(' ')
  await until(
    'the roles',
    async () => (await states()) === 'in out out in' && (await answers()) === 'db0 db1',
  )
  primary = 1
  await until(
    'the change',
    async () => (await states()) === 'out in in out' && (await answers()) === 'db1 db0',
  )
  t.equal(await states(), 'out in in out')
})

t.test('a PROXY header of version 1 has the addresses of the check', async (t) => {
  const { cert, key } = pair('shop')
  const seen = new Set<string>()
  const serve = async (name: string): Promise<number> => {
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
    return (await listen(t, server)).port
  }
  const proxied = { sendProxyProtocol: 'v1' }
  const urlOf = async (scheme: string, name = scheme) =>
    `${scheme}://127.0.0.1:${await serve(name)}`
  const http = { url: await urlOf('http'), ...proxied }
  const https = { url: await urlOf('https'), tls: { verify: false }, ...proxied }
  await start(
    [{ upstreams: [await urlOf('tcp')], ...proxied }],
    [
      { path: '/a', upstreams: [http, https], health: { path: '/' } },
      { path: '/b', upstreams: [{ url: await urlOf('http', 'tcp check'), ...proxied }] },
    ],
  )
  await until('all checks', () => seen.size === 4)
  t.strictSame([...seen].toSorted(), ['http', 'https', 'tcp', 'tcp check'])
})
