/** What one front has in its kernel while it passes the packets of one address to another front, or probes that. */
import { isIP } from 'node:net'
import { networkInterfaces } from 'node:os'
import type { VirtualAddress } from '../../config/virtual-addresses.ts'
import type { Role } from './passing.ts'
import { type Station, tableCommands } from './passing-table.ts'
import { type Interface, interfaceFor, interfaceNamed } from './system/interfaces.ts'
import { addLocalRoute, removeLocalRoute } from './system/local-route.ts'
import { Nft } from './system/nft.ts'
import { probePassing, probeServing } from './system/passing-probe.ts'

export interface Place extends Station {
  /** All addresses of its machine. A client with one of them cannot be served by another machine. */
  readonly ownIps: readonly string[]
  /** Those at which it has clients of the address. */
  readonly ports: readonly number[]
}

type Received = 'all' | 'probes' | 'nothing'

export class Passage {
  #place: Place
  readonly #address: string
  readonly #interface: Interface
  readonly #nft: Nft
  #peer: Place | undefined
  #role: Role = 'probe'
  #receives: Received = 'nothing'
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
    this.#place = { ip: own.address, mac: own.mac, ownIps, ports: [] }
    this.#address = address
    this.#interface = interfaceNamed(name!)
    this.#nft = new Nft()
  }

  get place(): Place {
    return this.#place
  }

  /** They count from the next `connect`. */
  addPorts(ports: readonly number[]): void {
    this.#place = { ...this.#place, ports: [...new Set([...this.#place.ports, ...ports])] }
  }

  get role(): Role {
    return this.#role
  }

  get peer(): Place {
    return this.#peer!
  }

  /** Rejects if `nft` could not be started. */
  started(): Promise<void> {
    return this.#nft.started()
  }

  /** Resolves when the table is gone, also if somebody has killed `nft`. */
  get ended(): Promise<void> {
    return this.#nft.ended
  }

  /** Makes the table. A passage that is in use keeps its role. */
  async connect(peer: Place): Promise<void> {
    this.#peer = peer
    this.addPorts(peer.ports)
    await this.setRole(this.#role)
  }

  /** Resolves with the probe that has failed. */
  async probe(): Promise<'passing' | 'serving' | undefined> {
    const path = { address: this.#address, at: this.#interface, mac: this.peer.mac }
    if (!(await probePassing(path))) return 'passing'
    return (await probeServing(path, this.#place.ip, this.peer.ports)) ? undefined : 'serving'
  }

  /** `heldBack`: see `TableInit`. */
  setRole(role: Role, heldBack: readonly string[] = []): Promise<void> {
    this.#role = role
    const init = { address: this.#address, interfaceIndex: this.#interface.index, peer: this.peer }
    return this.#nft.run(tableCommands({ ...init, role, ports: this.#place.ports, heldBack }))
  }

  /**
   * Which packets for the address the machine takes even without having it. A front that stands by takes only probes,
   * because it would reset a client that has missed the last announcement.
   */
  setReceiving(what: Received): void {
    if (this.#isClosed) throw new Error('the fronts have stopped passing packets to each other')
    // The address may be about to come back, while this front still has connections there.
    if (what === 'probes' && this.#receives !== 'nothing') return
    this.#receives = what
    removeLocalRoute(this.#address)
    if (what === 'nothing') return
    addLocalRoute(this.#address, this.#interface.name, what === 'probes' ? this.peer.ip : undefined)
  }

  close(): Promise<void> {
    if (!this.#isClosed) this.setReceiving('nothing')
    this.#isClosed = true
    return this.#nft.end()
  }
}
