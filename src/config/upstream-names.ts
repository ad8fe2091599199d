/**
 * Gives each upstream one name. `http://a:80/` and `http://A` are the same server. Health checks,
 * drains, counters and session affinity all use the name from the configuration.
 */
import { posix } from 'node:path'
import { formatAddress, parseUpstream, plainHost } from '../base/address.ts'
import { mapOptions, optionServers } from '../route/options/list.ts'
import { urlsOf, type WeighedEntry } from './routes.ts'
import type { Config, Listener, Route } from './schema.ts'

/** Returns the same text for all spellings of an upstream. */
export function normalUpstream(url: string): string {
  const upstream = parseUpstream(url, 'http') ?? parseUpstream(url, 'tcp')
  if (upstream === undefined) return url
  const { scheme, host, port, socketPath, service } = upstream
  if (socketPath !== undefined) return `unix:${posix.normalize(socketPath)}`
  if (service !== undefined) return `${scheme}://${service}`
  return `${scheme}://${formatAddress(plainHost(host), port)}`
}

/** Returns the entry of `names` that denotes the upstream `url`, or `url` if there is none. */
export function upstreamNamed(url: string, names: Iterable<string>): string {
  const normal = normalUpstream(url)
  for (const name of names) if (name === url || normalUpstream(name) === normal) return name
  return url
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
  return {
    routes: routes.map((route) => {
      const named = mapOptions(route, 'mapServers', name)
      return 'upstreams' in named ? { ...named, upstreams: renamed(named.upstreams) } : named
    }),
    listeners: listeners.map((listener) => {
      if (!('upstreams' in listener)) return listener
      const upstreams = renamed(listener.upstreams)
      if (!('sni' in listener)) return { ...listener, upstreams }
      const sni = listener.sni.map((rule) => ({ ...rule, upstreams: renamed(rule.upstreams) }))
      return { ...listener, upstreams, sni }
    }),
  }
}

/** All servers that a route or listener names. */
export function upstreamUrls(owner: Route | Listener): string[] {
  return [
    ...('upstreams' in owner ? owner.upstreams.flatMap(urlsOf) : []),
    ...('path' in owner ? optionServers(owner) : []),
    ...('sni' in owner ? owner.sni : []).flatMap(({ upstreams }) => upstreams.flatMap(urlsOf)),
  ]
}

/** Prefers the shorter URL, and lowercase over uppercase letters. */
function isBetter(url: string, other: string): boolean {
  return url.length === other.length ? url > other : url.length < other.length
}
