import t from 'tap'
import { gapWarnings } from '../../src/cli/check/gaps.ts'
import { routeWarnings } from '../../src/cli/check/routes.ts'
import { configSchema, type Route } from '../../src/config/schema.ts'

const to = { upstreams: ['http://127.0.0.1:1'], forwarder: 'aries' as const }
const other = { ...to, upstreams: ['http://127.0.0.1:2'] }
const auth = { basic: { users: {}, realm: 'x' } }
const admin = { path: '/admin/*', ...to, auth }
const rest = { path: '/*', ...to }
const files = (folder: string) => ({ files: folder, index: 'index.html' })

/** The second route leads past the login of the first one, for these requests. */
const gaps: readonly (readonly [Route, Route, string])[] = [
  [{ ...admin, methods: ['GET'] }, rest, 'by POST'],
  [{ ...admin, methods: ['PROPFIND'] }, rest, 'by POST'],
  [{ ...admin, host: 'a.test' }, rest, 'to other hosts'],
  [{ ...admin, host: 'a.test' }, { ...rest, host: '*.test' }, 'to other hosts'],
  [{ ...rest, auth, host: 'a.test' }, { ...rest, path: '/*' }, 'to other hosts'],
  [{ ...admin, scheme: 'https' }, rest, 'over http'],
  [{ ...admin, headers: { a: '*' } }, rest, 'without its headers or parameters'],
  [admin, { ...rest, path: '/x/*', rewrite: '/*' }, 'to /x/admin/…'],
  [{ ...admin, rewrite: '/internal/*' }, rest, 'to /internal/…'],
  [admin, { ...rest, path: '/admin' }, 'to /admin'],
  [{ path: '/a/*', auth, ...files('/www/a') }, { path: '/b/*', ...files('/www') }, 'to /b/a/…'],
]

const closed: readonly Route[][] = [
  [admin, rest],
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
  [{ ...rest, path: '/admin/login' }, admin, rest],
  [admin, { path: '/*', ...to, auth }],
]

t.test('names requests that get past a login by another route', async (t) => {
  for (const [route, way, requests] of gaps) {
    const words = `routes[0] (${route.path}) requires authentication, but routes[1] (${way.path}) leads to the same place without that, for requests ${requests}`
    t.strictSame(gapWarnings({ routes: [route, way] }), [words])
  }
  const before = { ...rest, headers: { beta: '1' } }
  t.match(gapWarnings({ routes: [before, admin] }), [/^routes\[1\] .* for requests to \/admin\/…$/])
  const inner = { path: '/admin/*', ...to, allow: ['10.0.0.0/8'], methods: ['GET'] }
  t.match(gapWarnings({ routes: [inner, { ...rest, auth }] }), [
    /refuses some addresses.* by POST$/,
  ])
  const either = { ...admin, allow: ['10.0.0.0/8'], satisfy: 'any' as const }
  t.match(gapWarnings({ routes: [{ ...either, methods: ['GET'] }, rest] }), [
    /requires authentication or an address.* by POST$/,
  ])
  t.same(
    gapWarnings({
      routes: [
        { ...either, methods: ['GET'] },
        { ...rest, auth },
      ],
    }),
    [],
  )
})

t.test('does not warn of routes that are protected, or open on purpose', async (t) => {
  for (const routes of closed) t.strictSame(gapWarnings({ routes }), [], JSON.stringify(routes))
})

t.test('checks many routes in little time that differ only in a header', (t) => {
  // The limit of the test ends a comparison of each with each.
  const count = 20_000
  const routes: Route[] = Array.from({ length: count }, (_, i) => {
    return { ...rest, headers: { 'X-Tenant': `t${i}` } }
  })
  routes.push({ ...rest, headers: { 'x-tenant': 't7', b: '1' } })
  routes.push({ ...rest, headers: { 'x-tenant': '*' } })
  routes.push({ ...rest, headers: { a: '1', 'x-tenant': 'new' } })
  const listeners = [{ http: '127.0.0.1:1' }]
  const config = configSchema.parse({ listeners, routes: [rest] })
  t.strictSame(routeWarnings({ ...config, listeners, routes }), [
    `routes[${count}] (/*) is never reached: routes[7] (/*) takes its requests`,
    `routes[${count + 2}] (/*) is never reached: routes[${count + 1}] (/*) takes its requests`,
  ])
  t.end()
})
