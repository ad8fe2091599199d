import { createServer as createHttp } from 'node:http'
import t, { type Test } from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { listen, serve } from '../../helpers/servers.ts'
import { frontTo, get, logged } from './forwarding.ts'

const PARENT = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'

/** Tells, for a request with `lines`, the values of a header that the upstream gets. */
async function through(t: Test, settings: object) {
  const origin = await listen(
    t,
    createHttp({ maxHeaderSize: 200_000, keepAliveTimeout: 0 }, (req, res) =>
      res.end(JSON.stringify(req.headersDistinct)),
    ),
  )
  const front = await frontTo(origin, settings, {
    responseHeaders: { set: { 'X-Client': '{client} {scheme}' } },
  })
  const client = await dial(t, front.port)
  const seen = async (...lines: string[]) => {
    client.write(get('/', ...lines))
    const headers = JSON.parse((await client.answer()).body) as Record<string, string[]>
    const told = [...client.text.matchAll(/X-Client: (.*)\r/g)].at(-1)![1]!.split(' ')
    return { all: (name: string) => headers[name] ?? [], client: told[0], scheme: told[1] }
  }
  return { seen, logged: async () => (await logged(front, origin))[0] }
}

const ID = /^[0-9a-f]{32}$/
const trustedProxies = ['127.0.0.1', '10.0.0.0/8', '192.168.1.1', 'fd00::/8']

t.test('a request gets an id, or keeps that of a trusted proxy', async (t) => {
  const mine = 'X-Request-Id: mine'
  const strict = await through(t, { requestId: true })
  const made = await strict.seen(mine, 'X_Request_Id: mine')
  t.match(made.all('x-request-id'), { 0: ID, length: 1 })
  t.same(made.all('x_request_id'), [], 'what servers of CGI take for it')
  t.match(await strict.logged(), { requestId: made.all('x-request-id')[0] })
  for (const [settings, ...cases] of [
    [
      { requestId: true, trustedProxies },
      [[mine], /^mine$/],
      [[`X-Request-Id: ${'x'.repeat(129)}`], ID],
    ],
    [{}, [[mine], /^mine$/], [[], ID], [[mine, 'X-Request-Id: two'], ID]],
    [{ requestId: false }, [[mine], /^mine$/], [[], /^$/]],
  ] as const) {
    const { seen } = await through(t, settings)
    for (const [lines, id] of cases) t.match((await seen(...lines)).all('x-request-id').join(), id)
  }
})

t.test('only a trusted proxy may name the client in `X-Real-IP` and its kind', async (t) => {
  const names = [
    'X-Real-IP',
    'True-Client-IP',
    'CF-Connecting-IP',
    'Client-IP',
    'X-Client-IP',
    'X-Original-URL',
    'Proxy',
  ]
  const lines = [...names, 'X_Real_IP'].map((name) => `${name}: 10.0.0.9`)
  for (const [settings, passed] of [
    [{}, []],
    [{ trustedProxies }, ['10.0.0.9']],
  ] as const) {
    const { all } = await (await through(t, settings)).seen(...lines)
    for (const name of names) t.same(all(name.toLowerCase()), passed, name)
    t.same(all('x_real_ip'), [], 'what servers of CGI take for it')
  }
})

t.test('a login service gets `True-Client-IP` only from a trusted proxy', async (t) => {
  const { url } = await serve(t, (req, res) =>
    res.writeHead(401).end(req.headers['true-client-ip']),
  )
  const routes = [{ path: '/*', respond: {}, auth: { forward: { url } } }]
  const headers = { 'True-Client-IP': '10.0.0.9' }
  t.equal((await (await sharedFront({ routes })).ask('/', { headers })).text, '')
  const behindProxy = await sharedFront({ routes, front: { trustedProxies } })
  t.equal((await behindProxy.ask('/', { headers })).text, '10.0.0.9')
})

t.test('a trace goes on, or begins, with its part of samples', async (t) => {
  const { seen } = await through(t, { trace: { sample: 1 } })
  const passed = await seen(`traceparent: ${PARENT}`, 'tracestate: a=1')
  t.same([passed.all('traceparent'), passed.all('tracestate')], [[PARENT], ['a=1']])

  t.match((await seen()).all('traceparent'), [/^00-[0-9a-f]{32}-[0-9a-f]{16}-01$/])

  const future = `cc${PARENT.slice(2)}-what-comes`
  t.same((await seen(`traceparent: ${future}`)).all('traceparent'), [future])
  for (const bad of [
    `ff${PARENT.slice(2)}`,
    `${PARENT}-more`,
    PARENT.toUpperCase(),
    PARENT.replace('b7ad6b7169203331', '0'.repeat(16)),
    PARENT.replace('0af7651916cd43dd8448eb211c80319c', '0'.repeat(32)),
    'nonsense',
  ]) {
    const anew = await seen(`traceparent: ${bad}`, 'tracestate: a=1')
    t.match(anew.all('traceparent'), [/^00-[0-9a-f]{32}-[0-9a-f]{16}-01$/], bad)
    t.same(anew.all('tracestate'), [])
  }
  const other = PARENT.replace('0af7', '1af7')
  const twice = await seen(`traceparent: ${PARENT}`, `traceparent: ${other}`)
  t.equal(twice.all('traceparent').length, 1)
  t.notMatch(twice.all('traceparent')[0], /af7651916cd43dd8448eb211c80319c/, 'neither counts')
  const never = await through(t, { trace: { sample: 0 } })
  const [parent] = (await never.seen()).all('traceparent')
  t.match(parent, new RegExp(`^00-${String((await never.logged())!['traceId'])}-.*-00$`))
})

t.test('a state that is malformed is not passed on, its trace is', async (t) => {
  const { seen } = await through(t, { trace: { sample: 1 } })
  const members = (count: number) => Array.from({ length: count }, (_, i) => `a${i}=1`).join()
  const lines = (states: readonly string[]) => [
    `traceparent: ${PARENT}`,
    ...states.map((state) => `tracestate: ${state}`),
  ]
  for (const good of [['a=1', 'b@c=x y'], [' a=1 , ,b=2'], [''], [members(32)]]) {
    const { all } = await seen(...lines(good))
    t.same(
      all('tracestate').map((each) => each.trim()),
      good.map((each) => each.trim()),
    )
  }
  for (const bad of [['A=1'], ['a =1'], ['a=1', 'b=2=3'], ['a='], [members(33)], ['a@b@c=1']]) {
    const { all } = await seen(...lines(bad))
    t.same([all('tracestate'), all('traceparent')], [[], [PARENT]], bad.join())
  }
})

t.test('only trusted proxies are believed, in heads and in the access log', async (t) => {
  for (const [trusted, remote, chain] of [
    ['10.0.0.0/8', '127.0.0.1', '127.0.0.1'],
    ['127.0.0.0/8', '203.0.113.7', '203.0.113.7, 127.0.0.1'],
  ]) {
    const { seen, logged } = await through(t, { trustedProxies: [trusted] })
    const { all } = await seen('X-Forwarded-For: 203.0.113.7')
    t.same(
      [all('x-forwarded-for'), all('forwarded'), (await logged())!['remote']],
      [[chain], [], remote],
    )
  }
})

t.test('the client is the last address in the chain that is no trusted proxy', async (t) => {
  const { seen } = await through(t, { trustedProxies, headBytesMax: 100_000 })
  const forged = [
    'for=6.6.6.6',
    'for="6.6.6.6',
    'host="x;for=6.6.6.6',
    'a="\\',
    '"',
    ';,=',
    'x'.repeat(60_000),
  ]
  for (const [client, lines] of Object.entries({
    '203.0.113.7': [
      'X-Forwarded-For: 203.0.113.7, 10.1.2.3, 192.168.1.1',
      'X-Forwarded-For: 1.1.1.1, 203.0.113.7, 10.1.2.3',
      'X-Forwarded-For: 203.0.113.7:4711, ::ffff:10.1.2.3',
      'X-Forwarded-For: 203.0.113.7\r\nx-forwarded-for: 10.1.1.1',
      'Forwarded: For="203.0.113.7:4711";proto=https , for=10.1.2.3',
      'Forwarded: host="a, b;for=6.6.6.6";for=203.0.113.7',
      'Forwarded: for=6.6.6.6\r\nX-Forwarded-For: 203.0.113.7',
      ...forged.map((claim) => `Forwarded: ${claim}, for=203.0.113.7;host="shop"`),
    ],
    '2001:db8::7': [
      'X-Forwarded-For: 2001:db8::7, fd00::1',
      'X-Forwarded-For: [2001:db8::7]:80',
      'Forwarded: for="[2001:db8::7]:80";by=10.0.0.9',
    ],
    '10.1.1.1': [
      'X-Forwarded-For: 10.1.1.1, 10.2.2.2',
      'X-Forwarded-For: 203.0.113.7, unknown, 10.1.1.1',
      `X-Forwarded-For: 203.0.113.7${', 10.1.1.1'.repeat(41)}`,
    ],
    '127.0.0.1': ['X: y', 'Forwarded: for=unknown', 'Forwarded: by=10.0.0.9'],
  })) {
    for (const line of lines) t.equal((await seen(line)).client, client, line.slice(0, 80))
  }
  for (const [scheme, protos] of Object.entries({
    https: ['HTTPS', 'wss', 'https, https'],
    http: ['http', 'ws', 'https, http', 'https\r\nX-Forwarded-Proto: http'],
  })) {
    for (const proto of protos)
      t.equal((await seen(`X-Forwarded-Proto: ${proto}`)).scheme, scheme, proto)
  }
})

t.test('passes on the headers of a trusted proxy, and adds its address', async (t) => {
  const { seen } = await through(t, { trustedProxies })
  const names = ['for', 'proto', 'host', 'port'].map((name) => `x-forwarded-${name}`)
  const told = async (...lines: string[]) =>
    [...names, 'forwarded'].map((await seen(...lines)).all).join(' | ')
  t.equal(await told(), '127.0.0.1 | http | a |  | ')
  const said = ['1.1.1.1', 'https', 'shop', '443'].map((value, i) => `${names[i]}: ${value}`)
  t.equal(
    await told(...said, 'Forwarded: for=1.1.1.1'),
    '1.1.1.1, 127.0.0.1 | https | shop | 443 | for=1.1.1.1, for=127.0.0.1',
  )
  t.match(
    await told('Forwarded: for="[2001:db8::7]:80";proto=https, for=10.1.2.3;proto=https'),
    /^2001:db8::7, 10.1.2.3, 127.0.0.1 \| https /,
  )
})

t.test('sends Forwarded when it is wanted, with the chain of a trusted proxy', async (t) => {
  const own = 'for=127.0.0.1;host="a";proto=http'
  const stranger = await through(t, { forwarded: true })
  t.same((await stranger.seen('Forwarded: for=1.1.1.1')).all('forwarded'), [own])
  const { seen } = await through(t, { forwarded: true, trustedProxies })
  const said = 'X-Forwarded-For: 203.0.113.7:4711, 2001:db8::7'
  for (const [chain, ...lines] of [
    ['for=1.1.1.1', 'Forwarded: for=1.1.1.1'],
    ['for=203.0.113.7, for="[2001:db8::7]"', said],
    [
      'for=203.0.113.7;host="shop";proto=https, for="[2001:db8::7]"',
      said,
      'X-Forwarded-Proto: HTTPS',
      'X-Forwarded-Host: shop',
    ],
    [
      'for=203.0.113.7;proto=https, for="[2001:db8::7]";proto=http',
      said,
      'X-Forwarded-Proto: https, http',
    ],
    ['for=unknown;proto=https', 'X-Forwarded-Proto: https'],
    ['for=unknown', 'X-Forwarded-For: "x;y', 'X-Forwarded-Host: "'],
  ]) {
    t.same((await seen(...lines)).all('forwarded'), [`${chain}, ${own}`])
  }
})
