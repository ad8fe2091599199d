import { isIPv6 } from 'node:net'
import { isWildcard, parseAddress, plainHost } from '../base/address.ts'
import type { ClusterMap, Config, FrontEntry } from './schema.ts'

const ADDRESS_PORT = 7500
const COMMAND_TIMEOUT_MS = 60_000

/** An entry of `virtualAddresses`. The schema has no defaults, because they would change the hash of a map. */
export interface VirtualAddress {
  /** As `plainHost` spells it. */
  readonly address: string
  readonly interface: string | undefined
  readonly failback: boolean
  readonly command: readonly string[] | undefined
  readonly timeoutMs: number
}

export function virtualAddressesOf({ virtualAddresses = [] }: ClusterMap): VirtualAddress[] {
  return virtualAddresses.map((given) => {
    const entry: Exclude<typeof given, string> =
      typeof given === 'string' ? { address: given } : given
    const { interface: name, failback = true, command, timeoutMs = COMMAND_TIMEOUT_MS } = entry
    return { address: plainHost(entry.address), interface: name, failback, command, timeoutMs }
  })
}

export function addressPortOf({ addressPort = ADDRESS_PORT }: FrontEntry): number {
  return addressPort
}

export function listenerHosts({ listeners }: Pick<Config, 'listeners'>): string[] {
  return listeners.flatMap((each) => {
    const host = parseAddress('http' in each ? each.http : each.tcp)?.host
    return host === undefined ? [] : [plainHost(host)]
  })
}

/** Undefined if a listener takes the clients of the address. */
export function listenerWarning(
  { address, command }: VirtualAddress,
  config: Pick<Config, 'listeners'>,
): string | undefined {
  const takes = (host: string): boolean =>
    host === address || (isWildcard(host) && (isIPv6(host) || !isIPv6(address)))
  // A cloud may translate the address into the machine's own.
  if (command || listenerHosts(config).some(takes)) return undefined
  return `no listener takes the clients of ${address}; listen at ${isIPv6(address) ? '[::]' : '0.0.0.0'} to accept connections to this virtual IP`
}
