import { join } from 'node:path'
import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { askHttp2, session } from '../../helpers/http2.ts'
import { CLOSED_URL, serve } from '../../helpers/servers.ts'
import { hash } from './logins.ts'

const users = { ann: hash('pw') }
const SAFE = { 'strict-transport-security': 'max-age=63072000' }
const KEPT = { 'cache-control': 'public, max-age=31536000, immutable' }
const responseHeaders = { set: { ...SAFE, ...KEPT } }

async function started(routes: object[]) {
  const front = await sharedFront({ routes })
  const ask = async (path: string, headers = {}, method = 'GET') => {
    const answer = await front.ask(path, { method, headers })
    return { status: answer.status, ...answer.headers }
  }
  return { port: front.port, ask }
}

t.test('adds security headers to all responses, long caching to successful ones', async (t) => {
  const folder = t.testdir({ 'app-1.js': 'js', folder: {}, 'error.html': '<p>' })
  const origin = await serve(t, (req, res) => {
    const status = Number(req.url!.slice(-3)) || 200
    res.writeHead(status, status === 302 ? { location: '/login' } : { 'cache-control': 'private' })
    res.end()
  })
  const to = { upstreams: [origin.url], responseHeaders }
  const { port, ask } = await started([
    { path: '/assets/*', files: folder, responseHeaders },
    { path: '/closed/*', ...to, deny: ['127.0.0.1'], cors: { origins: ['https://a.test'] } },
    { path: '/login/*', ...to, auth: { basic: { users } } },
    { path: '/limited/*', ...to, rateLimits: [{ requests: 1, windowMs: 3_600_000 }] },
    { path: '/down/*', ...to, upstreams: [CLOSED_URL] },
    { path: '/pages/*', ...to, errorPages: { '5xx': join(folder, 'error.html') } },
    { path: '/open/*', ...to, cors: { origins: ['*'] } },
    { path: '/moved', redirect: '/new', responseHeaders },
    { path: '/fixed', respond: { headers: { 'Cache-Control': 'no-cache' } }, responseHeaders },
    { path: '/*', ...to },
  ])
  const file = await ask('/assets/app-1.js')
  t.match(file, { status: 200, ...SAFE, ...KEPT })
  t.match(await ask('/assets/app-1.js', { range: 'bytes=0-0' }), { status: 206, ...SAFE, ...KEPT })
  const same = { 'if-none-match': (file as { etag?: string }).etag }
  t.match(await ask('/assets/app-1.js', same), { status: 304, ...SAFE, ...KEPT })
  t.match(await ask('/moved'), { status: 308, location: '/new', ...SAFE, ...KEPT })
  t.match(await ask('/fixed'), { status: 200, ...SAFE, ...KEPT })
  t.match(await ask('/x/204'), { status: 204, ...SAFE, ...KEPT })
  const errors = {
    '/assets/app-2.js': 404,
    '/assets/folder': 301,
    '/closed/200': 403,
    '/login/200': 401,
    '/down/200': 502,
    '/pages/500': 500,
    '/x/302': 302,
    '/x/404': 404,
    '/x/500': 500,
  }
  const http2 = session(t, port)
  for (const [path, status] of Object.entries(errors)) {
    for (const accept of ['*/*', 'text/html']) {
      const answer = await ask(path, { accept })
      t.match(answer, { status, ...SAFE }, path)
      t.notMatch(answer, KEPT, path)
    }
    const { headers } = await askHttp2(http2, { ':path': path })
    t.match(headers, SAFE, `${path} over HTTP/2`)
    t.notMatch(headers, KEPT, `${path} over HTTP/2`)
  }
  t.match(await ask('/x/404'), { 'cache-control': 'private' }, 'the upstream knows better')
  await ask('/limited/200')
  t.match(await ask('/limited/200'), { status: 429, 'retry-after': /\d/, ...SAFE })
  const preflight = { origin: 'https://a.test', 'access-control-request-method': 'GET' }
  t.match(await ask('/open/200', preflight, 'OPTIONS'), {
    status: 204,
    'access-control-allow-methods': 'GET',
    ...SAFE,
  })
  t.match(await ask('/closed/200', preflight, 'OPTIONS'), {
    status: 403,
    'access-control-allow-origin': 'https://a.test',
    ...SAFE,
  })
})

t.test('responses of the front keep the headers that they need', async (t) => {
  const { ask } = await started([
    {
      path: '/*',
      respond: {},
      auth: { basic: { users, realm: 'x' } },
      responseHeaders: {
        set: {
          'Cache-Control': 'no-store',
          'Content-Type': 'text/css',
          'Content-Encoding': 'br',
          'Content-Security-Policy': "default-src 'self'",
          'WWW-Authenticate': 'Negotiate',
        },
        add: { Vary: 'Cookie', 'X-Path': '{path}' },
        remove: ['WWW-Authenticate', 'X-Request-Id'],
      },
    },
  ])
  const answer = await ask('/a')
  t.match(answer, {
    status: 401,
    'cache-control': 'no-store',
    'content-type': 'application/json',
    'content-security-policy': "default-src 'self'",
    'www-authenticate': /^Basic/,
    vary: 'Cookie',
    'x-path': '/a',
  })
  t.notOk('content-encoding' in answer)
  t.notOk('x-request-id' in answer)
})
