/** A connection within the process, between a client and a server of `node:http`: a `Socket` without a handle. */
import { AsyncResource } from 'node:async_hooks'
import { type AddressInfo, isIP, Socket } from 'node:net'

/** Method of a server that listens: takes a `MemorySocket`. Registered, because an app may be bundled with its own Aries. */
export const ACCEPT: unique symbol = Symbol.for('aries.accept')

type Callback = (error?: Error | null) => void

interface Chunk {
  readonly chunk: Buffer | string
  readonly encoding: BufferEncoding
}

export class MemorySocket extends Socket {
  /** As in `tls.TLSSocket`. Frameworks read it to learn the scheme. */
  readonly encrypted: boolean
  override bytesRead = 0
  override readonly pending = false
  /** The address of the server, and the port of the client, if the server listens. */
  local: Partial<AddressInfo> | undefined
  clientPort: number | undefined
  /** Of the client's side. */
  response: { readonly complete: boolean } | undefined
  /** Of the server's side: the write that completes the response ends only when this resolves. */
  untilSent: (() => Promise<void>) | undefined
  #sending: Promise<void> | undefined
  readonly #address: string | undefined
  #other: MemorySocket | undefined
  /** Called when this side has room for more data. */
  #resume: Callback | undefined
  /** Restarts the time of `setTimeout`. */
  declare readonly _unrefTimer: () => void
  #sentBytes = 0

  private constructor(address: string | undefined, isSecure: boolean) {
    super({ allowHalfOpen: true })
    this.#address = address
    this.encrypted = isSecure
  }

  /** `address`: of the client. `isSecure`: the client uses TLS. */
  static pair(
    address: string | undefined,
    isSecure: boolean,
  ): readonly [client: MemorySocket, server: MemorySocket] {
    const client = new MemorySocket(undefined, isSecure)
    const server = new MemorySocket(address, isSecure)
    client.#other = server
    server.#other = client
    return [client, server]
  }

  /** Whether the response is complete, and has waited for `untilSent`. */
  get isSending(): boolean {
    return this.#sending !== undefined
  }

  /** The source of `remoteAddress`, `remoteFamily` and `remotePort`. */
  _getpeername(): object {
    const address = this.#address
    return address === undefined
      ? {}
      : { address, family: `IPv${isIP(address)}`, port: this.clientPort }
  }

  /** The source of `address()`, `localAddress`, `localFamily` and `localPort`. */
  _getsockname(): object {
    return this.local ?? {}
  }

  override resetAndDestroy(): this {
    return this.destroy()
  }

  /** The source of `bytesWritten`. Socket.IO ends an upgrade for which nothing was sent after a second. */
  get _bytesDispatched(): number {
    return this.#sentBytes
  }

  override _read(): void {
    const resume = this.#resume
    this.#resume = undefined
    resume?.()
  }

  override _write(chunk: Buffer | string, encoding: BufferEncoding, done: Callback): void {
    this.#send(bytesOf({ chunk, encoding }), done)
  }

  override _writev(chunks: readonly Chunk[], done: Callback): void {
    const bytes = Buffer.concat(chunks.map(bytesOf))
    // Later, because Node clears its buffer after this call, with what the other side writes meanwhile.
    process.nextTick(() => this.#send(bytes, done))
  }

  override _final(done: Callback): void {
    const other = this.#other!
    const end = (): void => {
      if (other.destroyed) return
      other.push(null)
      // As in Node, a side that does not read gets `end`, too.
      other.read(0)
    }
    // A server takes an end before the `finish` of its response for an abort.
    if (other.#sending) void other.#sending.then(() => setImmediate(end))
    else end()
    done()
  }

  override _destroy(error: Error | null, done: Callback): void {
    const other = this.#other!
    const resume = this.#resume
    this.#resume = undefined
    // After a regular end, the other side can still read the remaining data.
    if (!this.writableFinished || resume !== undefined) {
      process.nextTick(() => {
        other.destroy()
        resume?.(new Error('the other side has closed the connection'))
      })
    }
    super._destroy(error, done)
  }

  #send(bytes: Buffer, done: Callback): void {
    const other = this.#other!
    this.#sentBytes += bytes.length
    this._unrefTimer()
    other._unrefTimer()
    other.bytesRead += bytes.length
    const hasRoom = other.destroyed || bytes.length === 0 || other.push(bytes)
    if (this.untilSent && other.response?.complete) {
      this.#sending ??= this.untilSent()
      void this.#sending.then(() => process.nextTick(done))
    } else if (hasRoom) process.nextTick(done)
    // 'drain' and 'finish' belong to the context of the writer, not to that of the reader.
    else other.#resume = AsyncResource.bind(done)
  }
}

function bytesOf({ chunk, encoding }: Chunk): Buffer {
  return typeof chunk === 'string' ? Buffer.from(chunk, encoding) : chunk
}
