/** Options of routes and listeners that change one visible thing each. One front has a route for each. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer as createHttp2Server } from 'node:http2'
import { createServer as createHttpsServer } from 'node:https'
import { join } from 'node:path'
import { json, text } from 'node:stream/consumers'
import { connect } from 'node:tls'
import { exportJWK, generateKeyPair, SignJWT } from 'jose'
import t from 'tap'
import { WebSocket, WebSocketServer } from 'ws'
import type { Question } from '../../helpers/ask.ts'
import { startFront } from '../../helpers/front.ts'
import { Operator } from '../../helpers/operator.ts'
import { listen, serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

const TLS = join(import.meta.dirname, '../../front/fixtures/tls')

/** Answers with its name; `/endless` only begins to, and `/silent` never does. */
async function named(name: string): Promise<string> {
  const { server, url } = await serve(t, ({ url, headers }, response) => {
    response
      .setHeader('content-type', 'text/plain')
      .setHeader('x-session', headers['x-session'] ?? 's')
    if (url!.endsWith('/endless')) response.write(name)
    else if (!url!.endsWith('/silent')) response.end(name)
  })
  new WebSocketServer({ server })
  return url
}
const [a, b, spare] = [await named('a'), await named('b'), await named('spare')]
const { publicKey, privateKey } = await generateKeyPair('ES256')
const keys = JSON.stringify({ keys: [await exportJWK(publicKey)] })
const provider = await serve(t, (_, response) => response.end(keys))
const cookie = { cookie: 'srv', maxAgeS: 60, path: '/cookie', sameSite: 'strict', secure: 'always' }
const routes = [
  { path: '/cookie', upstreams: [a], sticky: { ...cookie, httpOnly: false } },
  {
    path: '/secret',
    upstreams: [a],
    sticky: { cookie: 'srv', secret: 'a secret that is long enough for it' },
  },
  { path: '/header', upstreams: [a, b], sticky: { header: 'x-session' } },
  { path: '/hash', upstreams: [a, b], sticky: { by: 'header:x-user', loadFactor: 100 } },
  { path: '/drained', upstreams: [{ url: spare, drain: true }, b] },
  { path: '/cors', upstreams: [a], cors: { origins: ['*'], methods: ['PUT'], maxAgeMs: 7_000 } },
  { path: '/burst', respond: {}, rateLimits: [{ requests: 1, windowMs: '1d', burst: 3 }] },
  { path: '/short', upstreams: [a], compress: { bytesMin: 1 } },
  { path: '/files/*', files: t.testdir({ 'home.txt': 'home' }), index: 'home.txt' },
  {
    path: '/claim',
    respond: {},
    auth: {
      jwt: {
        jwks: provider.url,
        anyIssuer: true,
        anyAudience: true,
        claims: { role: 'admin' },
        timeoutMs: '1m',
      },
    },
  },
  {
    path: '/late-keys',
    respond: {},
    auth: { jwt: { jwks: `${a}/silent`, anyIssuer: true, anyAudience: true, timeoutMs: '50ms' } },
  },
  { path: '/tunnel', upstreams: [a], limits: { tunnelIdleTimeoutMs: 100 } },
  { path: '/*', upstreams: [a, b] },
]
const env = { NODE_EXTRA_CA_CERTS: join(TLS, 'ca.pem') }
const settings = { sockets: 'node' }
const front = await startFront(t, { routes, front: settings }, { env })
const operator = new Operator(front.admin)
const names = async (path: string, question?: Question): Promise<string[]> => {
  const answers = await Promise.all(Array.from({ length: 20 }, () => front.ask(path, question)))
  return [...new Set(answers.map((answer) => answer.text))]
}

t.test('a sticky cookie has its attributes, and another value with a secret', async (t) => {
  const cookieOf = async (path: string) =>
    String((await front.ask(path)).headers['set-cookie']).split('; ')
  const [value, ...attributes] = await cookieOf('/cookie')
  t.strictSame(attributes.toSorted(), ['Max-Age=60', 'Path=/cookie', 'SameSite=Strict', 'Secure'])
  t.not((await cookieOf('/secret'))[0], value)
})

t.test('a session or a hashed header keeps a client at one upstream', async (t) => {
  const first = await front.ask('/header')
  const session = { 'x-session': String(first.headers['x-session']) }
  t.strictSame(await names('/header', { headers: session }), [first.text])
  t.equal((await names('/hash', { headers: { 'x-user': 'ann' } })).length, 1)
})

t.test('an upstream that the file or a command drains gets no clients', async (t) => {
  t.strictSame(await names('/drained'), ['b'])
  t.match(await operator.parses('drain-upstream', a, '--no-wait'), [
    { front: 'f1', state: 'draining' },
  ])
  await until('the shard knows', async () => (await names('/')).join() === 'b')
  t.match(await operator.parses('undrain-upstream', a), [{ front: 'f1', state: 'in' }])
})

t.test('each option shows in an answer', async (t) => {
  const preflight = { origin: 'https://app.example', 'access-control-request-method': 'PUT' }
  t.match((await front.ask('/cors', { method: 'OPTIONS', headers: preflight })).headers, {
    'access-control-allow-methods': /^PUT$/,
    'access-control-max-age': /^7$/,
  })
  for (const status of [200, 200, 200, 429]) t.match(await front.ask('/burst'), { status })
  const short = await front.ask('/short', { headers: { 'accept-encoding': 'gzip' } })
  t.equal(short.headers['content-encoding'], 'gzip')
  t.match(await front.ask('/files/'), { text: 'home' })
  t.match(await front.status(), { sockets: 'node' })
})

t.test('each refusal has its code', async (t) => {
  const token = new SignJWT({ role: 'guest' }).setProtectedHeader({ alg: 'ES256' })
  const headers = {
    authorization: `Bearer ${await token.setExpirationTime('1h').sign(privateKey)}`,
  }
  for (const [path, question, status, code] of [
    ['/claim', { headers }, 403, 'ARIES_E_CLAIM_MISSING'],
    ['/late-keys', { headers }, 503, 'ARIES_E_AUTH_UNAVAILABLE'],
    [`/${'x'.repeat(9_000)}`, {}, 414, 'ARIES_E_URI_TOO_LONG'],
    [
      '/',
      { body: '', headers: { 'transfer-encoding': 'gzip, chunked' } },
      501,
      'ARIES_E_CODING_UNKNOWN',
    ],
  ] as const) {
    t.match(await front.ask(path, question), { status, text: code })
  }
  const unknown = await operator.types('explain', '--request', 'none')
  t.match(unknown, { code: 1, stderr: 'ARIES_E_REQUEST_UNKNOWN' })
})

t.test('silent tunnels, silent streams and long requests are ended', async (t) => {
  await t.resolves(once(new WebSocket(`${front.url}/tunnel`), 'close'))
  await front.reload({ routes, front: { ...settings, streamIdleTimeoutMs: 100 } })
  await t.rejects(front.ask('/endless'))
  await front.reload({ routes, front: { ...settings, requestTimeoutMs: 100 } })
  t.match(await front.ask('/silent'), { status: 504, text: 'requestTimeoutMs' })
})

t.test('health checks have their host, service and expected status', async (t) => {
  const hosts = new Set<string | undefined>()
  const checked = () =>
    serve(t, ({ headers }, response) => {
      hosts.add(headers.host)
      response.end()
    })
  const [web, tcp] = [await checked(), await checked()]
  let question = ''
  const grpc = createHttp2Server(async (request, response) => {
    question = await text(request)
    response.end()
  })
  const { port } = await listen(t, grpc)
  const often = { intervalMs: '50ms', jitter: 0, rise: 1, fall: 1 }
  const health = { ...often, kind: 'http', path: '/', host: 'tcp.example', expect: ['201'] }
  await front.reload({
    front: settings,
    listeners: [
      { http: '127.0.0.1:0' },
      { tcp: '127.0.0.1:0', upstreams: [`tcp://127.0.0.1:${tcp.port}`], health },
    ],
    health: { ...often, path: '/', host: 'web.example', expect: ['204'] },
    routes: [{ path: '/*', upstreams: [web.url] }],
  })
  await until('both are out', async () => {
    return (await front.upstreams()).filter(({ state }) => state === 'out').length === 2
  })
  t.strictSame(hosts, new Set(['tcp.example', 'web.example']))
  await front.reload({
    front: settings,
    health: { ...often, kind: 'grpc', service: 'shop.Orders' },
    routes: [{ path: '/*', upstreams: [`h2c://127.0.0.1:${port}`] }],
  })
  await t.resolves(until('it is asked about the service', () => question.includes('shop.Orders')))
})

t.test('a server behind a name of TLS gets no connection without a weight', async (t) => {
  const [unused, used] = [await serve(t, () => {}), await serve(t, () => {})]
  const upstreams = [
    { url: `tcp://127.0.0.1:${unused.port}`, weight: 0 },
    { url: `tcp://127.0.0.1:${used.port}`, weight: 1 },
  ]
  const listener = { tcp: '127.0.0.1:0', sni: [{ names: ['shop.example'], upstreams }] }
  await front.renew({ front: settings, listeners: [listener] })
  for (let i = 0; i < 10; i++) {
    // The servers speak no TLS, and say so.
    await once(connect({ ...front.listeners[0]!, servername: 'shop.example' }), 'error')
  }
  const read = ({ sockets }: typeof used): number =>
    sockets.filter(({ bytesRead }) => bytesRead > 0).length
  t.strictSame([read(unused), read(used)], [0, 10])
})

t.test('the certificate authority gets the address and the external account', async (t) => {
  const account = Promise.withResolvers<unknown>()
  const decoded = (part: string) => JSON.parse(Buffer.from(part, 'base64url').toString())
  const files = {
    cert: readFileSync(join(TLS, 'shop.pem')),
    key: readFileSync(join(TLS, 'shop.key')),
  }
  const authority = createHttpsServer(files, async (request, response) => {
    const own = `https://${request.headers.host}`
    if (request.method === 'POST') {
      const { contact, externalAccountBinding } = decoded(
        ((await json(request)) as { payload: string }).payload,
      )
      account.resolve([contact, decoded(externalAccountBinding.protected).kid])
    }
    response.writeHead(request.method === 'POST' ? 403 : 200, { 'replay-nonce': 'n' })
    response.end(JSON.stringify({ newNonce: `${own}/nonce`, newAccount: `${own}/account` }))
  })
  const acme = {
    domains: ['shop.example'],
    directory: `https://localhost:${(await listen(t, authority)).port}/`,
    email: 'ops@shop.example',
    externalAccount: {
      id: 'shop',
      key: Buffer.from('a key of the authority').toString('base64url'),
    },
  }
  await front.renew({
    front: settings,
    listeners: [{ http: '127.0.0.1:0', tls: { acme } }],
    routes,
  })
  t.strictSame(await account.promise, [['mailto:ops@shop.example'], 'shop'])
})
