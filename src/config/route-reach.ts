/** Which requests reach a route: those of the listeners that it accepts, unless an earlier route takes them. Pure. */
import { isDeepStrictEqual } from 'node:util'
import { METHODS } from '../base/node-http.ts'
import { userHeaders } from '../route/options/access.ts'
import { encodePath, spellingOf } from '../route/path-spelling.ts'
import { renewRegexSteps } from '../route/regex.ts'
import { protects } from './loose-matches.ts'
import { RouteIndex } from './route-index.ts'
import { listOf } from './routes.ts'
import type { WantedValue } from './schema/routes.ts'
import type { Config, Route } from './schema.ts'
import { isRegexPath } from './text/key-parts.ts'
import type { PathMatcher } from './text/path-pattern.ts'
import { compilePath } from './text/path-regex.ts'

export type Site = Pick<Config, 'routes' | 'listeners'> & {
  readonly front: Pick<Config['front'], 'trustedProxies'>
}

export interface Entry {
  readonly order: number
  readonly route: Route
  readonly pattern: PathMatcher
  /** In lower case, without a final dot. */
  readonly host: string | undefined
}

/** The conditions of a route besides its path. */
export type Conditions = Partial<
  Pick<Route, 'host' | 'listener' | 'scheme' | 'methods' | 'headers' | 'cookies' | 'query'>
>

/** One way in which requests arrive. */
export interface Entrance {
  readonly address: string
  readonly listener: string | undefined
  readonly scheme: 'http' | 'https'
  readonly needsCertificate: boolean
}

/** A text that no path contains. */
const ANY = '\0'
/** Longer paths could use up the steps of an expression. */
const REGEX_PATH_LENGTH_MAX = 200

export class RouteReach {
  readonly entries: readonly Entry[]
  readonly entrances: readonly Entrance[]
  /** The routes by the first header, cookie or parameter that they need, of which there may be thousands. */
  readonly #indexes: ReadonlyMap<string, RouteIndex<Entry>>
  readonly #userHeaders: ReadonlySet<string>

  constructor(site: Site) {
    this.entries = site.routes.map((route, order): Entry => {
      const host = route.host?.toLowerCase().replace(/\.$/, '')
      return { order, route, pattern: compilePath(route.path), host }
    })
    this.entrances = entrancesOf(site)
    const byNeed = Map.groupBy(this.entries, ({ route }) => needsOf(route)[0]?.join('=') ?? '')
    this.#indexes = new Map(Array.from(byNeed, ([need, some]) => [need, new RouteIndex(some)]))
    this.#userHeaders = new Set(userHeaders(site.routes.map(({ auth }) => auth)))
  }

  /** The entrances that the conditions of a route accept. */
  entrancesOf({ listener, scheme }: Conditions): Entrance[] {
    return this.entrances.filter(
      (each) => coversListeners(listener, each.listener) && (scheme ?? each.scheme) === each.scheme,
    )
  }

  /** The first earlier route that takes all requests of `entry`, or all of them that arrive at `entrance`. */
  covering(entry: Entry, entrance?: Entrance): Entry | undefined {
    const { route, host, order } = entry
    const pattern = isRegexPath(route.path) ? compilePath(folderOf(route.path)) : entry.pattern
    // A path that only `entry` and routes at least as broad can match.
    const segments = pattern.segments.map((segment) => segment ?? ANY)
    const path = `/${[...segments, ...(pattern.isOpen ? [ANY] : [])].join('/')}`
    const { listener, scheme } = entrance ?? route
    return this.#first({ ...route, host, listener, scheme }, [path], order, (other) =>
      isRegexPath(other.route.path)
        ? other.route.path === route.path
        : coversPath(other.pattern, pattern),
    )
  }

  /** The first route that matches a request. `path` is percent-encoded. */
  taking(request: Conditions, path: string): Entry | undefined {
    return this.#first(request, [path], Infinity, ({ pattern }) => isMatch(pattern, path))
  }

  /** Whether `entry` serves a request, and no protected route takes it for another spelling of its own path. */
  serves(entry: Entry, request: Conditions, path: string): boolean {
    if (this.taking(request, path) !== entry) return false
    const paths = [path, path.endsWith('/') ? path.slice(0, -1) : `${path}/`]
    const isGuard = ({ route, pattern }: Entry): boolean =>
      protects(route) && !entry.pattern.isAsExactAs(pattern) && isMatch(pattern, path, true)
    return this.#first(request, paths, entry.order, isGuard) === undefined
  }

  #first(
    request: Conditions,
    paths: readonly string[],
    before: number,
    takesPath: (other: Entry) => boolean,
  ): Entry | undefined {
    const found: (readonly Entry[])[] = []
    const needs = needsOf(request).flatMap(([name, value]) => [`${name}=${value}`, `${name}=*`])
    const host = request.host?.replace(/^\*/, ANY) ?? ''
    for (const need of new Set(['', ...needs])) {
      for (const path of paths) this.#indexes.get(need)?.candidates(host, path, found)
    }
    let first: Entry | undefined
    for (const list of found) {
      for (const other of list) {
        if (other.order >= (first?.order ?? before)) break
        if (coversConditions(other, request) && takesPath(other)) first = other
      }
    }
    return first
  }

  /** Why no request can match the route, regardless of the listeners and of the routes before it. */
  faultOf(route: Route): string | undefined {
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
    const user = Object.keys(route.headers ?? {}).find((name) =>
      this.#userHeaders.has(name.toLowerCase()),
    )
    if (user !== undefined) {
      return `authentication sets the header ${user} only after the route has been chosen`
    }
    return undefined
  }
}

/** A plain path that has all paths of an expression: `/uploads/*` for `^/uploads/.+\.php$`. */
function folderOf(path: string): string {
  const outsideOfGroups = path.replace(/\\.|\([^()]*\)/g, '')
  const folder = /^~(?:\(\?i\))?\^((?:\/(?:[\w-]|\\\.)+)+)\/(?![?*{])/.exec(path)?.[1]
  return folder && !outsideOfGroups.includes('|') ? `${folder.replaceAll('\\', '')}/*` : '/*'
}

function entrancesOf({ listeners, front }: Site): Entrance[] {
  const all = listeners.flatMap((one) => {
    if (!('http' in one)) return []
    const own = one.tls || one.scheme ? 'https' : 'http'
    const isReported = front.trustedProxies.length > 0 || (own === 'http' && one.proxyProtocol)
    const needsCertificate = one.tls?.clientAuth?.verify === 'required'
    return (isReported ? (['https', 'http'] as const) : ([own] as const)).map((scheme) => {
      return { address: one.http, listener: one.name, scheme, needsCertificate }
    })
  })
  const kinds = Map.groupBy(all, (each) =>
    [each.listener, each.scheme, each.needsCertificate].join(),
  )
  return Array.from(kinds.values(), ([first]) => first!)
}

/** `isLoose`: see `matchLoosely`. */
export function isMatch(pattern: PathMatcher, path: string, isLoose = false): boolean {
  renewRegexSteps()
  const text = 'groups' in pattern ? path.slice(0, REGEX_PATH_LENGTH_MAX) : path
  return (isLoose ? pattern.matchLoosely(text) : pattern.match(text)) !== undefined
}

export function needsOf({ headers, cookies, query }: Conditions): [name: string, value: string][] {
  return Object.entries({ header: headers && lowerNames(headers), cookie: cookies, query }).flatMap(
    ([kind, values]) =>
      Object.entries(values ?? {}).map(([name, value]): [string, string] => [
        `${kind} ${name}`,
        typeof value === 'string' ? value : value.regex,
      ]),
  )
}

/** Whether each request that meets `wanted` meets the conditions of `other`, too. */
export function coversConditions(other: Entry, wanted: Conditions): boolean {
  const { listener, scheme, methods, headers, cookies, query } = other.route
  return (
    coversHost(other.host, wanted.host) &&
    coversListeners(listener, wanted.listener) &&
    (scheme === undefined || scheme === wanted.scheme) &&
    (methods === undefined ||
      (wanted.methods?.every((method) => methods.includes(method)) ?? false)) &&
    (!cookies || isPartOf(cookies, wanted.cookies ?? {})) &&
    (!headers || isPartOf(lowerNames(headers), lowerNames(wanted.headers ?? {}))) &&
    (!query || isPartOf(query, wanted.query ?? {}))
  )
}

export function coversListeners(other: Route['listener'], own: Route['listener']): boolean {
  return other === undefined || listOf(own ?? '').every((name) => listOf(other).includes(name))
}

export function coversHost(other: string | undefined, host: string | undefined): boolean {
  if (other === undefined || other === host) return true
  return other.startsWith('*.') && host?.endsWith(other.slice(1)) === true
}

export function coversPath(other: PathMatcher, pattern: PathMatcher): boolean {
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
