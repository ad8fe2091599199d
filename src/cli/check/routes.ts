/** Warnings about routes that can never match. They are allowed, but rarely intended. */

import { isDeepStrictEqual } from 'node:util'
import { METHODS } from '../../base/node-http.ts'
import { listOf, routeLabel } from '../../config/routes.ts'
import type { WantedValue } from '../../config/schema/routes.ts'
import type { Config, Route } from '../../config/schema.ts'
import { isRegexPath } from '../../config/text/key-parts.ts'
import type { PathMatcher } from '../../config/text/path-pattern.ts'
import { compilePath } from '../../config/text/path-regex.ts'
import { RouteIndex } from '../../front/routes/route-index.ts'
import { userHeaders } from '../../route/options/access.ts'
import { encodePath, spellingOf } from '../../route/path-spelling.ts'

interface Entry {
  readonly order: number
  readonly route: Route
  readonly pattern: PathMatcher
  readonly host: string | undefined
}

/** Unreachable routes are not errors: an operator may put a route before all others to close a site for an hour. */
export function routeWarnings(config: Pick<Config, 'routes' | 'listeners' | 'front'>): string[] {
  const entries = config.routes.map((route, order): Entry => {
    const host = route.host?.toLowerCase().replace(/\.$/, '')
    return { order, route, pattern: compilePath(route.path), host }
  })
  const byNeed = Map.groupBy(entries, ({ route }) => needsOf(route)[0]?.join('=') ?? '')
  const indexes = new Map(Array.from(byNeed, ([need, some]) => [need, new RouteIndex(some)]))
  const users = new Set(userHeaders(config.routes.map(({ auth }) => auth)))
  return entries.flatMap((entry) => {
    const { order, route } = entry
    const name = routeLabel(route, order)
    const covering = coveringRoute(entry, indexes)
    if (covering !== undefined) {
      const other = routeLabel(covering.route, covering.order)
      return [`${name} is never reached: ${other} takes its requests`]
    }
    const why = impossible(route, config, users)
    return why === undefined ? [] : [`${name} can never match: ${why}`]
  })
}

/** Why no request can match the route, regardless of the routes before it. */
function impossible(
  route: Route,
  { listeners, front }: Pick<Config, 'listeners' | 'front'>,
  users: ReadonlySet<string>,
): string | undefined {
  const path = isRegexPath(route.path) ? '/' : encodePath(route.path)
  const spelling = spellingOf(path)
  if (spelling?.fault !== undefined) return 'requests with that path get 400'
  if (spelling !== undefined && spelling.path !== path) {
    return `paths are matched without \`.\` and \`..\` segments; write \`${spelling.path}\``
  }
  const isRead = 'task' in route || 'worker' in route
  const { methods } = route
  if (isRead && methods?.every((method) => !METHODS.includes(method))) {
    return `Node.js does not support the method ${methods.join(', ')}`
  }
  if (methods?.every((method) => method === 'CONNECT')) {
    return 'CONNECT has no path; `front.connectTo` sets its allowed targets'
  }
  const user = Object.keys(route.headers ?? {}).find((name) => users.has(name.toLowerCase()))
  if (user !== undefined) {
    return `authentication sets the header ${user} only after the route has been chosen`
  }
  const schemes = listeners.flatMap((one) => {
    if (!('http' in one) || !coversListeners(route.listener, one.name)) return []
    if (one.tls || one.scheme) return ['https']
    return one.proxyProtocol ? ['http', 'https'] : ['http']
  })
  if (route.scheme && !schemes.includes(route.scheme) && front.trustedProxies.length === 0) {
    return `no listener accepts ${route.scheme}, and no trusted proxy (front.trustedProxies) can report it`
  }
  return undefined
}

/** `indexes`: the routes by the first header or parameter that they need, of which there may be thousands. */
function coveringRoute(
  entry: Entry,
  indexes: ReadonlyMap<string, RouteIndex<Entry>>,
): Entry | undefined {
  // A path that only `entry` and routes at least as broad can match.
  const segments = entry.pattern.segments.map((segment) => segment ?? ANY)
  const path = `/${[...segments, ...(entry.pattern.isOpen ? [ANY] : [])].join('/')}`
  const found: (readonly Entry[])[] = []
  const needs = needsOf(entry.route).flatMap(([name, value]) => [`${name}=${value}`, `${name}=*`])
  for (const need of new Set(['', ...needs])) {
    indexes.get(need)?.candidates(entry.host?.replace(/^\*/, ANY) ?? '', path, found)
  }
  const before = found.flat().filter(({ order }) => order < entry.order)
  return before.sort((a, b) => a.order - b.order).find((other) => covers(other, entry))
}

function needsOf({ headers = {}, query = {} }: Route): [name: string, value: string][] {
  return [...Object.entries(lowerNames(headers)), ...Object.entries(query)].map(([name, value]) => [
    name,
    typeof value === 'string' ? value : value.regex,
  ])
}

/** A text that no path contains. */
const ANY = '\0'

function covers(other: Entry, entry: Entry): boolean {
  const { route } = entry
  const { scheme, methods, headers = {}, cookies = {}, query = {} } = other.route
  return (
    coversHost(other.host, entry.host) &&
    coversListeners(other.route.listener, route.listener) &&
    (isRegexPath(other.route.path)
      ? other.route.path === route.path
      : coversPath(other.pattern, entry.pattern)) &&
    isPartOf(cookies, route.cookies ?? {}) &&
    (scheme === undefined || scheme === route.scheme) &&
    (methods === undefined ||
      (route.methods?.every((method) => methods.includes(method)) ?? false)) &&
    isPartOf(lowerNames(headers), lowerNames(route.headers ?? {})) &&
    isPartOf(query, route.query ?? {})
  )
}

function coversListeners(other: Route['listener'], own: Route['listener']): boolean {
  return other === undefined || listOf(own ?? '').every((name) => listOf(other).includes(name))
}

function coversHost(other: string | undefined, host: string | undefined): boolean {
  if (other === undefined || other === host) return true
  return other.startsWith('*.') && host?.endsWith(other.slice(1)) === true
}

function coversPath(other: PathMatcher, pattern: PathMatcher): boolean {
  const { length } = other.segments
  const isLonger = pattern.segments.length > length
  const fits = other.isOpen
    ? isLonger || (pattern.isOpen && pattern.segments.length === length)
    : pattern.segments.length === length && !pattern.isOpen
  return (
    fits &&
    other.segments.every((segment, i) =>
      segment === undefined ? pattern.segments[i] !== '' : segment === pattern.segments[i],
    )
  )
}

type ConditionValues = Readonly<Record<string, WantedValue>>

/** Whether every request that meets `wanted` also meets `conditions`. */
function isPartOf(conditions: ConditionValues, wanted: ConditionValues): boolean {
  return Object.entries(conditions).every(
    ([name, value]) =>
      isDeepStrictEqual(wanted[name], value) || (value === '*' && wanted[name] !== undefined),
  )
}

function lowerNames(headers: ConditionValues): ConditionValues {
  return Object.fromEntries(
    Object.entries(headers).map(([name, value]) => [name.toLowerCase(), value]),
  )
}
