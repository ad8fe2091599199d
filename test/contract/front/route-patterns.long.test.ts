/** Named listeners, lists and regular expressions in routes, and the options that sites behind nginx rely on. */
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import type { IncomingMessage } from 'node:http'
import { Agent, get, type RequestOptions } from 'node:https'
import { join } from 'node:path'
import t from 'tap'
import { ask, type Question } from '../../helpers/ask.ts'
import { sharedFront } from '../../helpers/front.ts'
import { askHttp2, session } from '../../helpers/http2.ts'
import { namedServer } from '../../helpers/named-servers.ts'
import { askRaw, dial } from '../../helpers/raw-socket.ts'
import { CLOSED_URL } from '../../helpers/servers.ts'
import { pair, pairFiles, tlsFile } from '../../helpers/tls.ts'
import { until } from '../../helpers/until.ts'

const app = await namedServer(t, 'app')
const upstreams = [app.url]
const says = (body: string) => ({ respond: { body } })
const rest = { path: '/*', ...says('rest') }
const front = await sharedFront({ front: { shards: 2 }, routes: [rest] })
const textOf = async (path: string, question?: Question) => (await front.ask(path, question)).text
const seenIn = ({ headers }: { headers: object }) =>
  JSON.parse(Object(headers)['x-seen']) as Record<string, string>

t.test(
  'routes belong to named listeners, also on a connection that outlives a reload',
  async (t) => {
    const settings = (...names: string[]) => ({
      listeners: [...names, undefined].map((name) => ({ name, http: '127.0.0.1:0', http2: true })),
      routes: [
        { listener: 'inner', path: '/*', ...says('inner') },
        { listener: ['inner', 'outer'], path: '/*', ...says('named') },
        rest,
      ],
    })
    await front.renew(settings('inner', 'outer'))
    const all = front.listeners.map(
      async ({ port }) => (await askHttp2(session(t, port), { ':path': '/' })).body,
    )
    t.strictSame(await Promise.all(all), ['inner', 'named', 'rest'])
    const client = await dial(t, front.port)
    t.equal((await client.get('/')).body, 'inner')
    await front.reload(settings('outer', 'inner'))
    t.equal((await client.get('/')).body, 'named')
  },
)

t.test('the paths and hosts of lists are one route, with one rate limit', async (t) => {
  const rateLimits = [{ by: 'route', requests: 3, windowMs: 86_400_000 }]
  await front.renew({
    routes: [
      {
        host: ['a.test', '*.b.test'],
        path: ['/ws', '/ws/*', { regex: '^/\\d+$' }],
        upstreams,
        rateLimits,
      },
      rest,
    ],
  })
  const at = (host: string, path: string) => textOf(path, { headers: { host } })
  t.strictSame(
    await Promise.all([
      at('a.test', '/ws'),
      at('x.b.test', '/ws/1'),
      at('a.test', '/12'),
      at('c.test', '/ws'),
      at('a.test', '/1x'),
    ]),
    ['app', 'app', 'app', 'rest', 'rest'],
  )
  t.match(await at('x.b.test', '/ws'), 'ARIES_E_RATE_LIMITED')
})

t.test('a list strips a prefix with and without its slash', async (t) => {
  await front.renew({ routes: [{ path: ['/app', '/app/*'], rewrite: '/*', upstreams }] })
  for (const path of ['/app?login', '/app/?login'])
    t.equal((await front.ask(path)).headers['location'], '/app/login')
})

t.test('groups of an expression keep their encoding in rewrites and redirects', async (t) => {
  await front.renew({
    routes: [
      { path: { regex: '^/café/(?<id>\\d+)(x)?/(.*)' }, rewrite: '/$3/:id$2', upstreams },
      { path: { regex: '^/img(.*)' }, rewrite: '/images/$1', upstreams },
      { path: { regex: '^/old/(.*)' }, redirect: '/$1' },
      { path: '/*', redirect: 'https://{host}/*', anyHost: true },
    ],
  })
  t.equal(
    seenIn(await front.ask('/caf%c3%A9/%342/%F0%9F%98%80%20%0D%0A%2F%ff?q=$1'))['url'],
    '/%F0%9F%98%80%20%0D%0A%2F%ff/42?q=$1',
  )
  t.equal((await front.ask('/img../secret')).status, 400)
  t.equal((await front.ask('/old//other.test')).headers['location'], '/other.test')
  t.equal(
    (await front.ask('/a?b', { headers: { host: '[::1]:80' } })).headers['location'],
    'https://[::1]/a?b',
  )
  t.match(await askRaw(t, front.port, 'GET /other.test HTTP/1.0\r\n\r\n'), /^HTTP\/1.1 400/)
})

t.test('an expression on a protected route covers the same spellings as a path', async (t) => {
  const paths =
    String.raw`/admin /admin/ /Admin/x //admin/x /%61dmin/x /admin;a/x /admin%2Fx /admin%5cx /admin\x /x/../admin/x /./admin /%u0061dmin/x
    /%c1%a1dmin/x /admin%3bx/y /admin/%0a /priv%C3%A9 /priv%E9 /PRIV%c3%a9/ /priv%C3%A9;x /administrator /x/admin /priv`.split(
      /\s+/,
    )
  const refused = async (path: unknown) => {
    await front.renew({ routes: [{ path, allow: ['192.0.2.1'], upstreams }, rest] })
    const statuses = await Promise.all(paths.map(async (each) => (await front.ask(each)).status))
    return paths.filter((_, i) => statuses[i] === 403)
  }
  t.strictSame(await refused(['/admin/*', '/privé']), paths.slice(0, -3))
  t.strictSame(await refused({ regex: '^/(admin/.*|privé)$' }), paths.slice(0, -3))
})

t.test('matches headers, cookies and parameters, without backtracking', async (t) => {
  await front.renew({
    routes: [
      { path: '/*', headers: { accept: { regex: '(?i)\\+json' } }, ...says('header') },
      { path: '/*', cookies: { id: { regex: '\\.two$' }, any: '*', beta: '1' }, ...says('cookie') },
      { path: '/*', query: { v: { regex: '^\\d$' } }, ...says('query') },
      { path: { regex: '^/(a+)+$' }, ...says('letters') },
      { path: '/*', headers: { long: { regex: 'a[ab]{400}\\d' } }, respond: { status: 403 } },
      rest,
    ],
  })
  const client = session(t, front.port)
  const body = async (headers: object) =>
    (await askHttp2(client, { ':path': '/', ...headers })).body
  t.equal(await body({ accept: ['text/html', 'a/b, application/ld+JSON'] }), 'header')
  t.equal(await body({ cookie: ['id=1.one; any=', 'id=1.two', 'beta=1'] }), 'cookie')
  t.equal(await body({ cookie: 'xid=1.two; any=; beta=1', accept: 'json' }), 'rest')
  t.equal(await textOf('/?v=x&v=2'), 'query')
  t.equal(await textOf(`/${'a'.repeat(8_000)}!`), 'rest')
  t.equal(await body({ long: 'a'.repeat(2_000) }), 'rest')
  t.match(
    await body({ long: ['a'.repeat(2_000), 'a'.repeat(2_000)] }),
    'too long for a regular expression',
  )
})

t.test('serves a long path that many expressions reject at its beginning', async (t) => {
  const old = Array.from({ length: 60 }, (_, i) => ({
    path: { regex: `^/[a-z]{2}/[0-9]{${8 + i}}/[^/]+$` },
    ...says('old'),
  }))
  await front.renew({ routes: [...old, rest] })
  t.equal(await textOf(`/images/${'Qx7'.repeat(2_000)}`), 'rest')
})

t.test('removes families of headers, and sets the flags of cookies', async (t) => {
  await front.renew({
    routes: [
      {
        path: '/*',
        upstreams,
        requestHeaders: { remove: [{ regex: '^x-b3-|^host$|^content' }] },
        cookieFlags: { session: { secure: true, sameSite: 'lax' }, '*': { httpOnly: false } },
      },
    ],
  })
  const response = await front.ask('/', {
    body: 'x',
    headers: { 'X-B3-Id': '1', X_B3_Span: '2', 'X-Other': '3' },
  })
  t.notMatch(Object.keys(seenIn(response)).join(), /b3/)
  t.match(seenIn(response), { host: '127', 'x-other': '3', 'content-length': '1' })
  t.strictSame(response.headers['set-cookie'], [
    'session=1; Path=/; Secure; SameSite=Lax',
    'other=2',
  ])
  await front.renew({
    routes: [{ path: '/*', upstreams, responseHeaders: { remove: [{ regex: '^X-SE' }] } }],
  })
  t.equal((await front.ask('/')).headers['x-seen'], undefined)
})

t.test('serves a file if it exists, single files, and pages for its own errors only', async (t) => {
  const dir = t.testdir({
    public: {
      'a b.txt': 'file',
      '.env': 'hidden',
      'config.php': 'source',
      'Old.ASPX': 'source',
      folder: { 'index.html': 'index' },
    },
    'error.html': 'page {status}',
  })
  const files = join(dir, 'public')
  const pages = {
    errorPages: { '4xx': join(dir, 'error.html'), '5xx': join(dir, 'error.html') },
    interceptErrors: false,
  }
  await front.renew({
    routes: [
      { path: ['/one', '/one/*'], file: join(files, 'a b.txt') },
      { path: { regex: '^/static/[0-9a-f]{4}(.*)' }, files, rewrite: '/$1', ...pages },
      { path: { regex: '^/folder/.*html$' }, files },
      { path: '/down', upstreams: [CLOSED_URL], ...pages },
      { path: '/*', tryFiles: files, upstreams, ...pages },
    ],
  })
  const headers = { accept: 'text/html' }
  const wanted = {
    '/a%20b.txt?v=1': 'file',
    '/a%20b.txt': 'file',
    '/one': 'file',
    '/one/x': 'file',
    '/static/12ab/a%20b.txt': 'file',
    '/folder/index.html': 'index',
    '/none': 'app',
    '/folder': 'app',
    '/folder/': 'app',
    '/.env': 'app',
    '/config.php': 'app',
    '/config%2Ephp?a.txt': 'app',
    '/Old.ASPX': 'app',
    '/static/12ab../error.html': 'page 404',
    '/down': 'page 502',
  }
  for (const [path, text] of Object.entries(wanted))
    t.equal(await textOf(path, { headers }), text, path)
  t.equal(await textOf('/a%20b.txt', { body: 'x' }), 'app')
  t.equal(await textOf('/x', { headers: { ...headers, 'x-status': '422' } }), 'app')
  t.equal((await askHttp2(session(t, front.port), { ':path': '/%61%20b.txt' })).body, 'file')
})

t.test('accepts URLs up to front.uriBytesMax', async (t) => {
  await front.renew({ front: { uriBytesMax: 20_000 }, routes: [{ path: '/*', upstreams }] })
  for (const [bytes, status] of [
    [20_000, 200],
    [20_001, 414],
  ] as const) {
    const path = '/'.padEnd(bytes, 'x')
    t.equal((await ask(front.url, path)).status, status)
    t.equal((await askHttp2(session(t, front.port), { ':path': path })).status, status)
  }
})

t.test('passes on the certificates of a client, and offers only the chosen ciphers', async (t) => {
  const ca = readFileSync(tlsFile('ca.pem'))
  const { cert, key } = pair('client')
  const listenerWith = (certificateFormat: string) => ({
    http: '127.0.0.1:0',
    tls: {
      certificates: [pairFiles('shop')],
      ciphers: 'TLS_AES_256_GCM_SHA384:ECDHE+AES256',
      clientAuth: {
        ca: tlsFile('client.pem'),
        verify: 'optional',
        certificateHeader: 'Client-Cert',
        chainHeader: 'Client-Cert-Chain',
        certificateFormat,
      },
    },
  })
  await front.renew({
    listeners: [listenerWith('rfc9440'), listenerWith('pem')],
    routes: [{ path: '/*', upstreams, requestHeaders: { remove: [{ regex: '^client-' }] } }],
  })
  const agent = new Agent({ rejectUnauthorized: false })
  const seenWith = async (options: RequestOptions) => {
    const [response] = (await once(
      get({
        ...front.listeners[0],
        agent,
        headers: { 'Client-Cert': 'mine', 'Client-Cert-Chain': 'mine' },
        ...options,
      }),
      'response',
    )) as [IncomingMessage]
    const seen = seenIn(response.resume())
    return [seen['client-cert'], seen['client-cert-chain']]
  }
  const own = { cert: `${cert}${ca}`, key }
  const sent = [cert, ca].map((pem) => new X509Certificate(pem))
  // Later connections offer to resume the session.
  for (let i = 0; i < 6; i++)
    t.strictSame(
      await seenWith(own),
      sent.map(({ raw }) => `:${raw.toString('base64')}:`),
    )
  t.strictSame(
    await seenWith({ ...own, ...front.listeners[1] }),
    sent.map((each) => encodeURIComponent(each.toString())),
  )
  t.strictSame(await seenWith({}), [undefined, undefined])
  await t.resolves(seenWith({ maxVersion: 'TLSv1.2' }))
  await t.rejects(seenWith({ maxVersion: 'TLSv1.2', ciphers: 'ECDHE+AES128' }))
  await t.rejects(seenWith({ ciphers: 'TLS_AES_128_GCM_SHA256' }))
})

t.test('reads the bcrypt files of htpasswd, and again when they change', async (t) => {
  const file = join(front.dir, 'users')
  const hash = '$2y$05$abcdefghijklmnopqrstuue73ccPeu6jOIGNYCxh9sGEWx4Cb.zJm'
  writeFileSync(file, `# staff\r\nann:${hash}\r\n`)
  await front.renew({
    routes: [{ path: '/in', auth: { basic: { file: 'users' } }, ...says('in') }, rest],
  })
  const statusOf = async (auth: string) => (await front.ask('/in', { auth })).status
  t.strictSame(
    await Promise.all(['ann:sécret', 'ann:wrong', 'bob:sécret'].map(statusOf)),
    [200, 401, 401],
  )
  writeFileSync(file, '')
  await until('the last user is gone', async () => (await statusOf('ann:sécret')) === 401)
  writeFileSync(file, '\nann:$apr1$hidden\n')
  await until('the file is refused', () => /users:2:1: .*htpasswd -B/.test(front.log))
  t.notMatch(front.log, 'apr1$hidden')

  // This check takes many seconds of CPU. It ends with the front.
  writeFileSync(file, `slow:${hash.replace('$05$', '$17$')}`)
  await front.renew({ routes: [{ path: '/in', auth: { basic: { file } }, ...says('in') }, rest] })
  const client = session(t, front.port)
  const slow = askHttp2(client, { ':path': '/in', authorization: `Basic ${btoa('slow:x')}` })
  for (let i = 0; i < 20; i++)
    t.equal((await Promise.race([slow, askHttp2(client, { ':path': '/' })])).body, 'rest')
})
