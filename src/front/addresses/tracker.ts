import type { Duplex } from 'node:stream'
import { plainAddress } from '../../base/address.ts'
import type { Connection } from '../../net/connection.ts'
import { belowTls } from '../../net/reset.ts'
import type { Origin } from './parked.ts'
import type { Endpoints } from './system/libc.ts'

export interface Tracked extends Origin {
  readonly key: string
  /** The outermost stream. Undefined while the connection is parked. */
  stream: Connection | undefined
}

/** The keys of the connections that have begun and ended. Those that did both are left out. */
export interface Changes {
  readonly added: readonly string[]
  readonly removed: readonly string[]
}

export function keyOf({ address, port, client, clientPort }: Endpoints): string {
  return `${address} ${port} ${client} ${clientPort}`
}

export function endpointsOf(key: string): Endpoints {
  const [address, port, client, clientPort] = key.split(' ') as [string, string, string, string]
  return { address, port: Number(port), client, clientPort: Number(clientPort) }
}

/** The connections of one shard at virtual addresses. */
export class Tracker {
  addresses: ReadonlySet<string> = new Set()
  readonly #byKey = new Map<string, Tracked>()
  readonly #byStream = new Map<Duplex, Tracked>()
  /** By the connection below TLS. It may close after its stream. */
  readonly #bySocket = new WeakMap<Duplex, Tracked>()
  /** The keys that were added or deleted since the last `changes`. */
  #changed = new Set<string>()
  readonly #closed: (this: Duplex) => void
  readonly #destroy: Duplex['_destroy']

  /** `closing`: called just before the socket of a connection closes its file. No event comes that early. */
  constructor(closing: (socket: Connection, tracked: Tracked) => void) {
    const bySocket = this.#bySocket
    this.#destroy = function (this: Connection, ...args) {
      const tracked = bySocket.get(this)
      if (tracked) closing(this, tracked)
      ;(Object.getPrototypeOf(this) as Duplex)._destroy.apply(this, args)
    }
    const closed = (stream: Duplex): void => {
      const tracked = this.#byStream.get(stream)
      if (tracked) this.remove(tracked)
    }
    this.#closed = function () {
      closed(this)
    }
  }

  accepted(stream: Connection, origin: Omit<Origin, 'ends'>): void {
    const address = plainAddress(stream.localAddress ?? '')
    if (!this.addresses.has(address) || stream.remoteAddress === undefined) return
    const client = plainAddress(stream.remoteAddress)
    const ends = { address, port: stream.localPort!, client, clientPort: stream.remotePort! }
    this.setStream(this.add({ ends, ...origin }), stream)
  }

  add({ ends, listener, hasUpstreams }: Origin): Tracked {
    const tracked = { ends, listener, hasUpstreams, key: keyOf(ends), stream: undefined }
    if (!this.#byKey.has(tracked.key)) this.#changing(tracked.key)
    this.#byKey.set(tracked.key, tracked)
    return tracked
  }

  remove(tracked: Tracked): void {
    if (tracked.stream) this.#byStream.delete(tracked.stream)
    tracked.stream = undefined
    // The client may have connected again from the same port.
    if (this.#byKey.get(tracked.key) !== tracked) return
    this.#changing(tracked.key)
    this.#byKey.delete(tracked.key)
  }

  setStream(tracked: Tracked, stream: Connection | undefined): void {
    if (tracked.stream) {
      this.#byStream.delete(tracked.stream.off('close', this.#closed))
      this.#bySocket.delete(belowTls(tracked.stream))
    }
    tracked.stream = stream
    if (stream === undefined) return
    this.#byStream.set(stream.on('close', this.#closed), tracked)
    this.#bySocket.set(belowTls(stream), tracked)
    belowTls(stream)._destroy = this.#destroy
  }

  of(stream: Duplex): Tracked | undefined {
    return this.#byStream.get(stream)
  }

  /** Those that have a stream. */
  at(address: string): Tracked[] {
    return [...this.#byStream.values()].filter(({ ends }) => ends.address === address)
  }

  has(address: string): boolean {
    for (const { ends } of this.#byStream.values()) if (ends.address === address) return true
    return false
  }

  changes(): Changes {
    const [added, removed]: [string[], string[]] = [[], []]
    for (const key of this.#changed) (this.#byKey.has(key) ? added : removed).push(key)
    this.#changed = new Set()
    return { added, removed }
  }

  /** A second change undoes the first, so short connections leave nothing. */
  #changing(key: string): void {
    if (!this.#changed.delete(key)) this.#changed.add(key)
  }
}
