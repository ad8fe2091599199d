/** Validation of a map, by itself and against the active map. */

import type { z } from 'zod'
import { isLoopback, isWildcard, plainHost } from '../base/address.ts'
import type { ConfigDocument } from './document.ts'
import { addressListens, type Listen, memberListens } from './listens.ts'
import { frontEntrySchema, nodeEntrySchema, virtualAddressSchema } from './schema/map.ts'
import type { ClusterMap, ConfigFile, FrontEntry, GossipPreset } from './schema.ts'
import { adminBindOf, bindOf } from './text/places.ts'
import type { KeyPath } from './text/problems.ts'

type Entry = FrontEntry & { readonly path: KeyPath }

interface CheckedMap {
  readonly listens: readonly Listen[]
  /** The hosts of the nodes if they are on several machines, otherwise empty. */
  readonly machines: readonly string[]
  /** A host that other machines can reach, if there is one. */
  readonly exposed: string | undefined
}

/** Checks the valid entries: ids and ports must be unique, and all members must reach each other. */
export function checkMap(document: ConfigDocument): CheckedMap {
  const nodes = membersIn(document, 'nodes', nodeEntrySchema)
  const fronts = membersIn(document, 'fronts', frontEntrySchema)
  const entries = [...nodes, ...fronts]
  const hosts = new Set(nodes.map(({ host }) => (isLoopback(host) ? 'loopback' : plainHost(host))))
  checkIds(entries, document)
  checkHosts(entries, document)
  const hasAddresses = checkVirtualAddresses(document, entries, fronts)
  return {
    listens: [
      ...entries.flatMap((entry) => memberListens(entry, document.file, entry.path)),
      ...fronts.flatMap((each) =>
        hasAddresses ? addressListens(each, document.file, each.path) : [],
      ),
    ],
    machines: hosts.size > 1 ? [...hosts] : [],
    exposed: entries
      .flatMap((entry) => [entry.host, bindOf(entry), adminBindOf(entry)])
      .find((host) => !isLoopback(host)),
  }
}

function membersIn<E extends FrontEntry>(
  document: ConfigDocument,
  key: string,
  schema: z.ZodType<E>,
): (E & { readonly path: KeyPath })[] {
  return document.list(key).flatMap(([path, value]) => {
    const entry = schema.safeParse(value).data
    return entry === undefined ? [] : [{ ...entry, path }]
  })
}

function checkIds(entries: readonly Entry[], document: ConfigDocument): void {
  const seen = new Map<string, KeyPath>()
  for (const { id, path } of entries) {
    if (seen.has(id)) {
      document.add(
        [...path, 'id'],
        `another member already has the id ${id}; give each member its own id`,
      )
    }
    seen.set(id, path)
  }
}

/** Returns whether the map has any. */
function checkVirtualAddresses(
  document: ConfigDocument,
  members: readonly Entry[],
  fronts: readonly Entry[],
): boolean {
  const list = document.list('virtualAddresses')
  const seen = new Set<string>()
  for (const [path, value] of list) {
    const given = virtualAddressSchema.safeParse(value).data
    if (given === undefined) continue
    const entry = typeof given === 'string' ? { address: given } : given
    const address = plainHost(entry.address)
    const owner = members.find(({ host }) => plainHost(host) === address)
    if (owner)
      document.add(
        path,
        `${address} is the address of ${owner.id}; choose a virtual IP that no machine has`,
      )
    else if (seen.has(address)) document.add(path, `${address} is in the list twice`)
    else if (isLoopback(address) || isWildcard(address) || NOT_FOR_CLIENTS.test(address)) {
      document.add(
        path,
        `${address} is no address at which clients can reach a machine; choose a free unicast address of your network`,
      )
    }
    if ('command' in entry && 'interface' in entry) {
      document.add(
        [...path, 'interface'],
        'has no effect with `command`, which moves the address by itself; remove one of the two keys',
      )
    } else if ('timeoutMs' in entry && !('command' in entry)) {
      document.add(
        [...path, 'timeoutMs'],
        'is the time limit of `command`, which is not set; set `command`, or remove this key',
      )
    }
    seen.add(address)
  }
  if (list.length === 0) return false
  if (document.list('fronts').length === 0) {
    document.add(
      ['virtualAddresses'],
      'needs fronts in the cluster file, because fronts that join by themselves hold no virtual IPs',
    )
  }
  for (const { host, path } of fronts) {
    const first = fronts.find((each) => plainHost(each.host) === plainHost(host))!
    if (first.path === path) continue
    const words = `with virtualAddresses each front needs a machine of its own, but ${first.id} has this host, too`
    document.add([...path, 'host'], words)
  }
  return true
}

/** Multicast, broadcast, and the link-local addresses of IPv6. */
const NOT_FOR_CLIENTS = /^(?:2(?:2[4-9]|[3-5]\d)\.|ff[\da-f]{2}:|fe[89ab][\da-f]:)/

function checkHosts(entries: readonly Entry[], document: ConfigDocument): void {
  const remote = entries.find(({ host }) => !isLoopback(host) && !isWildcard(host))
  for (const { host, path } of entries) {
    if (isWildcard(host)) {
      const words = `other members cannot reach ${host}; write the address of the machine`
      document.add([...path, 'host'], words)
    } else if (remote !== undefined && isLoopback(host)) {
      const words = `${host} cannot be reached from the machine of ${remote.id} (${remote.host}); write an address that all members can reach`
      document.add([...path, 'host'], words)
    }
  }
}

/**
 * A member keeps the preset of its start. So a single machine that others can reach has `lan`, too: its cluster can
 * grow, and members can join it, while it runs.
 */
export function presetOf({ preset }: ConfigFile['gossip'], map: ClusterMap): GossipPreset {
  if (preset !== 'auto') return preset
  const hosts = new Set([...map.nodes, ...map.fronts].map(({ host }) => plainHost(host)))
  return hosts.size === 1 && hosts.values().every(isLoopback) ? 'local' : 'lan'
}

/**
 * Explains why a running cluster cannot change from `before` to `after`. Returns undefined if it
 * can. Two different maps with the same epoch would leave members with conflicting maps and no way
 * to tell which is newer.
 */
export function mapRefusal(before: ClusterMap, after: ClusterMap): string | undefined {
  if (after.cluster !== before.cluster) {
    return `the name of a running cluster cannot change (it is ${before.cluster})`
  }
  if (after.epoch < before.epoch) {
    return `epoch ${after.epoch} is older than the active epoch ${before.epoch}; raise it to ${before.epoch + 1}`
  }
  if (after.epoch === before.epoch && JSON.stringify(after) !== JSON.stringify(before)) {
    return `the cluster file has changed but its epoch is still ${before.epoch}; raise it to ${before.epoch + 1}`
  }
  return undefined
}
