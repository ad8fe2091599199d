import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { askHttp2, session } from '../../helpers/http2.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'

t.test('routes can redirect or respond without an upstream', async (t) => {
  const origin = await serve(t, (req, res) => res.end(`${req.method} ${req.url}`))
  const front = await sharedFront({
    routes: [
      { path: '/old/:id/*', redirect: '/new/:id/*', status: 301 },
      { path: '/*', host: '*.old.example', redirect: 'https://{host}:8443/*' },
      { path: '/robots.txt', respond: { headers: { 'Content-Type': 'text/plain' }, body: 'no' } },
      { path: '/*', host: 'closed.example', respond: { status: 503, body: 'closed' } },
      { path: '/*', methods: ['DELETE'], respond: { status: 405 } },
      { path: '/*', upstreams: [origin.url] },
    ],
  })
  const { ask } = front
  t.match(await ask('/old/7/a?b=c'), { status: 301, headers: { location: '/new/7/a?b=c' } })
  t.match(await ask('/a?b', { headers: { host: 'Shop.old.example:80' } }), {
    status: 308,
    headers: { location: 'https://shop.old.example:8443/a?b' },
  })
  t.match(await ask('/robots.txt'), {
    status: 200,
    headers: { 'content-type': 'text/plain', 'content-length': '2' },
    text: 'no',
  })
  t.match(await ask('/robots.txt', { method: 'HEAD' }), {
    status: 200,
    headers: { 'content-length': '2' },
    text: '',
  })
  t.match(await ask('/x', { headers: { host: 'closed.example' } }), { status: 503, text: 'closed' })
  t.match(await ask('/x', { method: 'DELETE' }), { status: 405, text: '' })
  t.match(await ask('/x?y', { method: 'POST', body: 'z' }), { status: 200, text: 'POST /x?y' })
})

t.test('no spelling of a path or a host gets past the route that it means', async (t) => {
  const origin = await serve(t, (req, res) => res.end(req.url))
  const upstreams = [origin.url]
  const { port } = await sharedFront({
    routes: [
      { path: '/*', host: 'secret.test', respond: { status: 403 } },
      { path: '/admin/*', respond: { status: 403 } },
      { path: '/privé/*', respond: { status: 403 } },
      { path: '/@fs/*', respond: { status: 403 } },
      { path: '/rw/*', upstreams, rewrite: '/base/*' },

      { path: '/old/*', upstreams, forwarder: 'http-proxy' },
      { path: '/*', upstreams },
    ],
  })
  const http1 = await dial(t, port)
  const http2 = session(t, port)
  const expected: [path: string, status: number, body?: string][] = [
    ['//admin/secret', 403],
    ['/%61dmin/secret', 403],
    ['/x/../admin/secret', 403],
    ['/x/%2e%2E/admin/secret', 403],
    ['/admin/./secret', 403],
    ['/./admin/secret', 403],
    ['/rw/../admin/x', 403],

    ['/old/../admin/x', 403],
    ['/old/%2e./admin/x', 403],
    ['/admin\\x', 403],
    ['/old/..;/admin/x', 400],
    ['/old%2F../admin/x', 400],
    ['/../admin/x', 400],
    ['/priv%C3%A9/x', 403],
    ['/priv%c3%a9/x', 403],
    ['/%40fs/x', 403],
    ['/repo/./InRelease', 200, '/repo/./InRelease'],
    ['/admin/../repo/%40x', 200, '/repo/%40x'],
    ['/rw/./x/../%40y', 200, '/base/%40y'],
    ['/old/x/../y', 200, '/old/y'],
    ['/\\a/admin/x', 200, '/%5Ca/admin/x'],
    ['/rw/https://x/%61?/../y', 200, '/base/https://x/a?/../y'],
    ['/x//%61/.b?/../y', 200, '/x//%61/.b?/../y'],
  ]
  for (const [path, status, body] of expected) {
    const answers = [
      await http1.get(path),
      await askHttp2(http2, { ':path': path, ':authority': 'a' }),
    ]
    for (const answer of answers) {
      t.equal(answer.status, status, path)
      if (body !== undefined) t.equal(answer.body, body)
      if (status === 400) t.match(answer.body, /ARIES_E_BAD_REQUEST.*segment/)
    }
  }
  t.equal((await askHttp2(http2, { ':path': '/', ':authority': 'Secret.test.' })).status, 403)
  t.equal((await askHttp2(http2, { ':path': '/', ':authority': 'secre%74.test' })).status, 400)
  http1.write('GET / HTTP/1.1\r\nHost: secret.test.:80\r\n\r\n')
  t.equal((await http1.answer()).status, 403)
  http1.write('GET / HTTP/1.1\r\nHost: secre%74.test\r\n\r\n')
  t.equal((await http1.answer()).status, 400)
})

t.test('redirects or forwards a request that almost matches a route', async (t) => {
  const origin = await serve(t, (req, res) => res.end(`${req.method} ${req.url}`))
  const upstreams = [origin.url]
  const { port, ask } = await sharedFront({
    routes: [
      { path: '/app/*', upstreams, methods: ['GET', 'PUT'], rewrite: '/*' },
      { path: '/keep/*', upstreams },
    ],
  })
  t.equal((await ask('/app?x')).text, 'GET /?x')
  t.equal((await ask('/keep')).text, 'GET /keep')
  t.match(await ask('/app/x', { method: 'HEAD' }), { status: 200 })
  t.match(await ask('/app/x', { method: 'DELETE' }), {
    status: 405,
    headers: { allow: 'GET, PUT, HEAD' },
    text: /ARIES_E_METHOD_NOT_ALLOWED/,
  })
  const none = await ask('/other', { method: 'DELETE' })
  t.match(none, { status: 404, headers: { 'content-type': 'application/json' } })
  t.match(JSON.parse(none.text), { error: { code: 'ARIES_E_NO_ROUTE', todo: String } })
  const raw = await dial(t, port)
  raw.write('OPTIONS * HTTP/1.1\r\nHost: x\r\n\r\nGET /keep HTTP/1.1\r\nHost: x\r\n\r\n')
  t.equal((await raw.answer()).status, 204)
})

t.test('skips routes whose conditions are not met', async (t) => {
  const conditions = [
    { host: 'shop.example' },
    { host: '*.example' },
    { methods: ['POST', 'PUT'] },
    { headers: { 'X-Version': '2' } },
    { headers: { Cookie: '*' }, query: { beta: '1' } },
    { query: { 'a b': '*' } },
    { scheme: 'https' },
  ]
  const routes = conditions.map((each, i) => ({ path: '/*', ...each, respond: { body: `${i}` } }))
  const { port } = await sharedFront({ routes, front: { trustedProxies: ['127.0.0.1'] } })
  const client = await dial(t, port)
  const cases: [route: number | undefined, start: string, host: string, lines?: string][] = [
    [0, 'GET /', 'Shop.Example:8080'],
    [0, 'GET /', 'shop.example.'],
    [0, 'GET /', 'shop.example.:80'],
    [1, 'GET /', 'a.shop.example'],
    [1, 'GET /', 'a.shop.example.'],
    [undefined, 'GET /', 'example'],
    [undefined, 'GET /', '.example'],
    [undefined, 'GET /', 'evilexample'],
    [2, 'PUT /', 'a'],
    [3, 'GET /', 'a', 'X-Version: 1\r\nX-Other: 1\r\nX-VERSION: 2\r\n'],
    [3, 'GET /', 'a', 'X-Version: 2\r\nX-Version: 1\r\n'],
    [undefined, 'GET /', 'a', 'X-Version: 22\r\nX-Other: 2\r\n'],
    [4, 'GET /?beta=2&beta=1', 'a', 'Cookie: c\r\n'],
    [undefined, 'GET /?beta=2&beta=3', 'a', 'Cookie: c\r\n'],
    [undefined, 'GET /?beta=1', 'a'],
    [5, 'GET /?a+b=', 'a'],
    [6, 'GET /', 'a', 'X-Forwarded-Proto: https\r\n'],
  ]
  for (const [route, start, host, lines = ''] of cases) {
    client.write(`${start} HTTP/1.1\r\nHost: ${host}\r\n${lines}\r\n`)
    const { status, body } = await client.answer()
    t.equal(status === 200 ? Number(body) : undefined, route, `${start} ${host} ${lines.trim()}`)
  }
})
