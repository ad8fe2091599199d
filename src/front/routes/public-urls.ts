/**
 * Translates between public URLs, which clients use, and URLs of upstreams. They differ if a route rewrites the path or
 * the host. With the path `/shop/*` and the rewrite `/*`, the `Location: /cart` of the upstream becomes `/shop/cart`.
 * The `Destination` of a WebDAV request is translated the other way. Either URL may belong to another route than that
 * of the request.
 */
import { isDeepStrictEqual } from 'node:util'
import { formatAddress } from '../../base/address.ts'
import { AriesError } from '../../base/errors.ts'
import { type IndexedRoute, RouteIndex } from '../../config/route-index.ts'
import { positionOf } from '../../config/routes.ts'
import { isRegexPath, namesIn } from '../../config/text/key-parts.ts'
import { fillTemplate, type PathParts, PathPattern } from '../../config/text/path-pattern.ts'
import { accessRulesOf } from '../../route/options/access.ts'
import { encodePath, pathFault } from '../../route/path-spelling.ts'
import type { RequestHead } from '../../route/request.ts'
import type { ResponseHead } from '../../route/step.ts'
import { hostOf } from './guards.ts'
import { type CompiledRoute, pathOf, type RouteOf, type RouteTable } from './routes.ts'

type Translate = (url: string) => string

/** Response headers that contain URLs, with functions that translate them. */
const IN_RESPONSES: readonly (readonly [
  string,
  (value: string, translate: Translate) => string,
])[] = [
  ['Location', (value, translate) => translate(value)],
  ['Content-Location', (value, translate) => translate(value)],
  ['Refresh', inRefresh],
  ['Link', inBrackets],
]

/** `5; url=/next`: captures the text before the URL, and the URL. */
const REFRESH = /^([\d.]*\s*[;,]\s*(?:url\s*=\s*)?["']?)([^"']+)/i

function inRefresh(value: string, translate: Translate): string {
  return value.replace(REFRESH, (_, start, url) => start + translate(url))
}

/** `</a>; rel=next`, and `</a> (<urn:lock>)` of WebDAV, where parentheses contain no URL. */
function inBrackets(value: string, translate: Translate): string {
  return value.replace(/\([^)]*\)|"[^"]*"|<([^<>]*)>/g, (text, url?: string) =>
    url === undefined ? text : `<${translate(url)}>`,
  )
}

/** Methods without the WebDAV headers `Destination` and `If`. */
const PLAIN_METHODS: ReadonlySet<string> = new Set(['GET', 'HEAD', 'POST', 'OPTIONS'])

/** The patterns of a route and its upstreams, for both directions. */
interface UpstreamUrls {
  /** At least one upstream uses TLS. */
  readonly isSecure: boolean
  /** Origins that the upstreams may use for themselves. */
  readonly origins: ReadonlySet<string>
  /** Matches the paths at the upstreams. Undefined if a rewrite drops the end of the path. */
  readonly pattern: PathPattern | undefined
  readonly publicPattern: PathPattern
  readonly publicTemplate: string
  /** Parameters of the public path that the upstreams do not receive. */
  readonly hidden: readonly string[]
}

interface UpstreamRoute extends IndexedRoute {
  readonly order: number
  readonly urls: PublicUrls
}

/** The URLs of all routes to upstreams. */
export class UrlTable {
  readonly #table: RouteTable
  readonly #urls = new Map<CompiledRoute, PublicUrls>()
  /** By origin of the upstream. Made on first use, because most fronts never need it. */
  #index: ReadonlyMap<string, RouteIndex<UpstreamRoute>> | undefined

  constructor(table: RouteTable) {
    this.#table = table
    for (const route of table.routes) {
      if (route.kind === 'upstreams') this.#urls.set(route, new PublicUrls(route, this))
    }
  }

  of(route: RouteOf<'upstreams'>): PublicUrls {
    return this.#urls.get(route)!
  }

  /** Throws like `RouteTable.match`. */
  match(target: string, head: RequestHead): ReturnType<RouteTable['match']> {
    return this.#table.matchAs(head, { target })
  }

  /** The route that serves the public URL `target`, unless it is a fixed 404. */
  routeServing(target: string, head: RequestHead): CompiledRoute | undefined {
    const route = this.#routeFor(target, head, 'GET')
    return route?.kind === 'respond' && route.respond.status === 404 ? undefined : route
  }

  /**
   * Returns the first route through which clients reach `target` at one of `origins`, and the URL for them: a path if
   * the host is that of the request. `segments`: see `PublicUrls.targetFor`.
   */
  find(
    origins: Iterable<string>,
    target: string,
    head: RequestHead,
    segments?: number,
  ): { readonly route: CompiledRoute; readonly url: string } | undefined {
    this.#index ??= this.#indexByOrigin()
    const found: (readonly UpstreamRoute[])[] = []
    for (const origin of origins) this.#index.get(origin)?.candidates('', pathOf(target), found)
    // Of the hosts of one list, that of the request comes first.
    const rank = ({ urls: { route }, order }: UpstreamRoute): number =>
      2 * positionOf(route, order) + Number(route.host?.toLowerCase() !== hostOf(head))
    // An earlier route may take the public URL.
    for (const { urls } of found.flat().sort((a, b) => rank(a) - rank(b))) {
      const { route } = urls
      const { host, methods = ['GET'] } = route
      const url = host?.startsWith('*') ? undefined : urls.targetFor(target, {}, segments)
      if (url === undefined) continue
      if (!methods.some((method) => this.#routeFor(url, head, method, host) === route)) continue
      const isOwnHost = host === undefined || host.toLowerCase() === hostOf(head)
      return { route, url: isOwnHost ? url : `${head.scheme}://${host}${portOf(head)}${url}` }
    }
    return undefined
  }

  #routeFor(
    target: string,
    head: RequestHead,
    method: string,
    host?: string,
  ): CompiledRoute | undefined {
    try {
      return this.#table.matchAs(head, { target, method, host })?.route
    } catch {
      return undefined
    }
  }

  #indexByOrigin(): ReadonlyMap<string, RouteIndex<UpstreamRoute>> {
    const all = [...this.#urls.values()].flatMap((urls, order) => {
      const { origins, pattern } = urls.upstream
      if (pattern === undefined) return []
      return Array.from(origins, (origin) => ({ origin, urls, order, pattern, host: undefined }))
    })
    const byOrigin = Map.groupBy(all, ({ origin }) => origin)
    return new Map(Array.from(byOrigin, ([origin, routes]) => [origin, new RouteIndex(routes)]))
  }
}

/** Translates the URLs in the headers of one route. */
export class PublicUrls {
  readonly route: RouteOf<'upstreams'>
  readonly #table: UrlTable
  readonly #hasRewrite: boolean
  /** Names of the headers that the route's `requestHeaders` set. They are not translated. */
  readonly #ownHeaders: ReadonlySet<string>
  #upstream: UpstreamUrls | undefined

  constructor(route: RouteOf<'upstreams'>, table: UrlTable) {
    this.route = route
    this.#table = table
    this.#hasRewrite = route.rewrite !== undefined || route.upstreamHost !== undefined
    const set = Object.keys(route.requestHeaders?.set ?? {})
    this.#ownHeaders = new Set(set.map((name) => name.toLowerCase()))
  }

  get upstream(): UpstreamUrls {
    this.#upstream ??= upstreamUrlsOf(this.route)
    return this.#upstream
  }

  /**
   * The public path and query for `target` at the upstream, if the route leads there. `known`: values of parameters that
   * the upstream may not receive. `segments`: the pattern of the
   * upstream must have more segments than that.
   */
  targetFor(target: string, known: PathParts | undefined, segments = -1): string | undefined {
    const { pattern, publicTemplate, hidden } = this.upstream
    const path = pathOf(target)
    const parts = pattern && pattern.segments.length > segments ? pattern.match(path) : undefined
    if (parts === undefined || hidden.some((name) => known?.[name] === undefined)) return undefined
    return fillTemplate(publicTemplate, { ...known, ...parts }, '') + target.slice(path.length)
  }

  /** Translates the URLs in the headers of a response. */
  edit({ status, fields }: ResponseHead, head: RequestHead): void {
    // Without a rewrite, only redirects and 201 need it: they may name the upstream's own address.
    if (!this.#hasRewrite && status !== 201 && (status < 300 || status > 399)) return
    for (const [name, change] of IN_RESPONSES) {
      const lower = name.toLowerCase()
      const value = lower === 'link' ? fields.list(lower) : fields.get(lower)
      if (value === undefined) continue
      const translated = change(value, (url) => this.#toPublicUrl(url, head))
      if (translated === value) continue
      fields.remove(lower)
      fields.add(name, translated)
    }
  }

  /**
   * Translates the URLs in a WebDAV request. Throws `ARIES_E_DESTINATION` when it would move or copy a resource to
   * another server or behind another login.
   */
  editRequest(head: RequestHead): void {
    if (PLAIN_METHODS.has(head.method)) return
    const destination = head.header('destination')
    if (destination !== undefined) {
      const inner = this.#toUpstreamUrl(destination, head, true)
      if (!this.#ownHeaders.has('destination')) head.setHeader('Destination', inner)
    }
    const condition = head.header('if')
    if (condition?.includes('<') === true && !this.#ownHeaders.has('if')) {
      const inner = inBrackets(condition, (url) => this.#toUpstreamUrl(url, head, false))
      head.setHeader('If', inner)
    }
  }

  #toPublicUrl(url: string, head: RequestHead): string {
    const start = /^(?:https?:)?\/\/[^/?#]*|^(?=\/)/i.exec(url)?.[0]
    // Relative URLs stay valid, because both paths have the same ending.
    if (start === undefined) return url
    const target = url.slice(start.length).replace(/^(?!\/)|^[/\\]{2,}/, '/')
    const site = siteOf(head)
    const origin = originOf(url, site)
    if (origin === originOf(site)) return this.#translateOnSite(url, start, target, head)
    if (origin === undefined) return url
    const { isSecure, origins } = this.upstream
    const isPlain = !isSecure && head.scheme === 'https'
    if (isPlain && origin === originOf(site.replace('https', 'http'))) {
      // The upstream does not know that its clients use TLS.
      const publicUrl = this.#translateOnSite(url, site, target, head)
      const secureUrl = publicUrl === url ? site + target : publicUrl
      // A redirect to the requested URL would loop.
      return secureUrl === site + head.target ? url : secureUrl
    }
    const isOwn = origins.has(origin)
    const publicUrl =
      (isOwn ? this.#toPublicTarget(target, head) : undefined) ??
      this.#table.find([origin], target, head)?.url ??
      (isOwn && this.#table.routeServing(target, head) !== undefined ? target : undefined)
    if (publicUrl === undefined) return url
    const sendsToHttps = isOwn && origin.startsWith('https:') && !isSecure && head.scheme === 'http'
    return sendsToHttps && publicUrl.startsWith('/')
      ? `https://${hostOf(head)}${publicUrl}`
      : publicUrl
  }

  /** Translates a URL that has the host of the client. `start`: what comes before its path. */
  #translateOnSite(url: string, start: string, target: string, head: RequestHead): string {
    const serving = this.#table.routeServing(target, head)
    // Many upstreams use public paths themselves, or link to other parts of the site. So `target` counts as a path of
    // the upstream only if the upstream's pattern has more segments than the public route that also matches.
    if (serving !== undefined && this.#sharesServer(serving)) return url
    const segments = serving && new PathPattern(plainPath(serving)).segments.length
    const publicUrl =
      this.#toPublicTarget(target, head, segments) ??
      this.#table.find(this.upstream.origins, target, head, segments)?.url
    if (publicUrl === undefined) return url
    return publicUrl.startsWith('/') ? start + publicUrl : publicUrl
  }

  /** `targetFor` with the parameters of the request, if a route serves the result. */
  #toPublicTarget(target: string, head: RequestHead, segments?: number): string | undefined {
    const { publicPattern } = this.upstream
    const path = head.spelling?.path ?? head.path
    // The route also serves `/app` for `/app/*`.
    const known = publicPattern.match(path) ?? publicPattern.match(`${path}/`)
    const publicTarget = this.targetFor(target, known, segments)
    const isServed = publicTarget !== undefined && this.#table.routeServing(publicTarget, head)
    return isServed ? publicTarget : undefined
  }

  /** Translates a client's URL to that of the upstream. `mustShare`: the same server has to serve it. */
  #toUpstreamUrl(url: string, head: RequestHead, mustShare: boolean): string {
    const site = siteOf(head)
    const isOwnHost =
      /^(?:https?:\/)?\//i.test(url) && URL.parse(url, site)?.host === URL.parse(site)?.host
    // A `Destination` on another host is checked, too: some servers only read the path.
    if (!isOwnHost && !mustShare) return url
    const target = url.replace(/^[a-z][a-z\d+.-]*:(?:\/\/[^/?#]*)?/i, '').replace(/^(?!\/)/, '/')
    const match = this.#table.match(target, head)
    const { origins, isSecure } = this.upstream
    // A path without a route may already be one of the upstream.
    const route = match?.route ?? this.#table.find(origins, target, head)?.route
    if (route === undefined) return url
    if (!this.#isEquivalent(route)) {
      if (!mustShare) return url
      const why = `${route.path} leads to another server, or requires other authentication`
      throw new AriesError(
        'ARIES_E_DESTINATION',
        `the Destination of the WebDAV request cannot be reached: ${why}`,
      )
    }
    if (!isOwnHost || match === undefined) return url
    const { rewrite, upstreamHost } = route as RouteOf<'upstreams'>
    const path = rewrite === undefined ? target : fillTemplate(rewrite, match.taken, target)
    const fault = pathFault(path)
    if (fault !== undefined) throw fault
    // The address is only known when a server is chosen.
    if (upstreamHost === 'upstream') return path
    const host = upstreamHost ?? head.header('host') ?? ''
    return `${isSecure ? 'https' : 'http'}://${host}${path}`
  }

  /** Whether a route shares a server with this one and lets the same clients in. */
  #isEquivalent(route: CompiledRoute): boolean {
    const own = this.route
    if (route === own) return true
    const rules = accessRulesOf(route)
    const isOpenToSame = rules === undefined || isDeepStrictEqual(rules, accessRulesOf(own))
    return this.#sharesServer(route) && isOpenToSame
  }

  #sharesServer(route: CompiledRoute): boolean {
    if (route.kind !== 'upstreams') return false
    const urls = new Set(serversOf(this.route).map(({ url }) => url))
    return serversOf(route).some(({ url }) => urls.has(url))
  }
}

function serversOf({ items }: RouteOf<'upstreams'>) {
  return items.flatMap((item) => item.upstreams)
}

/** A regular expression cannot be run backwards. It counts as any path, which its `rewrite` loses. */
function plainPath({ path }: CompiledRoute): string {
  return isRegexPath(path) ? '/*' : path
}

function upstreamUrlsOf(route: RouteOf<'upstreams'>): UpstreamUrls {
  const { rewrite, upstreamHost } = route
  // In the list `[/app, /app/*]`, the `*` of a rewrite also belongs to `/app`.
  const path = rewrite?.endsWith('*')
    ? plainPath(route).replace(/(?<!\*)\/?$/, '/*')
    : plainPath(route)
  const servers = serversOf(route)
  const isSecure = servers.some(({ scheme }) => scheme === 'https' || scheme === 'h2')
  const scheme = isSecure ? 'https' : 'http'
  const urls = servers.map(({ host, port }) => `${scheme}://${formatAddress(host, port)}`)
  if (upstreamHost !== undefined && upstreamHost !== 'upstream') {
    urls.push(`http://${upstreamHost}`, `https://${upstreamHost}`)
  }
  const losesPath = path.endsWith('*') && rewrite?.endsWith('*') === false
  const received = namesIn(rewrite ?? path)
  return {
    isSecure,
    origins: new Set(urls.flatMap((url) => originOf(url) ?? [])),
    pattern: losesPath ? undefined : new PathPattern(rewrite ?? path),
    publicPattern: new PathPattern(path),
    publicTemplate: encodePath(path),
    hidden: [...namesIn(path)].filter((name) => !received.has(name)).map((name) => name.slice(1)),
  }
}

function originOf(url: string, base?: string): string | undefined {
  return URL.parse(url, base)?.origin
}

/** The origin of the site that the client uses. */
function siteOf(head: RequestHead): string {
  return `${head.scheme}://${head.header('host') ?? ''}`
}

function portOf(head: RequestHead): string {
  return /:\d+$/.exec(head.header('host') ?? '')?.[0] ?? ''
}
