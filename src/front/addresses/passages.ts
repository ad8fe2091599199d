/** The passages of a front, at most one for each address. The holder opens one, and either end closes it. */
import { AriesError } from '../../base/errors.ts'
import type { Config } from '../../config/schema.ts'
import { listenerHosts, virtualAddressesOf } from '../../config/virtual-addresses.ts'
import type { FrontLink } from './front-links.ts'
import { Passage, type Place } from './passage.ts'
import { survives } from './passing.ts'
import { callAll, type ShardPort } from './shard-calls.ts'
import { forgetClosedSockets } from './system/kernel-sockets.ts'

export type PassageMethods = ReturnType<Passages['methodsFor']>
type Link = FrontLink<PassageMethods>

interface PassagesDeps {
  readonly self: string
  readonly config: () => Config
  readonly shards: () => readonly ShardPort[]
  /** The connections that `peer` had at the address are lost. `left`: their keys, if it has named them. */
  readonly onLost: (address: string, peer: string, left: readonly string[] | undefined) => void
}

interface At {
  readonly address: string
}

interface Opening extends At {
  readonly from: string
  readonly place: Place
  /** Those of the holder at the address. */
  readonly connections: number
}

export interface OpenPassage {
  readonly passage: Passage
  readonly peer: string
  readonly closed: AbortController
  /** That of the last move. */
  link: Link
}

export class Passages {
  readonly #deps: PassagesDeps
  readonly #open = new Map<string, OpenPassage>()
  /** The next table of an address has the same name as the last one. */
  readonly #closing = new Map<string, Promise<void>>()
  #nextShard = 0

  constructor(deps: PassagesDeps) {
    this.#deps = deps
  }

  at(address: string): OpenPassage | undefined {
    return this.#open.get(address)
  }

  /** Why the configuration of this front rules passing out. */
  whyNot(address: string): string | undefined {
    const config = this.#deps.config()
    const entry = virtualAddressesOf(config.map).find((each) => each.address === address)
    if (!config.front.passOn) return '`front.passOn` is off'
    if (entry === undefined) return 'its cluster file does not have the address'
    if (entry.command) return 'a command moves the address'
    return listenerHosts(config).includes(address)
      ? 'a listener is bound to the address itself; listen at 0.0.0.0 or [::]'
      : undefined
  }

  /** At the holder. Resolves when a probe has passed. Rejects with the reason, and then the address has no passage. */
  async open(address: string, peer: string, link: Link): Promise<OpenPassage> {
    const { self } = this.#deps
    const at = (front: string) => (thrown: Error) => {
      throw new Error(`at ${front}, ${thrown.message}`)
    }
    try {
      const { open, connections } = await this.#join(address, peer, link).catch(at(self))
      const { passage } = open
      // Otherwise the other front would report that its end was closed, and so get the blame.
      await passage.started().catch(at(self))
      const place = await link.port
        .call('openPassage', { address, from: self, place: passage.place, connections })
        .catch(at(peer))
      const prepare = async () => {
        await passage.connect(place)
        passage.setReceiving('all')
        return passage.probe()
      }
      const failed = await prepare().catch(at(self))
      if (failed === undefined) return open
      throw new Error(failed === 'passing' ? NOT_PASSED : `at ${peer}, ${NOT_SERVED}`)
    } catch (thrown) {
      // If `nft` has ended at once, this end has closed before the other front had opened its end.
      if (!this.at(address) && link.isOpen)
        link.port.tell('closePassage', { address, left: undefined })
      await this.close(address)
      throw thrown
    }
  }

  /** The passage to the same front stays, so an address can move back without a loss. */
  async #join(address: string, peer: string, link: Link) {
    const why = this.whyNot(address)
    if (why !== undefined) throw new Error(why)
    const all = callAll(this.#deps.shards())
    const found = await all('passable', { address })
    if (found.some(({ isTranslated }) => isTranslated)) throw new Error(TRANSLATED)
    await all('keepAnswering', {})
    if (this.at(address)?.peer !== peer) await this.close(address)
    if (!link.isOpen) throw new Error('the connection to the other front has closed')
    const open = this.at(address) ?? this.#create(address, peer, link)
    if (open.peer !== peer) throw new Error(`it passes packets to ${open.peer}`)
    open.link = link
    open.passage.addPorts(found.flatMap(({ ports }) => ports))
    const sum = (key: 'connections' | 'room'): number => found.reduce((n, each) => n + each[key], 0)
    return { open, connections: sum('connections'), room: sum('room') }
  }

  #create(address: string, peer: string, link: Link): OpenPassage {
    const all = virtualAddressesOf(this.#deps.config().map)
    const passage = new Passage(
      all.find((each) => each.address === address)!,
      all.map((each) => each.address),
    )
    const open = { passage, peer, link, closed: new AbortController() }
    this.#open.set(address, open)
    void passage.ended.then(() => (this.at(address) === open ? this.close(address) : undefined))
    return open
  }

  /** What the front at the other end of the link may call. Call it once for each link. */
  methodsFor(link: FrontLink<unknown>) {
    const isOfLink = (address: string): boolean => this.at(address)?.link === link
    link.onClose(() => {
      for (const address of this.#open.keys()) if (isOfLink(address)) void this.close(address)
    })
    return {
      openPassage: async (params: Opening): Promise<Place> => {
        link.watch('the other front does not answer')
        const { open, room } = await this.#join(params.address, params.from, link as Link)
        // The address would move first, and the connections that do not fit would then be closed.
        if (params.connections > room) throw new Error(NO_ROOM)
        const { passage } = open
        await forgetClosedSockets(params.address)
        await passage.connect(params.place)
        passage.setReceiving('probes')
        return passage.place
      },
      /** The address is about to come here. */
      passOn: async ({ address }: At): Promise<void> => {
        if (!isOfLink(address)) throw new AriesError('ARIES_E_MOVE_REFUSED', CLOSED)
        await this.at(address)!.passage.setRole('holder')
      },
      /** See `AddressConnections`. */
      follow: async (params: At & { packed: Uint8Array }): Promise<number | string> => {
        const { address, packed } = params
        const shards = this.#deps.shards()
        const shard = shards[this.#nextShard++ % shards.length]
        if (shard === undefined || !this.at(address)) return CLOSED
        // A copy, because it is a part of the link's buffer.
        return (await callAll([shard])('follow', { address, packed: new Uint8Array(packed) }))[0]!
      },
      closePassage: ({ address, left }: At & { left: readonly string[] | undefined }): void => {
        if (isOfLink(address)) void this.#end(address, left ?? undefined)
      },
    }
  }

  /** Call it when the address has another holder, unless this front is moving it. */
  holderChanged(address: string, holder: string | undefined): void {
    const open = this.at(address)
    if (open === undefined) return
    const { self } = this.#deps
    if (!survives({ self, peer: open.peer, role: open.passage.role }, holder)) {
      void this.close(address)
    } else if (holder === self) open.passage.setReceiving('nothing')
  }

  /** Closes those to other fronts than `heard`, and those of other addresses. */
  keepOnly(heard: readonly string[], addresses: readonly string[]): void {
    for (const [address, { peer }] of this.#open)
      if (!heard.includes(peer) || !addresses.includes(address)) void this.close(address)
  }

  /** `left`: the keys of the connections that end with it. */
  close(address: string, left?: readonly string[]): Promise<void> {
    const { link } = this.at(address) ?? {}
    if (link?.isOpen) link.port.tell('closePassage', { address, left })
    return this.#end(address, undefined)
  }

  async closeAll(): Promise<void> {
    this.keepOnly([], [])
    await Promise.all(this.#closing.values())
  }

  async #end(address: string, left: readonly string[] | undefined): Promise<void> {
    const open = this.at(address)
    if (open === undefined) return this.#closing.get(address)
    this.#open.delete(address)
    open.closed.abort()
    const closing = open.passage.close()
    this.#closing.set(address, closing)
    await closing
    if (open.passage.role === 'holder') this.#deps.onLost(address, open.peer, left)
  }
}

const CLOSED = 'the receiving front has stopped passing packets on'
const NOT_PASSED =
  'a packet with the source address of a client does not get from one front to the other and back; check whether the network verifies source addresses, and that the output chains of both firewalls accept `ct state untracked`'
const NOT_SERVED =
  'the listeners do not answer at the virtual IP while the machine does not have it; check that the firewall opens their ports to the other fronts, and that no rule drops packets to or from an address that is not local'
const NO_ROOM = '`front.connectionsMax` leaves no room for the connections at the virtual IP'
const TRANSLATED =
  'a DNAT rule changes the destination of clients; listen at the port that the clients connect to'
