/** The options of a load balancer in one configuration: on two shards, by IPv6 and both versions of HTTP, through reloads. */
import { X509Certificate } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { connect } from 'node:http2'
import { join } from 'node:path'
import { hashSync } from 'bcryptjs'
import t from 'tap'
import { ask } from '../../helpers/ask.ts'
import { startFront } from '../../helpers/front.ts'
import { askHttp2 } from '../../helpers/http2.ts'
import { namedServer } from '../../helpers/named-servers.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { bracketed, CLOSED_URL, hasIpv6 } from '../../helpers/servers.ts'
import { pair, pairFiles, tlsFile } from '../../helpers/tls.ts'
import { until } from '../../helpers/until.ts'

const host = hasIpv6() ? '::1' : '127.0.0.1'
const ANY = `${bracketed(host)}:0`
const [a, b, sick] = await Promise.all([
  namedServer(t, 'a', host),
  namedServer(t, 'b', host),
  namedServer(t, 'sick', host),
])
sick.isUp = false
const dir = t.testdir({
  tried: 'file',
  'error.html': 'page',
  users: `ann:${hashSync('secret', 4)}\n`,
})

/** Each of these backends sends everything to `b`. */
function backendsAt(key: 'url' | 'tcpUrl') {
  const down = {
    url: sick[key],
    health: { port: sick.checkPort, send: 'GET / HTTP/1.0\r\n\r\n', expectText: '200 OK' },
  }
  const up = {
    url: b[key],
    capacity: 2,
    health: { port: b.tlsCheckPort, path: '/', tls: { verify: false } },
  }
  return [
    { upstreams: [down, { ...up, backup: true }], queue: { max: 100 } },
    { upstreams: [down, up, a[key]], activeStandby: true, closeWhenDown: true },
    { upstreams: [down, up], sticky: { by: 'address' }, panicBelow: 0 },
    {
      upstreams: [
        { url: a[key], drain: true },
        { ...up, priority: 1 },
      ],
    },
  ]
}

const HEADERS = {
  accept: 'text/html',
  cookie: 'id=7.b',
  authorization: `Basic ${btoa('ann:secret')}`,
  'x-b3-id': '1',
}
const app = { backend: 'app' }
/** `wanted` matches the status, the body and the headers. */
const ROUTES: [path: string, route: object, wanted: RegExp][] = [
  [
    '/list',
    { ...app, path: ['/other', '/list'], host: ['a.test', bracketed(host)], listener: 'web' },
    /^200 a/,
  ],
  ['/outside', { ...app, listener: 'secure' }, /^404/],
  ['/v2/x', { ...app, path: { regex: '^/v(\\d)/(.*)' }, rewrite: '/$2/$1' }, /"url":"\/x\/2"/],
  [
    '/old/x',
    { path: { regex: '^/old/(.*)' }, redirect: 'https://{host}/$1', anyHost: true },
    /^308.*https:\/\/[^/]+\/x/,
  ],
  [
    '/if?v=1',
    {
      ...app,
      headers: { accept: { regex: 'html$' } },
      cookies: { id: { regex: 'b$' } },
      query: { v: { regex: '\\d' } },
    },
    /^200 a/,
  ],
  ['/request', { ...app, requestHeaders: { remove: [{ regex: '^x-b3' }] } }, /^200 a(?!.*x-b3)/],
  [
    '/response',
    { ...app, responseHeaders: { remove: [{ regex: '^x-se' }] } },
    /^200 a(?!.*x-seen)/,
  ],
  [
    '/flags',
    { ...app, cookieFlags: { session: { secure: true, sameSite: 'lax' } } },
    /Secure; SameSite=Lax/,
  ],
  ['/tried', { ...app, tryFiles: dir }, /^200 file/],
  ['/missing', { ...app, tryFiles: dir }, /^200 a/],
  ['/one', { file: join(dir, 'tried') }, /^200 file/],
  [
    '/down',
    {
      upstreams: [CLOSED_URL],
      errorPages: { '5xx': join(dir, 'error.html') },
      interceptErrors: false,
    },
    /^50\d page/,
  ],
  [
    '/private',
    { ...app, auth: { basic: { file: join(dir, 'users'), userHeader: 'X-User' } } },
    /"x-user":"ann"/,
  ],
  ['/long?'.padEnd(9_000, 'x'), app, /^200 a/],
  ...backendsAt('url').map((backend, i): [string, object, RegExp] => [
    `/backend${i}`,
    backend,
    /^200 b/,
  ]),
]
const TCP: [listener: object, wanted: RegExp][] = [
  [{ backend: 'raw', allow: [host], name: 'logged' }, /^200 a/],
  [{ backend: 'raw', deny: [host] }, /^closed/],
  ...backendsAt('tcpUrl').map((backend): [object, RegExp] => [backend, /^200 b/]),
]
const CIPHERS = ['TLS_AES_128_GCM_SHA256', 'TLS_AES_256_GCM_SHA384']

/** Successive versions differ in the order of their routes, a limit of each route, and their cipher. */
function settings(version: number) {
  const limits = { bodyBytesMax: 1_000 + version }
  const routes = ROUTES.map(([path, route]) => ({
    path: path.split('?')[0],
    listener: ['web', 'secure'],
    ...route,
    ...(!('redirect' in route) && { limits }),
  }))
  const clientAuth = {
    ca: tlsFile('client.pem'),
    certificateHeader: 'X-Cert',
    chainHeader: 'X-Chain',
  }
  return {
    front: {
      shards: 2,
      uriBytesMax: 16_000,
      connectTimeoutMs: 60_000,
      headTimeoutMs: 60_000,
      idleTimeoutMs: 600_000,
    },
    balance: { queueTimeoutMs: 60_000 },
    accessLog: { file: 'access.log', tcp: true },
    backends: { app: { upstreams: [a.url] }, raw: { upstreams: [a.tcpUrl] } },
    listeners: [
      { name: 'web', http: ANY, http2: true },
      {
        name: 'secure',
        http: ANY,
        tls: { certificates: [pairFiles('shop')], ciphers: CIPHERS[version % 2], clientAuth },
      },
      ...TCP.map(([listener]) => ({ tcp: ANY, ...listener })),
    ],
    routes: version % 2 === 0 ? routes : routes.toReversed(),
  }
}

const front = await startFront(t, settings(0))
const [web, secure, ...tcp] = front.listeners.map(({ host, port }) => `${host}:${port}`)
const line = (status: number, body: string, headers: object) =>
  `${status} ${body} ${Object.entries(headers).join()}`
const byHttp1 = (at: string, path: string) =>
  ask(`http://${at}`, path, { headers: HEADERS }).then(
    ({ status, text, headers }) => line(status, text, headers),
    (error: Error) => `closed: ${error.message}`,
  )

/** Sends the requests on one new connection. */
async function byHttp2(url: string, paths: string[], options = {}): Promise<string[]> {
  const client = connect(url, options).on('error', () => {})
  // Node's client leaves out the brackets of an IPv6 address.
  const headers = { ':authority': new URL(url).host, ...HEADERS }
  const responses = await Promise.all(
    paths.map((path) => askHttp2(client, { ':path': path, ...headers })),
  )
  client.destroy()
  return responses.map(({ status, body, headers }) => line(status, body, headers))
}

/** Tries each row of both tables, and returns the wrong results. */
async function round(): Promise<string[]> {
  const paths = ROUTES.map(([path]) => path)
  const results = await Promise.all([
    byHttp2(`http://${web}`, paths),
    ...paths.map((path) => byHttp1(web!, path)),
    ...tcp.map((at) => byHttp1(at, '/')),
  ])
  const wanted = [...ROUTES, ...ROUTES, ...TCP].map((row) => row.at(-1) as RegExp)
  return results.flat().flatMap((result, i) => (wanted[i]!.test(result) ? [] : `${i}: ${result}`))
}

t.test('each option gives the same result before, during and after reloads', async (t) => {
  await until('the checks have found the sick server', async () =>
    (await front.upstreams()).every(
      ({ url, state }) => ![sick.url, sick.tcpUrl].includes(url) || state === 'out',
    ),
  )
  // A reload ends when all shards have read their messages, and so the verdicts too.
  await front.reload(settings(0))
  const wrong: string[] = []
  const load = { isOn: true }
  const clients = [1, 2].map(async () => {
    while (load.isOn) wrong.push(...(await round()))
  })
  t.teardown(() => {
    load.isOn = false
  })
  const certificate = new X509Certificate(pair('client').cert).raw.toString('base64')
  for (const version of [1, 2, 3]) {
    await front.reload(settings(version))
    for (const [i, ciphers] of CIPHERS.entries()) {
      const [result] = await byHttp2(`https://${secure}`, ['/outside'], {
        ...pair('client'),
        ciphers,
        servername: 'shop.example',
        rejectUnauthorized: false,
      })
      t.equal(result!.includes(certificate), i === version % 2, ciphers)
    }
  }
  load.isOn = false
  await Promise.all(clients)
  t.strictSame(wrong, [])
  await until('TCP is logged', () =>
    readFileSync(join(front.dir, 'access.log'), 'utf8').includes(
      `"remote":"${host}","tcp":"logged"`,
    ),
  )
})

t.test('a long URL may arrive in pieces', async (t) => {
  const client = await dial(t, { host, port: front.port })
  client.write('GET /long?'.padEnd(15_000, 'x'))
  await round()
  client.write(' HTTP/1.1\r\nHost: a.test\r\n\r\n')
  await t.resolves(client.has('HTTP/1.1 200'))
})

t.test('the admin page names the file of a route, and not its folder', async (t) => {
  t.match((await ask(`http://${front.admin}`, '/')).text, `file ${join(dir, 'tried')}`)
})

t.test(
  'a wrong value is refused with its place and a remedy, and the configuration stays',
  async (t) => {
    const mistakes: [key: string, value: unknown, remedy: string][] = [
      ['accessLog.tcp', 'all', 'true or false'],
      ['front.uriBytesMax', '1MB', 'at most 65536'],
      ['backends.app.activeStandby', 'first', 'true or false'],
      ['backends.app.closeWhenDown', 'sessions', 'true or false'],
      ['backends.app.panicBelow', 50, 'at most 1'],
      ['backends.app.sendProxyProtocol', true, '`v1`, `v2`'],
      ['backends.app.health.port', 0, 'at least 1'],
      ['backends.app.health.expectText', ['a'], 'expected text'],
      ['backends.raw.queue.max', -1, 'at least 0'],
      ['listeners[0].name', 'a b', 'up to 64 letters'],
      [
        'listeners[1].tls.ciphers',
        'TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256',
        'write that of OpenSSL',
      ],
      ['listeners[1].tls.clientAuth.certificateHeader', 'Host', 'another name'],
      ['listeners[1].tls.clientAuth.chainHeader', 'a b', 'header name'],
      ['listeners[1].tls.clientAuth.certificateFormat', 'der', '`pem`'],
      ['listeners[2].backend', 'row', 'did you mean `raw`'],
      ['listeners[3].deny[0]', 'all', 'a subnet'],
      ['listeners[4].upstreams[1].backup', 2, 'true or false'],
      ['listeners[4].upstreams[1].capacity', 0, 'at least 1'],
      ['listeners[6].sticky.by', 'source', '`address`'],
      ['routes[0].host[1]', 'https://a.test', 'write `a.test`'],
      ['routes[0].cookies.id.regex', '(?=a)', 'put a route'],
      ['routes[0].query.v.regex', '(?=a)', 'put a route'],
      ['routes[0].cookieFlags.id.sameSite', 'always', '`lax`'],
      ['routes[0].interceptErrors', 404, 'true or false'],
      ['routes[0].tryFiles', ['a', 'b'], 'expected text'],
      ['routes[0].requestHeaders.set.X-Forwarded-Proto', '{scheme}', 'leave it out'],
      ['routes[0].requestHeaders.set.Host', '{host}', '`upstreamHost`'],
      ['routes[3].anyHost', '*', 'true or false'],
      ['routes[5].requestHeaders.remove[0].regex', '(?=a)', 'put a route'],
      ['routes[10].file', '', 'must be a file'],
    ]
    for (const [key, value, remedy] of mistakes) {
      const wrong = JSON.parse(JSON.stringify(settings(0)))
      const names = key.match(/[\w-]+/g)!
      names.slice(0, -1).reduce((parent, name) => (parent[name] ??= {}), wrong)[names.at(-1)!] =
        value
      const refusal = await front.reload(wrong).then(() => 'accepted', String)
      t.match(
        refusal,
        new RegExp(`aries\\.yaml:\\d+:\\d+: ${key.replaceAll('[', '\\[')}: .*${remedy}`),
        key,
      )
    }
    t.strictSame(await round(), [])
  },
)
