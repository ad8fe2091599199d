import type { Duplex } from 'node:stream'
import type { AriesError } from '../../base/errors.ts'
import type { Tokens } from '../../base/keys.ts'
import { isOfOtherUser, otherUserRefused } from '../../net/local-user.ts'
import { beginsTls, canBeRead, plainRefused } from '../../net/member-tls.ts'
import { removeHandler } from '../../net/sockets.ts'
import { resetWhenStuck } from '../../net/stuck-path.ts'
import { cachedNowMs, NEVER } from '../../net/time.ts'
import { HEADER } from '../../wire/headers.ts'
import { ParsedRequest } from '../../wire/http1/request-head.ts'
import {
  type ReaderContext,
  type ReaderLimits,
  RequestReader,
} from '../../wire/http1/request-reader.ts'
import { MuxStream } from '../../wire/link.ts'
import { type BodySink, type RequestConnection, ServerExchange } from './server-exchange.ts'

/** Limits of an internal server. */
export interface ServerLimits extends ReaderLimits {
  readonly fieldsMax: number
  /** Time from the end of a head to the end of its body. */
  readonly bodyTimeoutMs: number
}

export interface Upgrade {
  /** Value of `Upgrade` in the response. */
  readonly protocol: string
  /** Header lines of the response, each with its CR LF. */
  readonly lines?: string
  /** Takes over the connection, in the same macrotask, with data that has already arrived. */
  take(socket: Duplex): void
}

/** Callbacks for the requests of all connections. */
export interface ServerHandlers {
  /** Must respond eventually. If it needs the body, it must start reading it at once. */
  request(exchange: ServerExchange): void
  /**
   * The request is complete, or the client has disconnected. `bytes`: traffic in both directions
   * since the previous request.
   */
  over(exchange: ServerExchange, bytes: number): void
  /** Returns the upgrade, or the status of its rejection. Undefined: the request is served without it. */
  upgrade(head: ParsedRequest): Upgrade | number | undefined
  /** Responds to an invalid request. The connection closes afterwards. */
  refuse(exchange: ServerExchange, error: AriesError): void
}

/** The part of the server that its connections use. */
export interface ServerContext extends ReaderContext {
  readonly limits: ServerLimits
  readonly handlers: ServerHandlers
  readonly keepAliveLine: string
  readonly tokens: Pick<Tokens, 'requiresTls' | 'requiresOwnUser'>
  /** The client begins a TLS handshake. Its data can be read from the stream, which has no other use any more. */
  secure(stream: Duplex): void
  /** The connection closed or was upgraded. */
  forget(connection: ServerConnection): void
}

/** An unused body up to this size is read to its end, so that the connection can be reused. */
const DISCARD_BYTES_MAX = 65_536

/** The transport of a connection: a socket, or a stream of a link. */
export type ServerStream = Duplex & {
  readonly remoteAddress?: string | undefined
  setNoDelay(on: boolean): unknown
}

/** For a head that could not be parsed. It is a GET, so that the error response has a body. */
const UNREADABLE = new ParsedRequest('GET / HTTP/1.1\r\nHost: unknown\r\n\r\n')

/**
 * One connection to an internal server. A peer that ends its side counts as disconnected: our own
 * clients only do so when they no longer wait for a response.
 */
export class ServerConnection extends RequestReader<ParsedRequest> implements RequestConnection {
  readonly remoteAddress: string
  readonly isLinked: boolean
  protected readonly stats = { bytesIn: 0 }
  readonly #server: ServerContext
  readonly #onRequest: (() => void) | undefined
  #exchange: ServerExchange | undefined
  #sink: BodySink | undefined
  /** No handler gets this request. The connection closes after the response. */
  #isLast = false
  #bytesSeen = 0
  /** When the last request arrived. */
  beganMs = 0
  /** See `canBeRead`. */
  readonly #canBeRead: boolean

  constructor(server: ServerContext, stream: ServerStream, onRequest?: () => void) {
    super(server, stream)
    this.#server = server
    this.#onRequest = onRequest
    this.remoteAddress = stream.remoteAddress ?? ''
    this.isLinked = stream instanceof MuxStream
    this.#canBeRead = !this.isLinked && canBeRead(stream)
    stream.setNoDelay(true)
    this.listen()
  }

  /** Whether a request runs, or a slow client has yet to read its response. */
  get isResponding(): boolean {
    return this.#exchange !== undefined || !this.out.isDone
  }

  /** See `ServerExchange`. */
  get endEventStream(): (() => void) | undefined {
    return this.#exchange?.endEventStream
  }

  /** The node of the task or worker that has sent the running request. */
  get callerNode(): string | undefined {
    return this.#exchange?.head.fields.get(HEADER.node)
  }

  // For the exchange.

  receive(sink: BodySink): void {
    this.#sink = sink
    if (this.body.ended) {
      sink.end()
      return
    }
    if (this.#exchange?.head.expectContinue === true && !this.hasInput) {
      this.out.text('HTTP/1.1 100 Continue\r\n\r\n')
      this.flush()
    }
    this.startBody()
  }

  pauseBody(isPaused: boolean): void {
    this.setBodyPaused(isPaused)
  }

  mayFollow(): boolean {
    const head = this.#exchange?.head
    if (head === undefined || this.#isLast || this.#server.closing || !head.keepAlive) return false
    if ((this.stream as Partial<MuxStream>).isRetired === true) return false
    return this.body.ended || (!head.expectContinue && isSmall(head))
  }

  flush(): boolean {
    // The responses to one read are sent in one write.
    return this.isPumping ? !this.out.needsDrain : this.out.flush()
  }

  override done(keepAlive: boolean): void {
    const exchange = this.#exchange!
    this.#exchange = undefined
    this.#sink = undefined
    if (!this.#isLast) {
      const bytes = this.stats.bytesIn + this.out.bytes
      this.#server.handlers.over(exchange, bytes - this.#bytesSeen)
      this.#bytesSeen = bytes
    }
    super.done(keepAlive)
  }

  destroy(): void {
    this.stream.destroy()
  }

  // For the reader.

  override data(chunk: Buffer): boolean {
    if (this.isLinked || this.stats.bytesIn > 0 || !beginsTls(chunk)) return super.data(chunk)
    const { stream } = this
    this.detach()
    this.#server.forget(this)
    removeHandler(stream)
    stream.pause()
    stream.unshift(chunk)
    this.#server.secure(stream)
    return false
  }

  protected parse(text: string): ParsedRequest {
    if (this.#canBeRead && this.#server.tokens.requiresTls) throw plainRefused()
    if (!this.isLinked && this.#server.tokens.requiresOwnUser && isOfOtherUser(this.stream))
      throw otherUserRefused()
    return new ParsedRequest(text, this.#server.limits.fieldsMax)
  }

  protected begin(head: ParsedRequest): void {
    if (head.upgrade !== undefined && this.#upgrades(head)) return
    this.#onRequest?.()
    this.beganMs = cachedNowMs()
    const { deadlines, limits, handlers, keepAliveLine } = this.#server
    if (!this.body.ended) this.deadlineMs = deadlines.after(limits.bodyTimeoutMs)
    const line = head.minorVersion === 1 ? keepAliveLine : 'connection: keep-alive\r\n'
    this.#exchange = new ServerExchange(this, head, line)
    handlers.request(this.#exchange)
  }

  protected refuse(error: AriesError): void {
    this.#server.handlers.refuse(this.#lastExchange(UNREADABLE), error)
  }

  protected onBodyChunk(piece: Buffer): unknown {
    return this.#sink === undefined || this.#sink.data(piece)
  }

  protected onBodyRead(): void {
    if (!this.body.ended) return
    this.deadlineMs = NEVER
    this.#sink?.end()
  }

  protected onBodyError(error: AriesError): void {
    const exchange = this.#exchange!
    const sink = this.#sink
    this.#sink = undefined
    sink?.cut()
    if (exchange.over) return
    if (exchange.answered) this.destroy()
    else this.#server.handlers.refuse(exchange, error)
  }

  protected onHalfClose(): void {
    this.destroy()
  }

  override drained(): void {
    this.#exchange?.onDrain?.()
    super.drained()
  }

  protected onDeadline(): void {
    this.destroy()
  }

  protected onClose(): void {
    if (!this.body.ended) this.#sink?.cut()
    this.#exchange?.gone()
    if (this.#exchange !== undefined) this.done(false)
    this.#server.forget(this)
  }

  /** Creates an exchange that no handler begins. Its response is the last one on the connection. */
  #lastExchange(head: ParsedRequest): ServerExchange {
    this.#isLast = true
    this.#exchange = new ServerExchange(this, head, '')
    return this.#exchange
  }

  /** Returns false when the request is served without the upgrade. */
  #upgrades(head: ParsedRequest): boolean {
    const upgrade = this.#server.handlers.upgrade(head)
    if (upgrade === undefined) return false
    if (typeof upgrade === 'number' || head.hasBody) {
      this.#lastExchange(head).send(typeof upgrade === 'number' ? upgrade : 400, '')
      return true
    }
    const { protocol, lines = '' } = upgrade
    this.out.text(
      `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${protocol}\r\n${lines}\r\n`,
    )
    const rest = this.detach()
    this.#server.forget(this)
    const { stream } = this
    removeHandler(stream)
    stream.on('error', () => stream.destroy())
    if (rest !== undefined) stream.unshift(rest)
    resetWhenStuck(stream)
    upgrade.take(stream)
    return true
  }
}

function isSmall({ contentLength }: ParsedRequest): boolean {
  return contentLength >= 0 && contentLength <= DISCARD_BYTES_MAX
}
