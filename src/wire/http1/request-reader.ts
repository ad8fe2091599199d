import type { Duplex } from 'node:stream'
import { type AriesError, toAriesError } from '../../base/errors.ts'
import { reset } from '../../net/reset.ts'
import { Outbox, type StreamHandler, setHandler } from '../../net/sockets.ts'
import { type Deadlines, NEVER, type Timed } from '../../net/time.ts'
import { BodyReader } from './body-reader.ts'
import { EMPTY_LINES_MAX, LINGER_MS, PIPELINE_BYTES_MAX } from './grammar.ts'
import {
  checkFirstLine,
  HeadFinder,
  headTooLarge,
  headTooSlow,
  type ParsedRequest,
  withCrLf,
} from './request-head.ts'

/** Limits of the connections of one server. */
export interface ReaderLimits {
  readonly uriBytesMax?: number
  readonly headBytesMax: number
  /** Name of the setting of `headBytesMax`, for the error message. */
  readonly headBytesLimit: string
  /** Time from the first byte of a head to its last. */
  readonly headTimeoutMs: number
  /** Name of the setting of `headTimeoutMs`, for the error message. */
  readonly headTimeoutLimit: string
  /** Time without a request. */
  readonly idleTimeoutMs: number
  /** Time to send the rest of the last response, and between two pieces that the peer sends then. */
  readonly lingerTimeoutMs: number
  /** Accept a head with both CR LF and bare LF, and chunks with bare LF. */
  readonly mixedLineEnds?: boolean
}

/** Shared by the connections of one server. */
export interface ReaderContext {
  readonly limits: ReaderLimits
  readonly deadlines: Deadlines
  /** The server accepts no more requests. */
  readonly closing: boolean
  /** Number of peers that are still sending after their last response. */
  lingering: number
}

/** Waiting for a complete head. */
const READING = 0
const BUSY = 1
/** The response is sent; the rest of the request body is discarded. */
const DISCARDING = 2
const LINGERING = 3
const GONE = 4

/**
 * Many clients read no response before they have sent their whole body. These limit how long a peer
 * may send after its last response, how many bytes, and how many peers of one server may.
 */
const LINGER_MS_MAX = 300_000
const LINGER_BYTES_MAX = 1_073_741_824
const LINGERING_MAX = 1_000

/** Node's types lack this method. `toString` first looks for the encoding. */
type Latin1 = Buffer & { latin1Slice(start: number, end: number): string }

interface Lingering {
  readonly untilMs: number
  bytes: number
  /** Whether it is one of the `LINGERING_MAX` connections that may stay open for long. */
  isCounted: boolean
}

/**
 * A connection that reads requests. They begin one at a time, so that pipelined ones are answered
 * in order and the buffered input is bounded. Subclasses answer them: each request ends with
 * `done`.
 */
export abstract class RequestReader<Head extends ParsedRequest> implements StreamHandler, Timed {
  /** A subclass may set it during a request. */
  deadlineMs: number
  /** The body of the current request. */
  readonly body = new BodyReader()
  protected readonly stream: Duplex
  readonly out: Outbox
  /** The peer has ended its side. */
  protected isHalfClosed = false
  protected isBodyPaused = false
  /** `#next` is beginning the requests of one read. */
  protected isPumping = false
  /** Counts all received bytes. */
  protected abstract readonly stats: { bytesIn: number }
  readonly #context: ReaderContext
  readonly #finder = new HeadFinder(true)
  /** Whether a part of the current read is still needed. */
  #isKept = false
  readonly #onPiece = (piece: Buffer): void => {
    if (this.#state === BUSY && this.onBodyChunk(piece) !== true) this.#isKept = true
  }
  #state = READING
  /** Unprocessed input: a part of a head, a body that nobody reads yet, or pipelined requests. */
  #pending: Buffer | undefined
  #readsBody = false
  #isPaused = false
  #emptyLines = 0
  /** The peer closes the connection after this request. */
  #isLast = false
  #lingering: Lingering | undefined
  #whenIdle: (() => void) | undefined

  constructor(context: ReaderContext, stream: Duplex) {
    this.#context = context
    this.stream = stream
    this.out = new Outbox(stream)
    this.deadlineMs = context.deadlines.after(context.limits.idleTimeoutMs)
  }

  /** Parses a complete head. Throws the error to respond with. */
  protected abstract parse(text: string): Head
  /** A request begins. The next one begins after its `done`. */
  protected abstract begin(head: Head): void
  /** Responds to a head that is invalid or late. `done(false)` must follow. */
  protected abstract refuse(error: AriesError): void
  /** The next piece of the body. Returns `true` if it keeps nothing of it. */
  protected abstract onBodyChunk(piece: Buffer): unknown
  /** The body data of one read has been passed on. It may have been the last (`body.ended`). */
  protected abstract onBodyRead(): void
  /** The rest of the body is not valid. */
  protected abstract onBodyError(error: AriesError): void
  /** The peer ended its side during a request. It may still read the response, or have disconnected. */
  protected abstract onHalfClose(): void
  /** The deadline of the request has passed. `isMoving`: a response is being sent, and the peer reads it slowly. */
  protected abstract onDeadline(isMoving: boolean): void
  /** The connection closed, during a request or not. */
  protected abstract onClose(): void

  /** Starts reading. Call it at the end of the constructor. */
  protected listen(): void {
    setHandler(this.stream, this)
    this.#context.deadlines.add(this)
    // The stream may arrive paused (`pauseOnConnect`), as it must when another thread accepted it.
    this.stream.resume()
  }

  protected get hasInput(): boolean {
    return this.#pending !== undefined
  }

  /** Passes the body to `onBodyChunk` from now on. */
  startBody(): void {
    this.#readsBody = true
    const pending = this.#pending
    if (pending === undefined || this.body.ended) return
    this.#pending = undefined
    this.#readBody(pending)
    this.#updateFlow()
  }

  /** Drops the buffered part of the body. Returns whether the body is complete. */
  dropBody(): boolean {
    const pending = this.#pending
    if (!this.body.ended && pending !== undefined) {
      try {
        const at = this.body.read(pending, 0, () => {})
        this.#pending = at < pending.length ? pending.subarray(at) : undefined
      } catch {
        return false
      }
    }
    return this.body.ended
  }

  protected setBodyPaused(isBodyPaused: boolean): void {
    this.isBodyPaused = isBodyPaused
    this.#updateFlow()
  }

  /**
   * Sends the response, unless the other responses to this read follow first. `mayFollow`: another
   * request may follow, after the rest of the body.
   */
  done(mayFollow: boolean): void {
    if (this.#state !== BUSY) return
    this.isBodyPaused = false
    this.#readsBody = false
    if (!mayFollow) this.#linger()
    else if (this.body.ended) this.#awaitRequest()
    else {
      this.#state = DISCARDING
      this.out.flush()
      const pending = this.#pending
      this.#pending = undefined
      if (pending !== undefined) this.#readBody(pending)
      this.#updateFlow()
    }
  }

  /** Begins no more requests, and calls `idle` when the running one is answered. It must detach. Undefined: go on. */
  protected whenIdle(idle: (() => void) | undefined): void {
    this.#whenIdle = idle
    if (this.#state === READING) this.#next()
  }

  /** The stream gets another handler. Returns the data that was not processed. */
  protected detach(): Buffer | undefined {
    const rest = this.#pending
    this.#pending = undefined
    this.out.flush()
    this.#end()
    return rest
  }

  /**
   * The server closes: a connection without a request must not delay it. `isGraceful`: the peer may
   * be sending a request, which is still served.
   */
  shutDown(isGraceful = false): void {
    const soonMs = this.#context.deadlines.after(LINGER_MS)
    if (this.#state === LINGERING) {
      if (this.out.isDone) this.deadlineMs = Math.min(this.deadlineMs, soonMs)
    } else if (this.#state === READING && !isGraceful) {
      if (!this.out.isDone) this.#linger()
      else if (this.hasInput) this.deadlineMs = Math.min(this.deadlineMs, soonMs)
      else this.stream.destroy()
    }
  }

  protected close(): void {
    // After a normal close, a partial response would look complete.
    if (this.out.isDone) this.stream.destroy()
    else reset(this.stream)
  }

  // Events of the stream.

  data(chunk: Buffer): boolean {
    this.stats.bytesIn += chunk.length
    if (this.#state === LINGERING) {
      this.#countDropped(chunk.length)
      return true
    }
    if (this.#state === DISCARDING || (this.#readsBody && !this.body.ended)) {
      return this.#readBody(chunk)
    }
    if (this.#pending !== undefined) this.#pending = Buffer.concat([this.#pending, chunk])
    else {
      this.#pending = chunk
      if (this.#state === READING) {
        const { deadlines, limits } = this.#context
        this.deadlineMs = deadlines.after(limits.headTimeoutMs)
      }
    }
    if (this.#state === READING) this.#next()
    else this.#updateFlow()
    return false
  }

  ended(): void {
    this.isHalfClosed = true
    if (this.#state === READING) this.#next()
    else if (this.#state === DISCARDING) this.#linger()
    else if (this.#state === BUSY) this.onHalfClose()
  }

  drained(): void {
    if (this.#state === READING) this.#next()
  }

  finished(): void {
    const { closing, deadlines } = this.#context
    if (this.#lingering?.isCounted !== true || closing) this.deadlineMs = deadlines.after(LINGER_MS)
  }

  failed(): void {
    this.stream.destroy()
  }

  closed(): void {
    if (this.#state === GONE) return
    if (this.#lingering?.isCounted === true) this.#context.lingering--
    this.#end()
    this.onClose()
  }

  expired(): void {
    const isMoving = this.out.hasProgressed()
    // The next tick calls again.
    if (isMoving === undefined) return
    this.deadlineMs = NEVER
    const { deadlines, limits, closing } = this.#context
    if (this.#state === BUSY) this.onDeadline(isMoving)
    else if (isMoving) this.deadlineMs = deadlines.after(limits.lingerTimeoutMs)
    else if (this.#state === READING && this.hasInput && !closing) {
      const { headTimeoutMs, headTimeoutLimit } = limits
      this.#refuse(headTooSlow(headTimeoutMs, headTimeoutLimit))
    } else this.close()
  }

  // Reading.

  /** Returns whether nothing of the chunk is kept. */
  #readBody(chunk: Buffer): boolean {
    let at: number
    this.#isKept = false
    try {
      at = this.body.read(chunk, 0, this.#onPiece)
    } catch (thrown) {
      this.#readsBody = false
      if (this.#state === BUSY) this.onBodyError(toAriesError(thrown))
      else if (this.#state === DISCARDING) this.close()
      return false
    }
    const isFree = !this.#isKept && at === chunk.length
    if (this.#state === LINGERING || this.#state === GONE) return isFree
    if (at < chunk.length) this.#pending = chunk.subarray(at)
    if (this.#state === BUSY) this.onBodyRead()
    else if (this.body.ended) this.#awaitRequest()
    return isFree
  }

  /** Waits for the next request, which may already be buffered. */
  #awaitRequest(): void {
    const { closing, deadlines, limits } = this.#context
    if (closing) {
      this.#linger()
      return
    }
    this.#state = READING
    this.#emptyLines = 0
    const isExpected = this.#pending !== undefined
    this.deadlineMs = deadlines.after(isExpected ? limits.headTimeoutMs : limits.idleTimeoutMs)
    this.#next()
  }

  /** Begins the requests whose heads are complete, one after the other. */
  #next(): void {
    if (this.isPumping) return
    if (this.#whenIdle !== undefined) {
      if (this.out.flush()) this.#whenIdle()
      return
    }
    this.isPumping = true
    while (this.#state === READING && !this.out.needsDrain && this.#readHead()) {}
    this.isPumping = false
    if (this.#state === GONE) return
    const isReady = this.out.flush()
    if (this.isHalfClosed && this.#state === READING && isReady) this.#linger()
    if (this.#pending !== undefined || this.#isPaused) this.#updateFlow()
  }

  /** Returns false if there is no complete head. */
  #readHead(): boolean {
    const buffer = this.#pending
    if (buffer === undefined) return false
    const { deadlines, limits } = this.#context
    const { headBytesMax, headBytesLimit, mixedLineEnds = false } = limits
    let head: Head
    try {
      const end = this.#finder.find(buffer)
      if (end < 0 && !this.#finder.hasLine) checkFirstLine(buffer.length, limits.uriBytesMax)
      const bytes = end < 0 ? buffer.length : end
      if (bytes > headBytesMax) throw headTooLarge(headBytesMax, headBytesLimit)
      if (end < 0) return false
      this.#pending = end < buffer.length ? buffer.subarray(end) : undefined
      // Some clients send line ends after a body (RFC 9112 §2.2). They do not begin a head.
      if (end <= 2 && ++this.#emptyLines <= EMPTY_LINES_MAX) {
        if (this.#pending === undefined) this.deadlineMs = deadlines.after(limits.idleTimeoutMs)
        return true
      }
      const text = (buffer as Latin1).latin1Slice(0, end)
      head = this.parse(this.#finder.hasBareLf ? withCrLf(text, mixedLineEnds) : text)
    } catch (thrown) {
      this.#refuse(toAriesError(thrown))
      return false
    }
    this.#state = BUSY
    this.#isLast = !head.keepAlive
    this.deadlineMs = NEVER
    if (head.chunked) this.body.chunked(mixedLineEnds)
    else if (head.hasBody) this.body.length(head.contentLength)
    else this.body.trailers = ''
    this.begin(head)
    return true
  }

  #refuse(error: AriesError): void {
    this.#state = BUSY
    this.refuse(error)
  }

  /** Pauses the stream while the body is held back or too much input is buffered. */
  #updateFlow(): void {
    if (this.#state === GONE) return
    const exceedsBuffer = this.#pending !== undefined && this.#pending.length > PIPELINE_BYTES_MAX
    // A head has a limit of its own.
    const isFull = exceedsBuffer && (this.#state !== READING || this.out.needsDrain)
    const pause = isFull || (this.isBodyPaused && !this.body.ended)
    if (pause === this.#isPaused) return
    this.#isPaused = pause
    if (pause) this.stream.pause()
    else this.stream.resume()
  }

  // Ending.

  /**
   * Closes the connection after its last response. Input is still read and dropped, because closing
   * a socket with unread input sends a reset, which can overtake the response (RFC 9112 §9.6).
   */
  #linger(): void {
    const { deadlines, limits } = this.#context
    this.#state = LINGERING
    if (this.#mayCloseNow) {
      this.stream.destroy()
      return
    }
    this.#pending = undefined
    this.#lingering = { untilMs: deadlines.after(LINGER_MS_MAX), bytes: 0, isCounted: false }
    this.deadlineMs = deadlines.after(limits.lingerTimeoutMs)
    this.out.end()
    this.#isPaused = false
    this.stream.resume()
  }

  /**
   * The peer has announced that it sends nothing more, so no input can turn the close into a reset.
   * TLS needs its own end first.
   */
  get #mayCloseNow(): boolean {
    if (!this.#isLast || !this.body.ended || this.#pending !== undefined) return false
    const stream = this.stream
    return (
      'resetAndDestroy' in stream && !('encrypted' in stream) && this.out.flush() && this.out.isDone
    )
  }

  #countDropped(bytes: number): void {
    const context = this.#context
    const lingering = this.#lingering!
    lingering.bytes += bytes
    if (lingering.bytes > LINGER_BYTES_MAX) {
      this.close()
      return
    }
    if (context.closing) return
    if (!lingering.isCounted) {
      if (context.lingering >= LINGERING_MAX) return
      lingering.isCounted = true
      context.lingering++
    }
    const nextMs = context.deadlines.after(context.limits.lingerTimeoutMs)
    this.deadlineMs = Math.min(nextMs, lingering.untilMs)
  }

  #end(): void {
    this.#state = GONE
    this.#context.deadlines.delete(this)
  }
}
