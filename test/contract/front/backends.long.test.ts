/** Groups of servers behave alike for routes and TCP listeners, on two shards. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createServer as createTls } from 'node:tls'
import t, { type Test } from 'tap'
import { aries } from '../../helpers/aries.ts'
import { ask } from '../../helpers/ask.ts'
import { type Settings, sharedFront } from '../../helpers/front.ts'
import { askHttp2, session } from '../../helpers/http2.ts'
import { type NamedServer, namedServer, servedBy, whoAt } from '../../helpers/named-servers.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { listen, serve } from '../../helpers/servers.ts'
import { pair, tlsFile } from '../../helpers/tls.ts'
import { until } from '../../helpers/until.ts'

const TCP = '127.0.0.1:0'
const COMMON = {
  front: { shards: 2, connectTimeoutMs: 60_000 },
  health: { intervalMs: '50ms' },
  balance: { queueTimeoutMs: 60_000 },
}
const UPGRADE = 'GET / HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n'

const three = (t: Test) =>
  Promise.all([namedServer(t, 'a'), namedServer(t, 'b'), namedServer(t, 'c')])

/** The same servers behind an HTTP listener and a TCP listener. */
function both(servers: readonly NamedServer[], settings: object, entries: object[] = []): Settings {
  const backend = (key: 'url' | 'tcpUrl') => ({
    upstreams: servers.map((server, i) => ({
      url: server[key],
      health: { port: server.checkPort },
      ...entries[i],
    })),
    health: { path: '/' },
    ...settings,
  })
  return {
    ...COMMON,
    backends: { web: backend('url'), raw: backend('tcpUrl') },
    listeners: [
      { http: TCP, http2: true },
      { tcp: TCP, backend: 'raw' },
    ],
    routes: [{ path: '/*', backend: 'web' }],
  }
}

async function start(settings: Settings) {
  const front = await sharedFront(settings)
  const served = (...names: string[]) =>
    Promise.all(front.listeners.map((at) => servedBy(at, ...names)))
  return { front, served, web: front.listeners[0]!, raw: front.listeners[1]! }
}

t.test('uses a backup only while no other server is healthy', async (t) => {
  const [a, b, c] = await three(t)
  const { served } = await start(both([a, b, c], {}, [{}, {}, { backup: true }]))
  await served('a', 'b')
  a.isUp = false
  await served('b')
  const before = c.sockets.length
  await served('b')
  t.equal(c.sockets.length, before)
  b.isUp = false
  await served('c')
  a.isUp = true
  await served('a')
})

t.test('a client with a cookie leaves its backup, unless `failback` is false', async (t) => {
  const [a, b, c] = await three(t)
  const startWith = (entry: object, failback: boolean | undefined) => {
    const sticky = { cookie: 'srv', failback }
    const settings = both([a, b, c], {}, [{}, entry, entry])
    const { web, raw } = settings['backends'] as Record<string, object>
    return start({ ...settings, backends: { raw, web: { ...web, sticky } } })
  }
  for (const { entry, failback, returns } of [
    { entry: { backup: true }, failback: undefined, returns: true },
    { entry: { backup: true }, failback: false, returns: false },
    { entry: { priority: 1 }, failback: undefined, returns: true },
    { entry: { priority: 1 }, failback: false, returns: false },
  ]) {
    a.isUp = false
    const { front, served, web } = await startWith(entry, failback)
    await served('b', 'c')
    const { text, headers } = await front.ask('/')
    const cookie = /srv=[^;]+/.exec(String(headers['set-cookie']))![0]
    const visits = async () => [
      ...new Set(
        await Promise.all(Array.from({ length: 16 }, () => whoAt(web, { headers: { cookie } }))),
      ),
    ]
    t.strictSame(await visits(), [text])
    a.isUp = true
    await served('a')
    t.strictSame(await visits(), [returns ? 'a' : text])
  }
})

t.test(
  'servers that fail their check get nothing while one is healthy, not even a retry',
  async (t) => {
    const [a, b, c] = await three(t)
    b.isUp = c.isUp = false
    const { served, front } = await start(both([a, b, c], {}))
    await served('a')
    for (const { server, name } of [b, c])
      server.on('request', () => t.fail(`${name} got a request`))
    await served('a')
    const write = { method: 'PUT', body: 'x', headers: { 'x-status': '503' } }
    t.match(await front.ask('/', write), { status: 503, text: 'a' })
    a.server.prependListener('request', ({ socket }) => socket.destroy())
    t.match(await front.ask('/', write), { status: 502 })
  },
)

t.test(
  'a check with a `path` needs a status below 400, unless `expect` says otherwise',
  async (t) => {
    for (const [health, state] of [
      [{ path: '/ready' }, 'out'],
      [{ path: '/ready', expect: [404] }, 'in'],
      [{ kind: 'http' }, 'in'],
    ] as const) {
      let checks = 0
      const { url } = await serve(t, (_, response) => response.writeHead(404).end(String(++checks)))
      const front = await sharedFront({
        ...COMMON,
        routes: [{ path: '/*', upstreams: [url], health }],
      })
      await until('the verdict of two checks is known', () => checks > 2)
      t.match(await front.upstreams(), [{ state }], JSON.stringify(health))
    }
  },
)

t.test(
  'closes all that a server has when it goes down, and all that a standby has when it is back',
  async (t) => {
    const [a, b, c] = await three(t)
    b.hangs = false
    const { served, web, raw, front } = await start(
      both([a, b, c], { activeStandby: true, closeWhenDown: true }),
    )
    const hold = async (at: { port: number }, request: string, wanted: string | RegExp) => {
      const client = await dial(t, at.port)
      client.write(request)
      await client.has(wanted)
      return client
    }
    const stream = 'GET /stream HTTP/1.1\r\nHost: x\r\n\r\n'
    const holdAll = () =>
      Promise.all(
        [1, 2, 3, 4].flatMap(() => [
          hold(raw, stream, '200'),
          hold(web, stream, '200'),
          hold(web, UPGRADE, '101'),
        ]),
      )
    await served('a')
    const atActive = await holdAll()
    const http2 = session(t, web.port)
    const waiting = [
      askHttp2(http2, { ':path': '/hang' }),
      askHttp2(http2, { ':path': '/hang', ':method': 'POST' }, 'x'),
    ]
    await until('the requests wait', () => a.hung === 2)
    a.isUp = false
    await Promise.all(atActive.map((client) => client.gone()))
    t.match(
      await Promise.all(waiting),
      [{ status: 200, body: /^b$/ }, { status: 502 }],
      'only the GET is repeated',
    )
    await served('b')
    const atStandby = await holdAll()
    a.isUp = true
    await Promise.all(atStandby.map((client) => client.gone()))
    await served('a')
    t.equal(c.sockets.length, 0)
    a.isUp = b.isUp = c.isUp = false
    await Promise.all([servedBy(web, '503'), servedBy(raw, 'closed')])
    await until('nothing is in flight', async () =>
      (await front.upstreams()).every(({ inFlight }) => inFlight === 0),
    )
  },
)

t.test('clients of an active server that has died wait for the standby', async (t) => {
  const [a, b] = await three(t)
  const unchecked = [{ health: undefined }, { health: undefined }]
  const { served, web, raw } = await start(
    both([a, b], { activeStandby: true, health: { intervalMs: 3_600_000 } }, unchecked),
  )
  await served('a')
  await a.kill()
  t.strictSame(await Promise.all([web, raw, web, raw].map((at) => whoAt(at))), ['b', 'b', 'b', 'b'])
})

t.test('reloads under load lose nothing, and apply to open connections', async (t) => {
  const [a, b] = await three(t)
  const { front, served, web, raw } = await start(both([a, b], { activeStandby: true }))
  const open = await dial(t, raw)
  t.equal((await open.get('/')).body, 'a')
  const seen = new Set<string>()
  const load = { isOn: true }
  const clients = [web, raw, web, raw].map(async (at) => {
    while (load.isOn) seen.add(await whoAt(at))
  })
  await front.reload(
    both([a, b], { sticky: { by: 'address' } }, [{ capacity: 2 }, { backup: true }]),
  )
  await front.reload(both([a, b], { closeWhenDown: true }))
  await front.reload(both([b, a], { activeStandby: true }))
  await served('b')
  load.isOn = false
  await Promise.all(clients)
  t.strictSame(
    [...seen].filter((who) => !/^[ab]$/.test(who)),
    [],
  )
  t.equal((await open.get('/')).body, 'a')
  await front.reload(both([b, a], { activeStandby: true, closeWhenDown: true }))
  await open.gone()
  await front.post('/api/upstreams/drain', { url: b.tcpUrl })
  await servedBy(raw, 'a')
})

t.test('a server that a reload gives a second check is still drained and closed', async (t) => {
  const a = await namedServer(t, 'a')
  const primary = {
    upstreams: [a.tcpUrl],
    health: { port: a.checkPort, path: '/' },
    closeWhenDown: true,
  }
  const settings = (...names: string[]) => ({
    ...COMMON,
    backends: { primary, any: { upstreams: [a.tcpUrl] } },
    listeners: names.map((backend) => ({ tcp: TCP, backend })),
  })
  const front = await sharedFront(settings('primary'))
  const early = await dial(t, front.port)
  await early.get('/')
  await front.reload(settings('primary', 'any'))
  const other = await dial(t, front.listeners[1]!)
  await other.get('/')
  t.equal((await aries(['drain-upstream', a.tcpUrl, '--no-wait', '--admin', front.admin])).code, 0)
  t.match(await front.upstreams(), [
    { url: '#primary', state: 'draining' },
    { url: '#any', state: 'draining' },
  ])
  a.isUp = false
  await early.gone()
  t.equal((await other.get('/')).body, 'a')
})

t.test('TCP connections wait for the capacity of a server, and operators see them', async (t) => {
  const a = await namedServer(t, 'a')
  const { front, raw } = await start(both([a], {}, [{ capacity: 2 }]))
  const first = await Promise.all([dial(t, raw), dial(t, raw)])
  await Promise.all(first.map((client) => client.get('/')))
  const waiting = Promise.all([1, 2, 3].map(() => whoAt(raw)))
  await until('three wait', async () =>
    /"inFlight":2.*"name":"raw","queued":3.*p99Ms/.test(JSON.stringify(await front.upstreams())),
  )
  t.equal(a.sockets.length, 2)
  t.match(
    (await aries(['upstreams', '--admin', front.admin])).stdout,
    /\nraw +f1 +3 +tcp:\S+ +in +[\d.]+ m?s\n/,
  )
  t.match(
    (await ask(`http://${front.admin}`, '/')).text.replace(/<[^>]+>/g, ' '),
    /tcp:\S+ +raw \(3 queued\) +in service/,
  )
  first[0].socket.resetAndDestroy()
  t.strictSame(await waiting, ['a', 'a', 'a'])
  for (const queue of [{ max: 0 }, { timeoutMs: '1ms' }]) {
    await front.reload(both([a], { queue }, [{ capacity: 1 }]))
    t.equal(await whoAt(raw), 'closed')
  }
  await front.reload(both([a], {}, [{ capacity: 1 }]))
  ;(await dial(t, raw)).socket.resetAndDestroy()
  first[1].socket.destroy()
  t.equal(await whoAt(raw), 'a', 'no slot is lost')
})

t.test('a TCP listener filters, hashes and logs the addresses of its clients', async (t) => {
  const upstreams = (await three(t)).map(({ tcpUrl }) => tcpUrl)
  const settings = (format: string): Settings => ({
    ...COMMON,
    accessLog: { file: 'access.log', tcp: true, format },
    listeners: [
      {
        name: 'broker',
        tcp: TCP,
        proxyProtocol: { from: ['127.0.0.1'], timeoutMs: 60_000 },
        allow: ['2001:db8::/32'],
        deny: ['2001:db8:bad::/48'],
        sticky: { by: 'address' },
        upstreams,
      },
    ],
  })
  const front = await sharedFront(settings('json'))
  const from = async (address: string): Promise<string> => {
    const client = await dial(t, front.port)
    client.write(`PROXY TCP6 ${address} ::1 1 2\r\n`)
    return client
      .get('/')
      .then(
        ({ body }) => body,
        () => 'closed',
      )
      .finally(() => client.socket.destroy())
  }
  const round = (host: number) =>
    Promise.all(Array.from({ length: 20 }, (_, i) => from(`2001:db8:${i + 1}::${host}`)))
  const servers = await round(1)
  t.ok(new Set(servers).size > 1 && !servers.includes('closed'))
  t.strictSame(await round(2), servers)
  t.strictSame([await from('2001:db8:bad::1'), await from('2001:db9::1')], ['closed', 'closed'])
  const logs = (line: RegExp) =>
    until(`the log has ${line}`, () =>
      line.test(readFileSync(join(front.dir, 'access.log'), 'utf8')),
    )
  await logs(
    /"remote":"2001:db8:1::1","tcp":"broker","status":200,.*"bytesOut":\d{3},"target":"tcp:/,
  )
  await logs(/"remote":"2001:db9::1".*"status":403.*ARIES_E_ADDRESS_REFUSED/)
  await front.reload(settings('combined'))
  await from('2001:db8::1')
  await logs(/^2001:db8::1 - - \[.*\] "TCP broker tcp:\S+" 200 \d+ "-" "-"$/m)
})

t.test('each backend checks a server with its own protocol, TLS and port', async (t) => {
  const a = await namedServer(t, 'a')
  const greeter = await listen(
    t,
    createTls(pair('shop'), (socket) => socket.on('error', () => {}).end('hello')),
  )
  const trusted = { ca: tlsFile('ca.pem'), serverName: 'shop.example' }
  const checks = {
    trusted: { port: a.tlsCheckPort, path: '/', tls: trusted },
    untrusted: { port: a.tlsCheckPort, path: '/', tls: true },
    plain: { port: a.tlsCheckPort, path: '/' },
    text: { port: greeter.port, expectText: 'hello', tls: { verify: false } },
    handshake: { port: a.checkPort, tls: { verify: false } },
  }
  const names = Object.keys(checks)
  for (const url of [a.url, a.tcpUrl]) {
    const front = await sharedFront({
      ...COMMON,
      backends: Object.fromEntries(
        Object.entries(checks).map(([name, health]) => [
          name,
          { upstreams: [url], health: { ...health, intervalMs: 200 } },
        ]),
      ),
      ...(url === a.url
        ? { routes: names.map((backend) => ({ path: `/${backend}`, backend })) }
        : {
            listeners: [{ tcp: TCP, sni: names.map((backend) => ({ names: [backend], backend })) }],
          }),
    })
    await until('the verdicts', async () => {
      const states = (await front.upstreams())
        .map((each) => `${each.url.replace(url, '')} ${each.state}`)
        .join()
      if (states !== '#trusted in,#untrusted out,#plain out,#text in,#handshake out')
        throw new Error(states)
      return true
    })
    t.pass(url)
  }
})
