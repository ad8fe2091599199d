import type { IncomingHttpHeaders } from 'node:http'
import type { Socket } from 'node:net'
import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { CLOSED_URL, serve } from '../../helpers/servers.ts'
import { frontWith, userEcho } from './logins.ts'

t.test('asks a login service again that has closed the connection', async (t) => {
  const upstreams = await userEcho(t)
  const asked = new WeakSet<Socket>()
  const service = await serve(t, (req, res) => {
    if (asked.has(req.socket)) req.socket.resetAndDestroy()
    else res.end()
    asked.add(req.socket)
  })
  const auth = { forward: { url: service.url } }
  const { ask } = await frontWith([{ path: '/*', upstreams, auth }])
  for (let i = 0; i < 4; i++) t.match(await ask('/'), { status: 200 })
})

t.test('passes on the user header of a login service', async (t) => {
  const seen: IncomingHttpHeaders[] = []
  const service = await serve(t, (req, res) => {
    seen.push(req.headers)
    const name = Buffer.from('Jürgen Ärmel').toString('latin1')
    res.writeHead(200, { 'X-Forwarded-User': name }).end()
  })
  const stub = await serve(t, (req, res) => res.end(`${req.headers['x-forwarded-user']}`, 'latin1'))
  const forward = { timeoutMs: 60_000, url: service.url, headers: ['X-Forwarded-User'] }
  const { ask } = await sharedFront({
    front: { trustedProxies: ['127.0.0.1'] },
    routes: [{ path: '/*', upstreams: [stub.url], auth: { forward } }],
  })
  const headers = {
    host: 'origin.internal',
    'x-forwarded-host': 'shop.example',
    'x-forwarded-user': 'root',
    'x-original-url': 'https://shop.example/free',
  }
  t.equal((await ask('/', { headers })).text, 'Jürgen Ärmel')
  await ask('/', { headers: { forwarded: 'for=192.0.2.1;host="b.example"' } })
  t.match(seen, [
    { 'x-forwarded-host': 'shop.example', 'x-original-url': undefined },
    { 'x-forwarded-host': 'b.example' },
  ])
})

t.test('asks another service whether a request is allowed', async (t) => {
  const upstreams = await userEcho(t)
  const questions: Record<string, unknown>[] = []
  const service = await serve(t, (req, res) => {
    questions.push({ url: req.url, method: req.method, ...req.headers })
    if (req.headers.cookie === 'login=ann') {
      res.setHeader('Remote-User', 'ann').setHeader('Set-Cookie', 'login=ann; Path=/')
      res.end('ignored')
    } else res.writeHead(302, { location: 'https://login.example/' }).end('log in')
  })
  const url = `${service.url}/check?a=b`
  const forward = { timeoutMs: 60_000, url, headers: ['Remote-User', 'Remote-Groups'] }
  const once = { by: 'header:remote-user', requests: 1, windowMs: 3_600_000 }
  const { ask } = await frontWith([
    { path: '/down', upstreams, auth: { forward: { url: CLOSED_URL } } },
    { path: '/gone', upstreams: [CLOSED_URL], auth: { forward } },
    { path: '/once', upstreams, auth: { forward }, rateLimits: [once] },
    { path: '/*', upstreams, auth: { forward } },
  ])
  const claimed = { 'remote-user': 'root', 'remote-groups': 'admins', 'x-forwarded-uri': '/free' }
  t.match(await ask('/x', claimed), {
    status: 302,
    headers: { location: 'https://login.example/' },
    text: 'log in',
  })
  t.match(await ask('/x?y', { ...claimed, cookie: 'login=ann', range: 'bytes=0-1' }, 'body'), {
    status: 200,
    headers: { 'set-cookie': 'login=ann; Path=/', 'cache-control': 'no-cache="Set-Cookie"' },
    text: '{"remote-user":"ann","length":4}',
  })
  t.match(questions[1], {
    url: '/check?a=b',
    method: 'GET',
    'x-forwarded-method': 'POST',
    'x-forwarded-uri': '/x?y',
    'x-forwarded-for': '127.0.0.1',
    'x-forwarded-proto': 'http',
    cookie: 'login=ann',
    range: undefined,
    'remote-user': undefined,
    'content-length': undefined,
  })
  t.match(await ask('/down'), { status: 503, text: /ARIES_E_AUTH_UNAVAILABLE/ })
  t.match(
    await ask('/gone', { cookie: 'login=ann' }),
    { status: 502, headers: { 'set-cookie': 'login=ann; Path=/' } },
    'a renewed login is not lost when the target is down',
  )
  t.match(await ask('/once', { cookie: 'login=ann' }), { status: 200 })
  t.match(
    await ask('/once', { cookie: 'login=ann' }),
    { status: 429, headers: { 'set-cookie': 'login=ann; Path=/' } },
    'nor when the user has reached a limit',
  )
})
