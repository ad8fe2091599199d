/**
 * Matches requests to the routes of the configuration. The first matching route of the file wins.
 * Parameters that become worker keys are percent-decoded. Pure.
 */

import { createHash } from 'node:crypto'
import { AriesError } from '../../base/errors.ts'
import { KEY_BYTES_MAX, type WorkerId } from '../../base/identity.ts'
import { protects } from '../../config/loose-matches.ts'
import { moduleName } from '../../config/module-name.ts'
import { isProjectFile } from '../../config/project.ts'
import { RouteIndex } from '../../config/route-index.ts'
import { nameOfRoute } from '../../config/routes.ts'
import type { Route } from '../../config/schema.ts'
import { hasRest, keyParts, namesIn } from '../../config/text/key-parts.ts'
import { NO_PARTS, type PathMatcher, type PathParts, REST } from '../../config/text/path-pattern.ts'
import { compilePath } from '../../config/text/path-regex.ts'
import { accessRulesOf } from '../../route/options/access.ts'
import { canonicalPath, spellingOf } from '../../route/path-spelling.ts'
import { renewRegexSteps } from '../../route/regex.ts'
import type { Reply } from '../../route/reply.ts'
import type { RequestHead } from '../../route/request.ts'
import { type CompiledBackend, compileBackend } from '../upstreams/addresses.ts'
import { type Conditioned, compileConditions } from './conditions.ts'
import { Guards, hostOf } from './guards.ts'

// The worker key of a request, built from its path by the route.

/** Builds the key from the matched parts of a path. Throws `ARIES_E_BAD_REQUEST` for an invalid key. */
type KeyOf = (taken: PathParts) => string

/**
 * `written`: `key` of the route, a template with names of segments of `path`. Two requests share a key
 * only if these segments are equal: a character that ends a part is percent-encoded inside the part.
 */
function compileKey(written: string, path: string): KeyOf {
  const parts = keyParts(written, path)
  const only = parts.length === 1 ? parts[0]! : undefined
  if (typeof only === 'string') return () => only
  if (only !== undefined) {
    const name = nameOf(only.place)
    return (taken) => checkKey(decode(taken[name] ?? ''))
  }
  const readers = parts.map((part, index): KeyOf => {
    if (typeof part === 'string') return () => part
    const name = nameOf(part.place)
    const isLast = !parts.slice(index + 1).some((other) => typeof other !== 'string')
    if (isLast) return (taken) => decode(taken[name] ?? '')
    const next = parts[index + 1]
    const [end = ''] = typeof next === 'string' ? next : ''
    return (taken) => encodeSigns(decode(taken[name] ?? ''), end)
  })
  return (taken) => checkKey(readers.map((read) => read(taken)).join(''))
}

function nameOf(place: string): string {
  return place === '*' ? REST : place.slice(1)
}

/** Percent-encodes `%` and the character that ends `text` in a key. */
function encodeSigns(text: string, end: string): string {
  return text.replaceAll('%', '%25').replaceAll(end, percentEncode(end))
}

function percentEncode(sign: string): string {
  return Buffer.from(sign).toString('hex').toUpperCase().replace(/../g, '%$&')
}

function decode(encoded: string): string {
  try {
    return decodeURIComponent(encoded)
  } catch {
    throw new AriesError(
      'ARIES_E_BAD_REQUEST',
      'the worker key in the path is not percent-encoded UTF-8',
    )
  }
}

function checkKey(key: string): string {
  if (key === '') throw new AriesError('ARIES_E_BAD_REQUEST', 'the path has an empty worker key')
  if (key.includes('\0')) {
    throw new AriesError(
      'ARIES_E_BAD_REQUEST',
      'the worker key contains a NUL character, which stores cannot save',
    )
  }
  if (Buffer.byteLength(key) > KEY_BYTES_MAX) {
    throw new AriesError(
      'ARIES_E_BAD_REQUEST',
      `the key is longer than ${KEY_BYTES_MAX} bytes, which is the limit for the key of a worker`,
    )
  }
  return key
}

export function pathOf(target: string): string {
  return /^[^?#]*/.exec(target)![0]
}

/** What is added to the configuration of each kind of route. */
interface Compiled {
  task: {
    readonly task: string
    /** The task belongs to a project. */
    readonly isProject: boolean
  }
  worker: { readonly class: string; readonly keyOf: KeyOf }
  upstreams: Pick<CompiledBackend, 'backendName' | 'items'>
  files: unknown
  redirect: unknown
  respond: { readonly reply: Reply }
}

export type RouteOf<Kinds extends keyof Compiled> = {
  [K in Kinds]: Extract<Route, Readonly<Record<K, unknown>>> & {
    readonly kind: K
    /** See `nameOfRoute`. */
    readonly name: string
  } & Compiled[K]
}[Kinds]

export type CompiledRoute = RouteOf<keyof Compiled>

export interface Match {
  readonly route: CompiledRoute
  readonly taken: PathParts
  /** Set for a route to workers. */
  readonly worker?: WorkerId
  /** The matching route if a guard (`route`) replaced it. Its access rules apply where `route` has none. */
  readonly exact?: CompiledRoute
  /** Another route whose rate limits also apply, because a server may take the path for one of that route. */
  readonly limiter?: CompiledRoute
}

interface Entry {
  /** Position in the configuration file. */
  readonly order: number
  readonly route: CompiledRoute
  readonly pattern: PathMatcher
  readonly host: string | undefined
  readonly methods: ReadonlySet<string> | undefined
  /** See `protects`. */
  readonly protects: boolean
  /** Identifies the access rules: equal for routes with the same rules. */
  readonly access: string
  /** Undefined when the route has no other conditions than host, path and method. */
  readonly matches: ReturnType<typeof compileConditions>
}

interface Found {
  readonly entry: Entry
  readonly taken: PathParts
}

/** Up to this number of routes, a linear search is faster than an index. */
const FEW = 16

/** The parts of a request that routes are matched against. */
type Routed = Conditioned & Pick<RequestHead, 'path' | 'spelling'>

type Path = Pick<Routed, 'path' | 'spelling'>

export class RouteTable {
  readonly #entries: readonly Entry[]
  /** Undefined when there are so few routes that trying each one is faster. */
  readonly #index: RouteIndex<Entry> | undefined
  /** Undefined when no route protects a path. */
  readonly #guards: Guards<Entry> | undefined
  /** The other routes with rate limits. */
  readonly #limiters: Guards<Entry> | undefined
  readonly #all: readonly (readonly Entry[])[]

  /** Throws `ARIES_E_CONFIG` on a route that cannot be served. */
  constructor(routes: readonly Route[]) {
    this.#entries = routes.map((route, order) => ({
      order,
      route: compileRoute(route),
      pattern: compilePath(route.path),
      host: route.host,
      methods: methodsOf(route),
      protects: protects(route),
      access: accessOf(route),
      matches: compileConditions(route),
    }))
    const isShort = routes.length <= FEW && routes.every(({ host }) => host === undefined)
    this.#index = isShort ? undefined : new RouteIndex(this.#entries)
    this.#all = [this.#entries]
    const guards = this.#entries.filter(({ protects }) => protects)
    if (guards.length > 0) {
      const asksMore = (one: Entry, other: Entry): boolean => one.access !== other.access
      this.#guards = new Guards(guards, asksMore)
    }
    const limiters = this.#entries.filter(
      ({ protects, route }) => !protects && route.rateLimits !== undefined,
    )
    if (limiters.length > 0) this.#limiters = new Guards(limiters, () => true)
  }

  get routes(): readonly CompiledRoute[] {
    return this.#entries.map((entry) => entry.route)
  }

  /**
   * Returns the first route of the file that matches the request, in any spelling of its path. If there is
   * none, routes for GET also match HEAD, and `/app/*` also matches `/app`. An earlier route that protects
   * the path comes first: see `Guards`. Throws `ARIES_E_BAD_REQUEST` when servers may interpret the path
   * differently, or when the worker key is invalid.
   */
  match(head: Routed): Match | undefined {
    if (head.spelling?.fault !== undefined) throw head.spelling.fault
    renewRegexSteps()
    const found = this.#find(head, head, head.method) ?? this.#nearest(head)
    if (found === undefined) return undefined
    const { entry } = found
    if (entry.access === NOBODY) return matchOf(found)
    const guard = this.#guards?.find(head, entry)
    const limiter = this.#limiters?.find(head, entry)?.entry.route
    if ((guard ?? limiter) === undefined) return matchOf(found)
    return {
      ...matchOf(guard ?? found),
      ...(guard && { exact: entry.route }),
      ...(limiter && { limiter }),
    }
  }

  /** Like `match`, for a request of the same client with another method, target or host. */
  matchAs(
    head: Conditioned,
    {
      method = head.method,
      target = head.target,
      host,
    }: { method?: string; target?: string; host?: string | undefined },
  ): Match | undefined {
    const path = pathOf(target)
    return this.match({
      method,
      target,
      path,
      spelling: spellingOf(path),
      scheme: head.scheme,
      listener: head.listener,
      header: (name) => (name === 'host' && host !== undefined ? host : head.header(name)),
      hasHeader: (name, value) => head.hasHeader(name, value),
    })
  }

  /** Searches again with HEAD as GET, and with a trailing slash. */
  #nearest(head: Routed): Found | undefined {
    const { method } = head
    const below = folderOf(head)
    return (
      (method === 'HEAD' ? this.#find(head, head, 'GET') : undefined) ??
      this.#find(head, below, method, true) ??
      (method === 'HEAD' ? this.#find(head, below, 'GET', true) : undefined)
    )
  }

  /** The methods that would match a request whose own method does not. */
  methodsFor(head: Routed): string[] {
    renewRegexSteps()
    const methods = new Set<string>()
    for (const path of [head, folderOf(head)]) {
      const index = this.#index
      const entries = index === undefined ? this.#all : this.#candidates(index, head, path)
      for (const entry of entries.flat()) {
        if (entry.methods === undefined || takenBy(entry, path) === undefined) continue
        if (path !== head && !hasRest(entry.route.path)) continue
        if (entry.matches?.(head) !== false) for (const method of entry.methods) methods.add(method)
      }
    }
    if (methods.has('GET')) methods.add('HEAD')
    return [...methods]
  }

  /** `isOpen`: only try patterns that end with `*`. */
  #find(head: Routed, path: Path, method: string, isOpen = false): Found | undefined {
    let first: Entry | undefined
    let taken: PathParts | undefined
    const index = this.#index
    for (const entries of index === undefined ? this.#all : this.#candidates(index, head, path)) {
      for (const entry of entries) {
        if (first !== undefined && entry.order >= first.order) break
        if (entry.methods?.has(method) === false || (isOpen && !hasRest(entry.route.path))) continue
        const matched = takenBy(entry, path)
        if (matched === undefined || entry.matches?.(head) === false) continue
        first = entry
        taken = matched
        break
      }
    }
    return first && { entry: first, taken: taken! }
  }

  #candidates(
    index: RouteIndex<Entry>,
    head: Routed,
    { path, spelling }: Path,
  ): readonly (readonly Entry[])[] {
    const found: (readonly Entry[])[] = []
    const host = index.hasHosts ? hostOf(head) : ''
    if (spelling === undefined) index.candidates(host, path, found)
    else {
      index.candidates(host, canonicalPath(spelling.path), found)
      for (const reading of this.#guards ? spelling.suspected : spelling.all) {
        index.candidates(host, canonicalPath(reading), found)
      }
    }
    return found
  }
}

function takenBy({ pattern, protects }: Entry, { path, spelling }: Path): PathParts | undefined {
  if (spelling === undefined) return path === pattern.only ? NO_PARTS : pattern.match(path)
  // Try the exact spelling first, because the matched part may be a URL.
  return pattern.match(spelling.path) ?? pattern.matchAny(spelling, protects)
}

/** The path with a trailing slash. */
function folderOf(head: Path): Path {
  const path = `${head.path}/`
  return { path, spelling: spellingOf(path) }
}

/** The route refuses every request. */
const NOBODY = 'nobody'

function accessOf(route: Route): string {
  if ('respond' in route && route.respond.status >= 400) return NOBODY
  const rules = accessRulesOf(route)
  if (rules === undefined) return ''
  // Lists of addresses may be long.
  return createHash('sha1').update(JSON.stringify(rules)).digest('base64')
}

/** For protected routes, GET includes HEAD: otherwise HEAD would bypass the protection. */
function methodsOf(route: Route): ReadonlySet<string> | undefined {
  const { methods } = route
  if (methods === undefined) return undefined
  return new Set(protects(route) && methods.includes('GET') ? [...methods, 'HEAD'] : methods)
}

function matchOf({ entry: { route }, taken }: Found): Match {
  if (route.kind !== 'worker') return { route, taken }
  return { route, taken, worker: { class: route.class, key: route.keyOf(taken) } }
}

function compileRoute(route: Route): CompiledRoute {
  const name = nameOfRoute(route)
  if ('task' in route) {
    const { task } = route
    const isProject = isProjectFile(task)
    return { ...route, kind: 'task', name, task: moduleName(task), isProject }
  }
  if ('upstreams' in route) {
    return { ...route, kind: 'upstreams', name, ...compileBackend(route, 'http', name) }
  }
  if ('files' in route) return { ...route, kind: 'files', name }
  if ('redirect' in route) return { ...route, kind: 'redirect', name }
  if ('respond' in route) {
    const { status, headers, body } = route.respond
    const reply = { status, headers: Object.entries(headers), body }
    return { ...route, kind: 'respond', name, reply }
  }
  const { path, key } = route
  if (key === undefined && !namesIn(path).has(':key')) {
    throw new AriesError(
      'ARIES_E_CONFIG',
      `route ${path}: the path of a worker route needs a segment ":key"`,
    )
  }
  const keyOf = compileKey(key ?? ':key', path)
  return { ...route, kind: 'worker', name, class: moduleName(route.worker), keyOf }
}
