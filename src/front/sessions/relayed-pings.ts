import type { WebSocket } from 'ws'
import { limitReached } from '../../base/limits.ts'
import type { PingListener } from '../../wire/sessions/session-frames.ts'

/** Pings that wait to be written to a client. A client that reads nothing would make more of them pile up. */
const UNWRITTEN_MAX = 1_024
/** Pings and unsolicited pongs of a client that are passed on. Nothing acknowledges them, so a flood would fill the link. */
const UNSOLICITED_PER_SECOND_MAX = 10

/** The pings and pongs between a client and an application of `workerFromNode`. */
export class RelayedPings {
  readonly #ws: WebSocket
  readonly #listener: PingListener
  #unwritten = 0
  #unanswered = 0
  /** The second in which the client last sent something unsolicited, and how much it sent then. */
  #second = 0
  #unsolicited = 0

  constructor(ws: WebSocket, listener: PingListener) {
    this.#ws = ws
    this.#listener = listener
  }

  get awaitsPong(): boolean {
    return this.#unanswered > 0
  }

  ping(data: Uint8Array): void {
    if (this.#ws.readyState !== 1) return
    if (this.#unwritten >= UNWRITTEN_MAX) {
      limitReached('fixed.pings', 'an application sent pings faster than its client read them')
      return
    }
    this.#unwritten++
    this.#unanswered = Math.min(this.#unanswered + 1, UNWRITTEN_MAX)
    this.#ws.ping(data, false, () => this.#unwritten--)
  }

  receive(type: 'ping' | 'pong', data: Uint8Array): void {
    if (type === 'pong' && this.awaitsPong) this.#unanswered--
    else if (!this.#admitsUnsolicited()) {
      limitReached('fixed.pings', 'a client of an application sent too many pings or pongs')
      return
    }
    this.#listener(type, data)
  }

  #admitsUnsolicited(): boolean {
    const second = Math.floor(performance.now() / 1_000)
    if (second !== this.#second) [this.#second, this.#unsolicited] = [second, 0]
    return ++this.#unsolicited <= UNSOLICITED_PER_SECOND_MAX
  }
}
