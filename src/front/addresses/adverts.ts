import { createSocket, type Socket } from 'node:dgram'
import { once } from 'node:events'
import { isIPv6 } from 'node:net'
import { isDeepStrictEqual } from 'node:util'
import { pack, unpack } from 'msgpackr'
import { formatAddress } from '../../base/address.ts'
import { AriesError } from '../../base/errors.ts'
import { realWorld } from '../../base/world.ts'
import { AddressBook } from '../../gossip/address-book.ts'
import { Envelope } from '../../gossip/envelope.ts'
import { readHeader } from '../../gossip/header.ts'
import type { Advert, AdvertRow, Fitness } from './holding.ts'
import type { Interface, Interfaces } from './system/interfaces.ts'
import { LinkSocket } from './system/link-socket.ts'

/** A front that was not heard on a link for so many adverts gets them by broadcast, because it may have a new card. */
const UNICASTS_MAX = 3

export interface FrontPlace {
  readonly id: string
  readonly host: string
  readonly bind?: string | undefined
  readonly port: number
}

interface AdvertsDeps {
  readonly onAdvert: (from: string, advert: Advert) => void
  /** Adverts have arrived by UDP. Those on links wait for `readLinks`. */
  readonly onDatagram: () => void
  /** The front has started, and cannot use an advert that was sent before. */
  readonly onNew: (from: string) => void
  readonly isHeard: (id: string) => boolean
}

interface Link {
  readonly socket: LinkSocket
  /** The hardware address of each front, and the adverts sent to it since it was heard. */
  readonly fronts: Map<string, { readonly mac: Buffer; sent: number }>
}

/**
 * Sends and receives the adverts of fronts: by UDP, and on the links of addresses that UDP does not use. They are sealed
 * like gossip, under keys of their own.
 */
export class Adverts {
  readonly #deps: AdvertsDeps
  readonly #self: FrontPlace
  readonly #envelope: Envelope
  readonly #book = new AddressBook(realWorld)
  readonly #boots = new Map<string, number>()
  /** The number of each front's newest advert. An older one may still arrive by the other network. */
  readonly #serials = new Map<string, number>()
  /** By the name of the interface. */
  readonly #links = new Map<string, Link>()
  #serial = 0
  #bound = ''
  #others: readonly FrontPlace[] = []
  #socket: Socket | undefined

  constructor(deps: AdvertsDeps, self: FrontPlace, cluster: string) {
    this.#deps = deps
    this.#self = self
    this.#envelope = new Envelope({
      selfId: self.id,
      cluster: `${cluster}/addresses`,
      keys: [],
      boot: Date.now(),
      map: { mapEpoch: 0, mapHash: '00'.repeat(8) },
    })
  }

  set(others: readonly FrontPlace[], keys: readonly string[]): void {
    this.#others = others
    this.#envelope.setKeys(keys)
    const ports = { role: 'front', dataPort: 0, adminPort: 0 } as const
    this.#book.set(others.map(({ id, host, port }) => ({ id, host, gossipPort: port, ...ports })))
    void this.#book.lookUp()
  }

  /** Rejects with `ARIES_E_PORT_IN_USE` or `ARIES_E_CONFIG`. */
  async start(): Promise<void> {
    const { host, bind = host, port } = this.#self
    try {
      const bound = await this.#book.bind(bind)
      this.#bound = bound
      this.#socket = createSocket(isIPv6(bound) ? 'udp6' : 'udp4').bind(port, bound)
      await once(this.#socket, 'listening')
    } catch (cause) {
      this.#socket?.close()
      const { code, message } = cause as NodeJS.ErrnoException
      throw new AriesError(
        code === 'EADDRINUSE' ? 'ARIES_E_PORT_IN_USE' : 'ARIES_E_CONFIG',
        `cannot listen on ${formatAddress(bind, port)} (UDP, addressPort): ${message}`,
      )
    }
    this.#socket
      .on('message', (bytes, { address }) => {
        if (this.#receive(bytes, address) !== undefined) this.#deps.onDatagram()
      })
      .on('error', () => {})
    const silent = () => this.#others.flatMap(({ id }) => (this.#deps.isHeard(id) ? [] : [id]))
    await this.#book.start(silent)
  }

  /** `used`: the running interfaces of the addresses. */
  setLinks(used: readonly Interface[], all: Interfaces): void {
    const own = [this.#bound, this.#self.host]
    const wanted = used.filter(
      ({ name }) => !all[name]?.some(({ address }) => own.includes(address)),
    )
    for (const [name, { socket }] of this.#links) {
      if (wanted.some((each) => isDeepStrictEqual(each, socket.interface))) continue
      socket.close()
      this.#links.delete(name)
    }
    try {
      for (const each of wanted) {
        if (this.#links.has(each.name)) continue
        this.#links.set(each.name, { socket: new LinkSocket(each), fronts: new Map() })
      }
    } catch {
      // No file descriptor is free, or the interface has just gone. The next call tries again.
    }
  }

  hasLink(at: Interface | undefined): boolean {
    return at !== undefined && this.#links.has(at.name)
  }

  /** Handles the adverts that have arrived on links. Returns who was heard at which interface. */
  readLinks(): { from: string; name: string }[] {
    return [...this.#links].flatMap(([name, { socket, fronts }]) =>
      socket.read().flatMap(({ data, mac }) => {
        const from = this.#receive(data)
        if (from === undefined) return []
        fronts.set(from, { mac, sent: 0 })
        return { from, name }
      }),
    )
  }

  /** Resolves when the system has the datagrams. */
  async send(advert: Advert, to?: string): Promise<void> {
    const { pauseMs = 0, rows, forcedOut = [], isDraining = false, starved = [] } = advert
    const packed: PackedAdvert = [
      pauseMs,
      rows.map(packedRow),
      ++this.#serial,
      forcedOut,
      isDraining,
      starved,
    ]
    const payload = pack(packed)
    const sealFor = (id: string) => this.#envelope.seal(id, this.#boots.get(id) ?? 0, payload)
    const receivers = this.#others.filter(({ id }) => (to ?? id) === id)
    for (const { socket, fronts } of this.#links.values()) {
      for (const { id } of receivers) {
        const known = fronts.get(id)
        socket.send(sealFor(id), known && known.sent++ < UNICASTS_MAX ? known.mac : undefined)
      }
    }
    const sent = receivers.flatMap(({ id, port }) => {
      const address = this.#book.addressOf(id)
      const socket = this.#socket
      if (address === undefined || socket === undefined) return []
      // A datagram that cannot be sent is a lost one.
      return new Promise((done) => socket.send(sealFor(id), port, address, done))
    })
    await Promise.all(sent)
  }

  /** Returns the sender of a valid advert. `address`: its IP address, unless it came in a frame. */
  #receive(bytes: Buffer, address?: string): string | undefined {
    const header = readHeader(bytes)?.header
    const from = this.#others.find(({ id }) => id === header?.from)
    if (from === undefined) return undefined
    const { id } = from
    // Datagrams of strangers cost no decryption.
    if (address && from.bind === undefined && !this.#book.isAt(id, address)) return undefined
    const opened = this.#envelope.open(bytes, id)
    if (opened === undefined) return undefined
    const known = this.#boots.get(id) ?? 0
    // An earlier boot is a replay, unless the front was silent: then its clock may have been set back.
    if (opened.boot > known || (opened.boot < known && !this.#deps.isHeard(id))) {
      if (opened.boot < known) this.#envelope.forget(id)
      this.#boots.set(id, opened.boot)
      this.#serials.delete(id)
      this.#deps.onNew(id)
    }
    if (!opened.current) return undefined
    const packed = unpack(opened.payload) as PackedAdvert
    const [pauseMs, rows, serial, forcedOut, isDraining, starved] = packed
    if (serial >= (this.#serials.get(id) ?? 0)) {
      this.#serials.set(id, serial)
      this.#deps.onAdvert(id, {
        rows: rows.map(rowOf),
        forcedOut,
        isDraining,
        ...(starved.length > 0 && { starved }),
        ...(pauseMs > 0 && { pauseMs }),
      })
    }
    return id
  }

  async stop(): Promise<void> {
    const socket = this.#socket
    this.#socket = undefined
    this.#book.stop()
    this.setLinks([], {})
    if (socket) await new Promise<void>((closed) => socket.close(closed))
  }
}

type PackedAdvert = [
  pauseMs: number,
  rows: PackedRow[],
  serial: number,
  forcedOut: readonly string[],
  isDraining: boolean,
  starved: readonly string[],
]

/** Arrays, so that the largest map fits into a datagram. Later releases may append to them. */
type PackedRow = [
  string,
  Fitness,
  number,
  boolean,
  boolean,
  [number, boolean, boolean] | null,
  boolean,
]

function packedRow({
  address,
  fitness,
  term,
  seesHolder,
  hasYielded,
  claim,
  isOnLink,
}: AdvertRow): PackedRow {
  const packed: PackedRow[5] = claim ? [claim.term, claim.isHandedOver, claim.hasClients] : null
  return [address, fitness, term, seesHolder, hasYielded, packed, isOnLink]
}

function rowOf(packed: PackedRow): AdvertRow {
  const [address, fitness, term, seesHolder, hasYielded, own, isOnLink] = packed
  const claim = own ? { term: own[0], isHandedOver: own[1], hasClients: own[2] } : undefined
  return { address, fitness, term, seesHolder, hasYielded, claim, isOnLink }
}
