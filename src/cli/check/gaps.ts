/** Finds requests that bypass the login or address rules of a route by another route to the same target. */

import { listOf, routeLabel, urlsOf } from '../../config/routes.ts'
import type { WantedValue } from '../../config/schema/routes.ts'
import type { Config, Route } from '../../config/schema.ts'
import { isRegexPath } from '../../config/text/key-parts.ts'
import { fillTemplate, PathPattern } from '../../config/text/path-pattern.ts'
import { normalUpstream } from '../../config/upstream-names.ts'
import { RouteIndex } from '../../front/routes/route-index.ts'
import { RouteTable } from '../../front/routes/routes.ts'
import { encodePath, spellingOf } from '../../route/path-spelling.ts'
import type { ValueTest } from '../../route/request.ts'

/** A route, indexed by the path that it requests from its target. */
interface ServingRoute {
  readonly order: number
  readonly route: Route
  readonly pattern: PathPattern
  readonly host: undefined
}

const PAIRS_MAX = 100_000

/** Sample text for segments, headers and names that can have any value. */
const ANY = '~'

const METHODS = ['GET', 'POST', 'PUT', 'PATCH', 'DELETE']
/** Many sites require a login only for writes, so a route for reads is no gap. */
const READS = ['GET', 'HEAD', 'OPTIONS']

export function gapWarnings({ routes }: Pick<Config, 'routes'>): string[] {
  const guarded = routes.flatMap((route, order) => (guardsOf(route).length > 0 ? [order] : []))
  if (guarded.length === 0) return []
  const table = new RouteTable(routes)
  const compiled = table.routes
  const matches = (order: number, path: string, request: SampleRequest): boolean =>
    table.match(headOf(path, request))?.route === compiled[order]
  const targets = indexByTarget(routes)
  const warnings: string[] = []
  let pairs = 0
  for (const order of guarded) {
    const route = routes[order]!
    for (const otherRoute of otherRoutesTo(order, route, targets)) {
      if (++pairs > PAIRS_MAX) return warnings
      const missing = missingGuard(route, otherRoute.route)
      const gap = missing && gapBetween(order, route, otherRoute, matches)
      if (gap === undefined) continue
      warnings.push(
        `${routeLabel(route, order)} ${missing}, but ${routeLabel(otherRoute.route, otherRoute.order)} leads to the same place without that, for requests ${gap}`,
      )
      break
    }
  }
  return warnings
}

const EITHER = 'requires authentication or an address'

function missingGuard(route: Route, other: Route): string | undefined {
  const others = guardsOf(other)
  return guardsOf(route).find((guard) =>
    guard === EITHER ? others.length === 0 : !others.includes(guard),
  )
}

function guardsOf({ auth, allow, deny, satisfy }: Route): string[] {
  if (satisfy === 'any') return [EITHER]
  return [
    ...(auth ? ['requires authentication'] : []),
    ...(allow || deny ? ['refuses some addresses'] : []),
  ]
}

/** The targets of a route, each with the pattern of the paths requested from it. */
function targetsOf(route: Route): [target: string, path: string][] {
  // No sample path can be made from a regular expression.
  if (isRegexPath(route.path)) return []
  if ('task' in route) return [[route.task, route.path]]
  if ('worker' in route) return [[route.worker, route.path]]
  if ('files' in route) return [['files', `${route.files}${route.rewrite ?? '/*'}`]]
  if (!('upstreams' in route)) return []
  const path = route.rewrite ?? route.path
  return route.upstreams.flatMap(urlsOf).map((url) => [normalUpstream(url), path])
}

function indexByTarget(routes: readonly Route[]): ReadonlyMap<string, RouteIndex<ServingRoute>> {
  const serving = routes.flatMap((route, order) =>
    targetsOf(route).map(([target, path]) => {
      return { target, order, route, pattern: new PathPattern(path), host: undefined }
    }),
  )
  const byTarget = Map.groupBy(serving, ({ target }) => target)
  return new Map(Array.from(byTarget, ([target, all]) => [target, new RouteIndex(all)]))
}

/** Yields the other routes to the targets of `route`, each with a sample path of a client. */
function* otherRoutesTo(
  order: number,
  route: Route,
  targets: ReadonlyMap<string, RouteIndex<ServingRoute>>,
): Generator<ServingRoute & { readonly path: string }> {
  const seen = new Set<number>([order])
  for (const [target, written] of targetsOf(route)) {
    const inside = exampleOf(written)
    // Many servers treat `/admin` like `/admin/`.
    const samples = written.endsWith('/*') ? [inside, inside.slice(0, -2) || '/'] : [inside]
    for (const sample of samples) {
      const found: (readonly ServingRoute[])[] = []
      targets.get(target)!.candidates('', sample, found)
      for (const otherRoute of found.flat()) {
        const parts = seen.has(otherRoute.order) ? undefined : otherRoute.pattern.match(sample)
        if (parts === undefined) continue
        seen.add(otherRoute.order)
        const path = exampleOf(fillTemplate(encodePath(otherRoute.route.path), parts, ''))
        yield { ...otherRoute, path }
      }
    }
  }
}

function exampleOf(template: string): string {
  return encodePath(template)
    .replace(/:[A-Za-z_]\w*/g, ANY)
    .replace(/\*$/, ANY)
}

function gapBetween(
  order: number,
  route: Route,
  otherRoute: ServingRoute & { readonly path: string },
  matches: (order: number, path: string, request: SampleRequest) => boolean,
): string | undefined {
  const other = otherRoute.route
  const isMatched = (request: SampleRequest): boolean =>
    matches(otherRoute.order, otherRoute.path, request)
  // An earlier route for a single path is an intended exception.
  const isSame = other.path === route.path
  const isException = otherRoute.order < order && !other.path.endsWith('*')
  if (isException || !mayShareHost(route.host, other.host)) return undefined
  const methods = other.methods ?? route.methods ?? METHODS
  const method = methods.find((each) => route.methods?.includes(each) !== false)
  const both: SampleRequest = {
    method: method ?? methods[0]!,
    scheme: other.scheme ?? route.scheme ?? 'https',
    host: exampleHost(route.host, other.host),
    listener: listOf(route.listener ?? other.listener)[0],
    cookies: { ...route.cookies, ...other.cookies },
    headers: { ...route.headers, ...other.headers },
    query: { ...route.query, ...other.query },
  }
  if (!isSame && method && isMatched(both)) return `to ${otherRoute.path.replaceAll(ANY, '…')}`
  const otherMethod = (other.methods ?? METHODS).find(
    (each) => route.methods?.includes(each) === false && !READS.includes(each),
  )
  if (!isSame && otherMethod && isMatched({ ...both, method: otherMethod }))
    return `by ${otherMethod}`
  const otherScheme = both.scheme === 'https' ? 'http' : 'https'
  if (route.scheme && isMatched({ ...both, scheme: otherScheme })) return `over ${otherScheme}`
  if (route.host && isMatched({ ...both, host: exampleHost(other.host) })) return 'to other hosts'
  if (route.listener && !isSame && isMatched({ ...both, listener: undefined }))
    return 'at other listeners'
  const { headers = {}, cookies = {}, query = {} } = other
  return !isSame && isMatched({ ...both, headers, cookies, query })
    ? 'without its headers or parameters'
    : undefined
}

function mayShareHost(one: string | undefined, other: string | undefined): boolean {
  if (one === undefined || other === undefined) return true
  const endOf = (host: string): string => host.toLowerCase().replace(/^\*/, '')
  const [a, b] = [endOf(one), endOf(other)]
  return (
    a === b || (one.startsWith('*') && b.endsWith(a)) || (other.startsWith('*') && a.endsWith(b))
  )
}

/** A host that both conditions match. */
function exampleHost(...hosts: readonly (string | undefined)[]): string {
  const given = hosts.filter((host) => host !== undefined).sort((a, b) => b.length - a.length)
  const exact = given.find((host) => !host.startsWith('*'))
  return (exact ?? given[0] ?? ANY).replace(/^\*/, ANY).toLowerCase()
}

interface SampleRequest {
  readonly method: string
  readonly scheme: 'http' | 'https'
  readonly host: string
  readonly listener: string | undefined
  readonly cookies: Readonly<Record<string, WantedValue>>
  readonly headers: Readonly<Record<string, WantedValue>>
  readonly query: Readonly<Record<string, WantedValue>>
}

function headOf(
  path: string,
  { method, scheme, host, listener, headers, cookies, query }: SampleRequest,
) {
  const samples = (wanted: SampleRequest['headers']): [string, string][] =>
    Object.entries(wanted).map(([name, value]) => [
      name,
      typeof value === 'string' && value !== '*' ? value : ANY,
    ])
  const values = new Map([['host', host]])
  const cookie = samples(cookies)
    .map((pair) => pair.join('='))
    .join('; ')
  if (cookie !== '') values.set('cookie', cookie)
  for (const [name, value] of samples(headers)) values.set(name.toLowerCase(), value)
  const search = new URLSearchParams(samples(query))
  return {
    method,
    scheme,
    listener,
    path,
    target: `${path}?${search}`,
    spelling: spellingOf(path),
    header: (name: string) => values.get(name),
    hasHeader: (name: string, value: string | ValueTest) =>
      typeof value === 'string'
        ? values.get(name) === value
        : values.has(name) && value(values.get(name)!),
  }
}
