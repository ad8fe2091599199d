import t from 'tap'
import { RouteIndex } from '../../src/config/route-index.ts'
import { fillTemplate, PathPattern, unknownNames } from '../../src/config/text/path-pattern.ts'
import { RouteTable } from '../../src/front/routes/routes.ts'
import { spellingOf } from '../../src/route/path-spelling.ts'
import { requestHead } from './stubs.ts'

const table = new RouteTable([
  { path: '/hello', task: '/app/workers/hello.ts' },
  { path: '/counter/:key', worker: '/app/workers/counter.ts' },
  { path: '/shop/:shop/cart/:key/*', worker: '/app/workers/cart.ts' },

  { path: '/a.b/*', upstreams: ['http://127.0.0.1:9001', 'http://[::1]:9002'], forwarder: 'aries' },
])

const answer = (status: number) => ({ respond: { status, headers: {}, body: '' } })

const to = { upstreams: ['http://127.0.0.1:1'], forwarder: 'aries' as const }

interface Asked {
  readonly method?: string

  readonly headers?: Readonly<Record<string, string>>
}

function match(from: RouteTable, target: string, { method = 'GET', headers = {} }: Asked = {}) {
  const written = target.replace(/\?.*/s, '')
  const spelling = spellingOf(written)
  const path = spelling?.sent ?? written
  const header = (name: string) => headers[name]
  const hasHeader = (name: string, value: string) => headers[name] === value
  return from.match({ method, scheme: 'http', target, path, spelling, header, hasHeader })
}

t.test('literal text matches itself alone, and a last * takes the rest', async (t) => {
  t.match(match(table, '/hello'), { route: { kind: 'task', task: 'hello' } })
  t.match(match(table, '/a.b/'), { route: { kind: 'upstreams' } })
  for (const path of ['/hello/', '/hellO', '/hell', '/', '/aXb/x', '/a.bc'])
    t.equal(match(table, path), undefined, path)
})

t.test('the key is one decoded segment', async (t) => {
  t.match(match(table, '/counter/a'), { worker: { class: 'counter', key: 'a' } })
  t.match(match(table, '/counter/a%2Fb%20%C3%A4'), { worker: { class: 'counter', key: 'a/b ä' } })
  t.equal(match(table, '/counter/'), undefined)
  t.equal(match(table, '/counter/a/b'), undefined)
  t.match(match(table, '/shop/x/cart/y/items/1'), { worker: { class: 'cart', key: 'y' } })
  t.match(match(table, '/shop/x/cart/y/'), { worker: { class: 'cart', key: 'y' } })
})

t.test('a path is the same however it is spelled', async (t) => {
  const spelled = new RouteTable([
    { path: '/admin/*', ...answer(403) },
    { path: '/%7Euser//x', ...answer(201) },
    { path: '/counter/:key', worker: '/app/workers/counter.ts' },
    { path: '/proxy/*', upstreams: ['http://127.0.0.1:1'], forwarder: 'aries', rewrite: '/*' },
  ])
  const paths = [
    '//admin/x',
    '/%61dmin/x',
    '/%61%64%6D%69%6e//x',
    '///admin///',
    '/admin/%2F',
    '/admin%2Fx',
  ]
  for (const path of paths)
    t.match(match(spelled, path), { route: { respond: { status: 403 } } }, path)
  for (const path of ['/~user/x', '/%7euser/x', '/~user//x']) {
    t.match(match(spelled, path), { route: { respond: { status: 201 } } }, path)
  }
  for (const path of ['/%2561dmin/x', '/%%361dmin/x', '/%%36%31dmin/x', '/%6%31dmin/x']) {
    t.equal(match(spelled, path), undefined, path)
  }
  t.match(match(spelled, '//counter/%61%2f'), { worker: { key: 'a/' } })
  t.match(match(spelled, '/proxy/https://x//%2ey%2Fz'), { taken: { $rest: 'https://x//.y%2Fz' } })
  t.match(match(spelled, '//proxy/https://x'), { taken: { $rest: 'https:/x' } })
})

t.test('a route matches other spellings that servers accept for its path', async (t) => {
  const rules = new RouteTable([
    { path: '/admin', ...answer(401) },
    { path: '/admin/*', ...answer(402) },
    { path: '/:tenant/admin/*', ...answer(403) },
    { path: '/projects/:id/issues', ...answer(201) },
    { path: '/projects/:id', ...answer(202) },
    { path: '/*', ...answer(200) },
  ])
  const paths = {
    // Parameters of a segment: Tomcat and its like drop them before they look for who serves it.
    '/admin;x': 401,
    '/;a=b/admin;jsessionid=1': 401,
    '/admin;x/users': 402,
    '/me/admin;x/users': 403,
    // Encoded slashes: nginx, Django and others decode first.
    '/admin%2Fusers': 402,
    '/%2fadmin/users': 402,
    '/admin%5Cusers': 402,
    '/%2F;x/admin;y%2Fz/users': 402,
    // Who refuses refuses both.
    '/me/admin%2Fusers': 403,
    '/me%5Cadmin/users': 403,
    // Where a name is taken, they are part of it.
    '/projects/group%2Fissues': 202,
    '/projects/a%2Fb/issues': 201,
    '/bucket/a%2Fb;c': 200,
    // Nobody decodes twice.
    '/admin%252Fusers': 200,
  }
  for (const [path, code] of Object.entries(paths)) {
    t.match(match(rules, path), { route: { respond: { status: code } } }, path)
  }
})

t.test('a protected route matches other spellings that servers accept', async (t) => {
  const auth = { basic: { users: {}, realm: 'x' } }
  const rules = new RouteTable([
    { path: '/admin/assets/*', ...to },
    { path: '/admin/*', auth, ...to },
    { path: '/:tenant/settings', deny: ['10.0.0.0/8'], ...to },
    { path: '/img*', ...answer(403) },
    { path: '/api/*', methods: ['GET'], auth, ...to },
    { path: '/intern/*', host: 'a.test', auth, ...to },
    { path: '/staff/*', auth, ...to },
    { path: '/staff', redirect: '/staff/', status: 308 },
    { path: '/Admin/old', ...to },
    { path: '/users/*', deny: ['10.0.0.1'], ...to },
    { path: '/:page', methods: ['POST'], ...to },
    { path: '/users', methods: ['PUT'], auth, ...to },
    { path: '/*', allow: ['10.0.0.0/8'], ...to },
  ])
  const paths = {
    '/admin': '/admin/*',
    '//admin': '/admin/*',
    '/%61dmin': '/admin/*',
    '/admin;x=1': '/admin/*',
    '/ADMIN': '/admin/*',
    '/Admin/x': '/admin/*',
    '/ADMIN%2Fx': '/admin/*',
    '/admin/assets': '/admin/*',
    '/administrator': '/*',
    '/me/settings/': '/:tenant/settings',
    '/me/Settings': '/:tenant/settings',
    '/me/settings/x': '/*',
    '/IMG.png': '/img*',
    '/intern': '/*',
    '/': '/*',
    // The file tells these apart from the protected paths.
    '/staff': '/staff',
    '/Staff': '/staff/*',
    '/Admin/old': '/Admin/old',
  }
  for (const [path, route] of Object.entries(paths)) {
    t.match(match(rules, path), { route: { path: route } }, path)
  }
  t.match(match(rules, '/Admin/x%2Fy'), { taken: { $rest: 'x%2Fy' } }, 'taken as written')
  t.match(match(rules, '/admin'), { taken: { $rest: '' } })
  t.match(match(rules, '/intern', { headers: { host: 'A.test' } }), {
    route: { path: '/intern/*' },
  })
  t.match(match(rules, '/admin', { method: 'POST' }), { route: { path: '/admin/*' } })
  t.match(match(rules, '/api/x', { method: 'HEAD' }), { route: { path: '/api/*' } })
  t.match(match(rules, '/api/x', { method: 'POST' }), { route: { path: '/*' } })
  t.match(
    match(rules, '/Users/x'),
    { route: { path: '/users/*' }, exact: { path: '/*', allow: ['10.0.0.0/8'] } },
    'the terms of the other route hold, too',
  )
})

t.test('routes that ask the same of clients keep their paths', async (t) => {
  const deny = ['10.0.0.1']
  const rules = new RouteTable([
    { path: '/admin/*', deny, allow: ['10.0.0.0/8'], ...to },
    { path: '/api/*', deny, ...to },
    { path: '/*', deny, ...to },
  ])
  for (const path of ['/api', '/API/x'])
    t.match(match(rules, path), { route: { path: '/*' } }, path)
  t.match(match(rules, '/admin'), { route: { path: '/admin/*' } })
})

t.test('rate limits count other spellings that servers accept', async (t) => {
  const rateLimits = [{ by: 'address', requests: 1, windowMs: 1_000 }]
  const rules = new RouteTable([
    { path: '/login', methods: ['POST'], rateLimits, ...to },
    { path: '/news/*', rateLimits, ...to },
    { path: '/News/old', ...to },
    { path: '/*', ...to },
  ])
  const post = { method: 'POST' }
  for (const path of ['/login/', '/Login', '/LOGIN/', '/login%2f']) {
    t.match(match(rules, path, post), { route: { path: '/*' }, limiter: { path: '/login' } }, path)
  }
  t.notOk('limiter' in match(rules, '/login/')!)
  t.match(match(rules, '/news'), { route: { path: '/*' }, limiter: { path: '/news/*' } })
  for (const path of ['/login', '/News/old', '/news/x', '/']) {
    t.notOk('limiter' in match(rules, path, post)!, path)
  }
})

t.test('paths with other letters or reserved characters have one normal form', async (t) => {
  const rules = new RouteTable([
    { path: '/privé/*', ...answer(401) },
    { path: '/%C3%89tat/*', ...answer(402) },
    { path: '/@fs/*', ...answer(403) },
    { path: "/a+b/c'd", ...answer(404) },
    { path: '/100%/%7b%7D', ...answer(405) },
    { path: '/café/:name', upstreams: ['http://127.0.0.1:1'], forwarder: 'aries' },
    { path: '/room/@:x/:key', worker: '/app/workers/room.ts' },
    { path: '/*', ...answer(200) },
  ])
  const paths = {
    '/priv%C3%A9/x': 401,
    '/%70riv%c3%a9/': 401,
    '/%C3%89tat/x': 402,
    '/%c3%89tat/x': 402,
    '/@fs/x': 403,
    '/%40fs/x': 403,
    '/%40%66s/x': 403,
    "/a+b/c'd": 404,
    '/a%2bb/c%27d': 404,
    '/100%25/{}': 405,
    '/100%25/%7B%7d': 405,
    // What a lenient server takes for it: Latin-1, overlong forms, %u, a stray %, an encoded `;`.
    '/priv%E9/x': 401,
    '/%C1%80fs/x': 403,
    '/@fs%C0%AFx': 403,
    '/y/%C0%AE%C0%AE/@fs/x': 403,
    '/%u0040fs/x': 403,
    '/100%/%7B%7D': 405,
    '/@fs%3Bx/y': 403,
    // These are others: `+` is no space there, nobody decodes twice, a query is no path.
    '/a%20b/c%27d': 200,
    '/%2540fs/x': 200,
    '/%C3%A9tat/x': 200,
    '/x?/@fs/x': 200,
  }
  for (const [path, code] of Object.entries(paths)) {
    t.match(match(rules, path), { route: { respond: { status: code } } }, path)
  }
  t.match(match(rules, '/caf%c3%a9/%40x%7c'), { taken: { name: '%40x%7c' } }, 'taken as written')
  t.match(
    match(rules, '/caf%E9/x'),
    { route: { respond: { status: 200 } } },
    'only who refuses is lenient',
  )
})

t.test('resolves dot segments, and refuses ambiguous paths', async (t) => {
  const refused = [
    '/..',
    '/x/../..',
    '/x/..;/y',
    '/x/%2e%2e;a=b/y',
    '/x/.;',
    '/x%2F..%2fy',
    '/x/..%5cy',
    '/x%5C.',
    '/x\\..\\y',
  ]
  for (const path of refused) {
    t.throws(() => match(table, path), { code: 'ARIES_E_BAD_REQUEST' }, path)
  }
  for (const path of [
    '/a.b/.x',
    '/a.b/..x/',
    '/a.b/...',
    '/a.b/x..',
    '/a.b/x?/../y',
    '/a.b/x?\\',
    '/a.b/%5C',
    '/a.b/x%2F..y',
    '/a.b/;..',
    '/./a.b/./x',
    '/x/../a.b/.',
    '/x//%2e%2E/a.b/',
  ]) {
    t.match(match(table, path), { route: { path: '/a.b/*' } }, path)
  }
  const sent = (path: string) => requestHead(path).target
  t.equal(sent('/x/./%2e/y?/../z'), '/x/./%2e/y?/../z', 'as it came: it leads nowhere else')
  t.equal(sent('/x/./y/%2e%2E/%7e?/../z'), '/x/%7e?/../z', 'not every server resolves it')
  t.equal(sent('/x\\y?\\'), '/x%5Cy?\\')
})

t.test('the table of many routes takes the first one in the file that matches', async (t) => {
  const hosts = [undefined, 'a.test', 'b.a.test', '*.a.test', '*.test']
  const paths = ['/*', '/:x/y', '/x/:y', '/x/*', '/x', '/:x/*', '/x/y/', '/é/*', '/x/y', '/:x/:y/z']
  // In an order that puts each before and behind each other somewhere.
  const routes = Array.from({ length: 400 }, (_, i) => {
    const host = hosts[(i * 7) % 5]
    return { path: paths[(i * i + 3 * i) % 10]!, ...(host && { host }), ...answer(200 + i) }
  })
  for (const start of [0, 37, 111, 222, 333]) {
    const some = routes.slice(start, start + 60)
    const all = new RouteTable(some)
    const each = some.map((route) => new RouteTable([route]))
    for (const host of ['a.test', 'b.a.test', 'c.b.a.test', 'test', 'x.test', 'other']) {
      for (const path of [
        '/',
        '/x',
        '/x/y',
        '/x/y/',
        '/q/y',
        '/x/q/z',
        '/%C3%a9/x',
        '//x;a/y',
        '/x%2Fy',
      ]) {
        const asked = { headers: { host } }
        const first = each.map((one) => match(one, path, asked)).find((one) => one !== undefined)
        t.strictSame(match(all, path, asked)?.route, first?.route, `${host}${path} from ${start}`)
      }
    }
  }
})

t.test('tries only routes that can match the host and the path', async (t) => {
  const entries = Array.from({ length: 5_000 }, (_, i) => [
    { host: `h${i}.test`, pattern: new PathPattern('/*') },
    { host: undefined, pattern: new PathPattern(`/api/:version/app${i}/*`) },
  ]).flat()
  const index = new RouteIndex([...entries, { host: '*.test', pattern: new PathPattern('/x') }])
  const tried = (host: string, path: string) => {
    const found: (readonly (typeof entries)[number][])[] = []
    index.candidates(host, path, found)
    return found.flat().map((entry) => entry.host ?? entry.pattern.segments.at(-1))
  }
  t.strictSame(tried('h4999.test', '/api/v1/app4999/x'), ['app4999', 'h4999.test'])
  t.strictSame(tried('other.test', '/x'), ['*.test'])
  t.strictSame(tried('other.example', '/api/v1/none'), [])
})

t.test('finds the intended route if none matches exactly', async (t) => {
  const rules = new RouteTable([
    { path: '/app/*', methods: ['GET', 'PUT'], ...answer(201) },
    { path: '/room/:key/*', worker: '/app/workers/room.ts' },
    { path: '/x', methods: ['GET'], ...answer(202) },
    { path: '/x', methods: ['HEAD'], headers: { a: 'b' }, ...answer(203) },
    { path: '/x', methods: ['POST'], host: 'other.test', ...answer(204) },
    { path: '/only/', ...answer(205) },
  ])
  t.match(match(rules, '/app'), { route: { respond: { status: 201 } } })
  t.match(match(rules, '/%61pp', { method: 'HEAD' }), { route: { respond: { status: 201 } } })
  t.match(match(rules, '/room/a'), { worker: { key: 'a' } })
  t.match(match(rules, '/x', { method: 'HEAD' }), { route: { respond: { status: 202 } } })
  t.match(match(rules, '/x', { method: 'HEAD', headers: { a: 'b' } }), {
    route: { respond: { status: 203 } },
  })
  t.equal(match(rules, '/only'), undefined)
  t.equal(match(rules, '/application'), undefined)
  t.equal(match(rules, '/app', { method: 'POST' }), undefined)
  const methods = (path: string) => rules.methodsFor(requestHead(path))
  t.strictSame(methods('/app'), ['GET', 'PUT', 'HEAD'])
  t.strictSame(methods('/x'), ['GET', 'HEAD'])
  t.strictSame(methods('/none'), [])
})

t.test('a key made of several parameters is unique to its path', async (t) => {
  const worker = '/app/room.ts'
  const table = new RouteTable([
    { path: '/rooms/:id', worker, key: ':id' },
    { path: '/orgs/:org/:room', worker, key: ':org/:room' },
    { path: '/days/:a/:b', worker, key: 'day-:a-:b' },
    { path: '/docs/:org/*', worker, key: ':org/*' },
    { path: '/files/*', worker, key: '*' },
    { path: '/:lobby', worker, key: 'room\\:lobby' },
    { path: '/plain/text', worker, key: 'room:lobby' },
    { path: '/prices/*', worker, key: 'all/ä' },
  ])
  const keys = {
    '/rooms/a%2Fb%25': 'a/b%',
    '/orgs/acme/1': 'acme/1',
    '/orgs/a%2Fb/c': 'a%2Fb/c',
    '/orgs/a/b%2Fc': 'a/b/c',
    '/orgs/a%252Fb/c': 'a%252Fb/c',
    '/days/1-2/3': 'day-1%2D2-3',
    '/days/1/2-3': 'day-1-2-3',
    '/docs/acme/a/%C3%A4.txt': 'acme/a/ä.txt',
    '/files/a/b': 'a/b',
    '/hall': 'room:lobby',
    '/plain/text': 'room:lobby',
    '/prices/today': 'all/ä',
  }
  for (const [path, key] of Object.entries(keys)) t.match(match(table, path), { worker: { key } })
  t.throws(() => match(table, '/files/'), { code: 'ARIES_E_BAD_REQUEST' })
  t.throws(() => match(table, `/orgs/${'a'.repeat(300)}/${'b'.repeat(300)}`), /\b512\b/)
})

t.test('a key that is not valid is the fault of the client', async (t) => {
  t.throws(() => match(table, '/counter/%zz'), { code: 'ARIES_E_BAD_REQUEST' })
  t.throws(() => match(table, '/counter/a%00b'), { code: 'ARIES_E_BAD_REQUEST' })
  t.throws(() => match(table, `/counter/${'x'.repeat(513)}`), { code: 'ARIES_E_BAD_REQUEST' })
  t.ok(match(table, `/counter/${'x'.repeat(512)}`))
})

t.test('fills templates, which cannot lead to another host', async (t) => {
  const filled = (pattern: string, template: string, target: string) => {
    const taken = new PathPattern(pattern).match(target.replace(/\?.*/s, ''))
    return taken && fillTemplate(template, taken, target)
  }
  t.equal(filled('/old/:id/*', '/new/*', '/old/7/a/b'), '/new/a/b')
  t.equal(filled('/old/:id/x', '/new/:id', '/old/%2F7/x?q=1'), '/new/%2F7?q=1')
  t.equal(filled('/a', 'https://b.example:8080/c?d=e', '/a?f'), 'https://b.example:8080/c?d=e&f')
  t.equal(filled('/a/*', 'https://b.example/c/*?d=e', '/a/x?f'), 'https://b.example/c/x?d=e&f')
  t.equal(filled('/go/*', '/*', '/go//evil.example'), '/evil.example')
  t.equal(filled('/go/*', '/*', '/go/\\evil.example'), '/evil.example')
  t.equal(filled('/go/*', '/*', '/go/$&'), '/$&')
  t.equal(filled('/rw/:id', '/item/:id', '/rw/foo*'), '/item/foo*')
  t.equal(filled('/rw/:id/*', '/item/:id/*', '/rw/*/:id*'), '/item/*/:id*')
  t.strictSame(unknownNames('/x/:a/:b/*', '/y/:a'), [':b', '*'])
  t.strictSame(unknownNames('http://h:80/:a/*', '/:a/*'), [])
})
