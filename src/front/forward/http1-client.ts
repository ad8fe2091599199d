import type { AriesError } from '../../base/errors.ts'
import { STATUS_CODES } from '../../base/node-http.ts'
import type { Connection, FileData } from '../../net/connection.ts'
import { keepAlive } from '../../net/keep-alive.ts'
import { reset } from '../../net/reset.ts'
import { type Outbox, removeHandler, writeChunk } from '../../net/sockets.ts'
import { dateLine, NEVER } from '../../net/time.ts'
import { grpcHeaders } from '../../route/grpc.ts'
import type { HeaderPairs } from '../../route/headers.ts'
import type { Reply } from '../../route/reply.ts'
import type { ParsedRequest } from '../../wire/http1/request-head.ts'
import { RequestReader } from '../../wire/http1/request-reader.ts'
import type { Admission } from '../listeners/listeners.ts'
import { ClientRequest } from '../plan/client-request.ts'
import { fieldLines, isDate } from '../plan/field-lines.ts'
import type { Plan } from '../plan/plan.ts'
import type { ParsedResponse } from '../plan/response-head.ts'
import type { ClientConnection, EngineContext } from './context.ts'
import { Exchange } from './exchange.ts'
import type { ExchangeClient } from './exchange-client.ts'
import { HALF_CLOSED_MS, PROBE_MS, PROBES_MAX } from './limits.ts'
import { Peer } from './peer.ts'
import { type ResponseWriter, refuse } from './replies.ts'
import { Tunnel, type TunnelEnded } from './tunnel.ts'
import type { UpstreamLink } from './upstream-connection.ts'

/** One client connection. Each of its requests becomes an exchange. */
export class Http1Connection
  extends RequestReader<ClientRequest>
  implements ClientConnection, ExchangeClient
{
  readonly writer: Http1Writer
  readonly peer: Peer
  protected readonly stats: EngineContext['stats']
  readonly #engine: EngineContext
  readonly #socket: Connection
  #exchange: Exchange | undefined
  #probes = 0
  #bytesCounted = 0

  constructor(engine: EngineContext, socket: Connection, admission: Admission) {
    super(engine, socket)
    this.#engine = engine
    this.#socket = socket
    socket.allowHalfOpen = true
    socket.setNoDelay(true)
    this.writer = new Http1Writer(engine, this.out, this)
    this.peer = new Peer(engine, socket, admission, this)
    this.stats = engine.stats
    this.listen()
  }

  dismiss(isGraceful: boolean): void {
    this.writer.isDismissed = true
    // A response may be on its way that has not announced the end.
    if (!isGraceful) this.writer.last = true
    this.shutDown(isGraceful)
  }

  destroy(why: string): void {
    if (this.#exchange !== undefined) this.#exchange.abort(why)
    else this.close()
  }

  get exchanges(): readonly Exchange[] {
    return this.#exchange === undefined ? [] : [this.#exchange]
  }

  /**
   * Gives the socket up before its next request. `left` gets what was read of that one. It is not called if the
   * connection ends or is upgraded before. Undefined: the connection stays after all.
   */
  leave(left: ((unread: Buffer | undefined) => void) | undefined): void {
    this.whenIdle(
      left &&
        (() => {
          const unread = this.#detach()
          removeHandler(this.#socket)
          left(unread)
        }),
    )
  }

  // Calls from the exchange.

  pauseBody(isHeld: boolean): void {
    if (isHeld || this.isBodyPaused) this.setBodyPaused(isHeld)
    if (!isHeld) this.startBody()
    this.#setDeadline()
  }

  flush(): boolean {
    const { out } = this
    const ready = out.flush()
    this.stats.bytesOut += out.bytes - this.#bytesCounted
    this.#bytesCounted = out.bytes
    if (!ready || this.isHalfClosed) this.#setDeadline()
    return ready
  }

  markStreaming(): void {
    keepAlive(this.#socket)
    this.#setDeadline()
  }

  exchangeDone(isWhole: boolean): void {
    this.#exchange = undefined
    if (isWhole) this.done(!this.writer.last && this.body.ended)
    else reset(this.#socket)
  }

  take(take: Extract<Plan, { kind: 'take' }>['take']): void {
    const rest = this.#detach()
    removeHandler(this.#socket)
    keepAlive(this.#socket)
    try {
      take(this.#socket, rest ?? Buffer.alloc(0))
    } catch (thrown) {
      this.#socket.destroy()
      throw thrown
    }
  }

  tunnel(response: ParsedResponse, link: UpstreamLink, ended: TunnelEnded): Tunnel {
    const { times } = this.#exchange?.head ?? this.#engine
    this.writer.interim(response)
    this.flush()
    const fromTarget = link.detach()
    const fromClient = this.#detach()
    const init = {
      client: this.#socket,
      target: link.stream,
      times,
      protocol: response.fields.get('upgrade'),
    }
    const tunnel = new Tunnel(this.#engine, init, ended)
    tunnel.begin(fromClient, fromTarget)
    return tunnel
  }

  // Calls from the reader.

  protected parse(text: string): ClientRequest {
    return new ClientRequest(text, this.peer)
  }

  protected begin(head: ClientRequest): void {
    if (!this.peer.isAdmitted) {
      // As when an idle connection times out. On a new one, the client may be welcome.
      this.done(false)
      return
    }
    const exchange = new Exchange(this.#engine, this, head)
    this.#exchange = exchange
    exchange.begin()
    const isWaiting = !this.body.ended || this.isHalfClosed
    if (isWaiting && this.#exchange === exchange) this.#setDeadline()
  }

  protected refuse(error: AriesError): void {
    refuse(this.#engine, this, error, '1.1')
    this.flush()
    this.done(false)
  }

  protected onBodyChunk(piece: Buffer): void {
    this.#exchange?.clientData(piece)
  }

  protected onBodyRead(): void {
    this.#exchange?.clientFlush()
    this.#setDeadline()
  }

  protected onBodyError(error: AriesError): void {
    this.#exchange?.fail(error)
  }

  protected onHalfClose(): void {
    this.#exchange?.clientHalfClosed()
    if (this.body.ended && this.#mayProbe && this.#exchange!.mayBeGivenUp) this.#probeAtOnce()
    else if (this.body.ended) this.#setDeadline()
    else if (this.#exchange?.isResponding === true) reset(this.#socket)
    else this.close()
  }

  override drained(): void {
    this.#exchange?.clientDrained()
    this.#setDeadline()
    super.drained()
  }

  protected onDeadline(isMoving: boolean): void {
    const { needsDrain } = this.out
    if (needsDrain && isMoving) this.#setDeadline()
    else if (needsDrain) this.#exchange?.clientNotReading()
    else if (this.body.ended) this.#probe()
    else this.#exchange?.clientTooSlow()
  }

  protected onClose(): void {
    const exchange = this.#exchange
    this.#exchange = undefined
    exchange?.clientClosed()
    this.#notifyClosed()
  }

  // The deadline of an exchange.

  /** Sets the deadline for the next chunk of a body, in either direction. */
  #setDeadline(): void {
    const exchange = this.#exchange
    if (exchange === undefined) return
    const { deadlines } = this.#engine
    const { times, pauseLimit } = exchange.head
    if (this.out.needsDrain) this.deadlineMs = deadlines.after(times.bodyIdleTimeoutMs)
    else if (!this.body.ended && !this.isBodyPaused) {
      this.deadlineMs = deadlines.after(times[pauseLimit])
    } else if (!this.isHalfClosed) this.deadlineMs = NEVER
    else if (exchange.isStream) this.deadlineMs = deadlines.after(HALF_CLOSED_MS)
    else this.deadlineMs = this.#mayProbe ? deadlines.after(PROBE_MS) : NEVER
  }

  get #mayProbe(): boolean {
    return this.#probes < PROBES_MAX && this.#exchange?.takesInterim === true
  }

  /**
   * The client half-closed the connection: it may still read, or it may be gone. The system of a
   * client that is gone answers the write with a reset. A client that still reads ignores a 100.
   */
  #probe(): void {
    if (this.#exchange?.isStream === true) {
      this.close()
      return
    }
    if (this.#mayProbe) {
      this.#probes++
      this.out.text('HTTP/1.1 100 Continue\r\n\r\n')
      this.flush()
    }
    this.#setDeadline()
  }

  /** Adds a probe before the usual ones, which are still needed if the reset of a distant client takes longer. */
  #probeAtOnce(): void {
    this.#probe()
    this.#probes = 0
    if (!this.out.needsDrain) this.deadlineMs = this.#engine.deadlines.nowMs
  }

  /** Releases the socket to another owner. Returns data that was read but not used. */
  #detach(): Buffer | undefined {
    this.#exchange = undefined
    this.#socket.pause()
    const rest = this.detach()
    this.#notifyClosed()
    return rest
  }

  #notifyClosed(): void {
    this.peer.left()
    this.#engine.clients.left(this)
  }
}

class Http1Writer implements ResponseWriter {
  readonly out: Outbox
  /** Whether the connection closes after the response. */
  last = false
  /** The next response is the last. */
  isDismissed = false
  readonly #engine: EngineContext
  readonly #reader: Pick<RequestReader<ClientRequest>, 'body' | 'dropBody'>
  #chunked = false

  constructor(engine: EngineContext, out: Outbox, reader: Http1Connection) {
    this.#engine = engine
    this.out = out
    this.#reader = reader
  }

  interim(response: ParsedResponse): void {
    let head = response.lines
    if (response.status === 101) {
      if (!response.namesNode) head += this.#engine.nodeLine
      head += `Connection: Upgrade\r\nUpgrade: ${response.fields.get('upgrade') ?? ''}\r\n`
    }
    this.out.text(`${head}\r\n`)
  }

  begin(request: ClientRequest, response: ParsedResponse, bodiless: boolean): void {
    const { fields, sentLength, status } = response
    const hasLength = bodiless || sentLength >= 0
    const mayChunk = (response.chunked || response.isRecoded) && request.minorVersion === 1
    this.#chunked = !hasLength && mayChunk
    // Otherwise the body ends with the connection.
    this.last = !(hasLength || mayChunk) || this.#closes(request, this.#reader.body.ended)
    let head = response.lines
    if (!response.namesNode) head += this.#engine.nodeLine
    if (fields.get('date') === undefined) head += dateLine()
    if (this.#chunked) head += 'Transfer-Encoding: chunked\r\n'
    else if (sentLength >= 0 && status >= 200 && status !== 204) {
      head += `Content-Length: ${sentLength}\r\n`
    }
    // A 426 names the protocol to ask for (RFC 9110 §15.5.22).
    const upgrade = status === 426 ? fields.get('upgrade') : undefined
    this.out.text(head + connectionLine(request, this.last, upgrade))
  }

  piece(piece: Buffer): void {
    if (this.#chunked) writeChunk(this.out, piece)
    else this.out.piece(piece)
  }

  file(data: FileData): boolean {
    return !this.#chunked && this.out.file(data)
  }

  end(trailers: string): void {
    if (this.#chunked) this.out.text(`0\r\n${trailers}\r\n`)
  }

  reply(request: ClientRequest | undefined, own: Reply): number {
    const reply = inProtocolOf(request, own)
    const { status, headers } = reply
    const body = Buffer.from(reply.body)
    this.last = request === undefined || this.#closes(request, this.#reader.dropBody())
    const { nodeLine } = this.#engine
    this.out.text(replyHeadText(status, headers, body.length, request, this.last, nodeLine))
    if (request?.method === 'HEAD' || status === 204 || status === 304) return 0
    this.out.piece(body)
    return body.length
  }

  #closes(request: ClientRequest, bodyEnded: boolean): boolean {
    return !bodyEnded || !request.keepAlive || this.#engine.closing || this.isDismissed
  }
}

/** A client of gRPC-Web gets an error in the head of a 200. */
function inProtocolOf(request: ClientRequest | undefined, reply: Reply): Reply {
  const { error, headers } = reply
  const type = error && request?.grpcType
  if (error === undefined || type === undefined) return reply
  return { status: 200, headers: grpcHeaders(error, type, headers), body: '' }
}

/**
 * The head of a response that the engine creates itself. `request`: undefined when there was no valid one. `last`: the
 * connection closes after the response. `nodeLine`: the header line that names the front.
 */
export function replyHeadText(
  status: number,
  headers: HeaderPairs,
  bodyBytes: number,
  request: ParsedRequest | undefined,
  last: boolean,
  nodeLine: string,
): string {
  const bodiless = status === 204 || status === 304
  let out = `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ''}\r\n${fieldLines(headers)}${nodeLine}`
  if (!headers.some(isDate)) out += dateLine()
  if (!bodiless) out += `Content-Length: ${bodyBytes}\r\n`
  return out + connectionLine(request, last, status === 426 ? 'websocket' : undefined)
}

/** Ends a head. `upgrade`: a protocol that the server offers. */
function connectionLine(
  request: ParsedRequest | undefined,
  last: boolean,
  upgrade: string | undefined,
): string {
  if (upgrade !== undefined) {
    const options = last ? 'Upgrade, close' : 'Upgrade'
    return `Upgrade: ${upgrade}\r\nConnection: ${options}\r\n\r\n`
  }
  if (last) return 'Connection: close\r\n\r\n'
  return request?.minorVersion === 0 ? 'Connection: keep-alive\r\n\r\n' : '\r\n'
}
