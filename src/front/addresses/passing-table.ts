/** The table of nftables by which two fronts pass each other the packets of connections that they do not have. */
import { isIP, isIPv4 } from 'node:net'
import type { Role } from './passing.ts'
import { PROBE_HOPS, PROBE_PORT, PROBE_SOURCE } from './system/passing-probe.ts'

/** Before the chains of a firewall, and before connections are tracked. The front that keeps a packet applies all those. */
const PRIORITY = -310

/** A front in the network of an address. */
export interface Station {
  readonly ip: string
  readonly mac: string
}

export interface TableInit {
  readonly address: string
  readonly interfaceIndex: number
  readonly peer: Station
  readonly role: Role
  /** Those of the listeners of both fronts. The packets of other programs stay where they arrive. */
  readonly ports: readonly number[]
  /** Clients whose new connections have to wait. */
  readonly heldBack: readonly string[]
}

/** The commands that make the table, or replace its rules. */
export function tableCommands(init: TableInit): string[] {
  const { address, interfaceIndex, peer, role, ports, heldBack } = init
  const isValid = [peer.ip, ...heldBack].every(isIP) && ports.every(Number.isInteger)
  if (!isValid || !/^[\da-f:]{17}$/.test(peer.mac))
    throw new Error('the other front has named an address that is not valid')
  const [ip, hops, tooBig, probeSource] = isIPv4(address)
    ? ['ip', 'ip ttl', 'icmp type destination-unreachable', PROBE_SOURCE[4]]
    : ['ip6', 'ip6 hoplimit', 'icmpv6 type packet-too-big', PROBE_SOURCE[6]]
  const table = `${ip} aries_${address.replaceAll(/[.:]/g, '_')}`
  const arrives = `iif ${interfaceIndex} ${ip} daddr ${address}`
  const isFromPeer = `ether saddr ${peer.mac}`
  const isNew = 'tcp flags & (syn | ack) == syn'
  const toListeners = ports.length > 0 ? [`tcp dport { ${ports.join(', ')} }`] : []
  const chains = {
    // `dup` would send a packet whose hops are used up.
    pass: [`${hops} > 1 dup to ${peer.ip} device ${interfaceIndex}`, 'drop'],
    sort: [
      // The holder has the last word, so no packet circles. It may be the answer to a SYN cookie.
      ...(role === 'holder' ? [`${isFromPeer} accept`] : []),
      `${isNew} accept`,
      'socket wildcard 1 goto pass',
      // True of every socket.
      'socket transparent <= 1 accept',
      'goto pass',
    ],
    arrive: [
      `${arrives} ${ip} saddr ${probeSource} ${isFromPeer} ${hops} <= ${PROBE_HOPS} goto pass`,
      // The answer to a probe. The kernel would log its source as a martian.
      `iif ${interfaceIndex} ${ip} saddr ${address} ${isFromPeer} tcp dport ${PROBE_PORT} drop`,
      ...heldBack.flatMap((client) =>
        toListeners.map((kind) => `${arrives} ${ip} saddr ${client} ${kind} ${isNew} drop`),
      ),
      ...(role === 'probe' ? [] : [...toListeners, tooBig]).map(
        (kind) => `${arrives} ${kind} goto sort`,
      ),
    ],
  }
  return [
    `add table ${table} { flags owner; }`,
    `add chain ${table} pass`,
    `add chain ${table} sort`,
    `add chain ${table} arrive { type filter hook prerouting priority ${PRIORITY}; }`,
    `flush table ${table}`,
    ...Object.entries(chains).flatMap(([chain, rules]) =>
      rules.map((rule) => `add rule ${table} ${chain} ${rule}`),
    ),
  ]
}
