/** Refuses routes whose guards do not hold. A stored release gets warnings, and is corrected where its meaning is clear. */
import type { ConfigDocument } from './document.ts'
import {
  ANY,
  exampleHost,
  exampleOf,
  findGaps,
  guardsOf,
  hasSameAccess,
  isPublic,
  lostGuard,
  targetsOf,
} from './gaps.ts'
import { protects } from './loose-matches.ts'
import { PROJECT_SETTING } from './project.ts'
import { coversPath, type Entry, RouteReach, type Site } from './route-reach.ts'
import { isForOneFile, listOf, routeLabel } from './routes.ts'
import type { Route } from './schema.ts'
import { isRegexPath } from './text/key-parts.ts'
import type { KeyPath } from './text/problems.ts'

/** Anchors, alternatives, classes and repetitions of regular expressions, and the alternatives of a shell. */
const EXPRESSION = /^\/\^|\$$|\||\[[^\]]+\]|[.)]\+|\{[^}]*,[^}]*\}/
/** `(a|b)`, `{a,b}`, or a whole segment `a|b`. */
const ALTERNATIVES =
  /\(([^()]+\|[^()]+)\)|\{([^{}]+,[^{}]+)\}|(?<=\/)([\w.-]+(?:\|[\w.-]+)+)(?=\/|$)/
const ALTERNATIVES_MAX = 100

/** Returns the routes to serve. */
export function checkGuards(document: ConfigDocument, written: Site): Route[] {
  const hasClientAuth = written.listeners.some((each) => 'http' in each && each.tls?.clientAuth)
  if (!hasClientAuth && !written.routes.some(protects)) return written.routes
  const checks = new GuardChecks(document)
  let routes = hasClientAuth ? withCertificateNeeds(written) : written.routes
  routes = routes.flatMap((route) => checks.withPlainPath(route))
  let reach = new RouteReach({ ...written, routes })
  // A guard that has moved may hide the next one.
  const { withReachedGuards: reached, withGuardedFolders: folders } = checks
  for (const correct of [reached, reached, reached, folders]) {
    const corrected = correct(reach)
    if (corrected === undefined) continue
    routes = corrected
    reach = new RouteReach({ ...written, routes })
  }
  checks.checkGaps(reach)
  checks.checkListeners(reach)
  return routes
}

/** Marks the routes that only clients with a certificate can reach. */
function withCertificateNeeds(site: Site): Route[] {
  const reach = new RouteReach({ ...site, routes: [] })
  const identities = site.listeners.flatMap((each) => {
    const terms = 'http' in each ? each.tls?.clientAuth : undefined
    return [terms?.subjectHeader, terms?.certificateHeader].flatMap((n) => n?.toLowerCase() ?? [])
  })
  return site.routes.map((route) => {
    const entrances = reach.entrancesOf(route)
    const needsCertificate =
      (entrances.length > 0 && entrances.every((each) => each.needsCertificate)) ||
      Object.keys(route.headers ?? {}).some((name) => identities.includes(name.toLowerCase()))
    // If no other listener exists, a certificate sets no route apart from the others.
    const isApart = reach.entrances.some((each) => !each.needsCertificate)
    return needsCertificate && isApart ? { ...route, needsCertificate } : route
  })
}

/** Whether the route keeps some clients from something. A 503 only closes it for a while. */
function isGuard(route: Route): boolean {
  const status = 'respond' in route ? route.respond.status : 0
  return (status >= 400 && status < 500) || guardsOf(route).length > 0
}

/** Such a route gives nothing away of the routes that it hides, as in maintenance. */
function hasFixedAnswer(route: Route): boolean {
  return 'respond' in route || 'redirect' in route || ('files' in route && isForOneFile(route))
}

function labelOf({ route, order }: Entry): string {
  return route.position === undefined ? 'the Cloudflare project' : routeLabel(route, order)
}

class GuardChecks {
  readonly #document: ConfigDocument
  /** A route of the file gets one line, however many paths and hosts it has. */
  readonly #reported = new Set<number | undefined>()

  constructor(document: ConfigDocument) {
    this.#document = document
  }

  #refuse({ position }: Route, words: string, ...keys: KeyPath): void {
    if (this.#reported.has(position)) return
    this.#reported.add(position)
    const at = position === undefined ? [PROJECT_SETTING] : ['routes', position, ...keys]
    this.#document.addUnlessStored(at, words)
  }

  /** `/(a|b)/*` becomes `/a/*` and `/b/*`. */
  withPlainPath(route: Route): Route[] {
    if (isRegexPath(route.path) || !isGuard(route) || !EXPRESSION.test(route.path)) return [route]
    const words =
      'is compared as plain text and not as a pattern, so the route guards nothing; write a list of paths, `:name`, a final `*` or `{ regex: … }`, or percent-encode the signs that are meant as text'
    this.#refuse(route, words, 'path')
    const paths = new Set([route.path])
    // The loop also visits the paths that it adds.
    for (const path of paths) {
      const found = ALTERNATIVES.exec(path)
      if (found === null || paths.size > ALTERNATIVES_MAX) continue
      for (const each of (found[1] ?? found[2] ?? found[3]!).split(/[|,]/))
        paths.add(path.replace(ALTERNATIVES, () => each))
    }
    return Array.from(paths, (path) => ({ ...route, path }))
  }

  /** Moves each guard before the route that hides it. Undefined: none is hidden. */
  readonly withReachedGuards = (reach: RouteReach): Route[] | undefined => {
    const places = new Map<Entry, number>()
    for (const entry of reach.entries) {
      const { route } = entry
      if (!isGuard(route)) continue
      const fault = reach.faultOf(route)
      if (fault) this.#refuse(route, `can never match, so it guards nothing: ${fault}`)
      const hiding = reach.covering(entry)
      if (hiding === undefined || hasFixedAnswer(hiding.route)) continue
      const isAlike =
        hasSameAccess(route, hiding.route) &&
        route.needsCertificate === hiding.route.needsCertificate
      if (isAlike && !('respond' in route)) continue
      const words = `is never reached, so it guards nothing: ${labelOf(hiding)} comes first and takes its requests; move this route before that one, or remove it`
      this.#refuse(route, words)
      // Before a stricter route, it would let further clients in.
      if (!('respond' in route) && lostGuard(guardsOf(hiding.route), guardsOf(route))) continue
      const place = places.get(hiding) ?? hiding.order
      // Its exceptions, such as `/admin/login`, stay before it.
      for (const other of this.#document.isStored
        ? reach.entries.slice(place + 1, entry.order)
        : []) {
        const isException = !isRegexPath(route.path) && coversPath(entry.pattern, other.pattern)
        if (isException && other !== hiding && !places.has(other)) places.set(other, place)
      }
      places.set(entry, place)
    }
    if (places.size === 0) return undefined
    const rankOf = (entry: Entry): number => (places.get(entry) ?? entry.order + 0.5) - 0.5
    return reach.entries.toSorted((a, b) => rankOf(a) - rankOf(b)).map(({ route }) => route)
  }

  /** In nginx, `/admin/` has the paths below it, too. Adds a route for them. Undefined: there is none to add. */
  readonly withGuardedFolders = (reach: RouteReach): Route[] | undefined => {
    const added = new Map<Entry, Route[]>()
    for (const { route, pattern, host } of reach.entries) {
      const { path } = route
      if (isRegexPath(path) || !/.\/$/.test(path) || !isGuard(route)) continue
      // A page that is gone says nothing about the pages below it.
      if ('respond' in route && route.respond.status === 410) continue
      const below = { ...route, host: exampleHost(host), methods: route.methods?.slice(0, 1) }
      const open = reach
        .entrancesOf(route)
        .map(({ listener, scheme }) =>
          reach.taking({ ...below, listener, scheme }, exampleOf(path) + ANY),
        )
        .find(
          (other) => other && !hasFixedAnswer(other.route) && !other.pattern.isAsExactAs(pattern),
        )
      if (open === undefined) continue
      if (!('respond' in route) && !lostGuard(guardsOf(route), guardsOf(open.route))) continue
      const words = `guards only this one path, and ${labelOf(open)} serves the paths below it without that guard; write \`${path}*\` to guard them, too, or \`${path.slice(0, -1)}\` for this one path`
      this.#refuse(route, words, 'path')
      // A refusal of `/uploads/` may be meant to hide only the list of its files.
      const isClear =
        !('rewrite' in route && route.rewrite) &&
        targetsOf(route).some((target) => targetsOf(open.route).includes(target))
      if (isClear) added.getOrInsert(open, []).push({ ...route, path: `${path}*` })
    }
    if (added.size === 0) return undefined
    return reach.entries.flatMap((entry) => [...(added.get(entry) ?? []), entry.route])
  }

  checkGaps(reach: RouteReach): void {
    for (const { guard, open, found } of findGaps(reach)) {
      this.#refuse(
        open.route,
        found
          ? `leads to the same place as ${labelOf(guard)}, which ${found.lost}, and lets requests ${found.requests} past that guard; give this route the same guard, let the guarded route take those requests first, or write \`public: true\` in this route`
          : `cannot be checked for ways past the guard of ${labelOf(guard)}, because too many routes with different conditions lead to the same place; give the open routes that guard, or write \`public: true\` in them`,
      )
    }
  }

  /** Refuses a route that needs a client certificate at one listener and none at another, unless it names the other. */
  checkListeners(reach: RouteReach): void {
    const strictNames = reach.entrances.flatMap((each) =>
      each.needsCertificate ? [each.listener] : [],
    )
    if (strictNames.length === 0) return
    const hasBoundRoute = reach.entries.some(({ route }) => route.needsCertificate)
    for (const entry of reach.entries) {
      const { route } = entry
      if (route.needsCertificate || isPublic(route) || 'redirect' in route) continue
      // An author who binds other routes means a fixed answer, such as that of a health check, for all listeners.
      if ('respond' in route && (hasBoundRoute || route.respond.status >= 300)) continue
      const reached = reach.entrancesOf(route).filter((each) => !reach.covering(entry, each))
      const strict = reached.find((each) => each.needsCertificate)
      const open = reached.find(
        ({ listener, needsCertificate }) =>
          !needsCertificate &&
          (listOf(route.listener).length === 0 || strictNames.includes(listener)),
      )
      if (strict === undefined || open === undefined) continue
      const cure =
        route.position === undefined
          ? 'add a route with `listener` that answers at one of them'
          : 'give the listeners different names and write those for this route in `listener`, or write `public: true` in this route'
      const words = `needs a client certificate at ${strict.address}, but is served without one at ${open.address}; ${cure}`
      this.#refuse(route, words)
    }
  }
}
