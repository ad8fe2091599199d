/** Helpers to read routes at runtime. `route-checks.ts` validates them. */
import type { Config, Listener, Route } from './schema.ts'

/** Whether a route or listener needs nodes. If none does, a front works without them. */
export function needsNodes({ routes, listeners }: Pick<Config, 'routes' | 'listeners'>): boolean {
  return [...routes, ...listeners].some(
    (each) => nodeKeyOf(each) !== undefined || 'program' in each,
  )
}

/** Whether a route or listener serves files or upstreams, also while no node is alive. */
export function worksWithoutNodes({
  routes,
  listeners,
}: Pick<Config, 'routes' | 'listeners'>): boolean {
  return [...routes, ...listeners].some(
    (each) => 'files' in each || ('upstreams' in each && !each.program),
  )
}

export type ListenerTls = NonNullable<Extract<Listener, { worker: string }>['tls']> & {
  readonly redirectHttp?: boolean
}

export function tlsOf(listener: Listener): ListenerTls | undefined {
  return 'tls' in listener ? listener.tls : undefined
}

export function addressOf(listener: Listener): string {
  return 'http' in listener ? listener.http : listener.tcp
}

export function usesAcme({ listeners }: Pick<Config, 'listeners'>): boolean {
  return listeners.some((listener) => tlsOf(listener)?.acme !== undefined)
}

/** The key that names the task, worker or command of a route, listener or backend. Undefined if it needs no node. */
export function nodeKeyOf(each: object): 'task' | 'worker' | 'command' | undefined {
  if ('command' in each) return 'command'
  if ('task' in each) return 'task'
  return 'worker' in each ? 'worker' : undefined
}

/** Identifies a route in metrics, also after a reload. Routes that differ in other terms share it. */
export function nameOfRoute({
  name,
  listener,
  host,
  path,
}: Pick<Route, 'name' | 'listener' | 'host' | 'path'>): string {
  return name ?? `${listener === undefined ? '' : `${listOf(listener)[0]} `}${host ?? ''}${path}`
}

/** The position of a route in the file. `order`: that in `Config.routes`. */
export function positionOf({ position }: Pick<Route, 'position'>, order: number): number {
  return position ?? order
}

/** `routes[2] (/api/*)`, for messages. */
export function routeLabel(route: Route, order: number): string {
  return `routes[${positionOf(route, order)}] (${route.path})`
}

/** A route with `file`. */
export function isForOneFile({ rewrite, index }: Extract<Route, { files: string }>): boolean {
  return rewrite === `/${encodeURIComponent(index)}`
}

/** The values of a setting that takes one or a list. */
export function listOf<T>(value: T | readonly T[] | undefined): readonly T[] {
  return value === undefined ? [] : ([value].flat() as T[])
}

export type UpstreamsRoute = Extract<Route, { upstreams: unknown }>

/** An entry of any list of upstreams. */
export type WeighedEntry =
  string | { readonly url: string | readonly string[]; readonly weight?: number | undefined }

export function urlsOf(entry: WeighedEntry): readonly string[] {
  return typeof entry === 'string' ? [entry] : [entry.url].flat()
}
