import { createServer, Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { ArraySet } from '../../base/array-set.ts'
import type { Tokens } from '../../base/keys.ts'
import { type ListenPlace, listenWithin } from '../../base/listen.ts'
import type { Listener } from '../../net/connection.ts'
import { TlsAcceptor } from '../../net/member-tls.ts'
import { nodeTransport } from '../../net/node-transport.ts'
import { Deadlines } from '../../net/time.ts'
import { MuxLink } from '../../wire/link.ts'
import type { ResponseQuery } from '../../wire/rpc.ts'
import {
  ServerConnection,
  type ServerContext,
  type ServerHandlers,
  type ServerLimits,
  type ServerStream,
} from './connection.ts'

/** Limits of a server whose clients are fronts and nodes. */
export const MEMBER_LIMITS: ServerLimits = {
  /** More than the largest value of `front.headBytesMax` plus the headers that the front adds. */
  headBytesMax: 1_114_112,
  headBytesLimit: 'fixed.headBytes',
  /** A front accepts a hundred header lines from a client and adds its own. */
  fieldsMax: 256,
  headTimeoutMs: 60_000,
  headTimeoutLimit: 'fixed.headTimeout',
  /** Longer than any front waits for the next piece of a body. */
  bodyTimeoutMs: 86_400_000,
  /** Longer than any front keeps an idle connection, so that the front closes it. */
  idleTimeoutMs: 300_000,
  lingerTimeoutMs: 300_000,
}

/** Timeouts between members only catch failures, so they need not be precise. */
const TICK_MS = 1_000

/**
 * An HTTP/1.1 server on plain sockets, for ports that members use and clients do not. It is as
 * strict as the front, because two parsers that disagree are a security hole in any position.
 */
export class Http1Server implements ServerContext {
  readonly limits: ServerLimits
  readonly handlers: ServerHandlers
  readonly deadlines = new Deadlines(TICK_MS)
  readonly keepAliveLine: string
  closing = false
  lingering = 0
  readonly tokens: Tokens
  readonly #tls: TlsAcceptor
  readonly #server = createServer({ allowHalfOpen: true })
  readonly #connections = new ArraySet<ServerConnection>('server connections')
  /** Open links, each with the token that it was opened with. */
  readonly #links = new Map<MuxLink, string | undefined>()
  #listening: Listener | undefined
  #onEmpty: (() => void) | undefined

  constructor(handlers: ServerHandlers, limits: ServerLimits, tokens: Tokens) {
    this.handlers = handlers
    this.limits = limits
    this.keepAliveLine = `keep-alive: timeout=${Math.trunc(limits.idleTimeoutMs / 1_000)}\r\n`
    this.tokens = tokens
    this.#tls = new TlsAcceptor(tokens, (socket) => this.accept(socket))
  }

  /** Serves the requests that arrive on `stream`. `onRequest` is called for each of them. */
  accept(stream: ServerStream, onRequest?: () => void): void {
    this.#connections.add(new ServerConnection(this, stream, onRequest))
  }

  /** Serves the requests on the streams of a link, which was opened with `token`. */
  acceptLink(socket: Duplex, token: string | undefined, onRequest?: () => void): void {
    const link = new MuxLink(socket as Socket, {
      onStream: (stream) => this.accept(stream, onRequest),
      onClose: () => {
        this.#links.delete(link)
        this.#lookIfEmpty()
      },
    })
    this.#links.set(link, token)
    if (this.closing) link.close()
  }

  /** Closes the links that could not be opened any more, after their current requests. */
  closeOldLinks(): void {
    for (const [link, token] of this.#links) {
      const isRefused = this.tokens.requiresTls && link.canBeRead
      if (isRefused || !this.tokens.accept(token)) link.close()
    }
  }

  /** Returns the number of running responses that the query selects. */
  responses({ ageMsMin, exceptCallsOf, endsEventStreams, cuts }: ResponseQuery): number {
    const beforeMs = performance.now() - ageMsMin
    let count = 0
    for (const connection of Array.from(this.#connections)) {
      const { endEventStream, isResponding, beganMs } = connection
      if (exceptCallsOf !== undefined && connection.callerNode === exceptCallsOf) continue
      if (endEventStream) {
        if (endsEventStreams) endEventStream()
      } else if (isResponding && beganMs <= beforeMs) {
        count++
        if (cuts) connection.destroy()
      }
    }
    return count
  }

  /** Resolves with the port. `purpose` appears in the error if the port is not available. */
  async listen(at: ListenPlace, purpose: string): Promise<number> {
    const port = await listenWithin(this.#server, at, purpose)
    this.#listening = nodeTransport.accept(
      this.#server,
      (connection) => this.accept(connection),
      // The member connects again.
      () => undefined,
    )
    return port
  }

  /**
   * Stops accepting connections, and requests on idle ones. Resolves when every connection has
   * closed, including upgraded ones.
   */
  async close(): Promise<void> {
    this.closing = true
    const closed = new Promise<void>((resolve) => void this.#server.close(() => resolve()))
    const announced = this.#listening?.close()
    const isEmpty = new Promise<void>((resolve) => {
      this.#onEmpty = resolve
    })
    this.#tls.close()
    for (const link of this.#links.keys()) link.close()
    // The peer of a link has been notified. It ends each stream when no request is in flight.
    for (const connection of this.#connections) connection.shutDown(connection.isLinked)
    this.#lookIfEmpty()
    await Promise.all([closed, announced, isEmpty])
    this.deadlines.stop()
  }

  secure(stream: Duplex): void {
    // Only Node's own sockets carry TLS.
    if (stream instanceof Socket) this.#tls.accept(stream)
    else stream.destroy()
  }

  forget(connection: ServerConnection): void {
    this.#connections.delete(connection)
    this.#lookIfEmpty()
  }

  #lookIfEmpty(): void {
    if (this.#connections.size + this.#links.size === 0) this.#onEmpty?.()
  }
}
