import { text as readText } from 'node:stream/consumers'
import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { askHttp2, session } from '../../helpers/http2.ts'
import { NEEDS_LOOPBACK_RANGE } from '../../helpers/platform.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { basic, frontWith, hash, userEcho } from './logins.ts'

t.test('a login holds for each spelling that the server behind takes for the path', async (t) => {
  const upstreams = await userEcho(t)
  const auth = { basic: { users: { ann: hash('pw') } } }
  const { port, ask } = await frontWith([
    { path: '/admin/*', upstreams, auth },
    { path: '/public/*', upstreams, deny: ['10.0.0.1'] },
    { path: '/inner/*', upstreams, deny: ['127.0.0.1'] },
    { path: '/shop/*', upstreams },
    { path: '/*', host: 'open.test', upstreams },
    { path: '/*', upstreams, auth },
  ])
  const host = 'open.test'
  t.match(await ask('/x', { host }), { status: 200 })
  for (const path of ['/admin', '/Admin/x', '//admin', '/admin%2fx']) {
    t.match(await ask(path, { host }), { status: 401 }, path)
    t.match(await ask(path, { host, ...basic('ann', 'pw') }), { status: 200 }, path)
  }
  const http2 = session(t, port)
  t.match(await askHttp2(http2, { ':path': '/ADMIN' }), { status: 401 })
  t.match(await ask('/inner', basic('ann', 'pw')), { status: 403 })
  t.match(await ask('/public/x'), { status: 200 })
  t.match(await ask('/public'), { status: 401 }, 'the login of the other route holds, too')
  t.match(await ask('/public', basic('ann', 'pw')), { status: 200 })
  t.match(await ask('/shop'), { status: 401 })
})

t.test('users with passwords', async (t) => {
  const upstreams = await userEcho(t)
  const users = { ann: hash('p:w'), Jürgen: hash('pw') }
  const routes = [
    { path: '/in/*', upstreams, auth: { basic: { users, realm: 'Inside', userHeader: 'X-User' } } },
    { path: '/*', upstreams },
  ]
  const { front, port, ask } = await frontWith(routes)
  t.notMatch(JSON.stringify(await front.get('/api/cluster')), 'scrypt', 'the admin API')
  const refused = {
    status: 401,
    headers: { 'www-authenticate': 'Basic realm="Inside", charset="UTF-8"' },
    text: /ARIES_E_LOGIN_REQUIRED/,
  }
  t.match(await ask('/in/x'), refused)
  t.match(await ask('/in/x', { authorization: 'Basic !' }), refused)
  t.match(await ask('/in/x', basic('ann', 'p:w ')), refused)
  t.match(await ask('/in/x', basic('toString', 'p:w')), refused)
  const ann = { status: 200, text: '{"x-user":"ann"}' }
  for (const _ of [1, 2]) t.match(await ask('/in/x', basic('ann', 'p:w')), ann)
  t.match(await ask('/in/x', basic('toString', 'p:w')), refused, 'also when it is known')
  t.match(await ask('/in/x', { ...basic('ann', 'p:w'), 'x-user': 'root', x_user: 'root' }), ann)
  t.match(
    await ask('/in/x', { ...basic('ann', 'p:w'), connection: 'x-user' }),
    ann,
    'Connection removes nothing that the front adds',
  )
  const { text } = await ask('/in/x', basic('Jürgen', 'pw'), 'body')
  t.same(JSON.parse(text), { 'x-user': Buffer.from('Jürgen').toString('latin1'), length: 4 })
  t.match(
    await ask('/x', { 'x-user': 'root', ...basic('a', 'b') }),
    { text: `{"authorization":"${basic('a', 'b').authorization}"}` },
    'a route without auth removes what another sets, and nothing else',
  )
  const http2 = session(t, port)
  t.match(await askHttp2(http2, { ':path': '/in/x' }), { status: 401 })
  t.match(await askHttp2(http2, { ':path': '/in/x', ...basic('ann', 'p:w') }), { body: ann.text })
})

t.test('a client cannot name the user behind its body', async (t) => {
  const upstreams = await userEcho(t)
  const auth = { basic: { users: { ann: hash('pw') }, userHeader: 'X-User' } }
  const { port } = await frontWith([
    { path: '/in/*', upstreams, auth },
    { path: '/*', upstreams },
  ])
  // Some servers add trailers to the headers.
  const trailers = { 'x-user': 'root', X_User: 'root', sum: '1' }
  const client = await dial(t, port)
  const lines = Object.entries(trailers).map(([name, value]) => `${name}: ${value}\r\n`)
  client.write(
    `POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nbody\r\n0\r\n${lines.join('')}\r\n`,
  )
  await client.has('{"length":4,"sum":"1"}')
  const stream = session(t, port).request({ ':method': 'POST' }, { waitForTrailers: true })
  stream.on('wantTrailers', () => stream.sendTrailers(trailers))
  stream.end('body')
  t.equal(await readText(stream), '{"length":4,"sum":"1"}', 'HTTP/2')
})

t.test('limits requests by user, and guesses of passwords by address', async (t) => {
  const upstreams = await userEcho(t)
  const users = { ann: hash('a'), bob: hash('b') }
  const by = { by: 'header:X-User', requests: 2, windowMs: 3_600_000 }
  const guesses = { by: 'address', requests: 7, windowMs: 3_600_000 }
  const auth = { basic: { users, userHeader: 'x-user' } }
  const { ask } = await frontWith([{ path: '/*', upstreams, auth, rateLimits: [by, guesses] }])
  const ann = basic('ann', 'a')
  t.match(await ask('/', { ...ann, 'x-user': 'bob' }), {
    status: 200,
    headers: {
      'ratelimit-policy': ['"address";q=7;w=3600', '"header:X-User";q=2;w=3600'],
      ratelimit: [/^"address";r=6/, /^"header:X-User";r=1/],
    },
  })
  t.match(await ask('/', ann), { status: 200 })
  t.match(await ask('/', ann), { status: 429, text: /2 requests in 3600000 ms by header:X-User/ })
  t.match(await ask('/', basic('bob', 'b')), { status: 200 })
  for (const _ of [5, 6, 7]) t.match(await ask('/', basic('bob', 'x')), { status: 401 })
  t.match(await ask('/', basic('bob', 'b')), { status: 429, text: /by address/ })
})

t.test('no spelling of a path gets past a login', async (t) => {
  const upstreams = await userEcho(t)
  const auth = { basic: { users: { ann: hash('pw') } } }
  const { ask } = await frontWith([
    { path: '/:tenant/admin/*', upstreams, auth },
    { path: '/privé/*', upstreams, allow: ['10.0.0.1'] },
    { path: '/*', upstreams },
  ])
  for (const path of ['/a/admin/x', '/a/admin%2Fx', '/a%2Fadmin/x', '/a/%61dmin;b/x']) {
    t.match(await ask(path), { status: 401 }, path)
    t.match(await ask(path, basic('ann', 'pw')), { status: 200 }, path)
  }
  t.match(await ask('/priv%E9/x'), { status: 403 })
  t.match(await ask('/a/b%2Fadmin'), { status: 200 })
})

t.test('a login or an address', async (t) => {
  const upstreams = await userEcho(t)
  const auth = { basic: { users: { ann: hash('pw') }, userHeader: 'X-User' } }
  const cors = { origins: ['https://a.example'] }
  const either = { satisfy: 'any', auth, cors }
  const { ask, front } = await frontWith([
    { path: '/in/*', upstreams, ...either, allow: ['127.0.0.0/8'] },
    { path: '/out/*', upstreams, ...either, allow: ['10.0.0.0/8'] },
    { path: '/both/*', upstreams, auth, allow: ['10.0.0.0/8'] },
    { path: '/*', upstreams },
  ])
  t.match(await ask('/in/x', { 'x-user': 'root' }), { status: 200, text: '{}' })
  t.match(await ask('/out/x'), { status: 401, headers: { 'www-authenticate': /^Basic/ } })
  t.match(await ask('/out/x', basic('ann', 'pw')), { status: 200, text: '{"x-user":"ann"}' })
  t.match(await ask('/both/x', basic('ann', 'pw')), { status: 403 })
  t.match(await ask('/in', {}), { status: 200 }, 'another spelling')
  t.match(await ask('/out', {}), { status: 401 }, 'another spelling')
  t.match(await ask('/out', basic('ann', 'pw')), { status: 200 })
  const preflight = { origin: 'https://a.example', 'access-control-request-method': 'PUT' }
  t.match(await front.ask('/out/x', { method: 'OPTIONS', headers: preflight }), { status: 204 })
})

t.test('`allow` does not take a proxy for its clients', async (t) => {
  const respond = { body: 'in' }
  const allow = ['127.0.0.1', '10.0.0.0/8', '198.51.100.7']
  const auth = { basic: { users: { ann: hash('pw') } } }
  const routes = [
    { path: '/inner', respond, allow },
    { path: '/either', respond, allow, auth, satisfy: 'any' },
    { path: '/proxy', respond, allow, allowForwarded: true },
    { path: '/deny', respond, deny: ['203.0.113.0/24'] },
  ]
  const untrusted = await sharedFront({ routes })
  t.match(await untrusted.ask('/inner'), { status: 200 })
  for (const headers of [
    { 'x-forwarded-for': '203.0.113.9' },
    { 'x-forwarded-for': '10.0.0.1' },
    { forwarded: 'for=203.0.113.9' },
    { 'x-real-ip': '203.0.113.9' },
    { 'x-forwarded-proto': 'https' },
    { via: '1.1 varnish' },
  ]) {
    t.match(await untrusted.ask('/inner', { headers }), { status: 403, text: /trustedProxies/ })
    t.match(await untrusted.ask('/either', { headers }), { status: 401 })
    t.match(await untrusted.ask('/proxy', { headers }), { status: 200 })
    t.match(await untrusted.ask('/deny', { headers }), { status: 200 })
  }
  const trusted = await sharedFront({ routes, front: { trustedProxies: ['127.0.0.1'] } })
  for (const [headers, status, name] of [
    [{}, 200, 'a request of the proxy itself'],
    [{ 'x-forwarded-for': '10.0.0.1' }, 200, 'an allowed client'],
    [{ 'x-forwarded-for': '10.0.0.1, 127.0.0.1' }, 200, 'through two trusted proxies'],
    [{ 'x-forwarded-for': '192.168.0.4, 198.51.100.7' }, 200, 'the proxy of an office'],
    [{ 'x-forwarded-for': '203.0.113.9, 10.0.0.1' }, 403, 'a second proxy that is not trusted'],
    [{ 'x-forwarded-for': '10.0.0.1, 203.0.113.9, 10.0.0.1' }, 403, 'with a forged beginning'],
    [{ 'x-forwarded-for': 'unknown' }, 403, 'a client without an address'],
    [{ 'x-real-ip': '203.0.113.9' }, 403, 'a header that Aries does not read'],
  ] as const) {
    t.match(await trusted.ask('/inner', { headers }), { status }, name)
  }
})

t.test(
  'allows routes by the client address that the front trusts',
  NEEDS_LOOPBACK_RANGE,
  async (t) => {
    const upstreams = await userEcho(t)
    const allow = ['127.0.0.0/29', '2001:db8::/32']
    const { port, ask } = await sharedFront({
      front: { trustedProxies: ['127.0.0.9'] },
      routes: [
        { path: '/inner/*', upstreams, allow, deny: ['127.0.0.2'] },
        { path: '/old', redirect: '/new', deny: ['127.0.0.1'] },
        { path: '/*', upstreams },
      ],
    })
    for (const [path, localAddress, client, status] of [
      ['/inner/x', '127.0.0.1', undefined, 200],
      ['/inner/x', '127.0.0.8', undefined, 403],
      ['/inner/x', '127.0.0.8', '127.0.0.1', 403],
      ['/inner/x', '127.0.0.9', '127.0.0.1', 200],
      ['/inner/x', '127.0.0.9', '8.8.8.8, 2001:db8::7', 200],
      ['/inner/x', '127.0.0.9', '127.0.0.1, 8.8.8.8', 403],
      ['/inner/x', '127.0.0.9', undefined, 403],
      ['/old', '127.0.0.1', undefined, 403],
      ['/x', '127.0.0.8', undefined, 200],
    ] as const) {
      const answer = await ask(path, { localAddress, headers: { 'x-forwarded-for': client } })
      t.equal(answer.status, status, `${path} from ${localAddress} for ${client}`)
    }
    const denied = await ask('/inner/x', { localAddress: '127.0.0.2' })
    t.match(denied, { status: 403, text: /ARIES_E_ADDRESS_REFUSED.*127\.0\.0\.2/ })
    const http2 = session(t, port)
    t.match(await askHttp2(http2, { ':path': '/old' }), { status: 403 })
    t.match(await askHttp2(http2, { ':path': '/inner/x' }), { status: 200 })
    const headers = { connection: 'upgrade', upgrade: 'websocket' }
    t.match(await ask('/inner/x', { localAddress: '127.0.0.2', headers }), { status: 403 })
  },
)
