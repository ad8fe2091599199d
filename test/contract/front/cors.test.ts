import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { askHttp2, session } from '../../helpers/http2.ts'
import { CLOSED_URL, serve } from '../../helpers/servers.ts'
import { basic, hash, userEcho } from './logins.ts'

t.test('adds CORS headers for the origins that the route allows', async (t) => {
  const origin = await serve(t, (req, res) => {
    res.setHeader('Access-Control-Allow-Origin', 'https://inner.example')
    res.setHeader('Vary', 'Accept')
    res.end(req.method)
  })
  const upstreams = [origin.url]
  const front = await sharedFront({
    routes: [
      {
        path: '/api/*',
        methods: ['GET', 'PUT'],
        upstreams,
        cors: {
          origins: ['https://app.example', 'https://*.shop.example:8443'],
          credentials: true,
          exposeHeaders: ['X-Total'],
        },
        rateLimits: [{ by: 'route', requests: 4, windowMs: 3_600_000 }],
      },
      { path: '/open', respond: { body: 'x' }, cors: { origins: ['*'], headers: ['X-A'] } },
      { path: '/down', upstreams: [CLOSED_URL], cors: { origins: ['*'] } },
      { path: '/*', upstreams },
    ],
  })
  const ask = async (path: string, from: string, method = 'GET', more = {}) => {
    const headers = { origin: from, ...more }
    const { status, headers: got, text } = await front.ask(path, { method, headers })
    const cors = Object.entries(got).filter(([name]) => /^(access-control|vary)/.test(name))
    return { status, body: text, ...Object.fromEntries(cors) }
  }
  const preflight = (path: string, from: string, method: string) =>
    ask(path, from, 'OPTIONS', {
      'access-control-request-method': method,
      'access-control-request-headers': 'x-b',
    })
  const allowed = {
    'access-control-allow-origin': 'https://app.example',
    'access-control-allow-credentials': 'true',
    'access-control-expose-headers': 'X-Total',
  }
  t.same(await ask('/api/x', 'https://app.example'), {
    status: 200,
    body: 'GET',
    ...allowed,
    vary: ['Accept', 'Origin'],
  })
  t.match(await ask('/api/x', 'https://a.b.shop.example:8443'), {
    'access-control-allow-origin': 'https://a.b.shop.example:8443',
  })
  for (const foreign of [
    'https://app.example.evil.test',
    'http://app.example',
    'https://shop.example:8443',
    'https://evil.test/.shop.example:8443',
    'null',
  ]) {
    const none = { status: 204, body: '', vary: 'Origin' }
    t.same(await preflight('/api/x', foreign, 'GET'), none, foreign)
  }
  t.same(await preflight('/api/x', 'https://app.example', 'PUT'), {
    status: 204,
    body: '',
    ...allowed,
    'access-control-allow-methods': 'PUT',
    'access-control-allow-headers': 'x-b',
    'access-control-max-age': '600',
    vary: ['Origin', 'Access-Control-Request-Method, Access-Control-Request-Headers'],
  })
  t.match(
    await preflight('/api/x', 'https://app.example', 'DELETE'),
    {
      status: 200,
      body: 'OPTIONS',
      'access-control-allow-origin': 'https://inner.example',
    },
    'another route serves DELETE',
  )
  await ask('/api/x', 'https://app.example')
  await ask('/api/x', 'https://app.example')
  t.match(await ask('/api/x', 'https://app.example'), { status: 429, ...allowed })

  t.same(await ask('/open', 'https://any.example'), {
    status: 200,
    body: 'x',
    'access-control-allow-origin': '*',
  })
  t.match(await preflight('/open', 'https://any.example', 'GET'), {
    'access-control-allow-headers': 'X-A',
  })
  t.match(await ask('/down', 'https://any.example'), {
    status: 502,
    'access-control-allow-origin': '*',
  })
})

t.test('a page of another site opens no WebSocket with the login of its visitor', async (t) => {
  const upstreams = await userEcho(t)
  const auth = { basic: { users: { ann: hash('pw') } } }
  const partner = 'https://partner.example'
  const front = await sharedFront({
    routes: [
      { path: '/own', upstreams, auth },
      { path: '/listed', upstreams, auth, cors: { origins: [partner], credentials: true } },
      { path: '/any', upstreams, auth, cors: { origins: ['*'] } },
      { path: '/chosen', upstreams, auth, headers: { Origin: partner } },
      { path: '/service', upstreams, auth: { forward: { url: upstreams[0] } } },
      { path: '/open', upstreams },
    ],
  })
  const login = basic('ann', 'pw')
  const other = 'https://other.example'
  const host = 'api.shop.example'
  for (const [path, origin, sent, status] of [
    ['/own', other, login, 403],
    ['/own', 'null', login, 403],
    ['/own', 'https://shop.example.org', login, 403],
    ['/own', 'https://app.shop.example:8443', login, 200],
    ['/own', 'capacitor://localhost', login, 200],
    ['/own', undefined, login, 200],
    ['/own', 'http://10.1.0.5', { ...login, host: '10.0.0.5' }, 403],
    ['/own', 'http://10.0.0.5:5173', { ...login, host: '10.0.0.5' }, 200],
    ['/own', 'http://localhost:5173', { ...login, host: '127.0.0.1:8080' }, 200],
    ['/own', 'http://localhost:5173', login, 403],
    ['/own', 'https://other.co.uk', { ...login, host: 'shop.co.uk' }, 403],
    ['/own', 'https://www.shop.co.uk', { ...login, host: 'api.shop.co.uk' }, 200],
    ['/listed', partner, login, 200],
    ['/listed', other, login, 403],
    ['/any', other, login, 403],
    ['/chosen', partner, login, 200],
    ['/service', other, { cookie: 'session=1' }, 403],
    ['/service', other, { cookie: 'session=1', authorization: 'Bearer token' }, 200],
    ['/service?token=1', other, {}, 200],
    ['/open', other, login, 200],
  ] as const) {
    const headers = { host, origin, connection: 'upgrade', upgrade: 'websocket', ...sent }
    const text = status === 403 ? /ARIES_E_ORIGIN_REFUSED/ : /^\{/
    t.match(await front.ask(path, { headers }), { status, text }, `${path} from ${origin}`)
  }
  const request = { ':path': '/own', origin: other, ...login }
  const http2 = session(t, front.port)
  t.match(await askHttp2(http2, request), { status: 200 }, 'CORS decides on other requests')
  const handshake = { ...request, ':method': 'CONNECT', ':protocol': 'websocket' }
  const answer = await askHttp2(http2, { ...handshake, 'sec-websocket-version': '13' })
  t.match(answer, { status: 403, body: /ARIES_E_ORIGIN_REFUSED/ })
})
