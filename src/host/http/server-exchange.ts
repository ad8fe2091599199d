/**
 * A request to a host or pool, and the writing of its response: `ServerExchange` frames the bytes, and the `send`
 * functions turn what workers and tasks return into them.
 */

import { type AriesError, ERRORS, forClient, REQUEST_ID, requestIdOf } from '../../base/errors.ts'
import { STATUS_CODES } from '../../base/node-http.ts'
import { type Outbox, writeChunk } from '../../net/sockets.ts'
import { dateLine } from '../../net/time.ts'
import { firstClientOf, isAskedAgain, isEventStream } from '../../wire/first-client.ts'
import { HEADER } from '../../wire/headers.ts'
import { isInnerHeader } from '../../wire/http1/fields.ts'
import type { ParsedRequest } from '../../wire/http1/request-head.ts'
import type { KeyHolder } from '../../wire/idempotency-holder.ts'
import { copyChunk } from '../../worker/bytes.ts'
import { packedCause } from '../../worker/call-error.ts'
import type { LeanParts } from '../../worker/lean-response.ts'
import { cancelerOf } from '../../worker/result-stream.ts'
import { matchesCoding } from './content-coding.ts'
import type { OpenStreams } from './open-streams.ts'

/** Receives the body of a request in pieces. */
export interface BodySink {
  /** The receiver may keep the piece. Returns `true` if it does not. */
  data(piece: Buffer): unknown
  end(): void
  /** The sender disconnected, was too slow, or sent invalid chunks. */
  cut(): void
}

/** The connection of a request, as the exchange sees it. */
export interface RequestConnection {
  readonly out: Pick<Outbox, 'text' | 'piece'>
  readonly remoteAddress: string
  /** Set for a stream of a link. The peer was authenticated when the link was opened. */
  readonly isLinked: boolean
  /** Passes the body to `sink` as it arrives. */
  receive(sink: BodySink): void
  /** Pauses or resumes the rest of the body. */
  pauseBody(isPaused: boolean): void
  /** Whether another request may follow the current response. */
  mayFollow(): boolean
  /** Sends the buffered data. Returns whether the peer accepts more without a pause. */
  flush(): boolean
  /** The response is complete. `keepAlive`: another request may follow. */
  done(keepAlive: boolean): void
  destroy(): void
}

/** Framing of a response body. */
const NONE = 0
const LENGTH = 1
const CHUNKED = 2
const UNTIL_CLOSE = 3

const STATUS_LINES: (string | undefined)[] = []

/** One request to an internal server, and its response. */
export class ServerExchange {
  readonly head: ParsedRequest
  readonly remoteAddress: string
  /** See `RequestConnection`. */
  readonly isLinked: boolean
  /** Whether a response has begun. */
  answered = false
  /** Whether the response is complete or the client has disconnected. */
  over = false
  /** The response was cut, because its body did not have the announced length. */
  hasWrongLength = false
  /** Called when the client disconnects before the response is complete. */
  onGone: (() => void) | undefined
  /** Called when the peer accepts more data again; see `write`. */
  onDrain: (() => void) | undefined
  /** Set if the response is or feeds an event stream of a GET. Its client reconnects when this has ended the stream. */
  endEventStream: (() => void) | undefined
  readonly #connection: RequestConnection
  readonly #keepAliveLine: string
  #waitLine = ''
  #framing = NONE
  #remainingBytes = 0
  #isLast = false
  #wakeWriter: (() => void) | undefined

  constructor(connection: RequestConnection, head: ParsedRequest, keepAliveLine: string) {
    this.#connection = connection
    this.head = head
    this.remoteAddress = connection.remoteAddress
    this.isLinked = connection.isLinked
    this.#keepAliveLine = keepAliveLine
  }

  /** The response tells the front this time, if the front has asked. See `HEADER.wait`. */
  reportWait(waitMs: number): void {
    if (this.head.fields.has(HEADER.wait))
      this.#waitLine = `${HEADER.wait}: ${Math.round(waitMs)}\r\n`
  }

  /** Reads the body. Must be called at once, because a body without a reader is discarded. */
  receive(sink: BodySink): void {
    this.#connection.receive(sink)
  }

  /** Pauses or resumes the rest of the body. Data that is already in flight still arrives. */
  pauseBody(isPaused: boolean): void {
    if (!this.over) this.#connection.pauseBody(isPaused)
  }

  /** Sends response bytes that another thread has formatted. Returns like `write`. */
  relay(bytes: Uint8Array): boolean {
    if (this.over) return true
    this.answered = true
    this.#connection.out.piece(asBuffer(bytes))
    return this.#connection.flush()
  }

  /** The relayed response is complete. */
  relayed(keepAlive: boolean): void {
    if (this.over) return
    this.over = true
    this.#connection.done(keepAlive)
  }

  /** Whether another request may follow the response. */
  get mayFollow(): boolean {
    return this.#connection.mayFollow()
  }

  /**
   * Sends a complete response. `lines`: header lines with lowercase names, each with its CR LF,
   * without framing. A string body must be ASCII. `length`: length of a body that is not sent
   * (HEAD), if it is known.
   */
  send(status: number, lines: string, body: Uint8Array | string = '', length?: number): void {
    if (this.answered || this.over) return
    const bare = status === 204 || status === 304
    const isHead = this.head.method === 'HEAD'
    const bytes = body.length === 0 && isHead ? length : body.length
    const { out } = this.#connection
    // For HEAD without a known length, the length of the GET response is unknown (RFC 9110 §8.6).
    const isFramed = !bare && bytes !== undefined
    out.text(this.#head(status, lines) + (isFramed ? `content-length: ${bytes}\r\n\r\n` : '\r\n'))
    if (!bare && !isHead && body.length > 0) {
      if (typeof body === 'string') out.text(body)
      else out.piece(asBuffer(body))
    }
    this.over = true
    this.#connection.done(!this.#isLast)
  }

  /** Begins a response whose body follows in pieces. `length`: its size in bytes, if known. */
  begin(status: number, lines: string, length?: number): void {
    if (this.answered || this.over) return
    const { method, minorVersion } = this.head
    if (status === 204 || status === 304) this.#framing = NONE
    else if (length !== undefined) this.#framing = LENGTH
    else this.#framing = minorVersion === 1 ? CHUNKED : UNTIL_CLOSE
    this.#isLast = this.#framing === UNTIL_CLOSE
    let head = this.#head(status, lines)
    if (this.#framing === LENGTH) head += `content-length: ${length}\r\n`
    else if (this.#framing === CHUNKED) head += 'transfer-encoding: chunked\r\n'
    this.#remainingBytes = length ?? 0
    if (method === 'HEAD') this.#framing = NONE
    this.#connection.out.text(`${head}\r\n`)
    this.#connection.flush()
  }

  /** Sends the next piece of the body. If it returns false, wait for `untilDrained`. */
  write(piece: Uint8Array): boolean {
    if (this.over) return true
    if (this.#framing === NONE || piece.length === 0) return true
    const { out } = this.#connection
    if (this.#framing === LENGTH) {
      this.#remainingBytes -= piece.length
      // The peer would read the excess bytes as the next response.
      if (this.#remainingBytes < 0) {
        this.hasWrongLength = true
        this.destroy()
        return true
      }
    }
    if (this.#framing === CHUNKED) writeChunk(out, asBuffer(piece))
    else out.piece(asBuffer(piece))
    return this.#connection.flush()
  }

  /** Resolves when the peer accepts more data again, or has disconnected. */
  untilDrained(): Promise<void> {
    if (this.over) return Promise.resolve()
    return new Promise((resolve) => {
      this.onDrain = resolve
      this.#wakeWriter = resolve
    })
  }

  /** The body is complete. */
  end(): void {
    if (this.over) return
    if (this.#framing === LENGTH && this.#remainingBytes > 0) {
      this.hasWrongLength = true
      this.destroy()
      return
    }
    if (this.#framing === CHUNKED) this.#connection.out.text('0\r\n\r\n')
    this.over = true
    this.#connection.done(!this.#isLast)
  }

  /** Closes the connection, so that the response is not taken as complete. */
  destroy(): void {
    this.gone()
    this.#connection.destroy()
  }

  // For the connection.

  gone(): void {
    if (this.over) return
    this.over = true
    this.onGone?.()
    this.#wakeWriter?.()
  }

  /** Formats the status line and header lines, and decides whether the connection stays open. */
  #head(status: number, lines: string): string {
    this.answered = true
    this.#isLast ||= !this.#connection.mayFollow()
    STATUS_LINES[status] ??= `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ''}\r\n`
    const begin = STATUS_LINES[status] + this.#waitLine + lines
    // On a link, the front adds the date, and the stream needs no keep-alive headers.
    if (this.isLinked && !this.#isLast) return begin
    const connection = this.#isLast ? 'connection: close\r\n' : this.#keepAliveLine
    const dated = lines.startsWith('date: ') || lines.includes('\ndate: ')
    return begin + (dated ? '' : dateLine()) + connection
  }
}

function asBuffer(bytes: Uint8Array): Buffer {
  if (Buffer.isBuffer(bytes)) return bytes
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
}

export interface KeptReply {
  /** Fingerprint of the request. A different request with the same key is refused. */
  readonly fingerprint: string
  /** Undefined: the reply is for everybody who repeats the request. */
  readonly holder?: KeyHolder | undefined
  /** Wall clock in milliseconds, because replies outlive processes and move between machines. */
  readonly atMs: number
  readonly status: number
  readonly headers: readonly (readonly [name: string, value: string])[]
  readonly body: Uint8Array
}

/** Microtask rounds until the end of a fully buffered body is visible, with some reserve. */
const TICKS_TO_END = 8

/** A client that opens an event stream waits for the headers, not for the first event. */
const HEAD_WAITS_MS = 20

const NOTHING = new Uint8Array()

type Chunk = Awaited<ReturnType<ReadableStreamDefaultReader<unknown>['read']>>

interface Head {
  readonly lines: string
  /**
   * The `content-length` set by the author: that of the response to GET, if this one has no body.
   * Undefined when it may refer to a different encoding.
   */
  readonly length: number | undefined
}

/** `begin` is the beginning of the body. */
function headOf(
  headers: Iterable<readonly [string, string]>,
  node: string,
  begin: string | Uint8Array,
): Head {
  let lines = ''
  let length: number | undefined
  let isEncoded = false
  for (const [name, value] of headers) {
    if (name === 'content-length') length = Number(value)
    else if (!isInnerHeader(name)) {
      if (name === 'content-encoding') {
        isEncoded = true
        if (!matchesCoding(value, begin)) continue
      }
      lines += `${name}: ${value}\r\n`
    }
  }
  lines += `${HEADER.node}: ${node}\r\n`
  const known = !isEncoded && length !== undefined && Number.isSafeInteger(length) && length >= 0
  return { lines, length: known ? length : undefined }
}

/** Sends a response whose body is a text; see `LeanParts`. `more`: additional header lines. */
export function sendLean(http: ServerExchange, response: LeanParts, node: string, more = ''): void {
  const { status, headers, contentType, body } = response
  // An ASCII string can be written without conversion.
  const bytes = Buffer.byteLength(body) === body.length ? body : Buffer.from(body)
  if (headers) {
    const { lines, length } = headOf(headers, node, body)
    http.send(status, more + lines, bytes, length)
    return
  }
  const type = contentType === undefined ? '' : `content-type: ${contentType}\r\n`
  http.send(status, `${type}${more}${HEADER.node}: ${node}\r\n`, bytes)
}

interface Responder {
  readonly node: string
  /** Of a worker: its streams, and what `OpenStream` says of the request. */
  readonly streams?: OpenStreams | undefined
  readonly arrivedMs?: number
  readonly event?: object | undefined
}

/** Resolves when the response was passed to the connection. Rejects when its body fails. */
export async function sendResponse(
  http: ServerExchange,
  response: Response,
  { node, streams, arrivedMs = 0, event }: Responder,
  more = '',
): Promise<void> {
  const { status, body } = response
  if (body === null) {
    const { lines, length } = headOf(response.headers, node, '')
    http.send(status, more + lines, '', length)
    return
  }
  const reader: ReadableStreamDefaultReader<unknown> = body.getReader()
  const end = cancelerOf(reader)
  const isEvents = isEventStream(response.headers.get('content-type'))
  const { method, fields } = http.head
  const reconnects = isAskedAgain(method, isEvents, firstClientOf(method, fields))
  const cut = (): void => {
    http.destroy()
    end()
  }
  if (reconnects) http.endEventStream = isEvents ? end : cut
  const open = { isEvents, reconnects, arrivedMs, event, end, cut }
  streams?.add(open)
  try {
    await sendBody(http, response, reader, node, more)
  } finally {
    streams?.remove(open)
  }
}

async function sendBody(
  http: ServerExchange,
  response: Response,
  reader: ReadableStreamDefaultReader<unknown>,
  node: string,
  more: string,
): Promise<void> {
  const { status } = response
  const sendOn = async (first: Uint8Array, next: Promise<Chunk>): Promise<void> => {
    await sendStream(http, reader, first, next)
    if (http.hasWrongLength)
      throw new Error('the body of the response does not match its content-length header')
  }
  const reading = reader.read()
  // An encoding has to be checked with the first bytes of the body.
  const mayBegin = !response.headers.has('content-encoding')
  if (mayBegin && !(await arrivesSoon(reading))) {
    const { lines, length } = headOf(response.headers, node, NOTHING)
    http.begin(status, more + lines, length)
    await sendOn(NOTHING, reading)
    return
  }
  const { done, value } = await reading
  const first = done ? NOTHING : copyChunk(value)
  const { lines, length } = headOf(response.headers, node, first)
  if (done) {
    http.send(status, more + lines, '', length)
    return
  }
  const second = reader.read()
  // The usual case: the whole body is available at once. It is sent in one write, with its length.
  if (await isEnd(second)) {
    http.send(status, more + lines, first)
    return
  }
  http.begin(status, more + lines, length)
  await sendOn(first, second)
}

/** Whether the first read finishes or fails so soon that the headers can wait for it. */
async function arrivesSoon(reading: Promise<Chunk>): Promise<boolean> {
  if ((await ifSettled(reading)) !== undefined) return true
  const { promise, resolve } = Promise.withResolvers<boolean>()
  const timer = setTimeout(() => resolve(false), HEAD_WAITS_MS)
  const settled = (): void => resolve(true)
  reading.then(settled, settled)
  const isThere = await promise
  clearTimeout(timer)
  return isThere
}

async function isEnd(reading: Promise<Chunk>): Promise<boolean> {
  return (await ifSettled(reading))?.done === true
}

/**
 * The result of a read that has already finished. Undefined when it is pending or has failed. A
 * failure is reported where `reading` is awaited.
 */
async function ifSettled(reading: Promise<Chunk>): Promise<Chunk | undefined> {
  let chunk: Chunk | undefined
  reading.then(
    (got) => (chunk = got),
    () => undefined,
  )
  for (let tick = 0; tick < TICKS_TO_END && chunk === undefined; tick++) {
    await Promise.resolve()
  }
  return chunk
}

async function sendStream(
  http: ServerExchange,
  reader: ReadableStreamDefaultReader<unknown>,
  first: Uint8Array,
  second: Promise<Chunk>,
): Promise<void> {
  if (http.head.method === 'HEAD') {
    // The stream may never end.
    reader.cancel().catch(() => undefined)
    http.end()
    return
  }
  const { onGone } = http
  const cancel = cancelerOf(reader)
  http.onGone = () => {
    onGone?.()
    cancel()
  }
  if (http.over) http.onGone()
  let piece = first
  for (let next = second; !http.over; next = reader.read()) {
    if (!http.write(piece)) await http.untilDrained()
    const { done, value } = await next
    if (done) {
      http.end()
      return
    }
    piece = copyChunk(value)
  }
}

/**
 * Sends a saved reply. `replayed`: it was sent before, and a header informs the client. `more`: additional header
 * lines.
 */
export function sendReply(
  http: ServerExchange,
  node: string,
  { status, headers, body }: KeptReply,
  replayed: boolean,
  more = '',
): void {
  const { lines, length } = headOf(headers, node, body)
  const mark = replayed ? 'idempotent-replayed: true\r\n' : ''
  http.send(status, more + mark + lines, body, length)
}

/** Sends an error response. Does nothing when a response has already begun. */
export function sendError(
  http: ServerExchange,
  node: string,
  error: AriesError,
  headers: Readonly<Record<string, string>> = {},
): void {
  const { status } = ERRORS[error.code]
  let lines = `content-type: application/json\r\n${HEADER.node}: ${node}\r\n`
  lines += `${HEADER.fault}: ${error.code}\r\n`
  if (status === 503) lines += 'retry-after: 1\r\n'
  for (const [name, value] of Object.entries(headers)) lines += `${name}: ${value}\r\n`
  const { fields } = http.head
  // Workers and tasks send the name of their node. Any other sender is a client.
  const isCall = fields.get(HEADER.node) !== undefined
  const shown = isCall ? error : forClient(error, requestIdOf(fields.get(REQUEST_ID)))
  const thrown = isCall ? packedCause(error) : undefined
  const body = {
    ...shown.toBody(),
    ...(thrown && { thrown: Buffer.from(thrown).toString('base64') }),
  }
  http.send(status, lines, Buffer.from(JSON.stringify(body)))
}
