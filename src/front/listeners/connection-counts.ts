import type { Duplex } from 'node:stream'

interface Count {
  open: number
  /** One function serves all connections of the listener, which may be 100,000. */
  readonly onClose: () => void
}

/** The open connections of a shard, by `listenerKey`. */
export class ConnectionCounts {
  readonly #counts = new Map<string, Count>()

  /** Counts the connection until it closes. */
  add(listener: string, connection: Duplex): void {
    if (connection.destroyed) return
    const count = this.#counts.get(listener) ?? this.#begin(listener)
    count.open++
    connection.on('close', count.onClose)
  }

  snapshot(): Map<string, number> {
    return new Map(Array.from(this.#counts, ([listener, { open }]) => [listener, open]))
  }

  #begin(listener: string): Count {
    const onClose = (): void => {
      if (--count.open === 0) this.#counts.delete(listener)
    }
    const count: Count = { open: 0, onClose }
    this.#counts.set(listener, count)
    return count
  }
}
