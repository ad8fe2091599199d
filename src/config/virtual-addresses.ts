import { plainHost } from '../base/address.ts'
import type { ClusterMap, FrontEntry } from './schema.ts'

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
