import { hash } from 'node:crypto'
import { constants, type ServerHttp2Stream } from 'node:http2'
import type { Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { toAriesError } from '../../base/errors.ts'
import { reset } from '../../net/reset.ts'
import { SendProgress } from '../../net/send-progress.ts'
import { NEVER, type Timed } from '../../net/time.ts'
import type { Reply } from '../../route/reply.ts'
import { Fields } from '../../wire/http1/fields.ts'
import { headTooLarge } from '../../wire/http1/request-head.ts'
import {
  grpcReplyHeaders,
  interimHeaders,
  type RequestText,
  replyHeaders,
  requestText,
  respond,
  responseHeaders,
  trailerHeaders,
  trailerLines,
  tunnelHeaders,
} from '../http2/heads.ts'
import { breakOff, isComplete } from '../http2/stream-end.ts'
import { ClientRequest } from '../plan/client-request.ts'
import type { Plan } from '../plan/plan.ts'
import type { ParsedResponse } from '../plan/response-head.ts'
import type { EngineContext } from './context.ts'
import { Exchange } from './exchange.ts'
import type { ExchangeClient } from './exchange-client.ts'
import type { Peer } from './peer.ts'
import { type ResponseWriter, refuse, tooManyClients } from './replies.ts'
import { Tunnel, type TunnelEnded } from './tunnel.ts'
import type { UpstreamLink } from './upstream-connection.ts'

/** Takes the place of a 2xx in a plain response to an extended CONNECT: a 2xx would open a tunnel. */
const NO_TUNNEL = 501

/** Writes responses as HTTP/2 frames. Does nothing when the stream is closed. */
class Http2Writer implements ResponseWriter {
  readonly #stream: ServerHttp2Stream
  readonly #nodePairs: EngineContext['nodePairs']
  /** The last chunk, held until the next flush: combining the last write with the end is cheaper. */
  #unsent: Buffer | undefined
  #trailers = ''
  #bytes = 0

  constructor(stream: ServerHttp2Stream, nodePairs: EngineContext['nodePairs']) {
    this.#stream = stream
    this.#nodePairs = nodePairs
  }

  /** Bytes of bodies that were written since the last call. */
  takeBytes(): number {
    const bytes = this.#bytes
    this.#bytes = 0
    return bytes
  }

  interim(response: ParsedResponse): void {
    if (this.#isOpen) this.#stream.additionalHeaders(interimHeaders(response))
  }

  begin(request: ClientRequest, response: ParsedResponse, bodiless: boolean): void {
    if (!this.#isOpen) return
    const endStream = bodiless || response.ended
    // Trailers are known only at the end. A body with a length hardly ever has any.
    const waitForTrailers = !endStream && (response.sentLength < 0 || request.isGrpc)
    if (waitForTrailers) {
      this.#stream.once('wantTrailers', () => {
        if (this.#isOpen) this.#stream.sendTrailers(trailerHeaders(this.#trailers))
      })
    }
    const headers = responseHeaders(response, this.#nodePairs)
    respond(this.#stream, headers, { endStream, waitForTrailers })
  }

  piece(piece: Buffer): void {
    this.flush()
    this.#bytes += piece.length
    this.#unsent = piece
  }

  /** Writes the last piece. */
  flush(): void {
    const piece = this.#unsent
    if (piece === undefined) return
    this.#unsent = undefined
    if (this.#isOpen) this.#stream.write(piece)
  }

  end(trailers: string): void {
    this.#trailers = trailers
    if (this.#isOpen) this.#stream.end(this.#unsent)
    this.#unsent = undefined
  }

  reply(request: ClientRequest | undefined, reply: Reply): number {
    if (!this.#isOpen) return 0
    const type = reply.error && request?.grpcType
    if (reply.error !== undefined && type !== undefined) {
      const headers = grpcReplyHeaders(reply.error, type, reply, this.#nodePairs)
      respond(this.#stream, headers, { endStream: true })
      return 0
    }
    const isConnect = request?.upgrade !== undefined
    const status = isConnect && reply.status < 300 ? NO_TUNNEL : reply.status
    const body = typeof reply.body === 'string' ? Buffer.from(reply.body) : Buffer.from(reply.body)
    const headers = replyHeaders({ ...reply, status }, body.length, this.#nodePairs)
    const bodiless =
      request?.method === 'HEAD' || status === 204 || status === 304 || body.length === 0
    respond(this.#stream, headers, { endStream: bodiless })
    if (bodiless) return 0
    this.#bytes += body.length
    this.#stream.end(body)
    return body.length
  }

  get #isOpen(): boolean {
    return !this.#stream.destroyed && !this.#stream.closed
  }
}

const HEAD_END = '\r\n\r\n'
/** Headers of the HTTP/1.1 handshake that HTTP/2 does not have. */
const UPGRADE_HEADERS: ReadonlySet<string> = new Set([
  'connection',
  'upgrade',
  'keep-alive',
  'transfer-encoding',
])
/** With the answer to a key that the front has made up. */
const HANDSHAKE_HEADERS: ReadonlySet<string> = new Set([...UPGRADE_HEADERS, 'sec-websocket-accept'])

/**
 * Makes the stream of an extended CONNECT look like a socket to WebSocket code. That code first
 * writes an HTTP/1.1 response to an upgrade, which is converted to the HTTP/2 response.
 */
class UpgradedStream extends Duplex {
  bytesRead = 0
  bytesWritten = 0
  readonly #stream: ServerHttp2Stream
  readonly #omitted: ReadonlySet<string>
  #head: string | undefined = ''

  /** `omitted`: headers of the response that the client does not get. */
  constructor(stream: ServerHttp2Stream, omitted: ReadonlySet<string>) {
    super()
    this.#omitted = omitted
    this.#stream = stream
    stream.on('data', (piece: Buffer) => {
      this.bytesRead += piece.length
      if (!this.push(piece)) stream.pause()
    })
    stream.on('end', () => {
      if (isComplete(stream)) this.push(null)
    })
    stream.on('close', () => this.destroy())
    stream.on('error', () => this.destroy())
  }

  /** As for a socket: destroys the stream when everything is written. */
  destroySoon(): void {
    this.end(() => this.destroy())
  }

  override _read(): void {
    this.#stream.resume()
  }

  override _write(piece: Buffer, _: BufferEncoding, done: (error?: Error | null) => void): void {
    this.bytesWritten += piece.length
    const rest = this.#head === undefined ? piece : this.#answer(piece)
    if (rest === undefined || rest.length === 0) done()
    else if (this.#stream.destroyed) this.destroy()
    else this.#stream.write(rest, done)
  }

  override _final(done: () => void): void {
    if (this.#stream.destroyed) done()
    else this.#stream.end(done)
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    const stream = this.#stream
    if (stream.writableFinished) stream.close(constants.NGHTTP2_NO_ERROR)
    else breakOff(stream, constants.NGHTTP2_CANCEL)
    done(error)
  }

  /** Sends the head when it is complete. Returns the data that follows it. */
  #answer(piece: Buffer): Buffer | undefined {
    const text = this.#head + piece.toString('latin1')
    const end = text.indexOf(HEAD_END)
    this.#head = end < 0 ? text : undefined
    if (end < 0 || this.#stream.destroyed) return undefined
    const status = text.slice(9, 12)
    const headers = [':status', status === '101' ? '200' : status]
    const fields = new Fields(text.slice(0, end + HEAD_END.length), text.indexOf('\r\n') + 2)
    for (let i = 0; i < fields.count; i++) {
      const name = fields.name(i).toLowerCase()
      if (!this.#omitted.has(name)) headers.push(name, fields.value(i))
    }
    respond(this.#stream, headers)
    return Buffer.from(text.slice(end + HEAD_END.length), 'latin1')
  }
}

/** With it, a server proves that it speaks WebSocket (RFC 6455 §4.2.2). */
const GUID = '258EAFA5-E914-47DA-95CA-C5AB0DC85B11'

/** What a stream needs from its connection. */
export interface StreamConnection {
  readonly peer: Peer
  bodyForwarded(bytes: number): void
  answered(): void
  /** A stream is closed. It may have carried a tunnel after its request. */
  streamClosed(): void
  /** The client cancelled a request `ms` after its arrival. */
  cancelled(ms: number): void
  /** Why the front cut the connection; undefined when it did not. */
  readonly abortReason: string | undefined
}

const ignore = (): void => {}

const BUSY = 0
/** The response is written, and is still being sent. */
const ANSWERED = 1
const GONE = 2

/** One request of an HTTP/2 client and its response. */
export class ClientStream implements ExchangeClient, Timed {
  readonly writer: Http2Writer
  readonly peer: Peer
  deadlineMs = NEVER
  /** Deadline for the client to read the rest of the response. */
  #readUntilMs = NEVER
  readonly body: { ended: boolean; trailers: string }
  readonly #engine: EngineContext
  readonly #connection: StreamConnection
  readonly #stream: ServerHttp2Stream
  #head: ClientRequest | undefined
  #exchange: Exchange | undefined
  readonly #beganMs: number
  #state = BUSY
  #isPaused = false
  #awaitsDrain = false
  /** The client has not taken the last write for a whole time limit. */
  #isSlow = false
  #progress: SendProgress | undefined
  /** Headers of a 101 that the client does not get. */
  #omitted = HANDSHAKE_HEADERS

  constructor(
    engine: EngineContext,
    stream: ServerHttp2Stream,
    connection: StreamConnection,
    bodyEnded: boolean,
  ) {
    this.#engine = engine
    this.#beganMs = engine.deadlines.nowMs
    this.#connection = connection
    this.#stream = stream
    this.peer = connection.peer
    this.body = { ended: bodyEnded, trailers: '' }
    this.writer = new Http2Writer(stream, engine.nodePairs)
    // Listeners cost more than the rest of a small request, so the others are added when needed.
    stream.on('error', ignore)
    stream.on('close', () => this.#closed())
    engine.deadlines.add(this)
  }

  /** `raw`: the head as alternating names and values. */
  begin(raw: readonly string[]): void {
    let head: ClientRequest
    let parsed: RequestText
    try {
      parsed = requestText(raw, this.body.ended)
      const { text } = parsed
      this.#engine.stats.bytesIn += text.length
      // The limit in the settings applies only after the client has acknowledged them.
      const { headBytesMax } = this.#engine.init
      if (text.length > headBytesMax) throw headTooLarge(headBytesMax, 'front.headBytesMax')
      head = new ClientRequest(text, this.peer, true)
      if (parsed.connect) {
        this.body.ended = true
        if (parsed.hasKey) this.#behaveAsHttp1()
        const { stats, init } = this.#engine
        // A tunnel counts as a client, because it has its own connection to its target.
        if (stats.connections >= init.connectionsMax) throw tooManyClients(init.connectionsMax)
      }
    } catch (thrown) {
      refuse(this.#engine, this, toAriesError(thrown), '2.0')
      this.#answered()
      return
    }
    this.#head = head
    if (!this.body.ended) this.#readBody()
    const exchange = new Exchange(this.#engine, this, head)
    this.#exchange = exchange
    exchange.begin()
    if (this.#exchange === exchange) this.#setDeadline()
  }

  /**
   * Node's `WebSocket` treats its stream like a connection of HTTP/1: it sends a key and needs the answer to it, and
   * it never ends its own side, but waits until the server closes both.
   */
  #behaveAsHttp1(): void {
    const stream = this.#stream
    this.#omitted = UPGRADE_HEADERS
    stream.once('finish', () => stream.close(constants.NGHTTP2_NO_ERROR))
  }

  expired(): void {
    this.deadlineMs = NEVER
    if (this.#state === ANSWERED) this.#endUnreadBody()
    else if (!this.#stream.writableNeedDrain) this.#exchange?.clientTooSlow()
    else this.#checkProgress()
  }

  /**
   * The client has not accepted the last write within the time limit. Progress of the connection only counts while it
   * blocks all streams; otherwise it is that of other streams.
   */
  #checkProgress(): void {
    this.#progress ??= new SendProgress(this.peer.socket)
    const isMoving = this.#progress.hasProgressed()
    if (isMoving === undefined) this.deadlineMs = this.#engine.deadlines.nowMs
    else if (!this.#isSlow || (isMoving && this.#progress.isBlocked)) {
      this.#isSlow = true
      this.#setDeadline()
    } else {
      breakOff(this.#stream, constants.NGHTTP2_CANCEL)
      this.#exchange?.clientNotReading()
    }
  }

  // Calls from the exchange.

  pauseBody(isPaused: boolean): void {
    if (this.#isPaused !== isPaused) {
      this.#isPaused = isPaused
      if (isPaused) this.#stream.pause()
      else this.#stream.resume()
    }
    this.#setDeadline()
  }

  flush(): boolean {
    this.writer.flush()
    this.#engine.stats.bytesOut += this.writer.takeBytes()
    this.#setDeadline()
    return !this.#stream.writableNeedDrain
  }

  markStreaming(): void {
    this.#setDeadline()
  }

  exchangeDone(isWhole: boolean): void {
    if (isWhole) {
      this.#answered()
      return
    }
    this.#exchange = undefined
    breakOff(this.#stream, constants.NGHTTP2_INTERNAL_ERROR)
  }

  take(take: Extract<Plan, { kind: 'take' }>['take']): void {
    this.#detach()
    const upgraded = new UpgradedStream(this.#stream, this.#omitted)
    try {
      take(upgraded, Buffer.alloc(0))
    } catch (thrown) {
      upgraded.destroy()
      throw thrown
    }
  }

  tunnel(response: ParsedResponse, link: UpstreamLink, ended: TunnelEnded): void {
    const stream = this.#stream
    const { method, fields, times } = this.#head!
    const isPlain = method === 'CONNECT'
    this.#detach()
    if (isPlain) propagateErrors(stream, link.stream as Socket)
    const fromTarget = link.detach()
    const init = {
      client: stream,
      target: link.stream,
      idleTimeoutMs: times.tunnelIdleTimeoutMs,
      protocol: response.fields.get('upgrade'),
    }
    const tunnel = new Tunnel(this.#engine, init, ended)
    tunnel.begin(undefined, undefined)
    // Most HTTP/2 clients send no key, so they cannot check the answer itself.
    const accept = hash('sha1', `${fields.get('sec-websocket-key')}${GUID}`, 'base64')
    const isAccepted = isPlain || response.fields.get('sec-websocket-accept') === accept
    if (stream.destroyed || !isAccepted) {
      tunnel.destroy()
      return
    }
    respond(stream, tunnelHeaders(response, this.#engine.nodePairs, this.#omitted))
    if (fromTarget !== undefined && fromTarget.length > 0) {
      tunnel.countBytes(link.stream, fromTarget.length)
      stream.write(fromTarget)
    }
  }

  // Events of the stream.

  #readBody(): void {
    const stream = this.#stream
    stream.on('trailers', (_: unknown, __: number, raw: string[]) => this.#trailers(raw))
    stream.on('end', () => this.#ended())
    stream.on('data', (piece: Buffer) => this.#data(piece))
  }

  #data(piece: Buffer): void {
    this.#engine.stats.bytesIn += piece.length
    const exchange = this.#exchange
    if (exchange === undefined) return
    exchange.clientData(piece)
    exchange.clientFlush()
    this.#connection.bodyForwarded(piece.length)
    this.#setDeadline()
  }

  #trailers(raw: readonly string[]): void {
    try {
      this.body.trailers = trailerLines(raw, false)
    } catch (thrown) {
      this.#exchange?.fail(toAriesError(thrown))
    }
  }

  #ended(): void {
    if (this.body.ended) return
    if (!isComplete(this.#stream)) {
      // `close` follows. Otherwise it might wait for the rest of the response.
      this.#stream.destroy()
      return
    }
    this.body.ended = true
    this.#exchange?.clientFlush()
    this.#setDeadline()
  }

  #drained(): void {
    this.#awaitsDrain = false
    this.#isSlow = false
    this.#exchange?.clientDrained()
    this.#setDeadline()
  }

  /** Sets the deadline of a running exchange: for the next piece of a body, in either direction. */
  #setDeadline(): void {
    if (this.#state !== BUSY || this.#exchange === undefined) return
    const { times, idleLimit, pauseLimit } = this.#exchange.head
    const { deadlines } = this.#engine
    if (this.#stream.writableNeedDrain) {
      this.deadlineMs = deadlines.after(times[idleLimit])
      if (this.#awaitsDrain) return
      this.#awaitsDrain = true
      this.#stream.once('drain', () => this.#drained())
    } else if (!this.body.ended && !this.#isPaused)
      this.deadlineMs = deadlines.after(times[pauseLimit])
    else this.deadlineMs = NEVER
  }

  /** The exchange is over. The client has a limited time to read the rest of the response. */
  #answered(): void {
    this.#exchange = undefined
    if (this.#state !== BUSY) return
    this.#state = ANSWERED
    this.#connection.answered()
    const { deadlines, times } = this.#engine
    this.#readUntilMs = deadlines.after(times.bodyIdleTimeoutMs)
    this.deadlineMs = this.#readUntilMs
    const stream = this.#stream
    if (!this.body.ended) {
      stream.pause()
      this.deadlineMs = deadlines.nowMs
      return
    }
    // A stream closes only after it was read to its end. Without a body, one read is enough.
    if (stream.readableLength === 0 && stream.readableFlowing === null) stream.read()
    else stream.resume()
  }

  /**
   * Asks the client not to send the rest of the body (RFC 9113 §8.1). The reset would discard what
   * is not sent yet, so it waits for the end of the response. node:http2 has no event for that.
   */
  #endUnreadBody(): void {
    const stream = this.#stream
    const { deadlines, times } = this.#engine
    const { nowMs } = deadlines
    if (stream.closed || stream.state.localClose === 1) {
      stream.close(constants.NGHTTP2_NO_ERROR)
      stream.resume()
      return
    }
    if (nowMs >= this.#readUntilMs) {
      this.#progress ??= new SendProgress(this.peer.socket)
      const isMoving = this.#progress.hasProgressed()
      if (isMoving === true) this.#readUntilMs = deadlines.after(times.bodyIdleTimeoutMs)
      else if (isMoving === false) breakOff(stream, constants.NGHTTP2_CANCEL)
    }
    this.deadlineMs = this.body.ended ? this.#readUntilMs : nowMs
  }

  #detach(): void {
    this.#state = GONE
    this.#exchange = undefined
    this.#engine.deadlines.delete(this)
  }

  #closed(): void {
    this.#connection.streamClosed()
    this.#engine.deadlines.delete(this)
    const exchange = this.#exchange
    this.#exchange = undefined
    this.#state = GONE
    if (exchange === undefined) return
    const { abortReason } = this.#connection
    if (abortReason !== undefined) {
      exchange.abort(abortReason)
      return
    }
    this.#connection.cancelled(this.#engine.deadlines.nowMs - this.#beganMs)
    exchange.clientClosed()
  }
}

/** Propagates a broken connection as an error, so that it does not look like a normal end (RFC 9113 §8.5). */
function propagateErrors(stream: ServerHttp2Stream, target: Socket): void {
  // Runs before the listener of the tunnel, which would end the stream without a reason.
  target.prependOnceListener('error', () => breakOff(stream, constants.NGHTTP2_CONNECT_ERROR))
  let isWhole = false
  stream.prependOnceListener('end', () => {
    isWhole = isComplete(stream)
    if (!isWhole) reset(target)
  })
  stream.prependOnceListener('close', () => {
    if (!isWhole) reset(target)
  })
}
