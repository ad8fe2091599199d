/**
 * The `Request` that authors get. Node's own costs more than everything else that a small request needs, so it is built
 * only for what is rarely read. This one is `instanceof Request`, and `new Request(request)` and `fetch(request)`
 * accept it.
 */
import { AsyncResource } from 'node:async_hooks'
import { Readable } from 'node:stream'
import { markAsUncloneable } from 'node:worker_threads'
import { AriesError } from '../base/errors.ts'
import { dropped, release } from '../base/garbage.ts'
import { HEADER, schemeOf } from '../wire/headers.ts'
import { isInnerHeader } from '../wire/http1/fields.ts'
import { delegate } from './delegate.ts'

// Headers. Most handlers read a few of them, if any, but Node's own `Headers` check and sort them all. So these answer
// `get` and `has` themselves, and build Node's for everything else.

const NativeHeaders = globalThis.Headers

/** Header lines as they arrived, internal ones included. */
export interface HeaderFields {
  /** All values of `name` (lowercase), with `separator` between them. */
  list(name: string, separator?: string): string | undefined
  /** Names and values alternate. */
  flat(): readonly string[]
}

/** Names that need no check. */
const SIMPLE_NAME = /^[\w-]+$/

class LeanHeaders {
  readonly #fields: HeaderFields
  #native: Headers | undefined

  constructor(fields: HeaderFields) {
    this.#fields = fields
  }

  /** Node's own headers for lean ones. Any other value is returned as it is. */
  static native(value: unknown): unknown {
    if (typeof value !== 'object' || value === null || !(#fields in value)) return value
    value.#native ??= fillHeaders(new NativeHeaders(), value.#fields)
    return value.#native
  }

  /** Whether Node's headers were built, after which the author may have changed them. */
  static isBuilt(value: object): boolean {
    return !(#fields in value) || value.#native !== undefined
  }

  get(name: string): string | null {
    const value = this.#read(name)
    return value === undefined ? (LeanHeaders.native(this) as Headers).get(name) : value
  }

  has(name: string): boolean {
    const value = this.#read(name)
    return value === undefined ? (LeanHeaders.native(this) as Headers).has(name) : value !== null
  }

  /** Undefined: ask Node's own headers. */
  #read(name: string): string | null | undefined {
    if (this.#native !== undefined || typeof name !== 'string' || !SIMPLE_NAME.test(name))
      return undefined
    const lower = name.toLowerCase()
    const value = this.#fields.list(lower, lower === 'cookie' ? '; ' : ', ')
    return value !== undefined && isVisible(lower, value) ? value : null
  }
}

/** Hides internal headers. Only `upgrade: websocket` is visible, because tasks check for it. */
function isVisible(name: string, value: string): boolean {
  return !isInnerHeader(name) || (name === 'upgrade' && value.toLowerCase() === 'websocket')
}

/** Appends the headers that handlers may see. */
function fillHeaders(headers: Headers, fields: HeaderFields): Headers {
  const all = fields.flat()
  for (let i = 0; i + 1 < all.length; i += 2) {
    if (isVisible(all[i]!.toLowerCase(), all[i + 1]!)) headers.append(all[i]!, all[i + 1]!)
  }
  return headers
}

Object.setPrototypeOf(LeanHeaders.prototype, NativeHeaders.prototype)
delegate(NativeHeaders.prototype, LeanHeaders.prototype, LeanHeaders.native)
LeanHeaders.prototype.constructor = NativeHeaders

const ReceivedHeaders = LeanHeaders as unknown as new (fields: HeaderFields) => Headers

/** Returns the fields with one value replaced. `name`: in lowercase. */
export function withField(fields: HeaderFields, name: string, value: string): HeaderFields {
  return {
    list: (requestedName, separator) =>
      requestedName === name ? value : fields.list(requestedName, separator),
    flat: () => {
      const all = fields.flat()
      const others = all.filter((_, i) => all[i - (i % 2)]!.toLowerCase() !== name)
      return [...others, name, value]
    },
  }
}

export function fieldsOf(pairs: readonly (readonly [name: string, value: string])[]): HeaderFields {
  return {
    list: (name, separator = ', ') => {
      const values = pairs.filter(([each]) => each.toLowerCase() === name).map(([, value]) => value)
      return values.length === 0 ? undefined : values.join(separator)
    },
    flat: () => pairs.flat(),
  }
}

// Requests.

const Native = globalThis.Request

/** A body that is still arriving. It can be read once, in one of the two ways. */
export interface ArrivingBody {
  /** Resolves with bytes that only the caller uses. */
  whole(): Promise<Uint8Array<ArrayBuffer>>
  /** Takes nothing before it is read. */
  stream(): ReadableStream<Uint8Array>
}

export interface RequestParts {
  readonly method: string
  /** `X-Forwarded-Proto` of the front. */
  readonly proto: string | undefined
  readonly host: string
  /** Path and query. */
  readonly target: string
  readonly headers: HeaderFields
  readonly body: Uint8Array | ArrivingBody | undefined
}

/** Methods that `Request` accepts unchanged. */
const SIMPLE_METHODS = new Set(['GET', 'HEAD', 'POST', 'PUT', 'DELETE', 'OPTIONS', 'PATCH'])
/** Hosts that `Request` has accepted before. */
const validHosts = new Set<string>()
const VALID_HOSTS_MAX = 1_000

const NativeResponse = globalThis.Response
/** Statuses for which `Response` accepts no body. */
export const NO_BODY: ReadonlySet<number> = new Set([204, 205, 304])

const decoder = new TextDecoder()
const NOTHING = new Uint8Array()

/** Size of the pieces in which a body in memory is streamed. */
const PIECE_BYTES = 65_536

function isDisturbed(stream: ReadableStream): boolean {
  // Its types lack the streams of the web.
  return Readable.isDisturbed(stream as unknown as Readable)
}

/** Streams copies, because a node may have to repeat the request. `ended`: the reader has all of them. */
function streamOf(bytes: Uint8Array, ended?: () => void): ReadableStream<Uint8Array> {
  let at = 0
  return new ReadableStream(
    {
      type: 'bytes',
      pull(controller) {
        if (at < bytes.length) {
          const piece = new Uint8Array(bytes.subarray(at, at + PIECE_BYTES))
          at += piece.length
          dropped(piece.length)
          controller.enqueue(piece)
        } else {
          ended?.()
          controller.close()
          controller.byobRequest?.respond(0)
        }
      },
    },
    { highWaterMark: 0 },
  )
}

/** Registered, because an author's package may have its own copy of this module. */
const SENT_TARGET = Symbol.for('aries.sentTarget')

/** For Node's own request that stands for a received one. `target`: path and query as the client sent them. */
export function setSentTarget(request: Request, target: string): Request {
  return Object.defineProperty(request, SENT_TARGET, { value: target })
}

function knownTarget(input: unknown): string | undefined {
  return (input as { readonly [SENT_TARGET]?: string } | undefined)?.[SENT_TARGET]
}

/** Path and query as the client sent them, if that is known. `url` respells them, and a signature may cover them. */
export function sentTarget(request: Request): string {
  const sent = knownTarget(request)
  if (sent !== undefined) return sent
  const { pathname, search } = new URL(request.url)
  return pathname + search
}

class LeanRequest {
  #parts: RequestParts
  readonly #body: RequestParts['body']
  readonly #method: string
  #headers: Headers | undefined
  /** Whether the body was read here. */
  #isRead = false
  /** Whether the author has got all of a body in memory. */
  #isSpent = false
  /** See `giveBody`. */
  #isGiven = false
  /** Whether a request to another worker may have the same bytes. */
  #isShared = false
  /** What `body` has returned, until Node's request has it. */
  #stream: ReadableStream<Uint8Array> | undefined
  #native: Request | undefined
  #abort: AbortController | undefined
  /** The listeners of the signal run in the context of the code that first asked for it, which answers for their errors. */
  #signalContext: AsyncResource | undefined
  #isAborted = false
  #returnsRedirects = false

  constructor(parts: RequestParts) {
    markAsUncloneable(this)
    this.#parts = parts
    // HTTP defines no meaning for a body of GET or HEAD, and `Request` rejects it.
    this.#body = parts.method === 'GET' || parts.method === 'HEAD' ? undefined : parts.body
    this.#method = parts.method
    if (SIMPLE_METHODS.has(parts.method) && validHosts.has(parts.host)) return
    try {
      const body = this.#body === undefined ? null : NOTHING
      this.#method = new Native(this.#address, { method: parts.method, body }).method
    } catch (thrown) {
      throw new AriesError('ARIES_E_BAD_REQUEST', `invalid request: ${String(thrown)}`)
    }
    if (validHosts.size >= VALID_HOSTS_MAX) validHosts.clear()
    validHosts.add(parts.host)
  }

  /** Node's own request for a lean one. Any other value is returned as it is. */
  static native(value: unknown): unknown {
    if (typeof value !== 'object' || value === null || !(#parts in value)) return value
    value.#native ??= value.#build()
    const headers = value.#headers
    if (headers !== undefined && LeanHeaders.isBuilt(headers)) copy(headers, value.#native.headers)
    return value.#native
  }

  /** The same for a request that is sent. With the bytes in place of their stream, it has a length. */
  static sendable(value: unknown): unknown {
    if (typeof value === 'object' && value !== null && #parts in value) {
      if (value.#body instanceof Uint8Array && value.#isUntouched) {
        value.#stream?.getReader()
        value.#stream = undefined
      }
    }
    return LeanRequest.native(value)
  }

  /** Aborts the signal of a request whose client has disconnected. */
  static abortRequest(request: Request): void {
    if (!(#parts in request)) return
    request.#isAborted = true
    request.#signalContext?.runInAsyncScope(() => request.#abort?.abort(clientGone()))
  }

  /** Only the author needs the body from now on. Its memory is freed as soon as all of it was read. */
  static giveBody(request: Request): void {
    if (!(#parts in request)) return
    request.#isGiven = true
    request.#free()
  }

  /** Makes `fetch(request)` return redirects instead of following them. Call it before the request is used. */
  static returnRedirects(request: Request): void {
    if (#parts in request) request.#returnsRedirects = true
  }

  /** Undefined if the headers were changed or the body was read: use the request itself. */
  static partsOf(
    request: Request,
  ): (Omit<RequestParts, 'body'> & { readonly body: Uint8Array | undefined }) | undefined {
    if (!(#parts in request) || !request.#isUntouched) return undefined
    const isChanged = request.#headers !== undefined && LeanHeaders.isBuilt(request.#headers)
    const body = request.#body
    if (isChanged || !(body === undefined || body instanceof Uint8Array)) return undefined
    request.#isShared = true
    return { ...request.#parts, body }
  }

  /** Sets a header of a received request before the author gets it. `name`: in lowercase. */
  static setHeader(request: Request, name: string, value: string): void {
    if (!(#parts in request)) return
    const { headers } = request.#parts
    request.#parts = { ...request.#parts, headers: withField(headers, name, value) }
    request.#headers = undefined
  }

  /** The address of the client, as the front knows it. */
  static clientOf(request: Request): string | undefined {
    if (!(#parts in request)) return undefined
    const { headers } = request.#parts
    return headers.list(HEADER.client) ?? headers.list('x-forwarded-for')?.split(',', 1)[0]
  }

  /** Whether the request is the received one, not one that the author derived from it. */
  static isReceived(request: Request): boolean {
    return #parts in request
  }

  /** The body that the client sent, also with GET, for which `Request` has none. */
  static receivedBody(request: Request): ReadableStream<Uint8Array> | null {
    const { body } = request
    if (body !== null || !(#parts in request)) return body
    const sent = request.#parts.body
    if (sent === undefined) return null
    return sent instanceof Uint8Array ? streamOf(sent) : sent.stream()
  }

  get [SENT_TARGET](): string {
    return this.#parts.target
  }

  get method(): string {
    return this.#method
  }

  get url(): string {
    return this.#native?.url ?? new URL(this.#address).href
  }

  get headers(): Headers {
    this.#headers ??= new ReceivedHeaders(this.#parts.headers)
    return this.#headers
  }

  get signal(): AbortSignal {
    if (this.#abort === undefined) {
      this.#abort = new AbortController()
      this.#signalContext = new AsyncResource('RequestSignal')
      if (this.#isAborted) this.#abort.abort(clientGone())
    }
    return this.#abort.signal
  }

  get body(): ReadableStream<Uint8Array> | null {
    if (this.#stream !== undefined) return this.#stream
    if (this.#body === undefined || !this.#isUntouched) return this.#nativeRequest.body
    this.#stream = this.#opened(this.#body)
    return this.#stream
  }

  get bodyUsed(): boolean {
    if (this.#isRead || this.#native?.bodyUsed === true) return true
    return this.#stream !== undefined && isDisturbed(this.#stream)
  }

  async text(): Promise<string> {
    const taken = this.#takeBody()
    if (taken === undefined) return this.#nativeRequest.text()
    return this.#decoded(taken instanceof Uint8Array ? taken : await taken)
  }

  async json(): Promise<unknown> {
    const taken = this.#takeBody()
    if (taken === undefined) return this.#nativeRequest.json()
    return JSON.parse(this.#decoded(taken instanceof Uint8Array ? taken : await taken))
  }

  async arrayBuffer(): Promise<ArrayBuffer> {
    return (await this.bytes()).buffer
  }

  async bytes(): Promise<Uint8Array<ArrayBuffer>> {
    const taken = this.#takeBody()
    if (taken === undefined) return new Uint8Array(await this.#nativeRequest.arrayBuffer())
    // A worker's host may have to send the body elsewhere, so authors get a copy.
    const bytes = taken instanceof Uint8Array ? new Uint8Array(taken) : await taken
    this.#spend()
    return bytes
  }

  async blob(): Promise<Blob> {
    const taken = this.#takeBody()
    return taken === undefined ? this.#nativeRequest.blob() : this.#typed(await taken).blob()
  }

  async formData(): Promise<FormData> {
    const taken = this.#takeBody()
    return taken === undefined
      ? this.#nativeRequest.formData()
      : this.#typed(await taken).formData()
  }

  get #nativeRequest(): Request {
    return LeanRequest.native(this) as Request
  }

  get #address(): string {
    const { proto, host, target } = this.#parts
    return `${schemeOf(proto)}://${host || 'localhost'}${target}`
  }

  /** Whether the body is still there, and Node's request does not have it. */
  get #isUntouched(): boolean {
    if (this.#isRead || this.#native !== undefined) return false
    return this.#stream === undefined || !(this.#stream.locked || isDisturbed(this.#stream))
  }

  /** Takes the body to read it here. Undefined: ask Node's request. */
  #takeBody(): Uint8Array | Promise<Uint8Array<ArrayBuffer>> | undefined {
    if (this.#body === undefined || !this.#isUntouched) return undefined
    this.#isRead = true
    this.#stream?.getReader()
    return this.#body instanceof Uint8Array ? this.#body : this.#body.whole()
  }

  #opened(body: Uint8Array | ArrivingBody): ReadableStream<Uint8Array> {
    return body instanceof Uint8Array ? streamOf(body, () => this.#spend()) : body.stream()
  }

  /** The author has all of the body. */
  #spend(): void {
    this.#isSpent = true
    this.#free()
  }

  /** V8 would collect a large body late. */
  #free(): void {
    const isFree = this.#isSpent && this.#isGiven && !this.#isShared
    if (isFree && this.#body instanceof Uint8Array) release(this.#body)
  }

  #decoded(bytes: Uint8Array): string {
    const text = decoder.decode(bytes)
    if (bytes === this.#body) this.#spend()
    else release(bytes)
    return text
  }

  /** For what depends on the type of the body. Does not copy it, as a response made of bytes would. */
  #typed(bytes: Uint8Array): Response {
    const type = this.headers.get('content-type')
    const body = new ReadableStream<Uint8Array<ArrayBuffer>>({
      start(controller) {
        controller.enqueue(bytes as Uint8Array<ArrayBuffer>)
        controller.close()
      },
    })
    return new NativeResponse(body, type === null ? {} : { headers: { 'content-type': type } })
  }

  #build(): Request {
    const init: RequestInit & { duplex?: 'half' } = { method: this.#parts.method }
    if (this.#returnsRedirects) init.redirect = 'manual'
    const { bodyUsed } = this
    const isTaken = !this.#isUntouched
    if (isTaken) init.body = this.#body === undefined ? null : NOTHING
    else if (this.#stream === undefined && this.#body instanceof Uint8Array) {
      init.body = this.#body as Uint8Array<ArrayBuffer>
    } else if (this.#body !== undefined) {
      init.body = (this.#stream ?? this.#opened(this.#body)) as ReadableStream<
        Uint8Array<ArrayBuffer>
      >
      init.duplex = 'half'
      this.#stream = undefined
    }
    const native = new Native(this.#address, init)
    fillHeaders(native.headers, this.#parts.headers)
    if (bodyUsed) void native.arrayBuffer()
    else if (isTaken) native.body?.getReader()
    return native
  }
}

/** The author may have changed the headers since the last copy. */
function copy(from: Headers, to: Headers): void {
  for (const name of Array.from(to.keys())) to.delete(name)
  for (const [name, value] of from) to.append(name, value)
}

Object.setPrototypeOf(LeanRequest.prototype, Native.prototype)
delegate(Native.prototype, LeanRequest.prototype, LeanRequest.native)

function clientGone(): DOMException {
  return new DOMException('the client disconnected', 'AbortError')
}

/** The constructor throws `ARIES_E_BAD_REQUEST` for parts that `Request` rejects. */
export const ReceivedRequest = LeanRequest as unknown as new (parts: RequestParts) => Request

export const {
  clientOf,
  isReceived,
  receivedBody,
  partsOf,
  setHeader,
  returnRedirects,
  giveBody,
  abortRequest,
} = LeanRequest

/** Makes `new Request(…)` and `fetch(…)` accept these. Call it once, before authors' code is loaded. */
export function useLeanRequest(): void {
  const Request: typeof Native = new Proxy(Native, {
    construct(_native, [input, ...more], target): Request {
      const type = target === Request ? Native : target
      const made = Reflect.construct(
        Native,
        [LeanRequest.sendable(input), ...more],
        type,
      ) as Request
      const sent = knownTarget(input)
      return sent === undefined ? made : setSentTarget(made, sent)
    },
  })
  Native.prototype.constructor = Request
  LeanRequest.prototype.constructor = Request
  replace('Request', Request)
  const { fetch } = globalThis
  replace(
    'fetch',
    {
      fetch: (input: Parameters<typeof fetch>[0], init?: RequestInit) =>
        fetch(LeanRequest.sendable(input) as Request, init),
    }.fetch,
  )
}

function replace(name: 'Request' | 'fetch', value: unknown): void {
  const described = Object.getOwnPropertyDescriptor(globalThis, name)!
  Object.defineProperty(globalThis, name, {
    configurable: true,
    enumerable: described.enumerable ?? false,
    writable: true,
    value,
  })
}
