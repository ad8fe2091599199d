/** The servers behind the upstreams of a configuration. A host name may resolve to several servers. */

import { isIP, type LookupFunction } from 'node:net'
import { formatAddress, parseUpstream, type UpstreamUrl } from '../../base/address.ts'
import { AriesError } from '../../base/errors.ts'
import { entriesOf, serverName } from '../../config/backends.ts'
import { healthKind } from '../../config/health-kind.ts'
import type { Backend } from '../../config/schema.ts'
import { upstreamWords } from '../../config/text/address-words.ts'
import type { ProxyVersion } from '../../net/proxy-protocol.ts'
import { type CopyFacts, type KnownCopies, NO_COPIES } from '../copies/known-copies.ts'
import type { ServiceRank, ServiceServer } from './services.ts'

/** A server that Aries did not start, or a copy of a command. */
export interface UpstreamAddress extends UpstreamUrl {
  /** As written in the configuration. Logs and metrics use it as the name. */
  readonly url: string
  /** Addresses of one server behind the host name, see `Names`; undefined: `host` is an address. */
  readonly ips?: readonly string[]
  /** Its servers are the copies of a command. */
  readonly isCommand?: boolean
  /** Set for one of those servers. */
  readonly copy?: CopyFacts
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
  readonly health?: Backend['health']
  readonly outliers?: Backend['outliers']
  /** A backend closes connections or switches to a standby when its checks find the server down. */
  readonly failsOver?: boolean | undefined
}

/** Added to the priority of entries with `backup`. It is more than any that can be configured. */
export const BACKUP_PRIORITY = 16

export interface CompiledBackend
  extends Pick<
    Backend,
    'backend' | 'sticky' | 'queue' | 'closeWhenDown' | 'activeStandby' | 'panicBelow'
  > {
  /** Its name in `backends`, or else that of its route or listener. */
  readonly backendName: string
  readonly items: readonly UpstreamItem[]
}

/** An entry of a backend's upstreams. */
export interface UpstreamItem {
  readonly upstreams: readonly UpstreamAddress[]
  readonly weight: number | undefined
  readonly priority: number
  readonly drain: boolean
  /** With `sticky`: `UpstreamMember.stickyNames` for each of `upstreams`. */
  readonly stickyNames?: readonly (readonly string[])[] | undefined
}

/** Throws `ARIES_E_CONFIG` unless `url` is a valid upstream for that scheme. */
export function upstreamAddress(url: string, scheme: 'http' | 'tcp'): UpstreamAddress {
  const address = parseUpstream(url, scheme)
  if (!address) {
    throw new AriesError('ARIES_E_CONFIG', `upstream "${url}" ${upstreamWords(url, scheme)}`)
  }
  return { url, ...address }
}

/** `ownerName`: that of the route or listener. */
export function compileBackend(
  settings: Backend,
  scheme: 'http' | 'tcp',
  ownerName: string,
): CompiledBackend {
  const { backend, sticky, queue, closeWhenDown, activeStandby, panicBelow, program } = settings
  const ofCommand = program && {
    scheme: scheme === 'tcp' ? scheme : program.protocol,
    host: 'localhost',
    port: 0,
    isCommand: true,
  }
  const items = entriesOf(settings).map((entry): UpstreamItem => {
    const { weight, priority = 0, drain = false } = entry
    const upstreams = entry.urls.map((url) => ({
      ...(ofCommand ?? upstreamAddress(url, scheme)),
      url: serverName(settings, url),
      capacity: entry.capacity,
      inFlightMax: entry.inFlightMax,
      tunnelsMax: entry.tunnelsMax,
      connectionsMax: entry.connectionsMax,
      health: entry.health,
      outliers: entry.outliers,
      sendProxy: entry.sendProxyProtocol,
      failsOver: closeWhenDown || activeStandby,
    }))
    const stickyNames =
      sticky &&
      entry.urls.map((url) => [
        settings.stickyNames?.[url] ?? serverName(settings, url),
        url,
        ...(backend === undefined ? [] : [`${url}#${backend}`]),
      ])
    return {
      upstreams,
      stickyNames,
      weight,
      priority: priority + (entry.backup ? BACKUP_PRIORITY : 0),
      drain,
    }
  })
  return {
    backendName: backend ?? ownerName,
    items,
    backend,
    sticky,
    queue,
    closeWhenDown,
    activeStandby,
    panicBelow,
  }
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
export function nameOf({
  host,
  socketPath,
  service,
  isCommand,
}: UpstreamAddress): string | undefined {
  if (isCommand) return undefined
  return service ?? (socketPath === undefined && isIP(host) === 0 ? host : undefined)
}

/** Returns each server once. */
export function serversOf(
  addresses: readonly UpstreamAddress[],
  names: Names,
  copies: KnownCopies = NO_COPIES,
): Map<string, UpstreamAddress> {
  const servers = new Map<string, UpstreamAddress>()
  let room = MORE_SERVERS_MAX
  for (const address of addresses) {
    if (address.isCommand) {
      for (const one of copies.servers.get(address.url) ?? []) {
        const scheme = address.scheme === 'tcp' ? address.scheme : one.copy.protocol
        const server = { ...address, ...one, scheme }
        servers.set(serverId(server), server)
      }
      continue
    }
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
export function placeOf({ ips, port, rank, copy }: UpstreamAddress): string | undefined {
  if (copy) return `${copy.node}:${port}`
  const ip = ips?.[0]
  return ip === undefined || rank === undefined ? ip : formatAddress(ip, port)
}

/** Whether the check of a listener's server asks for more than a connection, such as whether it is the primary. */
export function isAsked({ scheme, health = {} }: UpstreamAddress): boolean {
  return (
    scheme === 'tcp' &&
    (health.expectText !== undefined || ['http', 'grpc'].includes(healthKind(health)))
  )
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
