import type { Test } from 'tap'
import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { askHttp2, session } from '../../helpers/http2.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

/** The `upstreams` of a route: one that answers with what it was asked. */
async function echo(t: Test): Promise<string[]> {
  const { url } = await serve(t, (req, res) => {
    res.setHeader('X-Inner', 'secret').setHeader('Server', 'inner/1.0')
    const seen = { url: req.url, headers: req.headers, raw: req.rawHeaders }
    req.resume().on('end', () => res.end(JSON.stringify(seen)))
  })
  return [url]
}

t.test('rewrites paths, and passes encoded slashes on unless the route refuses them', async (t) => {
  const upstreams = await echo(t)
  const { ask } = await sharedFront({
    routes: [
      { path: '/api/*', upstreams, rewrite: '/*' },
      { path: '/users/:id/posts/:post', upstreams, rewrite: '/v2/posts/:post/of/:id' },
      { path: '/else', upstreams, forwarder: 'http-proxy', rewrite: '/proxied' },
      { path: '/admin/*', respond: { status: 403 } },
      { path: '/strict/*', upstreams, encodedSlashes: 'refuse' },
      { path: '/*', upstreams },
    ],
  })
  for (const [path, wanted] of Object.entries({
    '/api/a/b?c=d': '/a/b?c=d',
    '/api/': '/',
    '/api//evil.example/x': '/evil.example/x',
    '/users/7/posts/a%2Fb?x': '/v2/posts/a%2Fb/of/7?x',
    '/else': '/proxied',
    '/group%2Fproject/a%5cb;c?ref=x%2Fy': '/group%2Fproject/a%5cb;c?ref=x%2Fy',
    '/admin%2Fusers': 403,
    '/admin;x/users': 403,
    '/x/..;/admin/users': 400,
    '/strict/a%2fb': 400,
    '/strict/a%5Cb': 400,
    '/strict/a%20b?c=%2F': '/strict/a%20b?c=%2F',
  })) {
    const { status, text } = await ask(path)
    t.equal(status === 200 ? JSON.parse(text).url : status, wanted, path)
  }
})

t.test('edits request and response headers, in both versions of HTTP', async (t) => {
  const upstreams = await echo(t)
  const requestHeaders = {
    remove: ['X-Debug'],
    set: { 'X-User': '{cookie:user}', 'X-From': '{client} {{{scheme}' },
    add: { 'X-Was': '{method} {path} {query} {host} {header:x-debug}' },
  }
  const responseHeaders = {
    remove: ['x-inner'],
    set: { Server: 'front' },
    add: { 'X-Path': '{path}' },
  }
  const terms = { rewrite: '/b', upstreamHost: 'inner.example', sticky: { cookie: 'srv' } }
  const { port, ask } = await sharedFront({
    routes: [
      { path: '/own', upstreams, upstreamHost: 'upstream' },
      { path: '/a', upstreams, requestHeaders, responseHeaders, ...terms },
    ],
  })
  // Servers that speak CGI take `_` for `-`.
  const forged = { 'x-debug': 'yes', 'x-user': 'forged', x_user: 'forged', x_debug: 'yes' }
  const sent = { ...forged, host: 'outer.example', cookie: 'user=ann' }
  // What Connection names is not what the front adds.
  const http1 = await ask('/a?b=c', { headers: { ...sent, connection: 'X-User, X-From' } })
  const http2 = await askHttp2(session(t, port), { ...sent, ':path': '/a?b=c' })
  for (const { headers, body } of [{ ...http1, body: http1.text }, http2]) {
    const seen = JSON.parse(body)
    t.equal(seen.url, '/b?b=c')
    t.notMatch(seen.raw.join(), /x_user|x.debug|forged/i)
    t.has(seen.headers, {
      host: 'inner.example',
      'x-forwarded-host': 'outer.example',
      'x-user': 'ann',
      'x-from': '127.0.0.1 {http',
      'x-was': 'GET /a b=c outer.example yes',
    })
    t.match(headers, { server: 'front', 'x-path': '/a', 'set-cookie': /^srv=/ })
    t.notOk('x-inner' in headers)
  }
  t.equal(`http://${JSON.parse((await ask('/own')).text).headers.host}`, upstreams[0])
})

t.test('a route has its own limits of head, target and body, higher or lower', async (t) => {
  const upstreams = await echo(t)
  const routes = [
    { path: '/large', upstreams, limits: { bodyBytesMax: 2_000 } },
    { path: '/small', upstreams, limits: { bodyBytesMax: 5, headBytesMax: 300, uriBytesMax: 20 } },
    { path: '/*', upstreams },
  ]
  const { ask } = await sharedFront({ routes, front: { bodyBytesMax: 1_000, headBytesMax: 2_048 } })
  const many = Object.fromEntries(Array.from({ length: 100 }, (_, i) => [`x${i}`, 'y']))
  const cases: [path: string, bytes: number, status: number, text: RegExp, headers?: object][] = [
    ['/large', 2_000, 200, /url/],
    ['/large', 2_001, 413, /limits\.bodyBytesMax of the route/],
    ['/small', 6, 413, /limits\.bodyBytesMax of the route/],
    ['/small', 5, 200, /url/],
    ['/x', 1_001, 413, /front\.bodyBytesMax/],
    ['/small?0123456789abcdef', 1, 414, /limits\.uriBytesMax/],
    ['/small', 1, 431, /limits\.headBytesMax/, { x: 'y'.repeat(300) }],
    ['/x', 1, 431, /than 2048 bytes \(front\.headBytesMax\)/, { x: 'y'.repeat(3_000) }],
    ['/x', 1, 431, /more than 100 header lines(?!.*headBytesMax)/, many],
  ]
  for (const [path, bytes, status, text, headers] of cases) {
    t.match(await ask(path, { body: 'x'.repeat(bytes), headers: { ...headers } }), { status, text })
  }
})

t.test('a route has its own time limits', async (t) => {
  const { url } = await serve(t, (req, res) => req.url === '/begun' && res.write('a'))
  const routes = [
    { path: '/silent', upstreams: [url], limits: { responseTimeoutMs: '50ms' } },
    { path: '/*', upstreams: [url], limits: { requestTimeoutMs: '300ms' } },
  ]
  const { ask } = await sharedFront({ routes })
  t.match(await ask('/silent'), { status: 504, text: /limits\.responseTimeoutMs.*\b50\b/ })
  t.match(await ask('/whole'), { status: 504, text: /limits\.requestTimeoutMs/ })
  // On a slow machine the time may be up before the response begins.
  await until('a response is cut, visibly', () =>
    ask('/begun').then(
      () => false,
      () => true,
    ),
  )
})

t.test('a route configures the number and conditions of retries', async (t) => {
  let asked = 0
  const ill = async () => (await serve(t, (_, res) => res.writeHead(500).end(`${++asked}`))).url
  const upstreams = [await ill(), await ill(), await ill()]
  const routes = [
    { path: '/once', upstreams },
    { path: '/twice', upstreams, retry: { statuses: [500] } },
    { path: '/never', upstreams, retry: { statuses: [500], attemptsMax: 1 } },
  ]
  const { ask } = await sharedFront({ routes })
  for (const [path, times] of Object.entries({ '/once': 1, '/twice': 2, '/never': 1 })) {
    asked = 0
    t.same([(await ask(path)).status, asked], [500, times], path)
  }
})
