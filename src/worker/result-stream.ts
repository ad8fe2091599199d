/**
 * Results of calls that are streams. The called worker sends its values one by one, as the caller
 * reads them. Each is a frame: its kind (1 byte), its length (uint32) and the encoded value.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import { performance } from 'node:perf_hooks'
import { setImmediate } from 'node:timers/promises'
import type { AriesError, ErrorCode } from '../base/errors.ts'
import { limitError } from '../base/limits.ts'
import { bufferOf } from './bytes.ts'
import { CallError, callErrorFrom, packedCause } from './call-error.ts'
import { decodeValue, encodeValue } from './section.ts'

/** Content type of the response to a call whose result is a stream. */
export const RESULT_STREAM = 'application/x-aries-stream'

const VALUE = 0
const FAILED = 1
const END = 2
const HEAD_BYTES = 5
const EMPTY = new Uint8Array()

type Failure = [code: ErrorCode, message: string, thrown: Uint8Array | undefined]

/** Whether callers get the value as a stream. */
export function isStream(value: unknown): value is AsyncIterable<unknown> {
  return (
    typeof value === 'object' &&
    value !== null &&
    typeof (value as Partial<AsyncIterable<unknown>>)[Symbol.asyncIterator] === 'function'
  )
}

interface SentStream {
  readonly valueBytesMax: number
  /** Returns the error for the caller. Called when a value cannot be read or sent. */
  readonly failed: (thrown: unknown) => AriesError
}

/** Encodes each value when the caller reads it. */
export function encodeStream(
  values: AsyncIterable<unknown>,
  { valueBytesMax, failed }: SentStream,
): ReadableStream<Uint8Array<ArrayBuffer>> {
  const source = sourceOf(values)
  // Runs the author's code in the context of its turn, which has ended. So `state` refuses changes.
  const inContext = AsyncLocalStorage.snapshot()
  let isCancelled = false
  return new ReadableStream(
    {
      async pull(controller) {
        try {
          await yieldIfDue()
          const { done, value } = await inContext(() => source.next())
          if (isCancelled) return
          controller.enqueue(done === true ? frame(END) : valueFrame(value, valueBytesMax))
          if (done === true) controller.close()
        } catch (thrown) {
          if (isCancelled) return
          const error = failed(thrown)
          const failure: Failure = [error.code, error.message, packedCause(error)]
          controller.enqueue(frame(FAILED, encodeValue(failure)))
          controller.close()
          inContext(source.cancel)
        }
      },
      cancel() {
        isCancelled = true
        inContext(source.cancel)
      },
    },
    { highWaterMark: 0 },
  )
}

/** How long streams run before the event loop handles other events. */
const SLICE_MS = 2
let sliceEndMs = 0

/** A generator that never waits would block the process, which could not even notice a caller that left. */
async function yieldIfDue(): Promise<void> {
  if (performance.now() < sliceEndMs) return
  await setImmediate()
  sliceEndMs = performance.now() + SLICE_MS
}

interface Source {
  next(): Promise<{ readonly done?: boolean | undefined; readonly value?: unknown }>
  cancel(): void
}

function sourceOf(values: AsyncIterable<unknown>): Source {
  const ignore = (): void => undefined
  if (values instanceof ReadableStream) {
    // The iterator of a `ReadableStream` could only be cancelled after the next value.
    const reader = values.getReader()
    return { next: () => reader.read(), cancel: () => void reader.cancel().catch(ignore) }
  }
  const iterator = values[Symbol.asyncIterator]()
  return {
    next: () => iterator.next(),
    cancel: () => void (async () => iterator.return?.())().catch(ignore),
  }
}

function valueFrame(value: unknown, bytesMax: number): Uint8Array<ArrayBuffer> {
  const bytes = encodeValue(value)
  if (bytes.length <= bytesMax) return frame(VALUE, bytes)
  throw limitError(
    'host.bodyBytesMax',
    'ARIES_E_ANSWER_TOO_LARGE',
    `a value of a stream has ${bytes.length} bytes; the limit is ${bytesMax} (host.bodyBytesMax)`,
  )
}

function frame(kind: number, value: Uint8Array = EMPTY): Uint8Array<ArrayBuffer> {
  const bytes = Buffer.alloc(HEAD_BYTES + value.length)
  bytes.writeUInt8(kind)
  bytes.writeUInt32BE(value.length, 1)
  bytes.set(value, HEAD_BYTES)
  return bytes
}

/** Returns a function that cancels the stream. The author's `cancel` runs in the present context, whoever calls it. */
export function cancelerOf(reader: ReadableStreamDefaultReader<unknown>): () => void {
  return AsyncLocalStorage.bind(() => void reader.cancel().catch(() => undefined))
}

/** The bytes of a stream on their way to the caller. They are read only as the caller reads. */
export class ResultBytes {
  /** Resolves when the stream has ended, failed or was cancelled. */
  readonly ended: Promise<void>
  readonly #read: () => Promise<Uint8Array | undefined>
  readonly #cancel: () => void
  readonly #resolveEnded: () => void
  #isCut = false

  /** `read` resolves with undefined at the end. */
  constructor(read: () => Promise<Uint8Array | undefined>, cancel: () => void) {
    const { promise, resolve } = Promise.withResolvers<void>()
    this.ended = promise
    this.#resolveEnded = resolve
    this.#read = read
    this.#cancel = cancel
  }

  static from(stream: ReadableStream<Uint8Array>): ResultBytes {
    const reader = stream.getReader()
    return new ResultBytes(
      AsyncLocalStorage.bind(async () => (await reader.read()).value),
      cancelerOf(reader),
    )
  }

  async read(): Promise<Uint8Array | undefined> {
    let bytes: Uint8Array | undefined
    try {
      bytes = await this.#read()
      if (this.#isCut) throw new Error('the stream was cut off')
      return bytes
    } finally {
      if (!bytes) this.#resolveEnded()
    }
  }

  cancel(): void {
    this.#cancel()
    this.#resolveEnded()
  }

  /** Like `cancel`, but the caller must not take that for the end. */
  cut(): void {
    this.#isCut = true
    this.cancel()
  }
}

/** The values of a stream from `worker`, for the caller. */
export function decodeStream(
  bytes: ResultBytes,
  worker: string,
  signal: AbortSignal | undefined,
): ReadableStream<unknown> {
  const frames = new FrameReader(bytes)
  return readableOf(bytes, signal, async () => {
    const { kind, value } = await frames.next().catch(() => ({ kind: undefined, value: EMPTY }))
    if (kind === VALUE) return { value: decodeValue(value) }
    if (kind !== END) throw kind === FAILED ? failureIn(value, worker) : connectionLost(worker)
    // Reads to the end, so that the connection can be reused.
    await bytes.read().catch(() => undefined)
    return undefined
  })
}

/** Cancels the bodies of responses that callers dropped without reading them. */
const unreadBodies = new FinalizationRegistry<ResultBytes>((bytes) => bytes.cancel())

/** The body of a response of `worker`, as it arrives. */
export function decodeBody(
  bytes: ResultBytes,
  worker: string,
  signal: AbortSignal | undefined,
): ReadableStream<Uint8Array> {
  const body = readableOf(bytes, signal, async () => {
    const value = await bytes.read().catch(() => {
      throw connectionLost(worker)
    })
    return value && { value }
  })
  unreadBodies.register(body, bytes)
  return body
}

/** `next` resolves with undefined at the end. */
function readableOf<T>(
  bytes: ResultBytes,
  signal: AbortSignal | undefined,
  next: () => Promise<{ readonly value: T } | undefined>,
): ReadableStream<T> {
  let abort: (() => void) | undefined
  const end = (): void => {
    if (abort) signal?.removeEventListener('abort', abort)
    bytes.cancel()
  }
  return new ReadableStream(
    {
      start(controller) {
        abort = () => {
          end()
          controller.error(signal!.reason)
        }
        if (signal?.aborted) abort()
        else signal?.addEventListener('abort', abort)
      },
      async pull(controller) {
        try {
          const read = await next()
          if (signal?.aborted) return
          if (read !== undefined) {
            controller.enqueue(read.value)
            return
          }
          end()
          controller.close()
        } catch (error) {
          if (signal?.aborted) return
          end()
          controller.error(error)
        }
      },
      cancel: end,
    },
    { highWaterMark: 0 },
  )
}

function failureIn(value: Uint8Array, worker: string): CallError {
  const [code, message, thrown] = decodeValue(value) as Failure
  return callErrorFrom({ code, message }, worker, thrown)
}

function connectionLost(worker: string): CallError {
  const message = `the stream from ${worker} was cut off, because its process or node failed`
  return new CallError('ARIES_E_BAD_GATEWAY', worker, message)
}

class FrameReader {
  readonly #source: ResultBytes
  #chunks: Uint8Array[] = []
  #bytes = 0

  constructor(source: ResultBytes) {
    this.#source = source
  }

  /** `kind` is undefined when the bytes end before the stream does. */
  async next(): Promise<{ readonly kind: number | undefined; readonly value: Uint8Array }> {
    const head = await this.#readBytes(HEAD_BYTES)
    const value = head && (await this.#readBytes(head.readUInt32BE(1)))
    return { kind: value && head.readUInt8(), value: value ?? EMPTY }
  }

  async #readBytes(bytes: number): Promise<Buffer | undefined> {
    while (this.#bytes < bytes) {
      const chunk = await this.#source.read()
      if (!chunk) return undefined
      this.#chunks.push(chunk)
      this.#bytes += chunk.length
    }
    // No copy if the frame is within one chunk, as most are.
    const [first] = this.#chunks
    const whole = this.#chunks.length === 1 ? bufferOf(first!) : Buffer.concat(this.#chunks)
    this.#chunks = [whole.subarray(bytes)]
    this.#bytes -= bytes
    return whole.subarray(0, bytes)
  }
}
