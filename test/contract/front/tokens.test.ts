import { exportJWK, generateKeyPair, type JWTPayload, SignJWT } from 'jose'
import t from 'tap'
import { askHttp2, session } from '../../helpers/http2.ts'
import { serve } from '../../helpers/servers.ts'
import { basic, frontWith, hash, userEcho } from './logins.ts'

t.test('a cache behind the front sees every kind of login, and tells users apart', async (t) => {
  const cache = await serve(t, (req, res) => res.end(req.headers.authorization))
  const upstreams = [cache.url]
  const { publicKey, privateKey } = await generateKeyPair('ES256')
  const keys = [await exportJWK(publicKey)]
  const service = await serve(t, (req, res) =>
    res.setHeader('X-User', req.headers['x-key'] ?? '').end(JSON.stringify({ keys })),
  )
  const url = service.url
  const users = { ann: hash('pw'), bob: hash('pw') }
  const jwt = {
    jwks: url,
    anyIssuer: true,
    anyAudience: true,
    cookie: 'id',
    headers: { 'X-User': 'sub' },
  }
  const forward = { url, headers: ['X-User'] }
  const { ask } = await frontWith([
    { path: '/basic', upstreams, auth: { basic: { users, userHeader: 'X-User' } } },
    { path: '/jwt', upstreams, auth: { jwt } },
    { path: '/forward', upstreams, auth: { forward } },
    { path: '/off', upstreams, auth: { forward }, requestHeaders: { remove: ['Authorization'] } },
    { path: '/*', upstreams },
  ])
  const token = (sub: string) =>
    new SignJWT({ sub })
      .setProtectedHeader({ alg: 'ES256' })
      .setExpirationTime('1h')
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

t.test('verifies signed tokens', async (t) => {
  const upstreams = await userEcho(t)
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
    jwks: `${provider.url}/keys`,
    issuer: 'https://id.example',
    audience: 'shop',
    claims: { 'realm.roles': 'staff' },
    cookie: 'session',
    headers: { 'X-User': 'sub', 'X-Mail': 'email' },
  }
  const { port, ask } = await frontWith([{ path: '/*', upstreams, auth: { jwt } }])
  const token = (claims: JWTPayload = {}, key = privateKey, kid = 'k1') =>
    new SignJWT({ sub: 'ann', realm: { roles: ['a', 'staff'] }, ...claims })
      .setProtectedHeader({ alg: 'ES256', kid })
      .setIssuer(claims.iss ?? 'https://id.example')
      .setAudience(claims.aud ?? 'shop')
      .setExpirationTime(claims.exp ?? '1h')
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
  const upstreams = await userEcho(t)
  const loads: string[] = []
  const provider = async (name: string) => {
    const { publicKey, privateKey } = await generateKeyPair('ES256')
    const key = { ...(await exportJWK(publicKey)), kid: name, alg: 'ES256' }
    const { url } = await serve(t, (_, res) => {
      loads.push(name)
      res.end(JSON.stringify({ keys: [key] }))
    })
    const bearer = async (iss: string, aud: string, claims: JWTPayload = {}) => {
      const token = new SignJWT({ sub: name, iss, aud, ...claims }).setExpirationTime('1h')
      const signed = await token.setProtectedHeader({ alg: 'ES256', kid: name }).sign(privateKey)
      return { authorization: `Bearer ${signed}` }
    }
    return { jwks: url, bearer }
  }
  const [staff, shop] = [await provider('staff'), await provider('shop')]
  const jwt = [
    {
      jwks: staff.jwks,
      issuer: 'https://staff',
      anyAudience: true,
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
  const { ask } = await frontWith([{ path: '/*', upstreams, auth: { jwt } }])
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

t.test(
  'a provider that would let strangers in is refused, unless a line asks for it',
  async (t) => {
    const safe = { jwks: 'https://id.example/keys', issuer: 'https://id.example', audience: 'shop' }
    const { front } = await frontWith([{ path: '/*', respond: {} }])
    const load = (jwt: object) =>
      front.reload({ routes: [{ path: '/*', respond: {}, auth: { jwt } }] })
    for (const [change, why, cure] of [
      [{ audience: undefined }, /auth\.jwt: has no `audience`/, { anyAudience: true }],
      [{ audience: undefined }, /auth\.jwt: has no `audience`/, { claims: { aud: 'shop' } }],
      [{ issuer: undefined }, /auth\.jwt: has no `issuer`/, { anyIssuer: true }],
      [{ jwks: 'http://id.example/keys' }, /auth\.jwt\.jwks: is plain HTTP/, { plainHttp: true }],
      [{ jwks: 'http://id.example/keys' }, /is plain HTTP/, { jwks: 'http://[::1]:1/keys' }],
      [{ anyAudience: true }, /anyAudience: contradicts `audience`/, { audience: undefined }],
    ] as const) {
      await t.rejects(load({ ...safe, ...change }), why)
      await t.resolves(load({ ...safe, ...change, ...cure }))
    }
    await t.rejects(load([safe, { ...safe, audience: undefined }]), /jwt\[1\]: has no `audience`/)
  },
)
