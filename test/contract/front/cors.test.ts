import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { CLOSED_URL, serve } from '../../helpers/servers.ts'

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
