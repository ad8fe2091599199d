import { STATUS_CODES } from '../../base/node-http.ts'
import { type Outbox, writeChunk } from '../../net/sockets.ts'
import { dateLine } from '../../net/time.ts'
import type { ParsedRequest } from '../../wire/http1/request-head.ts'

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
  /** Called when the client disconnects before the response is complete. */
  onGone: (() => void) | undefined
  /** Called when the peer accepts more data again; see `write`. */
  onDrain: (() => void) | undefined
  readonly #connection: RequestConnection
  readonly #keepAliveLine: string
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
    const begin = STATUS_LINES[status] + lines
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
