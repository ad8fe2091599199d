import type { AriesError } from '../../base/errors.ts'
import { MEMORY_FOR, memoryShort } from '../../base/memory-budget.ts'
import { ChunkList } from '../../wire/http1/body-reader.ts'
import type { ClientRequest } from '../plan/client-request.ts'
import { type ParsedResponse, readResponse } from '../plan/response-head.ts'
import type { Target } from '../plan/target.ts'
import type { Attempt } from './attempt.ts'
import type { EngineContext } from './context.ts'
import type { ExchangeClient } from './exchange-client.ts'
import { bodyMemoryFull, clientLate, lengthRequired } from './failures.ts'
import { LENGTH_MEMORY_PART, LENGTH_WAIT_MS } from './limits.ts'

/** The exchange, as its body uses it. */
interface BodyOwner {
  readonly engine: EngineContext
  readonly head: ClientRequest
  readonly isOver: boolean
  /** See `Terms`. */
  readonly bufferBytes: number | undefined
  interim(response: ParsedResponse): void
  fail(error: AriesError): void
}

/**
 * The body of a request on its way from the client to a target. Keeps a copy for another attempt while it is small, and
 * may delay the first attempt until more of it has arrived.
 */
export class RequestBody {
  readonly #exchange: BodyOwner
  readonly #client: ExchangeClient
  /** The attempt to which the body is being streamed. */
  #receiver: Attempt | undefined
  /** The received part, and its size. */
  #buffered: ChunkList | undefined
  #bufferedBytes = 0
  #isDropped = false
  #hasDelayed = false
  /** A target that was chosen for it cannot read chunks. */
  #needsLength = false
  /** Ends the wait for the body and starts the attempt. */
  #endWait: (() => void) | undefined
  #waitTimer: NodeJS.Timeout | undefined

  constructor(exchange: BodyOwner, client: ExchangeClient) {
    this.#exchange = exchange
    this.#client = client
  }

  /** A part was dropped, so the body cannot be sent again. */
  get isDropped(): boolean {
    return this.#isDropped
  }

  /** All that has arrived. Undefined: it is too large to keep. */
  copy(): Buffer[] | undefined {
    return this.#isDropped || this.#isLarge ? undefined : [...(this.#buffered?.list ?? [])]
  }

  // Delaying the first attempt.

  /** Whether to `choose` a target only when the body is complete, so that a slow client does not occupy one. */
  delaysChoice(choose: () => void): boolean {
    if (!this.#isBuffered || this.#client.body.ended) return false
    if (!this.#exchange.head.chunked && this.#hasBufferedEnough) return false
    this.#awaitBody(choose)
    return true
  }

  #awaitBody(begin: () => void): void {
    const exchange = this.#exchange
    const { head } = exchange
    this.#hasDelayed = true
    if (head.expectContinue) exchange.interim(readResponse('HTTP/1.1 100 Continue\r\n\r\n'))
    const late = (): void => exchange.fail(clientLate(head.times, true).error)
    this.#wait(begin, head.times.requestTimeoutMs, late)
  }

  /** Whether to `send` a chunked body to the target only when its length is known: see `LENGTH_WAIT_MS`. */
  delaysAttempt({ process, http2, folder, needsLength }: Target, send: () => void): boolean {
    const { head } = this.#exchange
    if (needsLength && !head.carriesMessages) return this.#awaitsLength(send)
    if (this.#hasDelayed) return false
    this.#hasDelayed = true
    if (this.#client.body.ended || (process ?? http2 ?? folder) !== undefined) return false
    if (head.carriesMessages || head.expectContinue || this.#hasBufferedEnough) return false
    this.#wait(send, LENGTH_WAIT_MS)
    return true
  }

  #awaitsLength(send: () => void): boolean {
    this.#needsLength = true
    this.detach()
    if (this.#client.body.ended) {
      this.setLength()
      return false
    }
    this.#awaitBody(send)
    this.#client.pauseBody(false)
    return true
  }

  /** Whether the route has `bufferBytes`, or the target needs a length. Then it gets no chunks: it might read none. */
  get #isBuffered(): boolean {
    const { bufferBytes, head } = this.#exchange
    return (bufferBytes !== undefined || this.#needsLength) && !head.carriesMessages
  }

  /** Whether to stop waiting for a body that may be sent before it is complete. */
  get #hasBufferedEnough(): boolean {
    const { engine, head, bufferBytes = Number.POSITIVE_INFINITY } = this.#exchange
    if (this.#isLarge || engine.bufferedBytes >= engine.init.keptBytesMax / 2) return true
    return head.bytesIn >= bufferBytes || !MEMORY_FOR.bufferedBytes.admits(engine.bufferedBytes)
  }

  /** Calls `begin` when the body is complete or enough of it is buffered, or else `late` after `ms`. */
  #wait(begin: () => void, ms: number, late = () => this.#endWait?.()): void {
    // A longer timer would fire at once.
    this.#waitTimer = setTimeout(late, Math.min(ms, 2 ** 31 - 1))
    this.#endWait = () => {
      this.#stopWaiting()
      begin()
    }
  }

  #stopWaiting(): void {
    clearTimeout(this.#waitTimer)
    this.#endWait = undefined
  }

  // From the client.

  add(piece: Buffer): void {
    if (this.#exchange.head.chunked && this.#isBuffered) {
      if (this.#mayAwaitLength(piece.length)) this.#buffer(piece)
      return
    }
    if (!this.#isDropped && !this.#buffer(piece)) return
    const isLarge = this.#isLarge
    if (this.#receiver !== undefined) {
      this.#receiver.send(piece)
      if (isLarge) this.drop()
    } else if (this.#endWait !== undefined) {
      if (this.#hasBufferedEnough) this.#endWait()
    } else if (isLarge) this.#client.pauseBody(true)
  }

  /** Call it when the body is complete. Replaces chunked framing by a length, unless the head is sent already. */
  setLength(): void {
    const { head } = this.#exchange
    if (this.#receiver !== undefined || !head.chunked || head.carriesMessages) return
    // A body with a length has no trailers, and a proxy may drop them (RFC 9112 §7.1.2).
    if (this.#client.body.trailers !== '' && !this.#isBuffered) return
    head.fields.remove('trailer')
    head.chunked = false
    head.contentLength = head.bytesIn
    head.hasBody = head.bytesIn > 0
  }

  /** All data of one read has been added. */
  flush(): void {
    const { body } = this.#client
    if (body.ended && this.#receiver === undefined) this.#endWait?.()
    if (this.#receiver === undefined) return
    const { head } = this.#exchange
    const isReady = this.#receiver.flush(body.ended ? head.passable(body.trailers) : undefined)
    if (isReady) this.drained()
    if (head.hasBody) this.#client.pauseBody(!isReady)
  }

  // To the target.

  /** Streams the body to `attempt`, from its beginning. */
  attach(attempt: Attempt): void {
    this.#receiver = attempt
    if (this.#buffered !== undefined) {
      for (const piece of this.#buffered.list) attempt.send(piece)
      // Its memory counts until the target has taken it.
      if (this.#isLarge) this.#isDropped = true
    }
    this.flush()
  }

  /** The last attempt is over. */
  detach(): void {
    this.#receiver = undefined
  }

  /** The target has taken all that it got. */
  drained(): void {
    if (this.#isLarge) this.drop()
  }

  /** No other attempt will need the body. */
  drop(): void {
    this.#isDropped = true
    this.#exchange.engine.bufferedBytes -= this.#bufferedBytes
    this.#bufferedBytes = 0
    this.#buffered = undefined
  }

  /** The exchange is over. */
  end(): void {
    this.#stopWaiting()
    this.drop()
  }

  /**
   * Buffers a chunk for another attempt. Returns false if the request was refused for lack of memory. A request that
   * is already being sent continues without the copy.
   */
  #buffer(piece: Buffer): boolean {
    const exchange = this.#exchange
    const { engine } = exchange
    const { keptBytesMax } = engine.init
    // Without a receiver there is no other place for the chunk, and `#hasBufferedEnough` ends the wait.
    const hasMemory =
      this.#receiver === undefined || MEMORY_FOR.bufferedBytes.admits(engine.bufferedBytes)
    if (hasMemory && engine.bufferedBytes + piece.length <= keptBytesMax) {
      this.#buffered ??= new ChunkList()
      this.#buffered.add(piece)
      this.#bufferedBytes += piece.length
      engine.bufferedBytes += piece.length
      return true
    }
    if (this.#receiver !== undefined) this.drop()
    else exchange.fail(bodyMemoryFull(keptBytesMax))
    return !exchange.isOver
  }

  /** Returns false if the request was refused, because `bytes` more of its body cannot wait for their length. */
  #mayAwaitLength(bytes: number): boolean {
    const { bufferedBytes, init } = this.#exchange.engine
    const bytesMax = Math.floor(init.keptBytesMax * LENGTH_MEMORY_PART)
    if (!MEMORY_FOR.bufferedBytes.admits(bufferedBytes)) {
      this.#exchange.fail(memoryShort())
      return false
    }
    if (bufferedBytes + bytes <= bytesMax) return true
    const isTooLarge = this.#exchange.head.bytesIn > bytesMax
    this.#exchange.fail(isTooLarge ? lengthRequired(bytesMax) : bodyMemoryFull(init.keptBytesMax))
    return false
  }

  /** Whether the body is too large to keep after a target has received it. */
  get #isLarge(): boolean {
    const { engine, bufferBytes = 0 } = this.#exchange
    return this.#bufferedBytes > Math.max(engine.init.replayBytesMax, bufferBytes)
  }
}
