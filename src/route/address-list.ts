import { type BlockList, isIP } from 'node:net'
import { subnetsOf, UNIX_PEER } from '../base/address.ts'

/** Addresses and subnets of peers. The entry `unix` stands for every client on a Unix socket. */
export class AddressList {
  readonly #subnets: BlockList
  readonly #hasUnix: boolean

  constructor(entries: readonly string[]) {
    this.#hasUnix = entries.includes(UNIX_PEER)
    this.#subnets = subnetsOf(entries.filter((entry) => entry !== UNIX_PEER))
  }

  has(address: string): boolean {
    if (address === UNIX_PEER) return this.#hasUnix
    const family = isIP(address)
    return family !== 0 && this.#subnets.check(address, family === 6 ? 'ipv6' : 'ipv4')
  }
}
