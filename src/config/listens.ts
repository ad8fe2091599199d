/** All addresses that Aries listens on, to detect duplicates and ports in use. */

import { isIP } from 'node:net'
import {
  type Address,
  isLoopback,
  isWildcard,
  parseAddress,
  parseUpstream,
  plainHost,
} from '../base/address.ts'
import { backendsOf, entriesOf } from './backends.ts'
import type { ConfigDocument } from './document.ts'
import type { Config, FrontEntry, Listener, NodeEntry } from './schema.ts'
import { adminBindOf, bindOf } from './text/places.ts'
import type { KeyPath } from './text/problems.ts'
import { addressPortOf } from './virtual-addresses.ts'

export interface Listen extends Address {
  readonly transport: 'tcp' | 'udp'
  /** What listens at the address, for messages: `admin API of n1`. */
  readonly purpose: string
  /** The host of the member that listens at the address. Absent: every front listens there. */
  readonly member?: string
  /** The file that sets the address, and the path in it. */
  readonly file: string
  readonly path: KeyPath
}

export function memberListens(
  member: FrontEntry | NodeEntry,
  file: string,
  path: KeyPath,
): Listen[] {
  const { id, host, gossip, admin } = member
  const own = { host: bindOf(member), member: host, file }
  const ofGossip = { ...own, port: gossip, purpose: `gossip of ${id}`, path: [...path, 'gossip'] }
  const listens: Listen[] = [
    { ...ofGossip, transport: 'udp' },
    { ...ofGossip, transport: 'tcp' },
  ]
  const addTcp = (key: string, port: number, what: string, at = own.host): void => {
    const purpose = `${what} of ${id}`
    listens.push({ ...own, host: at, transport: 'tcp', port, purpose, path: [...path, key] })
  }
  if ('data' in member) addTcp('data', member.data, 'data port')
  addTcp('admin', admin, 'admin API', adminBindOf(member))
  return listens
}

/** Of a front whose map has virtual addresses. */
export function addressListens(front: FrontEntry, file: string, path: KeyPath): Listen[] {
  const listen = {
    host: bindOf(front),
    member: front.host,
    port: addressPortOf(front),
    purpose: `addressPort of ${front.id}`,
    file,
    path: [...path, 'addressPort'],
  }
  return [
    { ...listen, transport: 'udp' },
    { ...listen, transport: 'tcp' },
  ]
}

export function listenerListens(listener: Listener, file: string, path: KeyPath): Listen[] {
  const scheme = 'http' in listener ? 'http' : 'tcp'
  const address = parseAddress('http' in listener ? listener.http : listener.tcp)
  if (address === undefined) return []
  const purpose = `${scheme} listener`
  return [{ ...address, transport: 'tcp', purpose, file, path: [...path, scheme] }]
}

/** The addresses of all members and all listeners. */
export function listensOf(config: Config): Listen[] {
  const { map, mapFile, file } = config
  return [
    ...config.listeners.flatMap((each, i) => listenerListens(each, file, ['listeners', i])),
    ...map.fronts.flatMap((each, i) => memberListens(each, mapFile, ['fronts', i])),
    ...map.nodes.flatMap((each, i) => memberListens(each, mapFile, ['nodes', i])),
  ]
}

/** Adds a problem for each address that is used twice. */
export function checkDoubles(
  listens: readonly Listen[],
  documents: readonly ConfigDocument[],
): void {
  for (const [index, listen] of listens.entries()) {
    const first = listens.slice(0, index).find((other) => collides(other, listen))
    if (first === undefined) continue
    const port = `${listen.transport.toUpperCase()} port ${listen.port}`
    const document = documents.find(({ file }) => file === listen.file)
    document?.add(
      listen.path,
      `${port} is already used by the ${first.purpose}; choose another port`,
    )
  }
}

/** A TCP listener adds no header, so an admin port would take all its clients for the user of the front. */
export function checkAdminTunnels(
  document: ConfigDocument,
  listeners: readonly Listener[],
  ofMembers: readonly Listen[],
): void {
  const adminPorts = ofMembers.filter(({ path }) => path.at(-1) === 'admin').map(({ port }) => port)
  for (const [i, listener] of listeners.entries()) {
    for (const url of backendsOf(listener)
      .flatMap(entriesOf)
      .flatMap(({ urls }) => urls)) {
      const to = parseUpstream(url, 'tcp')
      if (!to || !isLoopback(to.host) || !adminPorts.includes(to.port)) continue
      document.addUnlessStored(
        ['listeners', i],
        `forwards to the admin port ${url}, which would take its clients for users of this machine; set a \`key\` or \`admin.password\`, and \`admin.loopback: false\``,
      )
    }
  }
}

function collides(a: Listen, b: Listen): boolean {
  if (a.transport !== b.transport || a.port !== b.port || areOnDifferentMachines(a, b)) return false
  const [ipv4, ipv6] = [4, 6].map((family) =>
    [a, b].find(({ host }) => isIP(plainHost(host)) === family),
  )
  // `[::]` also takes IPv4 clients, but leaves them to an IPv4 listener of the same front.
  if (ipv4 && ipv6) return isWildcard(ipv6.host) && (a.member ?? b.member) !== undefined
  const isSame = plainHost(a.host) === plainHost(b.host)
  return isSame || isWildcard(a.host) || isWildcard(b.host) || bothLocal(a, b)
}

/** Members with different hosts run on different machines, so both may listen on the same address. */
function areOnDifferentMachines({ member: a }: Listen, { member: b }: Listen): boolean {
  if (a === undefined || b === undefined || plainHost(a) === plainHost(b)) return false
  return !isLoopback(a) || !isLoopback(b)
}

/** `localhost` resolves to 127.0.0.1 or ::1, depending on the machine. */
function bothLocal(a: Listen, b: Listen): boolean {
  return [a, b].some((each) => each.host === 'localhost') && [a, b].every((e) => isLoopback(e.host))
}
