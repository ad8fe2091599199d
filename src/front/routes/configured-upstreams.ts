/** The upstreams of a whole configuration. */
import { optionServers } from '../../route/options/list.ts'
import type { ListenerAddress } from '../listeners/listen.ts'
import { backendsOfListener } from '../listeners/listen.ts'
import {
  type CompiledBackend,
  nameOf,
  type UpstreamAddress,
  upstreamAddress,
} from '../upstreams/addresses.ts'
import type { RouteTable } from './routes.ts'

/** The backend of each route and TCP listener. */
export function backendsIn(
  table: RouteTable,
  listeners: readonly ListenerAddress[],
): CompiledBackend[] {
  return [
    ...table.routes.filter((route) => route.kind === 'upstreams'),
    ...listeners.flatMap(backendsOfListener),
  ]
}

/** Returns each upstream of the routes and TCP listeners once, with the lowest of its limits. */
export function upstreamsOf(
  table: RouteTable,
  listeners: readonly ListenerAddress[],
): UpstreamAddress[] {
  const all = backendsIn(table, listeners).flatMap(({ items }) =>
    items.flatMap((item) => item.upstreams),
  )
  const byUrl = new Map<string, UpstreamAddress>()
  for (const address of all) {
    const other = byUrl.get(address.url)
    byUrl.set(address.url, other === undefined ? address : withLeast(address, other))
  }
  return [...byUrl.values()]
}

/** Returns the host names of all servers that have to be resolved. */
export function namesOf(
  table: RouteTable,
  listeners: readonly ListenerAddress[],
): ReadonlySet<string> {
  const all = [
    ...upstreamsOf(table, listeners),
    ...table.routes.flatMap(optionServers).map((url) => upstreamAddress(url, 'http')),
  ]
  return new Set(all.flatMap((address) => nameOf(address) ?? []))
}

function withLeast(a: UpstreamAddress, b: UpstreamAddress): UpstreamAddress {
  return {
    ...a,
    capacity: least(a.capacity, b.capacity),
    inFlightMax: least(a.inFlightMax, b.inFlightMax),
    tunnelsMax: least(a.tunnelsMax, b.tunnelsMax),
    connectionsMax: least(a.connectionsMax, b.connectionsMax),
    sendProxy: a.sendProxy ?? b.sendProxy,
    failsOver: a.failsOver || b.failsOver,
    health: a.health ?? b.health,
    outliers: a.outliers ?? b.outliers,
  }
}

function least(a: number | undefined, b: number | undefined): number | undefined {
  return a === undefined ? b : b === undefined ? a : Math.min(a, b)
}
