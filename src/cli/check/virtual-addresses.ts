import { isIPv6 } from 'node:net'
import { isWildcard, parseAddress, plainHost } from '../../base/address.ts'
import type { Config } from '../../config/schema.ts'
import { addressPortOf, virtualAddressesOf } from '../../config/virtual-addresses.ts'

/** Mistakes with which an address moves, but serves nobody. */
export function virtualAddressWarnings({ map, listeners, front }: Config): string[] {
  const entries = virtualAddressesOf(map)
  if (entries.length === 0) {
    return front.moveTls
      ? ['front.moveTls: nothing moves, because the map has no virtualAddresses']
      : []
  }
  const hosts = listeners.flatMap((each) => {
    const host = parseAddress('http' in each ? each.http : each.tcp)?.host
    return host === undefined ? [] : [plainHost(host)]
  })
  const alone = 'virtualAddresses: the map has one front, so no other can take over'
  return [
    ...(map.fronts.length === 1 ? [alone] : []),
    ...entries.flatMap(({ address, command }) => {
      const [wildcard, setting] = isIPv6(address) ? ['[::]', 'ipv6'] : ['0.0.0.0', 'ipv4']
      if (hosts.includes(address)) {
        return `virtualAddresses: a listener at ${address} can only be opened with the sysctl net.${setting}.ip_nonlocal_bind=1; one at ${wildcard} needs nothing`
      }
      const isServed = hosts.some((host) => isWildcard(host) && (isIPv6(host) || !isIPv6(address)))
      // A cloud may translate the address into the machine's own.
      if (isServed || command) return []
      return `virtualAddresses: no listener takes the clients of ${address}; listen at ${wildcard}`
    }),
  ]
}

/** A line for each address, and one for what the machines need. */
export function virtualAddressLines({ map }: Config): string[] {
  const entries = virtualAddressesOf(map)
  if (entries.length === 0) return []
  const fronts = map.fronts.map(({ id }) => id).join(', ')
  const ports = [...new Set(map.fronts.map(addressPortOf))].join(', ')
  const privileges = entries.every(({ command }) => command)
    ? ''
    : 'CAP_NET_ADMIN, CAP_NET_RAW, and '
  return [
    ...entries.map(({ address, command, interface: name }) => {
      const how = command ? `by ${command[0]}` : `on ${name ?? 'the interface in its network'}`
      return `  ${address} is held by one of ${fronts}, ${how}`
    }),
    `  these fronts need ${privileges}UDP and TCP to each other at port ${ports}; \`aries status\` shows who holds what`,
  ]
}
