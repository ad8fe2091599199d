/** Writes the responses of workers. */

import { type AriesError, ERRORS, forClient, REQUEST_ID, requestIdOf } from '../../base/errors.ts'
import { HEADER } from '../../wire/headers.ts'
import { isInnerHeader } from '../../wire/http1/fields.ts'
import type { KeyHolder } from '../../wire/idempotency-holder.ts'
import { copyChunk } from '../../worker/bytes.ts'
import { packedCause } from '../../worker/call-error.ts'
import type { LeanParts } from '../../worker/lean-response.ts'
import { matchesCoding } from './content-coding.ts'
import type { ServerExchange } from './exchange.ts'
import type { OpenStreams } from './open-streams.ts'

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

const EVENTS = /^\s*text\/event-stream\b/i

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

/** Resolves when the response was passed to the connection. Rejects when its body fails. */
export async function sendResponse(
  http: ServerExchange,
  response: Response,
  { node, streams }: { readonly node: string; readonly streams?: OpenStreams | undefined },
  more = '',
): Promise<void> {
  const { status, body } = response
  if (body === null) {
    const { lines, length } = headOf(response.headers, node, '')
    http.send(status, more + lines, '', length)
    return
  }
  const reader: ReadableStreamDefaultReader<unknown> = body.getReader()
  const open = {
    isEvents: EVENTS.test(response.headers.get('content-type') ?? ''),
    end: () => void reader.cancel().catch(() => undefined),
  }
  const sendOn = async (first: Uint8Array, next: Promise<Chunk>): Promise<void> => {
    streams?.add(open)
    try {
      await sendStream(http, reader, first, next)
    } finally {
      streams?.remove(open)
    }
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
  http.onGone = () => {
    onGone?.()
    reader.cancel().catch(() => undefined)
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
