import { hash } from 'node:crypto'
import { toAriesError } from '../../base/errors.ts'
import { limitReached } from '../../base/limits.ts'
import { reset } from '../../net/reset.ts'
import { SendProgress } from '../../net/send-progress.ts'
import { NEVER, type Timed } from '../../net/time.ts'
import type { Reply } from '../../route/reply.ts'
import { LINGER_MS } from '../../wire/http1/grammar.ts'
import { headTooLarge } from '../../wire/http1/request-head.ts'
import type { RequestFields } from '../../wire/http2/fields.ts'
import { CANCEL, CONNECT_ERROR, INTERNAL_ERROR, NO_ERROR } from '../../wire/http2/frames.ts'
import type { Stream, StreamHandler } from '../../wire/http2/stream.ts'
import {
  grpcReplyBlock,
  hasWebSocketKey,
  interimBlock,
  replyBlock,
  requestText,
  responseBlock,
  trailerBlock,
} from '../http2/client-heads.ts'
import { DISCARD_MS_MAX, DISCARDED_BYTES_MAX, SENT_HEAD_BYTES_MAX } from '../http2/limits.ts'
import { trailerLines } from '../http2/trailers.ts'
import { ClientRequest } from '../plan/client-request.ts'
import type { Plan } from '../plan/plan.ts'
import type { ParsedResponse } from '../plan/response-head.ts'
import type { EngineContext } from './context.ts'
import { Exchange } from './exchange.ts'
import type { ExchangeClient } from './exchange-client.ts'
import { TunnelEnd } from './http2-tunnel-end.ts'
import type { Peer } from './peer.ts'
import { type ResponseWriter, refuse, tooManyClients } from './replies.ts'
import { Tunnel, type TunnelEnded } from './tunnel.ts'
import type { UpstreamLink } from './upstream-connection.ts'

/** Takes the place of a 2xx in a plain response to an extended CONNECT: a 2xx would open a tunnel. */
const NO_TUNNEL = 501
/** With it, a server proves that it speaks WebSocket (RFC 6455 §4.2.2). */
const GUID = '258EAFA5-E914-47DA-95CA-C5AB0DC85B11'
/** After this much of a body, the target is asked whether it takes more. As much as one read has. */
const BATCH_BYTES = 65_536

/** What a stream needs from its connection. */
export interface StreamConnection {
  readonly peer: Peer
  /** Why the front cut the connection; undefined when it did not. */
  readonly abortReason: string | undefined
  /** Many frames wait for the client to read. */
  readonly isBacklogged: boolean
  /** When a piece of any request body last arrived. */
  readonly dataMs: number
  /** Sends a frame that changes nothing. */
  wake(): void
  /** Calls `flushBody` at the end of this read. */
  fed(stream: ClientStream): void
}

/** One request of an HTTP/2 client and its response. */
export class ClientStream implements ExchangeClient, ResponseWriter, StreamHandler, Timed {
  readonly writer = this
  readonly peer: Peer
  readonly body: { ended: boolean; trailers: string }
  deadlineMs = NEVER
  readonly #engine: EngineContext
  readonly #connection: StreamConnection
  readonly #stream: Stream
  /** Undefined when it is over. The rest of its response may still be queued. */
  #exchange: Exchange | undefined
  #hasKey = false
  #isWebSocket = false
  /** The head of a CONNECT had END_STREAM, so the stream reports no end. */
  #endsWithHead = false
  #isPaused = false
  #isResuming = false
  /** The exchange got something of the body that it has not sent on. */
  #isFed = false
  #fedBytes = 0
  /** The response was complete before the request body. */
  #isUploading = false
  /** Until when the rest of the body is read and discarded; 0 while it is not. */
  #discardUntilMs = 0
  #discardedBytes = 0
  /** Most streams never need a deadline. */
  #isTimed = false
  /** `Stream.progress` when the deadline was set. */
  #progress = 0
  #socketProgress: SendProgress | undefined

  constructor(engine: EngineContext, connection: StreamConnection, stream: Stream) {
    this.#engine = engine
    this.#connection = connection
    this.#stream = stream
    this.peer = connection.peer
    this.body = { ended: stream.isRequestWhole, trailers: '' }
    stream.handler = this
  }

  get exchange(): Exchange | undefined {
    return this.#exchange
  }

  start(fields: RequestFields): void {
    const engine = this.#engine
    let head: ClientRequest
    try {
      const text = requestText(fields, this.body.ended)
      const { stats, init } = engine
      stats.bytesIn += text.length
      if (text.length > init.headBytesMax)
        throw headTooLarge(init.headBytesMax, 'front.headBytesMax')
      head = new ClientRequest(text, this.peer, true)
      head.neverIndexed = fields.neverIndexed
      if (fields.method === 'CONNECT') this.#awaitTunnel(fields)
    } catch (thrown) {
      refuse(engine, this, toAriesError(thrown), '2.0')
      this.exchangeDone(true)
      return
    }
    const exchange = new Exchange(engine, this, head)
    this.#exchange = exchange
    exchange.begin()
    if (!this.body.ended) this.#setDeadline()
  }

  /** What the client sends is no body. It waits for the tunnel. */
  #awaitTunnel(fields: RequestFields): void {
    this.#endsWithHead = this.body.ended
    this.body.ended = true
    this.#isWebSocket = fields.protocol !== ''
    this.#hasKey = hasWebSocketKey(fields)
    this.#stream.pause()
    const { stats, init } = this.#engine
    // A tunnel counts as a client, because it has its own connection to its target.
    if (stats.connections >= init.connectionsMax) throw tooManyClients(init.connectionsMax)
  }

  // Calls from the exchange.

  pauseBody(isPaused: boolean): void {
    if (this.#isPaused !== isPaused) {
      this.#isPaused = isPaused
      if (isPaused) this.#stream.pause()
      // Not at once, because the exchange may be in the middle of a piece.
      else process.nextTick(() => this.#resume())
    }
    this.#setDeadline()
  }

  flush(): boolean {
    const isReady = this.#stream.flush()
    if (!isReady) this.#setDeadline()
    return isReady
  }

  markStreaming(): void {
    this.#setDeadline()
  }

  exchangeDone(isWhole: boolean): void {
    const stream = this.#stream
    const head = this.#exchange?.head
    this.#exchange = undefined
    stream.flush()
    if (!isWhole) stream.reset(INTERNAL_ERROR)
    if (stream.isClosed) return
    stream.pause()
    stream.release()
    stream.mayEndShort = true
    // Clients of gRPC expect the reset, and their calls may have no end.
    this.#isUploading = !stream.isRequestWhole && !stream.isConnect && head?.isGrpc !== true
    if (this.#isUploading && stream.missingBytes <= DISCARDED_BYTES_MAX) this.#discardBody()
    this.#setDeadline()
  }

  /** Java 17, httpx and OkHttp 3 look at the response only when they have sent all. A reset makes them hang or throw. */
  #discardBody(): void {
    this.#discardUntilMs = this.#engine.deadlines.after(DISCARD_MS_MAX)
    // Not at once, because the exchange may be in the middle of a piece.
    process.nextTick(() => this.#stream.resume())
  }

  #discard(bytes: number): void {
    this.#discardedBytes += bytes
    if (this.#discardedBytes <= DISCARDED_BYTES_MAX) return
    this.#discardUntilMs = 0
    this.#stream.pause()
    this.#setDeadline()
  }

  take(take: Extract<Plan, { kind: 'take' }>['take']): void {
    const end = this.#detach(true)
    try {
      take(end, Buffer.alloc(0))
    } catch (thrown) {
      end.destroy()
      throw thrown
    }
  }

  tunnel(response: ParsedResponse, link: UpstreamLink, ended: TunnelEnded): Tunnel {
    const stream = this.#stream
    const { method, fields, times } = this.#exchange!.head
    const isPlain = method === 'CONNECT'
    const client = this.#detach(false)
    const fromTarget = link.detach()
    const target = link.stream
    if (isPlain) {
      // A broken connection must not look like a normal end (RFC 9113 §8.5). These run before the listeners of the tunnel.
      target.prependOnceListener('error', () => stream.reset(CONNECT_ERROR))
      client.once('close', () => client.isCut && reset(target))
    }
    const protocol = response.fields.get('upgrade')
    const init = { client, target, times, protocol }
    const tunnel = new Tunnel(this.#engine, init, ended)
    // Most HTTP/2 clients send no key, so they cannot check the answer itself.
    const accept = hash('sha1', `${fields.get('sec-websocket-key')}${GUID}`, 'base64')
    const isAccepted = isPlain || response.fields.get('sec-websocket-accept') === accept
    if (!this.#hasKey) response.fields.remove('sec-websocket-accept')
    if (isAccepted) stream.respond(responseBlock(response, 200, this.#engine.nodePairs), false)
    tunnel.begin(undefined, isAccepted ? fromTarget : undefined)
    if (!isAccepted) tunnel.destroy()
    return tunnel
  }

  #detach(writesHead: boolean): TunnelEnd {
    this.#exchange = undefined
    this.#engine.deadlines.delete(this)
    const end = new TunnelEnd(this.#stream, {
      hasKey: this.#hasKey,
      isWebSocket: this.#isWebSocket,
      writesHead,
      connection: this.peer.socket,
    })
    if (this.#endsWithHead) end.push(null)
    return end
  }

  // The response.

  interim(response: ParsedResponse): void {
    if (this.#connection.isBacklogged || response.fields.text.length > SENT_HEAD_BYTES_MAX) return
    this.#stream.respond(interimBlock(response), false)
  }

  begin(_: ClientRequest, response: ParsedResponse, isBodiless: boolean): void {
    // Many clients refuse a status above 599. They are to treat one as a 5xx anyway (RFC 9110 §15).
    const status = response.status > 599 ? 500 : response.status
    const block = responseBlock(response, status, this.#engine.nodePairs)
    this.#stream.mayEndShort = status >= 300
    this.#stream.respond(block, isBodiless || response.ended)
  }

  piece(piece: Buffer): void {
    this.#engine.stats.bytesOut += piece.length
    this.#stream.write(piece)
  }

  end(trailers: string): void {
    this.#stream.end(trailerBlock(trailers))
  }

  reply(request: ClientRequest | undefined, reply: Reply): number {
    const stream = this.#stream
    const { nodePairs } = this.#engine
    const type = reply.error && request?.grpcType
    if (reply.error !== undefined && type !== undefined) {
      stream.respond(grpcReplyBlock(reply.error, type, reply, nodePairs), true)
      return 0
    }
    const isConnect = request?.upgrade !== undefined
    const status = isConnect && reply.status < 300 ? NO_TUNNEL : reply.status
    const body = Buffer.from(reply.body)
    const isBodiless =
      request?.method === 'HEAD' || status === 204 || status === 304 || body.length === 0
    stream.respond(replyBlock(status, reply.headers, body.length, nodePairs), isBodiless)
    if (isBodiless) return 0
    this.piece(body)
    stream.end()
    return body.length
  }

  // Events of the stream.

  data(piece: Buffer): void {
    this.#engine.stats.bytesIn += piece.length
    if (this.#discardUntilMs > 0) {
      this.#discard(piece.length)
      return
    }
    this.#exchange?.clientData(piece)
    this.#fedBytes += piece.length
    this.#feed()
    if (this.#fedBytes >= BATCH_BYTES) this.flushBody()
  }

  ended(trailers: readonly string[]): void {
    try {
      this.body.trailers = trailerLines(trailers, false)
    } catch (thrown) {
      this.#exchange?.fail(toAriesError(thrown))
    }
    this.body.ended = true
    this.#feed()
    this.flushBody()
  }

  #feed(): void {
    if (!this.#isFed && !this.#isResuming) this.#connection.fed(this)
    this.#isFed = true
  }

  flushBody(): void {
    if (!this.#isFed) return
    this.#isFed = false
    this.#fedBytes = 0
    this.#exchange?.clientFlush()
    this.#setDeadline()
  }

  #resume(): void {
    if (this.#isPaused || this.#exchange === undefined) return
    this.#isResuming = true
    this.#stream.resume()
    this.#isResuming = false
    this.flushBody()
  }

  drained(): void {
    if (this.#exchange === undefined) this.#stream.release()
    else this.#exchange.clientDrained()
    this.#setDeadline()
  }

  closed(isWhole: boolean): void {
    if (this.#isTimed) this.#engine.deadlines.delete(this)
    // When its own frame closes a stream, curl 7 notices that only at its next read.
    if (isWhole && this.#isUploading) this.#connection.wake()
    const exchange = this.#exchange
    // After a whole response, the exchange ends by itself.
    if (isWhole || exchange === undefined) return
    this.#exchange = undefined
    const { abortReason } = this.#connection
    if (abortReason === undefined) exchange.clientClosed()
    else exchange.abort(abortReason)
  }

  // Time limits.

  /** Sets the deadline for the next piece of a body, in either direction. */
  #setDeadline(): void {
    const stream = this.#stream
    if (stream.isClosed || stream.handler !== this) return
    const { deadlines, times } = this.#engine
    const head = this.#exchange?.head
    if (stream.queuedBytes > 0) {
      this.#progress = stream.progress
      this.deadlineMs = deadlines.after(head?.times[head.idleLimit] ?? times.bodyIdleTimeoutMs)
    } else if (head === undefined) {
      this.deadlineMs = Math.min(this.#discardUntilMs, deadlines.after(LINGER_MS))
    } else if (this.body.ended || this.#isPaused) this.deadlineMs = NEVER
    else this.deadlineMs = deadlines.after(head.times[head.pauseLimit])
    if (this.#isTimed || this.deadlineMs === NEVER) return
    this.#isTimed = true
    deadlines.add(this)
  }

  expired(): void {
    const stream = this.#stream
    const exchange = this.#exchange
    if (stream.queuedBytes > 0) {
      const isMoving = stream.progress !== this.#progress || this.#isSocketMoving()
      if (isMoving === true) this.#setDeadline()
      if (isMoving !== false) return
      this.#exchange = undefined
      stream.reset(CANCEL)
      if (exchange !== undefined) exchange.clientNotReading()
      else limitReached('front.bodyIdleTimeoutMs', 'HTTP/2: a client did not read its response')
      return
    }
    this.deadlineMs = NEVER
    if (exchange === undefined) this.#endUpload()
    else exchange.clientTooSlow()
  }

  /** The response is complete, so the rest of the body is not needed (RFC 9113 §8.1). */
  #endUpload(): void {
    const { nowMs } = this.#engine.deadlines
    // A client may send its other bodies first.
    this.deadlineMs = Math.min(this.#discardUntilMs, this.#connection.dataMs + LINGER_MS)
    if (this.deadlineMs > nowMs) return
    if (this.#isUploading && this.#discardUntilMs <= nowMs) {
      limitReached(
        'fixed.http2DiscardedBody',
        'HTTP/2: an upload was reset, because it went on for too long after its response had been sent',
      )
    }
    this.#stream.reset(NO_ERROR)
  }

  /**
   * Progress of the socket only counts while it blocks all streams; otherwise it is that of other streams. Undefined: ask
   * again at the next tick.
   */
  #isSocketMoving(): boolean | undefined {
    this.#socketProgress ??= new SendProgress(this.peer.socket)
    return this.#socketProgress.isBlocked && this.#socketProgress.hasProgressed()
  }
}
