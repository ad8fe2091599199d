/** A connection of its own from a front, and its connection to a copy. */
import { type Connection, takeQueued } from '../../../net/connection.ts'
import { keepAlive } from '../../../net/keep-alive.ts'
import { reset } from '../../../net/reset.ts'
import { Outbox, type StreamHandler, setHandler } from '../../../net/sockets.ts'

/** How long a side may still send when the other side has ended, or has broken off. */
const LINGER_MS = { ended: 5_000, broken: 250 }

/** Like `pipe`, without a new buffer for each read. Call it for both directions. */
export function pass(from: Connection, to: Connection): void {
  const side = new Side(from, to)
  keepAlive(from)
  // A copy may greet its client, and even end, during the handshake.
  for (const chunk of takeQueued(from)) side.data(chunk)
  if (from.readableEnded) side.ended()
  setHandler(from, side)
}

class Side implements StreamHandler {
  readonly borrows = true
  readonly #from: Connection
  readonly #to: Connection
  readonly #out: Outbox

  constructor(from: Connection, to: Connection) {
    this.#from = from
    this.#to = to
    this.#out = new Outbox(to)
  }

  data(chunk: Buffer): void {
    if (this.#to.destroyed) return
    this.#out.piece(chunk)
    if (!this.#out.flush()) this.#from.pause()
  }

  ended(): void {
    this.#out.end()
  }

  drained(): void {
    this.#to.resume()
  }

  finished(): void {}

  failed(): void {}

  /**
   * A connection that breaks resets the other side, which must not take a part of the data for all of it. That side gets a
   * moment to read first, because a front whose upload fails would lose the response that refuses the upload.
   */
  closed(): void {
    const to = this.#to
    if (to.destroyed) return
    to.resume()
    const linger = (ms: number, end: () => void): void => {
      const timer = setTimeout(end, ms)
      to.once('close', () => clearTimeout(timer))
    }
    const lingerAfterEnd = (): void => linger(LINGER_MS.ended, () => to.destroy())
    if (!this.#from.readableEnded) linger(LINGER_MS.broken, () => reset(to))
    else if (to.writableFinished) lingerAfterEnd()
    else to.once('finish', lingerAfterEnd)
  }
}
