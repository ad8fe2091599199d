import { type AriesError, type ErrorCode, forClient, isErrorCode } from '../../base/errors.ts'
import type { FileData } from '../../net/connection.ts'
import { cachedNowMs } from '../../net/time.ts'
import type { CompressedBody, CompressedSink } from '../compression/compressed-body.ts'
import type { RouteMeter, TargetMeter } from '../metrics/meters.ts'
import type { ClientRequest } from '../plan/client-request.ts'
import type { ClientWords } from '../plan/exchange-record.ts'
import type { GrpcWeb } from '../plan/grpc-web.ts'
import type { AttemptFailure, HandedOn, Picker, Plan, Reply, ReplyEdit } from '../plan/plan.ts'
import type { ParsedResponse } from '../plan/response-head.ts'
import type { EngineContext } from './context.ts'
import type { Peer } from './peer.ts'
import { errorReply, type ResponseWriter, withRequestId } from './replies.ts'
import type { TunnelEnded } from './tunnel.ts'
import type { UpstreamLink } from './upstream-connection.ts'

/** The client connection or stream of one exchange. */
export interface ExchangeClient {
  readonly writer: ResponseWriter
  readonly peer: Peer
  readonly body: { readonly ended: boolean; readonly trailers: string }
  /** Pauses or resumes reading the request body. Reading begins with the first call. */
  pauseBody(isHeld: boolean): void
  /** Sends the written part of the response. Returns false when the client must read first. */
  flush(): boolean
  /** The response is a stream: the connection may be silent for hours. */
  markStreaming(): void
  /**
   * The exchange is over. `isWhole`: the response is complete. If not, the connection is reset, so that the
   * client does not take a partial response for a complete one.
   */
  exchangeDone(isWhole: boolean): void
  take(take: Extract<Plan, { kind: 'take' }>['take']): void
  /** `response`: the 101 of the target. */
  tunnel(response: ParsedResponse, link: UpstreamLink, ended: TunnelEnded): void
}

/** The attempt that provides the response body. */
interface Source {
  /** The client reads again. */
  resume(): void
  /** Aborts the attempt. */
  drop(): void
  /** Sends the request to the same target again, when this attempt has ended. */
  repeat(): void
}

/**
 * The response to the client: that of a target, or a reply of the front. Applies the route's edits, writes it, and then
 * counts and logs the request.
 */
export class ClientResponse implements CompressedSink {
  readonly engine: EngineContext
  readonly head: ClientRequest
  readonly peer: Peer
  readonly #startedMs = cachedNowMs()
  /** Read before a route edits the headers. */
  readonly #said: ClientWords | undefined
  picker: Picker | undefined
  /** Meter of the route; undefined when no route matches. */
  meter: RouteMeter | undefined
  attempts = 0
  targetId = ''
  /** Status of the response of the target, or of the picker's error; 0: there was neither. */
  countedStatus = 0
  error: ErrorCode | undefined
  /** Message of the error, or the reason why the response was cut. */
  why: string | undefined
  /** The error that a node answered with. */
  #fault: ErrorCode | undefined
  #bytesOut = 0
  /** How the route edits responses of targets, and replies of the front. */
  plan: Extract<Plan, { kind: 'forward' }> | undefined
  editReply: ReplyEdit | undefined
  /** Status of the response of the target; 0: it has not begun. */
  status = 0
  isOver = false
  #client: ExchangeClient
  #attempt: Source | undefined
  #compressed: CompressedBody | undefined
  /** Set when the client gets gRPC-Web for gRPC. */
  #web: GrpcWeb | undefined
  /** Trailers of a body that is complete, while the rest is compressed. */
  #trailers = ''

  constructor(engine: EngineContext, client: ExchangeClient, head: ClientRequest) {
    this.engine = engine
    this.#client = client
    this.head = head
    this.peer = client.peer
    if (engine.hooks?.exchangeDone !== undefined) {
      const { host, fields } = head
      this.#said = { host, userAgent: fields.get('user-agent'), referer: fields.get('referer') }
    }
    engine.stats.inFlight++
  }

  /** Whether a 1xx may be sent: the response has not begun, and the client speaks at least HTTP/1.1. */
  get takesInterim(): boolean {
    return !this.isOver && this.status === 0 && this.head.minorVersion === 1
  }

  /** Whether the response is a stream, which may be silent for hours. */
  get isStream(): boolean {
    return !this.isOver && this.head.pauseLimit === 'streamIdleTimeoutMs'
  }

  /** Whether this request changes the head of its response. */
  get isEdited(): boolean {
    const { terms, answerHeaders = [] } = this.plan!
    return (terms?.response ?? terms?.compression) !== undefined || answerHeaders.length > 0
  }

  // The response of a target.

  interim(response: ParsedResponse): void {
    const client = this.#client
    // HTTP/1.0 has no interim responses. A client that does not read gets none either.
    if (this.head.minorVersion === 0 || !client.flush()) return
    client.writer.interim(response)
    client.flush()
  }

  /** The body comes from `source`. Returns false when an error page or another attempt replaces the response. */
  begin(response: ParsedResponse, isBodiless: boolean, source: Source): boolean {
    const { head } = this
    const { status, fields } = response
    const terms = this.plan!.terms
    this.#edit(response)
    if (status >= 400 && terms?.replacesError?.(status, head) === true) {
      this.reply({ status, headers: fields.pairs(), body: '' })
      return false
    }
    if (terms?.compression?.isWrongPart(response, head) === true && !head.hasBody) {
      head.setHeader('Range', undefined)
      head.setHeader('If-Range', undefined)
      source.repeat()
      return false
    }
    this.#attempt = source
    const coding = terms?.compression?.edit(response, head)
    if (coding !== undefined && !isBodiless) {
      const isLive = response.contentLength < 0 && !response.ended
      this.#compressed = terms!.compression!.begin(coding, isLive, this)
    }
    if (!isBodiless && head.web?.answers(response) === true) this.#web = head.web
    this.status = status
    this.#client.writer.begin(head, response, isBodiless)
    return true
  }

  #edit(response: ParsedResponse): void {
    const { urls, terms, answerHeaders } = this.plan!
    if (response.fault !== undefined) this.#nodeFailed(response, response.fault)
    urls?.edit(response, this.head)
    terms?.response?.(response.fields, this.head, response.status)
    if (answerHeaders !== undefined) {
      for (const [name, value] of answerHeaders) response.fields.add(name, value)
    }
    this.picker!.bind?.(response.fields)
  }

  /** Replaces the request id by the one under which the node logged the error. */
  #nodeFailed({ fields }: ParsedResponse, fault: string): void {
    if (!isErrorCode(fault)) return
    this.#fault = fault
    const { requestId } = this.head
    if (requestId === undefined) return
    fields.remove('x-request-id')
    fields.add('X-Request-Id', requestId)
  }

  piece(piece: Buffer): void {
    if (this.#compressed !== undefined) {
      this.#compressed.write(piece)
      return
    }
    this.#send(this.#web?.encoded(piece) ?? piece)
  }

  /** See `DirectStream`. */
  file(data: FileData): boolean {
    if ((this.#compressed ?? this.#web) !== undefined) return false
    if (this.#client.writer.file?.(data) !== true) return false
    this.#bytesOut += data.length
    return true
  }

  #send(piece: Buffer): void {
    this.#bytesOut += piece.length
    this.#client.writer.piece(piece)
  }

  /** All data of one read has been passed on. Returns false when the client must read first. */
  flush(): boolean {
    const isReady = this.#client.flush()
    this.#compressed?.flush()
    return isReady && this.#compressed?.isFull !== true
  }

  /** The response is complete. */
  end(trailers: string): void {
    if (this.#compressed !== undefined) {
      this.#trailers = trailers
      this.#compressed.end()
      return
    }
    if (this.#web !== undefined) this.#send(this.#web.last(trailers))
    this.#client.writer.end(this.#web === undefined ? trailers : '')
    this.#client.flush()
    this.close(this.status)
    this.#client.exchangeDone(true)
  }

  clientDrained(): void {
    this.#compressed?.resume()
    if (this.#compressed?.isFull !== true) this.#attempt?.resume()
  }

  /** The response is a stream, which may last for hours. */
  markStreaming(): void {
    this.head.pauseLimit = 'streamIdleTimeoutMs'
    this.engine.lasting.add(this)
    this.picker!.lasts?.()
    this.#client.markStreaming()
  }

  /** The target switched protocols: its connection is a tunnel now. */
  tunnel(response: ParsedResponse, link: UpstreamLink, meter: TargetMeter | undefined): void {
    this.#edit(response)
    const { status } = response
    this.#client.tunnel(response, link, (bytesIn, bytesOut) => {
      meter?.attemptEnded()
      this.close(status, undefined, bytesIn, bytesOut)
    })
    this.isOver = true
    // Many tunnels stay open for days. They keep in memory only what is logged at their end.
    this.#client = undefined!
    this.plan = undefined
  }

  /** The task forwards the WebSocket to a worker. */
  forwardToWorker(to: HandedOn): void {
    const forwardToWorker = this.plan!.handOn!
    this.take((socket, early) => forwardToWorker(to, socket, early))
  }

  // The compressed body.

  onCompressed(piece: Buffer): boolean {
    this.#send(piece)
    return this.#client.flush()
  }

  onCompressorDrain(): void {
    this.#attempt!.resume()
  }

  onCompressionEnd(): void {
    this.#compressed = undefined
    this.end(this.#trailers)
  }

  onCompressionError({ message }: Error): void {
    this.abort(`the response could not be compressed: ${message}`)
  }

  // What the front does itself.

  /** `failure`: of the last attempt. */
  reply(reply: Reply, failure?: AttemptFailure): void {
    const { head, editReply } = this
    const client = this.#client
    const own = withRequestId(reply, head.requestId)
    const answer = editReply === undefined ? own : editReply(own, head)
    this.#bytesOut = client.writer.reply(head, answer)
    client.flush()
    this.close(answer.status, failure)
    client.exchangeDone(true)
  }

  fail(error: AriesError, failure: AttemptFailure | undefined): void {
    this.error = error.code
    this.why = error.message
    const reply = errorReply(forClient(error, this.head.requestId))
    const headers = [...reply.headers, ...(this.plan?.answerHeaders ?? [])]
    this.reply({ ...reply, headers }, failure)
  }

  take(take: Extract<Plan, { kind: 'take' }>['take']): void {
    this.close(101)
    this.#client.take(take)
  }

  /** Cuts the connection, whether the response has begun or not. */
  abort(why: string): void {
    if (this.isOver) return
    this.#attempt?.drop()
    const { method, path } = this.head
    this.engine.truncationLog.report(`${method} ${path}`, this.targetId, why)
    this.why = why
    this.close(0)
    this.#client.exchangeDone(false)
  }

  /**
   * The exchange is over. `status`: sent to the client. `tunnelIn` and `tunnelOut`: bytes of a tunnel. They are logged,
   * but not counted for the route, because they would all be counted at once.
   */
  close(status: number, failure?: AttemptFailure, tunnelIn = 0, tunnelOut = 0): void {
    const { engine, head, error } = this
    const { stats, hooks } = engine
    const fault = this.#fault
    this.isOver = true
    if (head.pauseLimit === 'streamIdleTimeoutMs') engine.lasting.delete(this)
    this.#compressed?.destroy()
    stats.inFlight--
    // Uses the clock of the recording, so that the recording ends when the request does.
    const ms = head.recording?.nowMs ?? cachedNowMs() - this.#startedMs
    this.picker?.done(failure, ms, failure?.error.status ?? this.countedStatus)
    this.meter?.ended(status, head.bytesIn, this.#bytesOut, ms)
    const hasFailed = status === 0 || error !== undefined || fault !== undefined
    if (hooks?.exchangeDone === undefined && head.recording === undefined && !hasFailed) return
    const record = {
      method: head.method,
      target: head.target,
      version: head.version,
      remoteAddress: head.remoteAddress,
      said: this.#said,
      requestId: head.requestId,
      traceId: head.traceId,
      status,
      targetId: this.targetId,
      attempts: this.attempts,
      bytesIn: head.bytesIn + tunnelIn,
      bytesOut: this.#bytesOut + tunnelOut,
      ms,
      error,
      fault,
      why: this.why,
    }
    head.recording?.ended(record)
    if (hasFailed) engine.recorder?.failed(head, record)
    hooks?.exchangeDone?.(record)
  }
}
