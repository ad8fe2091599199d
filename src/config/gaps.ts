/** Finds requests that get past the guard of a route by another route to the same target. Pure. */

import { accessRulesOf } from '../route/options/access.ts'
import { encodePath } from '../route/path-spelling.ts'
import { RouteIndex } from './route-index.ts'
import {
  type Conditions,
  coversConditions,
  coversHost,
  coversListeners,
  type Entry,
  isMatch,
  needsOf,
  type RouteReach,
} from './route-reach.ts'
import { positionOf, urlsOf } from './routes.ts'
import type { Route } from './schema.ts'
import { isRegexPath } from './text/key-parts.ts'
import { fillTemplate, type PathMatcher, PathPattern } from './text/path-pattern.ts'
import { normalUpstream } from './upstream-names.ts'

export interface Gap {
  readonly guard: Entry
  readonly open: Entry
  /** What the guard does, and which requests get past it. Undefined: there were too many routes to compare. */
  readonly found?: { readonly lost: Guard; readonly requests: string }
}

/** The routes that ask the same targets for the same paths, from the same path of a client. */
interface Way {
  readonly targets: readonly string[]
  /** The paths at the targets. */
  readonly template: string
  /** The paths of clients. */
  readonly path: string
  readonly pattern: PathMatcher
  readonly host: undefined
  readonly routes: WayRoute[]
}

interface WayRoute extends Entry {
  readonly guards: readonly Guard[]
  readonly needs: ReadonlyMap<string, string>
  /** All hosts of its route in the file. */
  readonly hosts: ReadonlySet<string | undefined>
}

/** Each pair of routes that needs sample requests counts. So many take a few seconds. */
const PAIRS_MAX = 200_000

/** Sample text for segments and hosts that can have any value. */
export const ANY = '~'

const METHODS = ['GET', 'POST', 'PUT', 'PATCH', 'DELETE']
/** Many sites require a login only for writes, so a route for reads is no gap. */
const READS = ['GET', 'HEAD', 'OPTIONS']

const LOGIN = 'requires authentication'
const CERTIFICATE = 'requires a client certificate'
const ADDRESS = 'refuses some addresses'
const EITHER = 'requires authentication or an address'
type Guard = typeof LOGIN | typeof CERTIFICATE | typeof ADDRESS | typeof EITHER

export function guardsOf(route: Route): Guard[] {
  const { auth, allow, deny, satisfy, needsCertificate } = route
  const guards: Guard[] = needsCertificate ? [CERTIFICATE] : []
  if (satisfy === 'any') return [...guards, EITHER]
  if (auth) guards.push(LOGIN)
  if (deny || (allow && !allowsAll(route))) guards.push(ADDRESS)
  return guards
}

/** The first of `guards` for which `others` have no counterpart. */
export function lostGuard(guards: readonly Guard[], others: readonly Guard[]): Guard | undefined {
  // A certificate says more about a client than its address does.
  if (others.includes(CERTIFICATE)) return undefined
  return guards.find((guard) =>
    guard === EITHER
      ? others.length === 0
      : !others.includes(guard === CERTIFICATE ? LOGIN : guard),
  )
}

/** Whether the route says that it needs none of the guards of other routes. */
export function isPublic(route: Route): boolean {
  return route.public === true || allowsAll(route)
}

function allowsAll({ allow }: Route): boolean {
  return allow?.includes('0.0.0.0/0') === true && allow.includes('::/0')
}

export function hasSameAccess(one: Route, other: Route): boolean {
  return JSON.stringify(accessRulesOf(one)) === JSON.stringify(accessRulesOf(other))
}

/** At most one gap for each open route. If the work exceeds its limit, the last gap has no `found`. */
export function findGaps(reach: RouteReach): Gap[] {
  const ways = waysOf(reach.entries)
  const targets = indexByTarget(ways)
  const gaps = new Map<Entry['order'], Gap>()
  let pairs = 0
  for (const own of ways) {
    const guarded = own.routes.filter(({ guards }) => guards.length > 0)
    if (guarded.length === 0) continue
    for (const { way, path, isBare } of otherWays(own, targets)) {
      const isOwnPath = isMatch(guarded[0]!.pattern, path)
      const others = way.routes.filter(({ route }) => !isPublic(route))
      const kinds = Map.groupBy(others, ({ guards }) => guards.join())
      for (const guard of guarded) {
        for (const alike of kinds.values()) {
          const lost = lostGuard(guard.guards, alike[0]!.guards)
          if (lost === undefined) continue
          for (const open of alike) {
            if (areApart(guard, open) || gaps.has(open.order) || isException(open, guard, isBare))
              continue
            // The usual case: the guard comes first, and takes all such requests.
            const wanted = { ...open.route, host: open.host }
            if (isOwnPath && guard.order < open.order && coversConditions(guard, wanted)) continue
            if (++pairs > PAIRS_MAX) return [...gaps.values(), { guard, open }]
            const requests = gapBetween(reach, guard, open, path)
            if (requests) gaps.set(open.order, { guard, open, found: { lost, requests } })
          }
        }
      }
    }
  }
  return [...gaps.values()]
}

/** The servers, modules or folders that a route leads to. */
export function targetsOf(route: Route, known = new Map<string, string>()): string[] {
  if ('task' in route) return [route.task]
  if ('worker' in route) return [route.worker]
  if ('files' in route) return ['files']
  if (!('upstreams' in route)) return []
  const nameOf = (url: string): string => normalUpstream(url).replace('//localhost', '//127.0.0.1')
  return route.upstreams.flatMap(urlsOf).map((url) => known.getOrInsertComputed(url, nameOf))
}

/** A pattern for the paths that `template` gives. A template may use a name twice, which a pattern may not. */
export function patternOf(template: string): PathPattern {
  return new PathPattern(
    template.replace(/(?<=\/):\w+(?=\/|$)/g, (name, at: number) =>
      template.slice(0, at).split('/').includes(name) ? `${name}_${at}` : name,
    ),
  )
}

function waysOf(entries: readonly Entry[]): Way[] {
  const ways = new Map<string, Way>()
  const urls = new Map<string, string>()
  const hostsAt = new Map<number, Set<string | undefined>>()
  for (const entry of entries) {
    const { route } = entry
    const targets = targetsOf(route, urls)
    const { path, rewrite } = plainRewriteOf(entry)
    const isRegex = isRegexPath(path)
    // The front itself guards the files of a folder, and nothing leads back from other rewrites to an expression.
    if (targets.length === 0 || (isRegex && ('files' in route || rewrite !== undefined))) continue
    const template = 'files' in route ? route.files + (rewrite ?? '/*') : (rewrite ?? path)
    const way = ways.getOrInsertComputed(JSON.stringify([targets, template, route.path]), () => {
      const pattern = isRegex ? entry.pattern : patternOf(template)
      return { targets, template, path, pattern, host: undefined, routes: [] }
    })
    const hosts = hostsAt.getOrInsert(positionOf(route, entry.order), new Set()).add(entry.host)
    way.routes.push({ ...entry, guards: guardsOf(route), needs: new Map(needsOf(route)), hosts })
  }
  return [...ways.values()]
}

/** An expression that only replaces the start of a path, as `^/v1/(.*)` with `/$1` does, counts as `/v1/*` with `/*`. */
function plainRewriteOf({ route, pattern }: Entry): { path: string; rewrite: string | undefined } {
  const rewrite = 'rewrite' in route ? route.rewrite : undefined
  const isTried = rewrite !== undefined && isRegexPath(route.path) && !('files' in route)
  for (const sample of isTried ? samplesOf(pattern) : []) {
    const both = [sample, fillTemplate(rewrite!, pattern.match(sample) ?? {}, '')]
    if (both.every((each) => each.endsWith(`/${ANY}`)))
      return { path: `${sample.slice(0, -1)}*`, rewrite: `${both[1]!.slice(0, -1)}*` }
  }
  return { path: route.path, rewrite }
}

interface TargetWays {
  readonly index: RouteIndex<Way>
  /** The ends of the paths that expressions such as `\.php$` take in every folder. */
  readonly endings: ReadonlySet<string>
}

function indexByTarget(ways: readonly Way[]): ReadonlyMap<string, TargetWays> {
  const byTarget = new Map<string, Way[]>()
  for (const way of ways) for (const each of way.targets) byTarget.getOrInsert(each, []).push(way)
  const endingsOf = ({ template, pattern }: Way): string[] =>
    isRegexPath(template) && !/^~\^\/\w/.test(template) ? samplesOf(pattern) : []
  return new Map(
    Array.from(byTarget, ([target, all]) => [
      target,
      { index: new RouteIndex(all), endings: new Set(all.flatMap(endingsOf)) },
    ]),
  )
}

/** One path that an expression matches, if its literal texts show one. */
function samplesOf(pattern: PathMatcher): string[] {
  return (pattern.literals ?? [])
    .map(encodePath)
    .flatMap((text) => [text, `/${text}`, `/${ANY}${text}`, `/${ANY}.${text}`])
    .flatMap((path) => [`${path}/${ANY}`, path + ANY, path])
    .filter((path) => path.startsWith('/') && !path.includes('//') && isMatch(pattern, path))
    .slice(0, 1)
}

/** Yields the ways to the paths that `own` asks its targets for, each with a sample path of a client. */
function* otherWays(
  own: Way,
  targets: ReadonlyMap<string, TargetWays>,
): Generator<{ way: Way; path: string; isBare: boolean }> {
  const { template, pattern } = own
  const inside = isRegexPath(template) ? samplesOf(pattern) : [exampleOf(template)]
  // Many servers treat `/admin` like `/admin/`.
  const bare = hasFolder(template) ? exampleOf(template.slice(0, -2)) || '/' : undefined
  const seen = new Set<string>()
  const ids = new Map<Way, number>()
  for (const target of own.targets) {
    const { index, endings } = targets.get(target)!
    // Before `/*`, a route for `\.css$` is an intended exception.
    const below = bare === undefined || bare === '/' ? [] : [...endings].map((end) => bare + end)
    for (const sample of [...inside, ...(bare === undefined ? [] : [bare]), ...below]) {
      const found: (readonly Way[])[] = []
      index.candidates('', sample, found)
      for (const way of found.flat()) {
        if (below.includes(sample) && !isRegexPath(way.template)) continue
        const key = `${ids.getOrInsert(way, ids.size)} ${sample}`
        if (seen.has(key) || !isMatch(way.pattern, sample)) continue
        seen.add(key)
        const written = way.path
        const path = isRegexPath(written)
          ? sample
          : exampleOf(fillTemplate(encodePath(written), way.pattern.match(sample)!, ''))
        // A folder serves no hidden files.
        if (target !== 'files' || !/\/\.(?!well-known\/)/.test(path))
          yield { way, path, isBare: sample === bare }
      }
    }
  }
}

function hasFolder(template: string): boolean {
  return !isRegexPath(template) && template.endsWith('/*')
}

export function exampleOf(template: string): string {
  return encodePath(template)
    .replace(/:[A-Za-z_]\w*/g, ANY)
    .replace(/\*$/, ANY)
}

/** Whether the routes are for different sites or tenants. The hosts that one route lists are one site. */
function areApart(guard: WayRoute, open: WayRoute): boolean {
  const [one, other] = [guard.host, open.host]
  const isAlias = open.hosts.has(one) && !guard.hosts.has(other)
  if (one && other && !isAlias && !coversHost(one, other) && !coversHost(other, one)) return true
  for (const [name, value] of guard.needs) {
    const its = open.needs.get(name) ?? value
    if (its !== value && its !== '*' && value !== '*') return true
  }
  return false
}

/** An earlier route that names single paths is an intended exception, as `/login` is before `/*`. So is one for preflights. */
function isException(open: Entry, guard: Entry, isBare: boolean): boolean {
  if (open.order > guard.order) return false
  if (open.route.methods?.join() === 'OPTIONS') return true
  if (isRegexPath(open.route.path)) return isBare
  const { pattern } = open
  if (pattern.isOpen) return false
  return !pattern.segments.includes(undefined) || pattern.isAsExactAs(guard.pattern)
}

/** Describes requests that `open` serves, although they are for what `guard` guards. */
function gapBetween(
  reach: RouteReach,
  guard: WayRoute,
  open: WayRoute,
  path: string,
): string | undefined {
  const { route } = guard
  const other = open.route
  // A second route for the same path shows that the author tells their methods, listeners and headers apart.
  const isSame = other.path === route.path
  const isExtra =
    open.order < guard.order && [...open.needs.keys()].some((n) => !guard.needs.has(n))
  const takes = (method: string): boolean => route.methods?.includes(method) !== false
  const methods = [
    (other.methods ?? route.methods ?? METHODS).find(takes),
    (other.methods ?? METHODS).find((each) => !takes(each) && !READS.includes(each)),
  ]
    .filter((each) => each !== undefined)
    .filter((each) => !('files' in other) || READS.includes(each))
  const hosts = new Set([exampleHost(guard.host, open.host), exampleHost(open.host)])
  const { headers, cookies, query } = other
  for (const host of hosts) {
    for (const { listener, scheme, needsCertificate } of reach.entrancesOf(other)) {
      if (needsCertificate) continue
      const isOtherListener = !coversListeners(route.listener, listener)
      for (const method of methods) {
        const request: Conditions = {
          host,
          listener,
          scheme,
          methods: [method],
          headers,
          cookies,
          query,
        }
        let words: string | undefined
        if (route.scheme && route.scheme !== scheme) words = `over ${scheme}`
        else if (!coversHost(guard.host, host)) words = 'to other hosts'
        else if (isOtherListener) {
          if (!isSame || (route.needsCertificate && !other.listener)) words = 'at other listeners'
        } else if (!takes(method)) words = isSame ? undefined : `by ${method}`
        else if (isSame && !isExtra) words = undefined
        else if (coversConditions(guard, request)) words = `to ${path.replaceAll(ANY, '…')}`
        else words = 'without its headers or parameters'
        if (words && reach.serves(reach.entries[open.order]!, request, path)) return words
      }
    }
  }
  return undefined
}

/** A host that all of these conditions match. */
export function exampleHost(...hosts: readonly (string | undefined)[]): string {
  const given = hosts.filter((host) => host !== undefined).sort((a, b) => b.length - a.length)
  const exact = given.find((host) => !host.startsWith('*'))
  return (exact ?? given[0] ?? ANY).replace(/^\*/, ANY)
}
