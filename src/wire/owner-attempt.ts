/** One request of an `OwnerClient` to one host, and the reading of its response: whole, or as it arrives. */
import type { Dispatcher } from 'undici'
import { HEADER, type OwnerAddress, parseOwner } from './headers.ts'

type Controller = Dispatcher.DispatchController
export type ResponseHeaders = Dispatcher.ResponseData['headers']

export interface OwnerRequest {
  /** Requests wait only for others of their kind, so that slow calls do not hold up clients of a moved worker. */
  readonly kind: 'call' | 'forwarded'
  readonly method: string
  readonly target: string
  /** Names and values. The client appends the epoch and the token. */
  readonly headers: string[]
  readonly body: Uint8Array | undefined
  /** It may be sent again even if it may have been applied. */
  readonly isRepeatable: boolean
  /** Also ends a response that is a stream. */
  readonly signal: AbortSignal
  /** Longest wait for the head of the response. Undefined: no limit. */
  readonly headTimeoutMs?: number
  /** Whether the body of the response is read as it arrives. */
  readonly isStream: (headers: ResponseHeaders) => boolean
  /** Limit for a body that is read whole. */
  readonly bodyBytesMax: number
}

export interface OwnerResponse {
  readonly status: number
  readonly headers: ResponseHeaders
  /** The owner that the host names, if that is not the host itself. */
  readonly owner: OwnerAddress | undefined
  /** Undefined: it is too large. */
  readonly body: Buffer | BodyStream | undefined
}

interface AttemptEvents {
  /** The response is a stream, which may never end. */
  onStream(attempt: OwnerAttempt): void
  /** undici is done with the request. */
  onEnd(attempt: OwnerAttempt): void
}

/** undici's own readers also make a stream and a composite signal for each response. */
export class OwnerAttempt implements Dispatcher.DispatchHandler {
  readonly owner: OwnerAddress
  readonly request: OwnerRequest
  readonly #events: AttemptEvents
  readonly #result = Promise.withResolvers<OwnerResponse>()
  readonly #chunks: Buffer[] = []
  #controller: Controller | undefined
  #isAborted = false
  #status = 0
  #headers: ResponseHeaders = {}
  #bytes = 0
  #stream: BodyStream | undefined

  constructor(owner: OwnerAddress, request: OwnerRequest, events: AttemptEvents) {
    this.owner = owner
    this.request = request
    this.#events = events
    request.signal.addEventListener('abort', this.#onSignal, { once: true })
  }

  get response(): Promise<OwnerResponse> {
    return this.#result.promise
  }

  dispatch(dispatcher: Dispatcher): void {
    if (this.#isAborted) {
      this.#end()
      return
    }
    const { method, target, headers, body = null, headTimeoutMs = 0 } = this.request
    const options = { method, path: target, headers, body, headersTimeout: headTimeoutMs }
    dispatcher.dispatch(options, this)
  }

  /** Rejects at once. undici can abort a request only when it is connected, which may take the whole connect timeout. */
  abort(reason: unknown): void {
    this.#isAborted = true
    this.#result.reject(reason)
    this.#controller?.abort(reason as Error)
  }

  readonly #onSignal = (): void => this.abort(this.request.signal.reason)

  // Calls from undici.

  onRequestStart(controller: Controller): void {
    this.#controller = controller
    if (this.#isAborted)
      controller.abort(
        new Error(
          'the request to the worker was cancelled, because its caller no longer waits for the response',
        ),
      )
  }

  onResponseStart(controller: Controller, status: number, headers: ResponseHeaders): void {
    if (status < 200) return
    this.#status = status
    this.#headers = headers
    if (!this.request.isStream(headers)) return
    this.#stream = new BodyStream(controller)
    this.#respond(this.#stream)
    this.#events.onStream(this)
  }

  onResponseData(controller: Controller, chunk: Buffer): void {
    if (this.#stream) {
      this.#stream.add(chunk)
      return
    }
    this.#bytes += chunk.length
    if (this.#bytes <= this.request.bodyBytesMax) this.#chunks.push(chunk)
    else {
      this.#respond(undefined)
      controller.abort(
        new Error(
          'the response of the worker is larger than the caller accepts (host.bodyBytesMax)',
        ),
      )
    }
  }

  onResponseEnd(): void {
    if (this.#stream) this.#stream.end()
    else this.#respond(this.#chunks.length === 1 ? this.#chunks[0]! : Buffer.concat(this.#chunks))
    this.#end()
  }

  onResponseError(_: Controller, error: Error): void {
    this.#result.reject(error)
    this.#stream?.end(error)
    this.#end()
  }

  #respond(body: OwnerResponse['body']): void {
    const named = this.#headers[HEADER.owner]
    const owner = typeof named === 'string' ? parseOwner(named) : undefined
    this.#result.resolve({ status: this.#status, headers: this.#headers, owner, body })
  }

  #end(): void {
    this.request.signal.removeEventListener('abort', this.#onSignal)
    this.#events.onEnd(this)
  }
}

/** Above this, the host waits until the body is read. */
const UNREAD_BYTES_MAX = 64 * 1_024

/** The body of a response, as it arrives. */
export class BodyStream {
  readonly #controller: Controller
  readonly #chunks: Buffer[] = []
  #unreadBytes = 0
  #hasEnded = false
  #error: Error | undefined
  #wake: (() => void) | undefined

  constructor(controller: Controller) {
    this.#controller = controller
  }

  /** Resolves with undefined at the end. Rejects when the body was cut off. */
  readonly read = async (): Promise<Buffer | undefined> => {
    while (this.#chunks.length === 0 && !this.#hasEnded) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve
      })
    }
    const chunk = this.#chunks.shift()
    if (chunk) {
      this.#unreadBytes -= chunk.length
      if (this.#controller.paused && this.#unreadBytes <= UNREAD_BYTES_MAX)
        this.#controller.resume()
      return chunk
    }
    if (this.#error) throw this.#error
    return undefined
  }

  readonly cancel = (): void =>
    this.#controller.abort(
      new Error(
        'the response of the worker was cancelled, because its caller no longer reads the body',
      ),
    )

  add(chunk: Buffer): void {
    this.#chunks.push(chunk)
    this.#unreadBytes += chunk.length
    if (this.#unreadBytes > UNREAD_BYTES_MAX) this.#controller.pause()
    this.#wake?.()
  }

  end(error?: Error): void {
    this.#hasEnded = true
    this.#error = error
    this.#wake?.()
  }
}
