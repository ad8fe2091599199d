/** Which routes have guards that do not hold. `contract/front/guards.test.ts` has the commands and the front. */
import { join } from 'node:path'
import t from 'tap'
import { routeWarnings } from '../../src/cli/check/routes.ts'
import { ConfigDocument } from '../../src/config/document.ts'
import { checkGuards } from '../../src/config/guard-checks.ts'
import { loadConfig } from '../../src/config/load.ts'
import { configSchema, type Route } from '../../src/config/schema.ts'
import { Problems } from '../../src/config/text/problems.ts'
import { pairFiles, tlsFile } from '../helpers/tls.ts'

const file = join(t.testdir(), 'aries.yaml')
const to = { upstreams: ['http://127.0.0.1:1'] }
const other = { upstreams: ['http://127.0.0.1:2'] }
const auth = { forward: { url: 'http://127.0.0.1:3/', headers: [] } }
const office = { allow: ['10.0.0.0/8'] }
const admin = { path: '/admin/*', ...to, auth }
const rest = { path: '/*', ...to }
const certificates = [pairFiles('shop')]
const plain = { name: 'plain', http: '127.0.0.1:18080' }
const secure = { name: 'secure', http: '127.0.0.1:18443', tls: { certificates } }
const clientAuth = { ca: tlsFile('ca.pem'), subjectHeader: 'X-Subject' }
const staff = { name: 'staff', http: '127.0.0.1:18444', tls: { certificates, clientAuth } }

function load(routes: readonly object[], listeners: object[] = [plain, secure], isStored = false) {
  const texts = new Map([[file, JSON.stringify({ listeners, routes })]])
  return loadConfig(file, { texts, isStored })
}

async function verdict(routes: readonly object[], listeners?: object[]): Promise<string> {
  return load(routes, listeners).then(
    () => 'valid',
    ({ message }: Error) => message,
  )
}

t.test('refuses a route that leads past a guard, unless it is public', async (t) => {
  const gaps: [object, object, string][] = [
    [{ ...admin, methods: ['GET'] }, rest, 'by POST'],
    [{ ...admin, methods: ['PROPFIND'] }, rest, 'by POST'],
    [{ ...admin, host: 'a.test' }, rest, 'to other hosts'],
    [{ ...admin, host: 'a.test' }, { ...rest, host: '*.test' }, 'to other hosts'],
    [{ ...rest, auth, host: 'a.test' }, rest, 'to other hosts'],
    [{ ...admin, host: 'a.test' }, { ...rest, host: ['a.test', 'www.a.test'] }, 'to other hosts'],
    [{ ...admin, scheme: 'https' }, rest, 'over http'],
    [{ ...admin, listener: 'secure' }, rest, 'at other listeners'],
    [{ ...admin, listener: 'secure' }, { ...rest, listener: 'plain' }, 'at other listeners'],
    [{ ...admin, headers: { a: '*' } }, rest, 'without its headers or parameters'],
    [{ ...admin, cookies: { a: { regex: '^1' } } }, rest, 'without its headers or parameters'],
    [admin, { ...rest, path: '/x/*', rewrite: '/*' }, 'to /x/admin/…'],
    [admin, { path: '/x/*', rewrite: '/*', upstreams: ['http://localhost:1'] }, 'to /x/admin/…'],
    [{ ...admin, rewrite: '/internal/*' }, rest, 'to /internal/…'],
    [admin, { ...to, path: { regex: '^/v1/(.*)$' }, rewrite: '/$1' }, 'to /v1/admin/…'],
    [admin, { ...to, path: { regex: '^/v1(/|$)(.*)' }, rewrite: '/$2' }, 'to /v1/admin/…'],
    [{ ...admin, path: '/a/:id', rewrite: '/b/:id/:id' }, rest, 'to /b/…/…'],
    [{ ...admin, path: { regex: '^/admin/' }, methods: ['GET'] }, rest, 'by POST'],
    [admin, { ...rest, path: '/admin' }, 'to /admin'],
    [{ path: '/a/*', auth, files: '/www/a' }, { path: '/b/*', files: '/www' }, 'to /b/a/…'],
    [{ path: '/a', auth, file: '/www/a.pdf' }, { path: '/*', files: '/www' }, 'to /a.pdf'],
    [{ ...rest, ...office, path: '/a/*', methods: ['GET'] }, { ...rest, auth }, 'by POST'],
    [{ ...admin, ...office, satisfy: 'any', methods: ['GET'] }, rest, 'by POST'],
  ]
  for (const [guard, open, requests] of gaps) {
    const said = await verdict([guard, open])
    t.match(said, 'routes[1]: leads to the same place as routes[0]')
    t.match(said, `lets requests ${requests} past that guard`)
    t.equal(await verdict([guard, { ...open, public: true }]), 'valid')
  }
  const earlier: [object, object][] = [
    [{ ...rest, headers: { beta: '1' } }, admin],
    [
      { ...rest, cookies: { beta: '1' } },
      { ...rest, auth },
    ],
    [{ ...rest, path: { regex: '\\.php$' } }, admin],
    [{ ...rest, path: { regex: '^/' } }, admin],
    [{ ...rest, path: '/:a/:b' }, admin],
  ]
  for (const [open, guard] of earlier) {
    t.match(await verdict([open, guard]), 'routes[0]: leads to the same place as routes[1]')
    t.equal(await verdict([{ ...open, allow: ['0.0.0.0/0', '::/0'] }, guard]), 'valid')
  }
})

t.test('needs no line for usual exceptions, or where no request gets past', async (t) => {
  const all = { ...rest, auth }
  const exceptions = ['/login', '/', '/assets/*', '/share/:id', '/:page', { regex: '\\.css$' }]
  const valid: object[][] = [
    [admin, rest],
    ...exceptions.map((path) => [{ ...rest, path }, all]),
    [{ ...rest, path: ['/admin/login', '/admin/public/*'] }, admin, rest],
    [
      { ...admin, methods: ['GET'] },
      { ...other, path: '/*' },
    ],
    [
      { ...admin, rewrite: '/*' },
      { ...other, path: '/*' },
    ],
    [
      { ...admin, host: 'a.test' },
      { ...rest, host: 'b.test' },
    ],
    [{ ...admin, methods: ['POST', 'PUT', 'PATCH', 'DELETE'] }, rest],
    [
      { ...admin, methods: ['POST'] },
      { path: '/admin/*', ...to },
    ],
    [{ ...rest, methods: ['GET'] }, all],
    [{ ...admin, ...office, satisfy: 'any', methods: ['GET'] }, all],
    [{ path: '/*', scheme: 'http', redirect: '/' }, { ...admin, scheme: 'https' }, rest],
    [{ ...admin, host: 'a.test' }, { path: '/admin/*', respond: { status: 404 } }, rest],
    [{ ...admin, path: '/metrics' }, rest],
    [{ ...admin, path: '/' }, rest],
    [{ ...admin, path: ['/admin/', '/admin/*'] }, rest],
    [admin, { ...rest, path: { regex: '\\.php$' } }],
    [all, admin],
    [admin, { ...to, path: { regex: '^/v1/(.*)$' }, rewrite: '/api/$1' }],
    [admin, { ...to, path: { regex: '^/v1/(\\d+)$' }, rewrite: '/$1' }],
    [admin, rest].map((route) => ({ ...route, host: ['a.test', 'www.a.test'] })),
    [{ ...rest, methods: ['OPTIONS'] }, admin, rest],
    [{ path: '/old-post/', respond: { status: 410 } }, rest],
    [
      { path: '/a/*', methods: ['GET'], auth, files: '/www/a' },
      { path: '/*', files: '/www' },
    ],
    [{ path: '/*', respond: { status: 503 } }, admin],
    [{ path: '/*', redirect: 'https://a.test/' }, admin],
    [{ path: '/*', file: 'closed.html' }, admin],
    [
      { path: '/a/*', auth, files: '/www/.a' },
      { path: '/*', files: '/www' },
    ],
  ]
  for (const routes of valid) t.equal(await verdict(routes), 'valid', JSON.stringify(routes))
  t.equal(await verdict([{ ...admin, scheme: 'https' }, rest], [secure]), 'valid')
})

t.test('refuses a guard that guards nothing, also beside a public route', async (t) => {
  const open = { ...rest, public: true }
  const refusal = { respond: { status: 403 } }
  const api = { ...open, path: '/api/*' }
  const cases: [object[], RegExp][] = [
    [[open, admin], /routes\[1\]: is never reached, so it guards nothing: routes\[0\]/],
    [[{ path: '/:lang/*', ...other }, admin], /routes\[1\]: is never reached/],
    [[open, { path: '/.git/*', ...refusal }], /routes\[1\]: is never reached/],
    [[open, { ...admin, path: { regex: 'admin' } }], /routes\[1\]: is never reached/],
    [[api, { ...admin, path: { regex: '^/api/v1\\.0/(a|b)/' } }], /routes\[1\]: is never reached/],
    [
      [api, { path: { regex: '(?i)^/api/.*\\.sql$' }, ...refusal }],
      /routes\[1\]: is never reached/,
    ],
    [[api, { path: { regex: '^/api/(a|b)$|\\.sql$' }, ...refusal }], /^valid$/],
    [[api, { path: { regex: '^/api/?x' }, ...refusal }], /^valid$/],
    [
      [
        { ...rest, auth },
        { ...admin, ...office },
      ],
      /routes\[1\]: is never reached/,
    ],
    [[{ ...admin, path: '/admin/' }, open], /routes\[0\].path: guards only .*`\/admin\/\*`/],
    [[{ path: '/a/', ...refusal }, open], /routes\[0\].path: guards only/],
    [[{ ...admin, path: '/(a|b)/*' }, open], /routes\[0\].path: is compared as plain text/],
    [[{ ...admin, path: '/x{a,b}/*' }, open], /routes\[0\].path: is compared as plain text/],
    [[{ ...admin, path: '/admin$' }, open], /routes\[0\].path: is compared as plain text/],
    [[{ ...admin, path: '/a/../admin/*' }, open], /routes\[0\]: can never match/],
  ]
  for (const [routes, words] of cases) t.match(await verdict(routes), words)
})

t.test('refuses a route that needs a certificate at only one of its listeners', async (t) => {
  const both = [staff, plain]
  const words = /routes\[0\]: needs a client certificate at 127.0.0.1:18444, but .* 127.0.0.1:18080/
  t.match(await verdict([rest], both), words)
  t.match(await verdict([{ path: '/a', respond: { body: 'secret' } }], both), words)
  const bound = { ...rest, listener: 'staff' }
  t.match(await verdict([bound], [staff, { ...plain, name: 'staff' }]), words)
  t.match(await verdict([bound, rest], both), /requires a client certificate.* other listeners/)
  const site = { ...rest, listener: 'plain' }
  t.match(await verdict([{ ...bound, path: '/admin/*' }, site], both), 'client certificate')
  const optional = {
    ...staff,
    tls: { certificates, clientAuth: { ...clientAuth, verify: 'optional' } },
  }
  const known = { ...rest, path: '/admin/*', headers: { 'x-subject': '*' } }
  t.match(await verdict([known, rest], [optional]), 'client certificate')
  const valid = [
    [bound],
    [bound, site],
    [{ ...rest, public: true }],
    [{ ...rest, listener: ['staff', 'plain'] }],
    [{ ...rest, scheme: 'https' }],
    [{ path: '/*', scheme: 'http', redirect: 'https://a.test/*' }, rest],
    [{ path: '/health', respond: { body: 'ok' } }, bound],
  ]
  for (const routes of valid) t.equal(await verdict(routes, both), 'valid', JSON.stringify(routes))
  t.equal(await verdict([rest], [staff]), 'valid')
  t.equal(await verdict([rest], [optional, plain]), 'valid')
})

t.test(
  'a stored release loads with a warning, and is corrected where its meaning is clear',
  async (t) => {
    const stored = async (...routes: object[]): Promise<string> => {
      const config = await load(routes, undefined, true)
      t.ok(config.upgradeNotes?.length)
      return config.routes.map(({ path }) => path).join(' ')
    }
    const login = { ...rest, path: '/admin/login' }
    const old = { path: '/old', redirect: '/' }
    t.equal(await stored(rest, old, login, admin), '/admin/login /admin/* /* /old')
    const keys = { ...admin, ...office, path: '/admin/keys/*' }
    t.equal(await stored(rest, admin, keys), '/admin/keys/* /admin/* /*')
    t.equal(
      await stored({ ...admin, path: '/admin/' }, login, rest),
      '/admin/ /admin/login /admin/* /*',
    )
    t.equal(await stored({ ...admin, path: '/(a|b)/*' }, rest), '/(a|b)/* /a/* /b/* /*')
    // Each of these may be meant as it is, or would lose a guard.
    t.equal(await stored({ path: '/a/', respond: { status: 403 } }, rest), '/a/ /*')
    t.equal(await stored({ ...rest, auth }, { ...rest, ...office, path: '/a' }), '/* /a')
    t.equal(await stored({ ...admin, host: 'a.test' }, rest), '/admin/* /*')
  },
)

/** The limit of the test ends a comparison of each route with each by sample requests. */
function notesOf(routes: readonly object[]): string[] {
  const document = ConfigDocument.parse(file, '{}', undefined, new Problems(file))!
  document.isStored = true
  const positioned = routes.map((route, position) => ({ ...route, position }) as Route)
  checkGuards(document, { routes: positioned, listeners: [plain], front: { trustedProxies: [] } })
  return document.upgradeNotes
}

t.test('finds the one gap behind thousands of sites or tenants', async (t) => {
  const kinds = [
    (i: number) => ({ host: `t${i}.test` }),
    (i: number) => ({ headers: { 'X-Tenant': `t${i}` } }),
  ]
  for (const kind of kinds) {
    const tenants = Array.from({ length: 2_000 }, (_, i) => kind(i))
    const routes = tenants.flatMap((each) => [admin, rest].map((route) => ({ ...route, ...each })))
    t.strictSame(notesOf(routes), [])
    const last = [
      { ...admin, ...kind(-1), methods: ['GET'] },
      { ...rest, ...kind(-1) },
    ]
    t.match(notesOf([...routes, ...last]), [/^routes\[4001\]: .* by POST/])
  }
})

t.test('refuses what is too much to compare', async (t) => {
  const many = <T>(make: (i: number) => T): T[] => Array.from({ length: 500 }, (_, i) => make(i))
  const guards = many((i) => ({
    ...admin,
    path: `/g${i}`,
    methods: ['POST', 'PUT', 'PATCH', 'DELETE'],
  }))
  const sites = many((i) => ({ ...rest, host: `t${i}.test` }))
  t.match(notesOf([...guards, ...sites]), [/cannot be checked .* `public: true`/])
  t.strictSame(notesOf([...guards, ...sites.map((each) => ({ ...each, public: true }))]), [])
})

t.test('names hidden routes among many that differ only in a header', async (t) => {
  const count = 20_000
  const all = { ...rest, forwarder: 'aries' as const }
  const routes: Route[] = Array.from({ length: count }, (_, i) => {
    return { ...all, headers: { 'X-Tenant': `t${i}` } }
  })
  routes.push({ ...all, headers: { 'x-tenant': 't7', b: '1' } })
  routes.push({ ...all, headers: { 'x-tenant': '*' } })
  routes.push({ ...all, headers: { a: '1', 'x-tenant': 'new' } })
  const listeners = [{ http: '127.0.0.1:1' }]
  const config = configSchema.parse({ listeners, routes: [rest] })
  t.strictSame(routeWarnings({ ...config, listeners, routes }), [
    `routes[${count}] (/*) is never reached: routes[7] (/*) takes its requests`,
    `routes[${count + 2}] (/*) is never reached: routes[${count + 1}] (/*) takes its requests`,
  ])
})
