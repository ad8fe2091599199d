/** The servers behind the upstreams of a configuration. A host name may resolve to several servers. */
import { isIP, type LookupFunction } from 'node:net'
import { formatAddress, parseUpstream, type UpstreamUrl } from '../../base/address.ts'
import { AriesError } from '../../base/errors.ts'
import { healthKind } from '../../config/health-kind.ts'
import { type UpstreamEntry, type UpstreamsRoute, urlsOf } from '../../config/routes.ts'
import type { ListenerHealth } from '../../config/schema/health.ts'
import { upstreamWords } from '../../config/text/address-words.ts'
import type { ProxyVersion } from '../../net/proxy-protocol.ts'
import type { ServiceRank, ServiceServer } from './services.ts'

/** A server that Aries did not start. */
export interface UpstreamAddress extends UpstreamUrl {
  /** As written in the configuration. Logs and metrics use it as the name. */
  readonly url: string
  /** Addresses of one server behind the host name, see `Names`; undefined: `host` is an address. */
  readonly ips?: readonly string[]
  /** Priority and weight from its SRV record; undefined without one. */
  readonly rank?: ServiceRank
  /**
   * Limits per shard. Undefined: `balance.inFlightMax` for `inFlightMax`, no limit for `tunnelsMax`, the
   * limit of the engine for `connectionsMax`.
   */
  readonly inFlightMax?: number | undefined
  readonly tunnelsMax?: number | undefined
  readonly connectionsMax?: number | undefined
  /** Most requests at each server from all shards; undefined: no limit. */
  readonly capacity?: number | undefined
  /** Version of the PROXY header that connections begin with; undefined: none. */
  readonly sendProxy?: ProxyVersion | undefined
  /** Settings of its route or listener that override the general ones. */
  readonly health?: (UpstreamsRoute['health'] & Omit<ListenerHealth, 'kind'>) | undefined
  readonly outliers?: UpstreamsRoute['outliers']
}

/** An entry of a route's upstreams. */
export interface UpstreamItem {
  readonly upstreams: readonly UpstreamAddress[]
  readonly weight: number | undefined
  readonly priority: number
  readonly drain: boolean
}

/** Throws `ARIES_E_CONFIG` unless `url` is a valid upstream for that scheme. */
export function upstreamAddress(url: string, scheme: 'http' | 'tcp'): UpstreamAddress {
  const address = parseUpstream(url, scheme)
  if (!address) {
    throw new AriesError('ARIES_E_CONFIG', `upstream "${url}" ${upstreamWords(url, scheme)}`)
  }
  return { url, ...address }
}

export function compileItems({ upstreams, health, outliers }: UpstreamsRoute): UpstreamItem[] {
  return upstreams.map((entry) => {
    const own: Partial<Exclude<UpstreamEntry, string>> = typeof entry === 'string' ? {} : entry
    const { weight, priority = 0, drain = false, inFlightMax, tunnelsMax, connectionsMax } = own
    const limits = { inFlightMax, tunnelsMax, connectionsMax, sendProxy: own.sendProxyProtocol }
    const servers = urlsOf(entry).map((url) => {
      return {
        ...upstreamAddress(url, 'http'),
        ...limits,
        capacity: own.capacity,
        health,
        outliers,
      }
    })
    return { upstreams: servers, weight, priority, drain }
  })
}

/**
 * The servers that each host name resolves to, with the addresses of each server. A server has two
 * addresses when it has both IPv4 and IPv6; the first one that accepts a connection is used. The
 * names of SRV records have servers with ports. A name that does not resolve has no servers, and one
 * that is still looked up for the first time is absent.
 */
export type Names = ReadonlyMap<string, Servers>

export type Servers = readonly (readonly string[] | ServiceServer)[]

/** Most additional servers of all names, besides the first of each. Further ones are ignored. */
const MORE_SERVERS_MAX = 1_024

/** The DNS name of an upstream. Undefined if it has an address. */
export function nameOf({ host, socketPath, service }: UpstreamAddress): string | undefined {
  return service ?? (socketPath === undefined && isIP(host) === 0 ? host : undefined)
}

/** Returns each server once. */
export function serversOf(
  addresses: readonly UpstreamAddress[],
  names: Names,
): Map<string, UpstreamAddress> {
  const servers = new Map<string, UpstreamAddress>()
  let room = MORE_SERVERS_MAX
  for (const address of addresses) {
    const name = nameOf(address)
    if (name === undefined) {
      servers.set(serverId(address), address)
      continue
    }
    const taken = (names.get(name) ?? []).slice(0, 1 + room)
    room -= Math.max(0, taken.length - 1)
    for (const one of taken) {
      const server = { ...address, ...('ips' in one ? one : { ips: one }) }
      servers.set(serverId(server), server)
    }
  }
  return servers
}

/** Identifies a server between threads: its URL, followed by its address if the name is resolved. */
export function serverId(address: UpstreamAddress): string {
  const key = placeOf(address)
  return key === undefined ? address.url : `${address.url} ${key}`
}

/** The address of a server behind a name, with its port if that is from an SRV record. */
export function placeOf({ ips, port, rank }: UpstreamAddress): string | undefined {
  const ip = ips?.[0]
  return ip === undefined || rank === undefined ? ip : formatAddress(ip, port)
}

/** Whether the check of a listener's server asks for more than a connection, such as whether it is the primary. */
export function isAsked({ scheme, health = {} }: UpstreamAddress): boolean {
  return scheme === 'tcp' && (health.expectText !== undefined || healthKind(health) === 'http')
}

/** A `lookup` function for `connect` that returns these addresses. */
export function lookupOf(ips: readonly string[] | undefined): LookupFunction | undefined {
  if (ips === undefined) return undefined
  const found = ips.map((address) => ({ address, family: isIP(address) }))
  return (_name, { all }, done) => {
    if (all === true) done(null, found)
    else done(null, found[0]!.address, found[0]!.family)
  }
}
