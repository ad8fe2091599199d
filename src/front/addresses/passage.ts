/** What one front has in its kernel while it passes the packets of one address to another front, or probes that. */
import { isIP } from 'node:net'
import { networkInterfaces } from 'node:os'
import type { VirtualAddress } from '../../config/virtual-addresses.ts'
import type { Role } from './passing.ts'
import { type Station, tableCommands } from './passing-table.ts'
import { type Interface, interfaceFor, interfaceNamed } from './system/interfaces.ts'
import { addLocalRoute, removeLocalRoute } from './system/local-route.ts'
import { Nft } from './system/nft.ts'
import { probePassing } from './system/passing-probe.ts'

export interface Place extends Station {
  /** All addresses of its machine. A client with one of them cannot be served by another machine. */
  readonly ownIps: readonly string[]
}

export class Passage {
  readonly place: Place
  readonly #address: string
  readonly #interface: Interface
  readonly #nft: Nft
  #peer: Place | undefined
  #role: Role = 'probe'
  #isClosed = false

  /** Throws the reason if this machine has no place in the network of the address. */
  constructor({ address, interface: named }: VirtualAddress, virtual: readonly string[]) {
    const all = networkInterfaces()
    const name = named ?? interfaceFor(address, all)
    const isOwn = (ip: string): boolean => isIP(ip) === isIP(address) && !virtual.includes(ip)
    const own = name === undefined ? undefined : all[name]?.find((each) => isOwn(each.address))
    if (own === undefined) throw new Error('it has no address of its own in that network')
    const ownIps = Object.values(all)
      .flatMap((each) => each!.flatMap((one) => (one.internal ? [] : [one.address])))
      .filter(isOwn)
    this.place = { ip: own.address, mac: own.mac, ownIps }
    this.#address = address
    this.#interface = interfaceNamed(name!)
    this.#nft = new Nft()
  }

  get role(): Role {
    return this.#role
  }

  get peer(): Place {
    return this.#peer!
  }

  /** Resolves when the table is gone, also if somebody has killed `nft`. */
  get ended(): Promise<void> {
    return this.#nft.ended
  }

  /** Makes the table. A passage that is in use keeps its role. */
  async connect(peer: Place): Promise<void> {
    this.#peer = peer
    await this.setRole(this.#role)
  }

  probe(): Promise<boolean> {
    return probePassing(this.#address, this.#interface, this.peer.mac)
  }

  /** `heldBack`: see `TableInit`. */
  setRole(role: Role, heldBack: readonly string[] = []): Promise<void> {
    this.#role = role
    const init = { address: this.#address, interfaceIndex: this.#interface.index, peer: this.peer }
    return this.#nft.run(tableCommands({ ...init, role, heldBack }))
  }

  /** Makes the machine take the packets for the address even without having it, or ends that. */
  setReceiving(receives: boolean): void {
    if (this.#isClosed) throw new Error('the fronts have stopped passing packets to each other')
    if (receives) addLocalRoute(this.#address, this.#interface.name)
    else removeLocalRoute(this.#address)
  }

  close(): Promise<void> {
    if (!this.#isClosed) this.setReceiving(false)
    this.#isClosed = true
    return this.#nft.end()
  }
}
