import { createSocket, type RemoteInfo, type Socket } from 'node:dgram'
import { once } from 'node:events'
import { isIPv6 } from 'node:net'
import { pack, unpack } from 'msgpackr'
import { formatAddress } from '../../base/address.ts'
import { AriesError } from '../../base/errors.ts'
import { realWorld } from '../../base/world.ts'
import { AddressBook } from '../../gossip/address-book.ts'
import { Envelope } from '../../gossip/envelope.ts'
import { readHeader } from '../../gossip/header.ts'
import type { Advert, AdvertRow, Fitness } from './holding.ts'

export interface FrontPlace {
  readonly id: string
  readonly host: string
  readonly bind?: string | undefined
  readonly port: number
}

interface AdvertsDeps {
  readonly onAdvert: (from: string, advert: Advert) => void
  /** The front has started, and cannot use an advert that was sent before. */
  readonly onNew: (from: string) => void
  readonly isHeard: (id: string) => boolean
}

/** Sends and receives the adverts of fronts by UDP. They are sealed like gossip, under keys of their own. */
export class Adverts {
  readonly #deps: AdvertsDeps
  readonly #self: FrontPlace
  readonly #envelope: Envelope
  readonly #book = new AddressBook(realWorld)
  readonly #boots = new Map<string, number>()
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
    this.#socket.on('message', (bytes, from) => this.#receive(bytes, from)).on('error', () => {})
    const silent = () => this.#others.flatMap(({ id }) => (this.#deps.isHeard(id) ? [] : [id]))
    await this.#book.start(silent)
  }

  /** Resolves when the system has the datagrams. */
  async send(advert: Advert, to?: string): Promise<void> {
    const payload = pack([advert.pauseMs ?? 0, advert.rows.map(packedRow)])
    const sent = this.#others.flatMap(({ id, port }) => {
      const address = this.#book.addressOf(id)
      const socket = this.#socket
      if (address === undefined || socket === undefined || (to ?? id) !== id) return []
      const datagram = this.#envelope.seal(id, this.#boots.get(id) ?? 0, payload)
      // A datagram that cannot be sent is a lost one.
      return new Promise((done) => socket.send(datagram, port, address, done))
    })
    await Promise.all(sent)
  }

  #receive(bytes: Buffer, { address }: RemoteInfo): void {
    const header = readHeader(bytes)?.header
    const from = this.#others.find(({ id }) => id === header?.from)
    if (from === undefined) return
    const { id } = from
    // Datagrams of strangers cost no decryption.
    if (from.bind === undefined && !this.#book.isAt(id, address)) return
    const opened = this.#envelope.open(bytes, id)
    if (opened === undefined) return
    const known = this.#boots.get(id) ?? 0
    // An earlier boot is a replay, unless the front was silent: then its clock may have been set back.
    if (opened.boot > known || (opened.boot < known && !this.#deps.isHeard(id))) {
      if (opened.boot < known) this.#envelope.forget(id)
      this.#boots.set(id, opened.boot)
      this.#deps.onNew(id)
    }
    if (opened.current) this.#deps.onAdvert(id, advertOf(opened.payload))
  }

  async stop(): Promise<void> {
    const socket = this.#socket
    this.#socket = undefined
    this.#book.stop()
    if (socket) await new Promise<void>((closed) => socket.close(closed))
  }
}

/** Arrays, so that the largest map fits into a datagram. Later releases may append to them. */
type PackedRow = [string, Fitness, number, boolean, boolean, [number, boolean, boolean] | null]

function packedRow({
  address,
  fitness,
  term,
  seesHolder,
  hasYielded,
  claim,
}: AdvertRow): PackedRow {
  const packed: PackedRow[5] = claim ? [claim.term, claim.isHandedOver, claim.hasClients] : null
  return [address, fitness, term, seesHolder, hasYielded, packed]
}

function advertOf(payload: Buffer): Advert {
  const [pauseMs, packed] = unpack(payload) as [number, PackedRow[]]
  const rows = packed.map(([address, fitness, term, seesHolder, hasYielded, own]) => {
    const claim = own ? { term: own[0], isHandedOver: own[1], hasClients: own[2] } : undefined
    return { address, fitness, term, seesHolder, hasYielded, claim }
  })
  return { rows, ...(pauseMs > 0 && { pauseMs }) }
}
