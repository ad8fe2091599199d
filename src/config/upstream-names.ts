/**
 * Gives each upstream one name. `http://a:80/` and `http://A` are the same server. Health checks,
 * drains, counters and session affinity all use the name from the configuration.
 */
import { posix } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { formatAddress, parseUpstream, plainHost } from '../base/address.ts'
import { mapOptions, optionServers } from '../route/options/list.ts'
import { backendsOf, entriesOf, serverName } from './backends.ts'
import { nameOfRoute, urlsOf, type WeighedEntry } from './routes.ts'
import type { Backend, Config, Listener, Route } from './schema.ts'

/** Returns the same text for all spellings of an upstream. */
export function normalUpstream(url: string): string {
  const upstream = parseUpstream(url, 'http') ?? parseUpstream(url, 'tcp')
  if (upstream === undefined) return url
  const { scheme, host, port, socketPath, service } = upstream
  if (socketPath !== undefined) return `unix:${posix.normalize(socketPath)}`
  if (service !== undefined) return `${scheme}://${service}`
  return `${scheme}://${formatAddress(plainHost(host), port)}`
}

/** The entry of `names` that denotes the upstream `url`, or else those that its backends have for it: `url#primary`. */
export function upstreamsNamed(url: string, names: readonly string[]): string[] {
  const normal = normalUpstream(url)
  const exact = names.filter((name) => normalUpstream(name) === normal)
  return exact.length > 0
    ? exact
    : names.filter((name) => normalUpstream(name.split('#')[0]!) === normal)
}

type Served = Pick<Config, 'routes' | 'listeners'>

/** Uses the shortest spelling of each upstream, so that the order of entries does not matter. */
export function withUpstreamNames({ routes, listeners }: Served): Served {
  const names = new Map<string, string>()
  for (const url of [...routes, ...listeners].flatMap(upstreamUrls)) {
    const normal = normalUpstream(url)
    const other = names.get(normal)
    if (other === undefined || isBetter(url, other)) names.set(normal, url)
  }
  const name = (url: string): string => names.get(normalUpstream(url)) ?? url
  const renamed = <E extends WeighedEntry>(entries: readonly E[]): E[] =>
    entries.map((entry) => {
      if (typeof entry === 'string') return name(entry) as E
      const { url } = entry
      return Object.assign({}, entry, { url: typeof url === 'string' ? name(url) : url.map(name) })
    })
  const spelled = {
    routes: routes.map((route) => mapOptions(route, 'mapServers', name)),
    listeners,
  }
  return withServerNames(
    mapBackends(spelled, ({ upstreams }) => ({ upstreams: renamed(upstreams) })),
  )
}

/**
 * A server that backends check differently, as the primary and as a replica, has one health for each of them. So it
 * is one upstream for each, with the backend or listener in its name. Unnamed backends of routes have to agree.
 */
function withServerNames(served: Served): Served {
  const usesOf = (backend: Backend) =>
    entriesOf(backend).flatMap(({ urls, health, outliers, tls, sendProxyProtocol }) =>
      urls.map((url) => ({ url, health, all: [health, outliers, tls, sendProxyProtocol] })),
    )
  const uses = Map.groupBy(
    [...served.routes, ...served.listeners].flatMap(backendsOf).flatMap(usesOf),
    ({ url }) => url,
  )
  const differing = (what: 'health' | 'all'): Set<string> =>
    new Set(
      [...uses.keys()].filter((url) =>
        uses.get(url)!.some((use, _, [first]) => !isDeepStrictEqual(use[what], first![what])),
      ),
    )
  const [inHealth, inAny] = [differing('health'), differing('all')]
  return mapBackends(served, (backend, address) => {
    const suffix = backend.backend ?? address
    if (suffix === undefined) return {}
    const own = usesOf(backend).filter(({ url, health }) =>
      backend.backend === undefined ? health !== undefined && inHealth.has(url) : inAny.has(url),
    )
    return { serverNames: Object.fromEntries(own.map(({ url }) => [url, `${url}#${suffix}`])) }
  })
}

export function serverCount({ routes, listeners }: Served): number {
  const namesIn = (backend: Backend): string[] =>
    backend.upstreams.flatMap(urlsOf).map((url) => serverName(backend, url))
  return new Set([...routes, ...listeners].flatMap(backendsOf).flatMap(namesIn)).size
}

/** An edit of one backend can rename the servers of another, whose `sticky` must go on hashing the names of `before`. */
export function withStickyNames(served: Served, before: Served): Served {
  const keysOf = (backend: Backend, address: string | undefined, url: string): string[] => {
    const owner = address ?? nameOfRoute(backend as Route)
    return [`backend ${backend.backend ?? owner}`, owner].map(
      (key) => `${key} ${normalUpstream(url)}`,
    )
  }
  const names = new Map<string, string>()
  mapBackends(before, (backend, address) => {
    for (const url of backend.sticky ? backend.upstreams.flatMap(urlsOf) : []) {
      const name = backend.stickyNames?.[url] ?? serverName(backend, url)
      for (const key of keysOf(backend, address, url)) names.set(key, name)
    }
    return {}
  })
  return mapBackends(served, (backend, address) => {
    if (backend.sticky === undefined) return {}
    const kept = backend.upstreams.flatMap(urlsOf).flatMap((url) => {
      const [name] = keysOf(backend, address, url).flatMap((key) => names.get(key) ?? [])
      return name === undefined || name === serverName(backend, url) ? [] : [[url, name] as const]
    })
    return { stickyNames: Object.fromEntries(kept) }
  })
}

/** Changes keys of each backend. `address`: that of its listener. */
function mapBackends(
  { routes, listeners }: Served,
  change: (backend: Backend, address?: string) => Partial<Backend>,
): Served {
  return {
    routes: routes.map((route) => ('upstreams' in route ? { ...route, ...change(route) } : route)),
    listeners: listeners.map((listener) => {
      if (!('upstreams' in listener)) return listener
      const changed = <B extends Backend>(one: B): B => ({ ...one, ...change(one, listener.tcp) })
      return changed('sni' in listener ? { ...listener, sni: listener.sni.map(changed) } : listener)
    }),
  }
}

/** All servers that a route or listener names. */
export function upstreamUrls(owner: Route | Listener): string[] {
  return [
    ...backendsOf(owner).flatMap(({ upstreams }) => upstreams.flatMap(urlsOf)),
    ...('path' in owner ? optionServers(owner) : []),
  ]
}

/** Prefers the shorter URL, and lowercase over uppercase letters. */
function isBetter(url: string, other: string): boolean {
  return url.length === other.length ? url > other : url.length < other.length
}
