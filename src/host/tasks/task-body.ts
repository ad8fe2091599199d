import { AriesError } from '../../base/errors.ts'
import { dropped } from '../../base/garbage.ts'
import { limitError } from '../../base/limits.ts'
import type { ArrivingBody } from '../../worker/request.ts'
import { BodyBuffer } from '../http/body-buffer.ts'
import type { BodySink, ServerExchange } from '../http/server-exchange.ts'
import type { ThreadSetup } from './task-thread-ipc.ts'

/** Maximum bytes buffered while the task does not read the body. */
const HELD_BYTES = 262_144
/** A body up to this length is read before the task is called, which avoids a stream. */
const SMALL_BYTES = 16_384

/**
 * The request body for a task. It is streamed as it arrives, with backpressure when the task does
 * not read it, or collected when the task asks for all of it.
 */
export class TaskBody implements BodySink, ArrivingBody {
  readonly #http: ServerExchange
  #bytesMax = Number.POSITIVE_INFINITY
  #held = new BodyBuffer()
  #bytes = 0
  /** The task waits for all of it. */
  #isCollected = false
  #isEnded = false
  #error: AriesError | undefined
  /** Called when more data has arrived or the body has ended. */
  #wake: (() => void) | undefined
  #servedMs = 0

  /** Must be created in the macrotask in which the request arrived. */
  constructor(http: ServerExchange) {
    this.#http = http
    http.receive(this)
  }

  /** Larger bodies fail from now on. Called by the thread that runs the task. */
  limit(bytesMax: number): void {
    this.#bytesMax = bytesMax
    this.#check()
  }

  /** Whether the body is small enough to be read before the task is called. */
  get isSmall(): boolean {
    const { contentLength } = this.#http.head
    return contentLength >= 0 && contentLength <= SMALL_BYTES
  }

  /**
   * When the task last got a part of the body, in the time of `performance.now()`. Now, if it waits
   * for the client.
   */
  get servedMs(): number {
    return this.#wake === undefined ? this.#servedMs : performance.now()
  }

  /** A body that `isSmall`. Rejects when it is cut off or too large. */
  async small(): Promise<Buffer> {
    while (!this.#isEnded) await this.#more()
    return this.#held.whole()
  }

  /** Rejects like `small`. */
  async whole(): Promise<Uint8Array<ArrayBuffer>> {
    const { contentLength } = this.#http.head
    const all = new BodyBuffer(contentLength)
    all.add(this.#held.whole())
    this.#held = all
    this.#isCollected = true
    this.#http.pauseBody(false)
    while (!this.#isEnded) await this.#more()
    return all.take()
  }

  /** The next chunk, in memory of its own. Undefined at the end of the body. Rejects like `small`. */
  async next(): Promise<Uint8Array<ArrayBuffer> | undefined> {
    while (this.#held.bytes === 0) {
      if (this.#isEnded) return undefined
      await this.#more()
    }
    const piece = this.#held.take()
    dropped(piece.length)
    this.#servedMs = performance.now()
    this.#http.pauseBody(false)
    return piece
  }

  stream(): ReadableStream<Uint8Array> {
    return new ReadableStream(
      {
        type: 'bytes',
        pull: async (controller) => {
          const piece = await this.next()
          if (piece !== undefined) controller.enqueue(piece)
          else {
            controller.close()
            controller.byobRequest?.respond(0)
          }
        },
      },
      { highWaterMark: 0 },
    )
  }

  // Called by the connection.

  data(piece: Buffer): boolean {
    this.#bytes += piece.length
    if (!this.#check()) return true
    const isCopied = this.#held.add(piece)
    if (this.#isCollected) return isCopied
    if (this.#held.bytes >= HELD_BYTES) this.#http.pauseBody(true)
    this.#wake?.()
    return isCopied
  }

  #check(): boolean {
    if (this.#bytes <= this.#bytesMax) return true
    this.#fail(bodyTooLarge(this.#bytesMax))
    this.#http.pauseBody(true)
    return false
  }

  end(): void {
    this.#isEnded = true
    this.#wake?.()
  }

  cut(): void {
    this.#fail(new AriesError('ARIES_E_BAD_REQUEST', 'the body of the request was cut off'))
  }

  #fail(error: AriesError): void {
    this.#error ??= error
    this.#wake?.()
  }

  async #more(): Promise<void> {
    if (this.#error === undefined) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve
      })
      this.#wake = undefined
      this.#servedMs = performance.now()
    }
    if (this.#error !== undefined) throw this.#error
  }
}

/** The body of a request that has one. Throws when it is too large. */
export function bodyOf(
  http: ServerExchange,
  { bodyBytesMax = Number.POSITIVE_INFINITY }: ThreadSetup['limits'],
): TaskBody {
  if (http.head.contentLength > bodyBytesMax) throw bodyTooLarge(bodyBytesMax)
  return new TaskBody(http)
}

function bodyTooLarge(bytesMax: number): AriesError {
  return limitError(
    'pool.bodyBytesMax',
    'ARIES_E_BODY_TOO_LARGE',
    `the request body is larger than pool.bodyBytesMax (${bytesMax} bytes)`,
  )
}
