import { Duplex } from 'node:stream'
import { Fields } from '../../wire/http1/fields.ts'
import { LINGER_MS } from '../../wire/http1/grammar.ts'
import { CANCEL, INTERNAL_ERROR, NO_ERROR } from '../../wire/http2/frames.ts'
import { encodeField, encodeStatus } from '../../wire/http2/hpack.ts'
import type { Stream, StreamHandler } from '../../wire/http2/stream.ts'

type Callback = (error?: Error | null) => void

const HEAD_END = '\r\n\r\n'

interface TunnelEndInit {
  /**
   * The client has sent `Sec-WebSocket-Key`, although HTTP/2 needs none. Node's `WebSocket` does: it needs the answer to
   * the key, and it never ends its own side, but waits until the server closes both.
   */
  readonly hasKey: boolean
  /** Unlike a plain tunnel, a WebSocket is over when the server has ended its side. */
  readonly isWebSocket: boolean
  /** What is written begins with the head of an HTTP/1.1 response, which becomes that of the stream. */
  readonly writesHead: boolean
  readonly connection: Duplex
}

/** Makes the stream of a CONNECT look like a socket, for tunnels and WebSocket code. */
export class TunnelEnd extends Duplex {
  bytesRead = 0
  bytesWritten = 0
  /** The stream was reset before the client had ended its side. */
  isCut = false
  /** The socket of the HTTP/2 connection. */
  readonly connection: Duplex
  readonly #stream: Stream
  readonly #hasKey: boolean
  readonly #isWebSocket: boolean
  #lingering: NodeJS.Timeout | undefined
  /** Undefined: it is sent. */
  #head: string | undefined
  #whenSent: (() => void) | undefined

  /** `stream`: it is paused. */
  constructor(stream: Stream, { hasKey, isWebSocket, writesHead, connection }: TunnelEndInit) {
    // The stream holds what the reader does not take, with a limit.
    super({ readableHighWaterMark: 1 })
    this.#stream = stream
    this.#hasKey = hasKey
    this.#isWebSocket = isWebSocket
    this.connection = connection
    this.#head = writesHead ? '' : undefined
    stream.handler = this.#handler()
  }

  #handler(): StreamHandler {
    return {
      data: (piece) => {
        this.bytesRead += piece.length
        if (!this.push(piece)) this.#stream.pause()
      },
      ended: () => void this.push(null),
      drained: () => {
        const whenSent = this.#whenSent
        this.#whenSent = undefined
        whenSent?.()
      },
      closed: (isWhole) => {
        if (isWhole) return
        this.isCut = !this.#stream.isRequestWhole || this.readableLength > 0
        this.destroy()
      },
    }
  }

  /** As for a socket: destroys the stream when everything is written. */
  destroySoon(): void {
    this.end(() => this.destroy())
  }

  override _read(): void {
    // Not at once: a reader may be in the middle of a piece.
    process.nextTick(() => {
      if (this.readableLength === 0) this.#stream.resume()
    })
  }

  override _write(piece: Buffer, _: BufferEncoding, done: Callback): void {
    this.bytesWritten += piece.length
    // A copy, because the writer may use the buffer again.
    this.#stream.write(this.#head === undefined ? Buffer.from(piece) : this.#afterHead(piece))
    if (this.#stream.flush()) done()
    else this.#whenSent = done
  }

  override _final(done: Callback): void {
    const stream = this.#stream
    if (this.#head !== undefined) {
      this.destroy()
      return
    }
    stream.end()
    stream.flush()
    done()
    if (this.#hasKey) setImmediate(() => stream.reset(NO_ERROR))
    else if (this.#isWebSocket && !stream.isClosed) {
      // The client's Close frame may still arrive, but Firefox never ends its side.
      stream.release()
      this.#lingering = setTimeout(() => stream.reset(NO_ERROR), LINGER_MS).unref()
    }
  }

  override _destroy(error: Error | null, done: Callback): void {
    const stream = this.#stream
    clearTimeout(this.#lingering)
    if (error !== null) stream.reset(INTERNAL_ERROR)
    else stream.reset(stream.isResponseWhole ? NO_ERROR : CANCEL)
    done(error)
  }

  /** Sends the head when it is complete. Returns the data that follows it. */
  #afterHead(piece: Buffer): Buffer {
    const text = this.#head + piece.toString('latin1')
    const end = text.indexOf(HEAD_END) + HEAD_END.length
    this.#head = end < HEAD_END.length ? text : undefined
    if (this.#head !== undefined) return Buffer.alloc(0)
    const status = Number(text.slice(9, 12))
    let block = encodeStatus(status === 101 ? 200 : status)
    for (const [name, value] of new Fields(text.slice(0, end), text.indexOf('\r\n') + 2).pairs()) {
      if (this.#hasKey || name.toLowerCase() !== 'sec-websocket-accept')
        block += encodeField(name, value)
    }
    this.#stream.respond(block, false)
    return Buffer.from(text.slice(end), 'latin1')
  }
}
