import { once } from 'node:events'
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { text as readText } from 'node:stream/consumers'
import { mock } from 'node:test'
import { exportJWK, generateKeyPair, type JWTPayload, SignJWT } from 'jose'
import t, { type Test } from 'tap'
import { request } from 'undici'
import { WebSocket, WebSocketServer } from 'ws'
import { describeRoutes } from '../../src/admin/describe-routes.ts'
import { hashPassword, isPassword, isPasswordHash } from '../../src/base/passwords.ts'
import { authSchema } from '../../src/config/schema/auth.ts'
import type { RequestHead } from '../../src/front/plan/request.ts'
import { AuthShared, compileAuth } from '../../src/front/routes/access/auth.ts'
import { PasswordChecks } from '../../src/front/routes/access/password-checks.ts'
import { dial } from './forward/harness.ts'
import { ask as askHttp2, session } from './http2/harness.ts'
import { accepting } from './room-client.ts'
import { startFront } from './start.ts'
import {
  node,
  StubHost,
  StubMembership,
  serve,
  serveData,
  type Teardown,
  testConfig,
} from './stubs.ts'

/** As cheap as a hash may be. */
const hash = (password: string) => hashPassword(password, { ln: 4, r: 1, p: 1 })
const basic = (user: string, password: string) => ({
  authorization: `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`,
})

/** An upstream that answers with the headers about the user that it got. */
async function target(t: Teardown) {
  const stub = await serve(t, (req, res) => {
    const { authorization: sent, ...headers } = req.headers
    const authorization = sent?.startsWith('Aries-Login ') ? undefined : sent
    const names = Object.entries(headers).filter(([name]) => /user|groups|mail/.test(name))
    let length = 0
    req.on('data', (piece: Buffer) => {
      length += piece.length
    })
    req.on('end', () => {
      const body = length > 0 ? { length, ...req.trailers } : {}
      res.end(JSON.stringify({ authorization, ...Object.fromEntries(names), ...body }))
    })
  })
  return { ...stub, upstreams: [`http://127.0.0.1:${stub.port}`] }
}

async function started(t: Test, routes: object[]) {
  const config = testConfig({ listeners: [{ http: '127.0.0.1:0', http2: true }], routes })
  const { port, url } = await startFront(t, new StubMembership(), config)
  const ask = async (path: string, headers: Record<string, string> = {}, body?: string) => {
    const method = body === undefined ? 'GET' : 'POST'
    const response = await request(url + path, { method, headers, body: body ?? null })
    const text = await response.body.text()
    return { status: response.statusCode, headers: response.headers, text }
  }
  return { port, url, ask }
}

t.test('password hashes', async (t) => {
  const one = await hash('Grüße')
  t.match(one, /^\$scrypt\$ln=4,r=1,p=1\$[\w+/]{22}\$[\w+/]{43}$/)
  t.not(await hash('Grüße'), one, 'each has its own salt')
  t.ok(await isPassword('Gru\u0308\u00dfe', one), 'in another form of Unicode')
  t.notOk(await isPassword('Gruße', one))
  // Made with Python's hashlib.
  const other = '$scrypt$ln=4,r=8,p=1$c2FsdHNhbHRzYWx0$09/untC+3Bg44eiJQ8bqhTXgE2ali+ykLaojkJZlF9U'
  t.ok(await isPassword('secret', other))
  for (const wrong of ['secret', `${one}x$`, one.replace('ln=4', 'ln=19').replace('r=1', 'r=99')]) {
    t.notOk(isPasswordHash(wrong), wrong)
  }
})

t.test('checks each password once, and clients take turns', async (t) => {
  const checks = new PasswordChecks()
  const right = await hash('right')
  const first = checks.check('right', right, 'a')
  t.equal(checks.check('right', right, 'b'), first, 'the same check')
  t.equal(await first, true)
  t.equal(checks.check('right', right, 'a'), true, 'known at once')
  t.equal(await checks.check('wrong', right, 'a'), false)
  t.equal(checks.check('wrong', right, 'a'), false)
  const ended: string[] = []
  const guess = async (password: string, client: string): Promise<boolean> => {
    const isRight = await checks.check(password, right, client)
    ended.push(client)
    return isRight
  }
  // One more, because the first is being checked.
  const all = Array.from({ length: 201 }, (_, i) => guess(`${i}`, 'a'))
  t.throws(() => checks.check('one more', right, 'a'), { code: 'ARIES_E_OVERLOADED' })
  all.push(guess('one more', 'b'))
  t.same(new Set(await Promise.all(all)), new Set([false]))
  t.ok(ended.indexOf('b') < 3, 'the other client does not wait for all guesses')
})

t.test('a login holds for each spelling that the server behind takes for the path', async (t) => {
  const { upstreams } = await target(t)
  const auth = { basic: { users: { ann: await hash('pw') } } }
  const { port, ask } = await started(t, [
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
  const { upstreams } = await target(t)
  const users = { ann: await hash('p:w'), Jürgen: await hash('pw') }
  const routes = [
    { path: '/in/*', upstreams, auth: { basic: { users, realm: 'Inside', userHeader: 'X-User' } } },
    { path: '/*', upstreams },
  ]
  t.notMatch(JSON.stringify(describeRoutes(testConfig({ routes }))), 'scrypt', 'the admin API')
  const { port, ask } = await started(t, routes)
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

t.test('a cache behind the front sees every kind of login, and tells users apart', async (t) => {
  const cache = await serve(t, (req, res) => res.end(req.headers.authorization))
  const upstreams = [`http://127.0.0.1:${cache.port}`]
  const { publicKey, privateKey } = await generateKeyPair('ES256')
  const keys = [await exportJWK(publicKey)]
  const service = await serve(t, (req, res) =>
    res.setHeader('X-User', req.headers['x-key'] ?? '').end(JSON.stringify({ keys })),
  )
  const url = `http://127.0.0.1:${service.port}`
  const users = { ann: await hash('pw'), bob: await hash('pw') }
  const jwt = { jwks: url, cookie: 'id', headers: { 'X-User': 'sub' } }
  const forward = { url, headers: ['X-User'] }
  const { ask } = await started(t, [
    { path: '/basic', upstreams, auth: { basic: { users, userHeader: 'X-User' } } },
    { path: '/jwt', upstreams, auth: { jwt } },
    { path: '/forward', upstreams, auth: { forward } },
    { path: '/off', upstreams, auth: { forward }, requestHeaders: { remove: ['Authorization'] } },
    { path: '/*', upstreams },
  ])
  const token = (sub: string) =>
    new SignJWT({ sub })
      .setProtectedHeader({ alg: 'ES256' })
      .setExpirationTime('1m')
      .sign(privateKey)
  const logins = {
    '/basic': async (user: string) => basic(user, 'pw'),
    '/jwt': async (user: string) => ({ cookie: `id=${await token(user)}` }),
    '/forward': async (user: string) => ({ 'x-key': user, authorization: '' }),
  }
  for (const [path, login] of Object.entries(logins)) {
    const seen = async (user: string) => (await ask(path, await login(user))).text
    t.match(await seen('ann'), /^Aries-Login [\w-]{43}$/, path)
    t.equal(await seen('ann'), await seen('ann'))
    t.not(await seen('ann'), await seen('bob'))
  }
  const authorization = `Bearer ${await token('ann')}`
  t.equal((await ask('/jwt', { authorization, connection: 'authorization' })).text, authorization)
  for (const path of ['/off', '/open']) t.match(await ask(path), { status: 200, text: /^$/ }, path)
})

t.test('a client cannot name the user behind its body', async (t) => {
  const { upstreams } = await target(t)
  const auth = { basic: { users: { ann: await hash('pw') }, userHeader: 'X-User' } }
  const { port } = await started(t, [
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
  const { upstreams } = await target(t)
  const users = { ann: await hash('a'), bob: await hash('b') }
  const by = { by: 'header:X-User', requests: 2, windowMs: 60_000 }
  const guesses = { by: 'address', requests: 7, windowMs: 60_000 }
  const auth = { basic: { users, userHeader: 'x-user' } }
  const { ask } = await started(t, [{ path: '/*', upstreams, auth, rateLimits: [by, guesses] }])
  const ann = basic('ann', 'a')
  t.match(await ask('/', { ...ann, 'x-user': 'bob' }), {
    status: 200,
    headers: {
      'ratelimit-policy': ['"address";q=7;w=60', '"header:X-User";q=2;w=60'],
      ratelimit: [/^"address";r=6/, /^"header:X-User";r=1/],
    },
  })
  t.match(await ask('/', ann), { status: 200 })
  t.match(await ask('/', ann), { status: 429, text: /2 requests in 60000 ms by header:X-User/ })
  t.match(await ask('/', basic('bob', 'b')), { status: 200 })
  for (const _ of [5, 6, 7]) t.match(await ask('/', basic('bob', 'x')), { status: 401 })
  t.match(await ask('/', basic('bob', 'b')), { status: 429, text: /by address/ })
})

t.test('no spelling of a path gets past a login', async (t) => {
  const { upstreams } = await target(t)
  const auth = { basic: { users: { ann: await hash('pw') } } }
  const { ask } = await started(t, [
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

t.test('verifies signed tokens', async (t) => {
  const { upstreams } = await target(t)
  const { publicKey, privateKey } = await generateKeyPair('ES256')
  const other = await generateKeyPair('ES256')
  let loads = 0
  let isUp = false
  const provider = await serve(t, async (_, res) => {
    loads += 1
    const keys = [{ ...(await exportJWK(publicKey)), kid: 'k1', alg: 'ES256' }]
    if (isUp) res.end(JSON.stringify({ keys }))
    else res.writeHead(500).end()
  })
  const jwt = {
    jwks: `http://127.0.0.1:${provider.port}/keys`,
    issuer: 'https://id.example',
    audience: 'shop',
    claims: { 'realm.roles': 'staff' },
    cookie: 'session',
    headers: { 'X-User': 'sub', 'X-Mail': 'email' },
  }
  const { port, ask } = await started(t, [{ path: '/*', upstreams, auth: { jwt } }])
  const token = (claims: JWTPayload = {}, key = privateKey, kid = 'k1') =>
    new SignJWT({ sub: 'ann', realm: { roles: ['a', 'staff'] }, ...claims })
      .setProtectedHeader({ alg: 'ES256', kid })
      .setIssuer(claims.iss ?? 'https://id.example')
      .setAudience(claims.aud ?? 'shop')
      .setExpirationTime(claims.exp ?? '1m')
      .sign(key)
  const bearer = async (...parts: Parameters<typeof token>) => ({
    authorization: `Bearer ${await token(...parts)}`,
  })
  const down = await ask('/', await bearer())
  t.match(down, { status: 503, text: /ARIES_E_AUTH_UNAVAILABLE.*cannot be checked/ })
  t.notMatch(down.text, /127\.0\.0\.1/, 'no address of the provider')
  isUp = true
  t.match(await ask('/', await bearer()), { status: 200, text: /"x-user":"ann"/ })
  const email = 'ü\r\nX-User: root'
  const { text } = await ask('/', { cookie: `session=${await token({ email })}`, 'x-mail': 'x' })
  t.same(JSON.parse(text), {
    'x-user': 'ann',
    'x-mail': `${Buffer.from('ü').toString('latin1')}  X-User: root`,
  })
  const old = `session=; session=${await token({ exp: 1 })}`
  t.match(await ask('/', { cookie: `${old}; session=${await token()}` }), { status: 200 })
  const endless = new SignJWT({ iss: jwt.issuer, aud: jwt.audience, realm: { roles: ['staff'] } })
    .setProtectedHeader({ alg: 'ES256', kid: 'k1' })
    .sign(privateKey)
  const refused: [string, Record<string, string>, RegExp][] = [
    ['none', {}, /has no token/],
    ['another issuer', await bearer({ iss: 'https://evil.example' }), /iss/],
    ['another service', await bearer({ aud: 'mail' }), /aud/],
    [
      'expired',
      await bearer({ exp: Math.floor(Date.now() / 1_000) - 60 }),
      /the token has expired/,
    ],
    ['another key', await bearer({}, other.privateKey), /signature/],
    ['an unknown key', await bearer({}, other.privateKey, 'k2'), /no applicable key/],
    ['without an end', { authorization: `Bearer ${await endless}` }, /exp/],
    ['unsigned', { authorization: 'Bearer eyJhbGciOiJub25lIn0.e30.' }, /not valid/],
  ]
  for (const [name, headers, why] of refused) {
    t.match(await ask('/', headers), { status: 401, text: why }, name)
  }
  t.match(await ask('/', await bearer({ realm: { roles: ['a'] } })), { status: 403 })
  t.equal(loads, 2, 'the keys are loaded once')

  const http2 = session(t, port)
  const long = 'x'.repeat(200_000)
  const answer = await askHttp2(
    http2,
    { ':path': '/', ':method': 'POST', ...(await bearer()) },
    long,
  )
  t.match(answer, { status: 200, body: /"length":200000/ }, 'the body waits for the plan')
})

t.test('tokens of several providers', async (t) => {
  const { upstreams } = await target(t)
  const loads: string[] = []
  const provider = async (name: string) => {
    const { publicKey, privateKey } = await generateKeyPair('ES256')
    const key = { ...(await exportJWK(publicKey)), kid: name, alg: 'ES256' }
    const { port } = await serve(t, (_, res) => {
      loads.push(name)
      res.end(JSON.stringify({ keys: [key] }))
    })
    const bearer = async (iss: string, aud: string, claims: JWTPayload = {}) => {
      const token = new SignJWT({ sub: name, iss, aud, ...claims }).setExpirationTime('1m')
      const signed = await token.setProtectedHeader({ alg: 'ES256', kid: name }).sign(privateKey)
      return { authorization: `Bearer ${signed}` }
    }
    return { jwks: `http://127.0.0.1:${port}`, bearer }
  }
  const [staff, shop] = [await provider('staff'), await provider('shop')]
  const jwt = [
    {
      jwks: staff.jwks,
      issuer: 'https://staff',
      headers: { 'X-User': 'sub' },
      claims: { on: '1' },
    },
    {
      jwks: shop.jwks,
      issuer: ['https://shop', 'https://old-shop'],
      audience: ['web', 'app'],
      headers: { 'X-Mail': 'sub' },
    },
  ]
  const { ask } = await started(t, [{ path: '/*', upstreams, auth: { jwt } }])
  const passes = { status: 200, text: /"x-mail":"shop"}$/ }
  t.match(await ask('/', { ...(await shop.bearer('https://shop', 'web')), 'x-user': 'x' }), passes)
  t.match(await ask('/', await shop.bearer('https://old-shop', 'app')), passes)
  t.same(loads, ['shop'], 'only the issuer of the token is asked')
  t.match(await ask('/', await shop.bearer('https://shop', 'mail')), { status: 401, text: /aud/ })
  t.match(await ask('/', await shop.bearer('https://staff', 'web')), { status: 401 })
  t.match(await ask('/', await staff.bearer('https://other', 'web')), { status: 401, text: /iss/ })
  t.match(await ask('/', await staff.bearer('https://staff', '', { on: '1' })), { status: 200 })
  t.match(await ask('/', await staff.bearer('https://staff', '')), { status: 403, text: /no on 1/ })
  t.match(await ask('/'), { status: 401, text: /has no token/ })
  t.match(await ask('/', { authorization: 'Bearer x' }), { status: 401, text: /not valid/ })
})

t.test('a login or an address', async (t) => {
  const { upstreams } = await target(t)
  const auth = { basic: { users: { ann: await hash('pw') }, userHeader: 'X-User' } }
  const cors = { origins: ['https://a.example'] }
  const either = { satisfy: 'any', auth, cors }
  const { ask, url } = await started(t, [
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
  const asked = await request(`${url}/out/x`, { method: 'OPTIONS', headers: preflight })
  t.equal(asked.statusCode, 204)
})

t.test('tokens that do not name their key', async (t) => {
  const pairs = await Promise.all([1, 2, 3].map(() => generateKeyPair('ES256')))
  let published = 2
  const provider = await serve(t, async (_, res) => {
    const keys = await Promise.all(
      pairs.slice(0, published).map((each) => exportJWK(each.publicKey)),
    )
    res.end(JSON.stringify({ keys: keys.map((key) => ({ ...key, alg: 'ES256' })) }))
  })
  const auth = compileAuth(
    authSchema.parse({ jwt: { jwks: `http://127.0.0.1:${provider.port}` } }),
    new AuthShared(),
  )
  const tokens = await Promise.all(
    pairs.map(({ privateKey }) =>
      new SignJWT().setProtectedHeader({ alg: 'ES256' }).setExpirationTime('1h').sign(privateKey),
    ),
  )
  const passed = async () => {
    const heads = tokens.map(
      (token) => ({ header: () => `Bearer ${token}` }) as unknown as RequestHead,
    )
    const verdicts = await Promise.all(heads.map(async (head) => auth.check(head)))
    return verdicts.map(({ refusal }) => refusal === undefined)
  }
  t.same(await passed(), [true, true, false])
  published = 3
  mock.timers.enable({ apis: ['Date'], now: Date.now() + 60_000 })
  t.teardown(() => mock.timers.reset())
  t.same(await passed(), [true, true, true], 'a new key is loaded')
})

t.test('WebSockets to workers and upstreams, for users only', async (t) => {
  const host = accepting(await StubHost.open(t, 'n1'))
  const { port: data } = await serveData(t, () => host.owner(1))
  const service = await serve(t, (req, res) => {
    res.setHeader('X-User', 'ann').setHeader('Set-Cookie', 'a=renewed')
    res.writeHead(req.headers.cookie === 'a=b' ? 200 : 403)
    res.end()
  })
  const target = new WebSocketServer({ port: 0, host: '127.0.0.1' })
  t.teardown(() => target.close())
  await once(target, 'listening')
  const { port: upstream } = target.address() as AddressInfo
  const auth = { forward: { url: `http://127.0.0.1:${service.port}`, headers: ['X-User'] } }
  const config = testConfig({
    routes: [
      { path: '/room/:key', worker: './room.ts', auth },
      { path: '/*', upstreams: [`http://127.0.0.1:${upstream}`], auth },
    ],
  })
  const { port } = await startFront(t, new StubMembership([node('n1', { dataPort: data })]), config)
  const open = (path: string, cookie: string) => {
    const headers = { cookie, 'x-user': 'root' }
    const socket = new WebSocket(`ws://127.0.0.1:${port}${path}`, { headers })
    t.teardown(() => socket.terminate())
    return socket
  }
  for (const path of ['/room/a', '/x']) {
    t.match(await once(open(path, 'a=c'), 'error'), [{ message: /403/ }])
  }
  const room = open('/room/a', 'a=b')
  const [[answer]] = await Promise.all([once(room, 'upgrade'), once(room, 'open')])
  t.same((answer as IncomingMessage).headers['set-cookie'], ['a=renewed'])
  t.equal(new Map(host.of('open')[0]?.headers).get('X-User'), 'ann')
  const [[, request]] = await Promise.all([
    once(target, 'connection') as Promise<[WebSocket, IncomingMessage]>,
    once(open('/x', 'a=b'), 'open'),
  ])
  t.equal(request.headers['x-user'], 'ann')
})

t.test('asks a login service again that has closed the connection', async (t) => {
  const { upstreams } = await target(t)
  const asked = new WeakSet<Socket>()
  const service = await serve(t, (req, res) => {
    if (asked.has(req.socket)) req.socket.resetAndDestroy()
    else res.end()
    asked.add(req.socket)
  })
  const auth = { forward: { url: `http://127.0.0.1:${service.port}` } }
  const { ask } = await started(t, [{ path: '/*', upstreams, auth }])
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
  const forward = {
    url: `http://127.0.0.1:${service.port}`,
    headers: ['X-Forwarded-User'],
  }
  const config = testConfig({
    front: { trustedProxies: ['127.0.0.1'] },
    routes: [
      { path: '/go', redirect: 'https://{host}/there' },
      { path: '/*', upstreams: [`http://127.0.0.1:${stub.port}`], auth: { forward } },
    ],
  })
  const { url } = await startFront(t, new StubMembership(), config)
  const headers = {
    host: 'origin.internal',
    'x-forwarded-host': 'shop.example',
    'x-forwarded-user': 'root',
    'x-original-url': 'https://shop.example/free',
  }
  t.equal(await (await request(url, { headers })).body.text(), 'Jürgen Ärmel')
  await request(url, { headers: { forwarded: 'for=192.0.2.1;host="b.example"' } })
  t.match(seen, [
    { 'x-forwarded-host': 'shop.example', 'x-original-url': undefined },
    { 'x-forwarded-host': 'b.example' },
  ])
  const moved = await request(`${url}/go`, { headers })
  t.equal(moved.headers.location, 'https://shop.example/there')
})

t.test('asks another service whether a request is allowed', async (t) => {
  const { upstreams } = await target(t)
  const questions: Record<string, unknown>[] = []
  const service = await serve(t, (req, res) => {
    questions.push({ url: req.url, method: req.method, ...req.headers })
    if (req.headers.cookie === 'login=ann') {
      res.setHeader('Remote-User', 'ann').setHeader('Set-Cookie', 'login=ann; Path=/')
      res.end('ignored')
    } else res.writeHead(302, { location: 'https://login.example/' }).end('log in')
  })
  const url = `http://127.0.0.1:${service.port}/check?a=b`
  const forward = { url, headers: ['Remote-User', 'Remote-Groups'] }
  const once = { by: 'header:remote-user', requests: 1, windowMs: 60_000 }
  const { ask } = await started(t, [
    { path: '/down', upstreams, auth: { forward: { url: 'http://127.0.0.1:1' } } },
    { path: '/gone', upstreams: ['http://127.0.0.1:1'], auth: { forward } },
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
