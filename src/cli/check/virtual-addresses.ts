import { existsSync } from 'node:fs'
import { isIPv6 } from 'node:net'
import { dirname, resolve } from 'node:path'
import type { Config } from '../../config/schema.ts'
import {
  addressPortOf,
  listenerHosts,
  listenerWarning,
  virtualAddressesOf,
} from '../../config/virtual-addresses.ts'

/** Mistakes with which an address moves, but serves nobody. */
export function virtualAddressWarnings(config: Config): string[] {
  const { map, mapFile, front } = config
  const entries = virtualAddressesOf(map)
  if (entries.length === 0) {
    return front.moveTls
      ? ['front.moveTls: has no effect, because the cluster file has no virtualAddresses']
      : []
  }
  const alone =
    'virtualAddresses: the cluster file has one front, so no other can take over; add a second front'
  return [
    ...(map.fronts.length === 1 ? [alone] : []),
    ...entries.flatMap((entry) => {
      const { address, command: [program = ''] = [] } = entry
      const [wildcard, setting] = isIPv6(address) ? ['[::]', 'ipv6'] : ['0.0.0.0', 'ipv4']
      if (listenerHosts(config).includes(address)) {
        return `virtualAddresses: a listener at ${address} can only be opened with the sysctl net.${setting}.ip_nonlocal_bind=1; set that, or listen at ${wildcard}`
      }
      if (program.includes('/') && !existsSync(resolve(dirname(mapFile), program))) {
        return `virtualAddresses: the \`command\` that moves ${address} cannot run on this machine: there is no ${program}; install that program, or correct its path`
      }
      const warning = listenerWarning(entry, config)
      return warning ? `virtualAddresses: ${warning}` : []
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
      return `  ${address} goes to one of ${fronts}, ${how}`
    }),
    `  these fronts need ${privileges}UDP and TCP to each other at port ${ports}; \`aries status\` shows who holds what`,
  ]
}
