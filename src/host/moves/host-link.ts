/** A connection between two hosts, for moves or for standbys. */

import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { AriesError } from '../../base/errors.ts'
import { release } from '../../base/garbage.ts'
import type { Logger } from '../../base/log.ts'
import { checkShape, type Shapes } from '../../base/shapes.ts'
import type { Clock, TimerHandle } from '../../base/world.ts'
import type { HostAddress } from '../../wire/headers.ts'
import type { Links } from '../../wire/links.ts'
import {
  encodeMessage,
  MessageDecoder,
  TO_SOURCE,
  type ToSource,
  type ToTarget,
  type WireMessage,
} from './protocol/messages.ts'

/** The target waits longer. In such a short time few connections are lost without notice. */
export const IDLE_MS_MAX = 10_000
/** Four times the default number of concurrent moves out of a node (`move.concurrency`). */
const IDLE_MAX = 32

/** A connection that carries moves, one after the other. */
export type MoveLink = HostConnection<ToTarget, ToSource>

interface MoveLinksDeps {
  readonly clock: Clock
  readonly links: Links
  readonly log: Logger
}

/** A pool of connections to the hosts that workers move to. */
export class MoveLinks {
  readonly #deps: MoveLinksDeps
  readonly #limits: { readonly fenceTimeoutMs: number }
  /** The host and token that each open connection was created with. */
  readonly #names = new WeakMap<MoveLink, string>()
  /** Idle connections, most recently used last, with the timers that close them. */
  readonly #idle = new Map<MoveLink, TimerHandle>()
  #closed = false

  constructor(deps: MoveLinksDeps, limits: { readonly fenceTimeoutMs: number }) {
    this.#deps = deps
    this.#limits = limits
  }

  /** Returns an idle connection, if there is one. */
  take(to: HostAddress): MoveLink | undefined {
    const name = nameOf(to, this.#deps.links.token)
    const link = [...this.#idle.keys()].findLast((one) => this.#names.get(one) === name)
    if (link) this.#forget(link)
    return link
  }

  /** Rejects with `ARIES_E_MOVE_REFUSED`. */
  async connect(to: HostAddress): Promise<MoveLink> {
    const name = nameOf(to, this.#deps.links.token)
    const timeoutMs = Math.max(CONNECT_TIMEOUT_MS, this.#limits.fenceTimeoutMs)
    const link: MoveLink = await connectHost(this.#deps, to, 'aries-move', TO_SOURCE, timeoutMs)
    this.#names.set(link, name)
    return link
  }

  /** Returns a connection to the pool. Its move must be over on both sides. */
  keep(link: MoveLink): void {
    if (this.#closed || !link.isOpen || this.#idle.size >= IDLE_MAX) {
      link.end()
      return
    }
    this.#idle.set(
      link,
      this.#deps.clock.after(IDLE_MS_MAX, () => link.destroy()),
    )
    // A message without a move means that the two sides disagree about the state of the connection.
    link.handlers = { message: () => link.destroy(), closed: () => this.#forget(link) }
  }

  close(): void {
    this.#closed = true
    for (const link of this.#idle.keys()) link.destroy()
  }

  #forget(link: MoveLink): void {
    this.#idle.get(link)?.cancel()
    this.#idle.delete(link)
  }
}

function nameOf({ host, port }: HostAddress, token: string): string {
  return `${host} ${port} ${token}`
}

const CONNECT_TIMEOUT_MS = 2_000
/** With more unsent data, the other host does not keep up. The connection closes, which ends its move or its standbys. */
const UNSENT_BYTES_MAX = 64 * 1024 * 1024

/** The purpose of a connection between hosts: the value of `Upgrade`. */
type HostProtocol = 'aries-move' | 'aries-standby'

interface LinkHandlers<In> {
  readonly message: (message: In) => void
  readonly closed: () => void
}

/** Handlers for a connection that is not in use. */
export const NO_HANDLERS: LinkHandlers<unknown> = {
  message: () => undefined,
  closed: () => undefined,
}

export class HostConnection<Out extends WireMessage, In extends WireMessage> {
  readonly #socket: Duplex
  /** The handlers of the current user. They change with each move on the connection. */
  handlers: LinkHandlers<In>
  bytes = 0
  /** It was closed because of `UNSENT_BYTES_MAX`. */
  hasOverflowed = false

  constructor(socket: Duplex, handlers: LinkHandlers<In>, shapes: Shapes, log: Logger) {
    this.#socket = socket
    this.handlers = handlers
    const decoder = new MessageDecoder()
    socket.on('data', (chunk: Buffer) => {
      try {
        for (const message of decoder.push(chunk)) {
          checkShape(message, shapes)
          this.handlers.message(message as In)
        }
      } catch (error) {
        log.error(
          { err: error },
          'cannot handle a message from another host process, so the connection to that process is closed',
        )
        socket.destroy()
      }
      release(chunk)
    })
    socket.on('error', () => socket.destroy())
    socket.on('end', () => {
      // A second `end` would make Node create an error with a stack.
      if (!socket.writableEnded) socket.end()
    })
    socket.once('close', () => this.handlers.closed())
  }

  /** Neither side has begun to close the connection, as far as is known here. */
  get isOpen(): boolean {
    return !this.#socket.destroyed && !this.#socket.writableEnded
  }

  hasUnsent(): boolean {
    return this.#socket.writableLength > 0
  }

  send(message: Out): void {
    if (!this.isOpen) return
    this.#socket.cork()
    for (const piece of encodeMessage(message)) {
      this.bytes += piece.length
      this.#socket.write(piece)
    }
    this.#socket.uncork()
    if (this.#socket.writableLength <= UNSENT_BYTES_MAX) return
    this.hasOverflowed = true
    this.destroy()
  }

  /** Resolves when everything was passed to the operating system, or the connection is closed. */
  async drained(): Promise<void> {
    const socket = this.#socket
    if (!socket.writableNeedDrain || socket.destroyed) return
    await new Promise<void>((resolve) => {
      const done = (): void => {
        socket.off('drain', done)
        socket.off('close', done)
        resolve()
      }
      socket.on('drain', done)
      socket.on('close', done)
    })
  }

  /** Leaves the connection open until the process ends, which tells the other host of that end. */
  keepUntilExit(): void {
    this.handlers = NO_HANDLERS
    ;(this.#socket as Socket).unref()
  }

  end(): void {
    this.#socket.end()
  }

  destroy(): void {
    this.#socket.destroy()
  }
}

/** Connects to another host. Rejects with `ARIES_E_MOVE_REFUSED`, in which case nothing has begun. */
export function connectHost<Out extends WireMessage, In extends WireMessage>(
  { links, log }: { readonly links: Links; readonly log: Logger },
  to: HostAddress,
  protocol: HostProtocol,
  shapes: Shapes,
  timeoutMs = CONNECT_TIMEOUT_MS,
): Promise<HostConnection<Out, In>> {
  return new Promise((resolve, reject) => {
    // A state may be large, and must not delay requests.
    const options = { ownConnection: true, protocol, timeoutMs }
    links.reach(to, options, {
      opened: (socket) => resolve(new HostConnection(socket, NO_HANDLERS, shapes, log)),
      failed: ({ message }) =>
        reject(new AriesError('ARIES_E_MOVE_REFUSED', `${to.node}: ${message}`)),
    })
  })
}
