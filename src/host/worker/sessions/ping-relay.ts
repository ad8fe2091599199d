import type { PingListener, SessionId } from '../../../wire/sessions/session-frames.ts'
import type { Link } from './outbox.ts'

interface PingedSession {
  readonly id: SessionId
  readonly link: Link | undefined
  readonly accepted: boolean
}

/**
 * Carries the pings of an application to its client. They wait for no turn and no commit, or else an outage of the store
 * would make the application drop all its clients. So they may overtake messages.
 */
export class PingRelay {
  readonly #session: PingedSession
  readonly #listener: PingListener
  /** Only the latest ping is kept, because a client need not answer earlier ones (RFC 6455, 5.5.3). */
  #unanswered: Uint8Array | undefined

  constructor(session: PingedSession, listener: PingListener) {
    this.#session = session
    this.#listener = listener
  }

  ping(data: Uint8Array): void {
    this.#unanswered = data
    this.#send()
  }

  /** The session was accepted, or has another link. A ping or its pong may have been lost with the earlier link. */
  onLinked(): void {
    const { id: sid, link } = this.#session
    if (link?.takesPings) link.send({ type: 'relay-pings', sid })
    this.#send()
  }

  receive(type: 'ping' | 'pong', data: Uint8Array): void {
    if (type === 'pong') this.#unanswered = undefined
    this.#listener(type, data)
  }

  readonly #send = (): void => {
    const { id: sid, link, accepted } = this.#session
    const data = this.#unanswered
    if (!data || !link || !accepted) return
    if (!link.takesPings) this.receive('pong', data)
    else if (link.isFullFor(data)) link.wait(this.#send)
    else link.send({ type: 'ping', sid, data })
  }
}
