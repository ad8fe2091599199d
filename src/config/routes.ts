/** Helpers to read routes at runtime. `route-checks.ts` validates them. */
import type { Config, Route } from './schema.ts'

/** Whether a route or listener needs nodes. If none does, a front works without them. */
export function needsNodes({ routes, listeners }: Pick<Config, 'routes' | 'listeners'>): boolean {
  return [...routes, ...listeners].some((each) => nodeKeyOf(each) !== undefined)
}

/** Whether a route or listener serves files or upstreams, also while no node is alive. */
export function worksWithoutNodes({
  routes,
  listeners,
}: Pick<Config, 'routes' | 'listeners'>): boolean {
  return [...routes, ...listeners].some((each) => 'files' in each || 'upstreams' in each)
}

export function usesAcme({ listeners }: Pick<Config, 'listeners'>): boolean {
  return listeners.some((listener) => 'http' in listener && listener.tls?.acme !== undefined)
}

/** The key that names the task or worker of a route or listener. Undefined if it needs no node. */
export function nodeKeyOf(each: object): 'task' | 'worker' | undefined {
  if ('task' in each) return 'task'
  return 'worker' in each ? 'worker' : undefined
}

/** Identifies a route in metrics, also after a reload. Routes that differ in other terms share it. */
export function nameOfRoute({ host, path }: Pick<Route, 'host' | 'path'>): string {
  return `${host ?? ''}${path}`
}

export type UpstreamsRoute = Extract<Route, { upstreams: unknown }>

export type UpstreamEntry = UpstreamsRoute['upstreams'][number]

export function upstreamTlsOf(routes: readonly Route[]) {
  const found = new Map<string, NonNullable<Exclude<UpstreamEntry, string>['tls']>>()
  for (const route of routes) {
    if (!('upstreams' in route)) continue
    for (const entry of route.upstreams) {
      if (typeof entry === 'string' || !entry.tls) continue
      for (const url of urlsOf(entry)) found.set(url, entry.tls)
    }
  }
  return found
}

/** An entry of any list of upstreams. */
export type WeighedEntry =
  | string
  | { readonly url: string | readonly string[]; readonly weight?: number | undefined }

export function urlsOf(entry: WeighedEntry): readonly string[] {
  return typeof entry === 'string' ? [entry] : [entry.url].flat()
}
