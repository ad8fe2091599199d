/**
 * A stream of a link, and its connection to a copy. The stream begins with the id of the copy and a line feed. The relay
 * confirms the stream when the copy has accepted a connection, and only then does the front send a request.
 */
import type { Address } from '../../../base/address.ts'
import { dropped } from '../../../base/garbage.ts'
import type { Connection } from '../../../net/connection.ts'
import { nodeTransport } from '../../../net/node-transport.ts'
import { DirectWriter, type StreamHandler, setHandler } from '../../../net/sockets.ts'
import type { MuxStream } from '../../../wire/link.ts'

/** Returns the address of a ready copy. */
export type FindCopy = (id: string) => Address | undefined

const ID_BYTES_MAX = 256
const LINE_FEED = 10
/** How long the last data of a copy that has broken off may wait for the link. */
const LINGER_MS = 5_000

/** Handles the events of the stream. */
export class RelayedStream implements StreamHandler {
  readonly #stream: MuxStream
  readonly #find: FindCopy
  #id = ''
  #copy: CopySide | undefined

  constructor(stream: MuxStream, find: FindCopy) {
    this.#stream = stream
    this.#find = find
    setHandler(stream, this)
  }

  data(chunk: Buffer): void {
    if (this.#copy !== undefined) {
      this.#copy.write(chunk)
      return
    }
    const end = chunk.indexOf(LINE_FEED)
    this.#id += chunk.toString('latin1', 0, end < 0 ? chunk.length : end)
    if (end < 0 && this.#id.length <= ID_BYTES_MAX) return
    const address = this.#find(this.#id)
    if (address === undefined) this.#stream.destroy()
    else {
      this.#copy = new CopySide(this.#stream, nodeTransport.connect(address))
      if (end + 1 < chunk.length) this.#copy.write(chunk.subarray(end + 1))
    }
  }

  /** A stream without an id is a probe of the link. */
  ended(): void {
    if (this.#copy === undefined) this.#stream.destroy()
    else this.#copy.writer.end()
  }

  drained(): void {
    this.#copy?.socket.resume()
  }

  finished(): void {}

  failed(): void {}

  /** The copy sees the same as when a front on its own machine closes a connection. */
  closed(): void {
    this.#copy?.socket.destroy()
  }
}

/** Handles the events of the connection to the copy. */
class CopySide implements StreamHandler {
  readonly borrows = true
  readonly socket: Connection
  readonly writer: DirectWriter
  readonly #stream: MuxStream

  constructor(stream: MuxStream, socket: Connection) {
    this.#stream = stream
    this.socket = socket
    this.writer = new DirectWriter(socket)
    setHandler(socket, this)
    socket.once('connect', () => stream.confirm())
  }

  write(chunk: Buffer): void {
    if (this.socket.destroyed) return
    dropped(chunk.length)
    this.writer.write(chunk)
    if (this.writer.needsDrain) this.#stream.pause()
  }

  data(chunk: Buffer): void {
    this.#stream.send(chunk)
    if (this.#stream.needsDrain) this.socket.pause()
  }

  ended(): void {
    this.#stream.end()
  }

  drained(): void {
    this.#stream.resume()
  }

  finished(): void {}

  failed(): void {}

  /**
   * After a normal end, the front closes the stream when it has read all. A connection that has broken resets the stream,
   * but behind its last data, which may be the response that refuses an upload.
   */
  closed(): void {
    const stream = this.#stream
    if (stream.destroyed) return
    stream.resume()
    if (this.socket.readableEnded) return
    if (stream.needsDrain) {
      const timer = setTimeout(() => stream.destroy(), LINGER_MS)
      stream.once('drain', () => stream.destroy()).once('close', () => clearTimeout(timer))
    } else stream.destroy()
  }
}
