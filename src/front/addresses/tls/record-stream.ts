import { Duplex } from 'node:stream'
import type { Connection } from '../../../net/connection.ts'
import { reset } from '../../../net/reset.ts'
import { RecordError, RecordLayer, type RecordState } from './records.ts'

type Callback = (error?: Error | null) => void

/** A TLS 1.3 connection after its handshake. It takes the place of a `TLSSocket`, and can give its state away. */
export class RecordStream extends Duplex implements Connection {
  readonly encrypted = true
  readonly connecting = false
  /** As Node names it: see `belowTls`. */
  readonly _parent: Connection
  bytesRead = 0
  bytesWritten = 0
  readonly #layer: RecordLayer
  #hasEnded = false
  #isReading = true
  #isTaken = false

  constructor(below: Connection, state: RecordState) {
    super({ allowHalfOpen: true })
    this._parent = below
    this.#layer = new RecordLayer(state)
    below.allowHalfOpen = true
    below.pause()
    below.on('data', (chunk: Buffer) => this.#receive(chunk))
    below.on('end', () => this.#end())
    below.on('error', (error) => this.destroy(error))
    below.on('timeout', () => this.emit('timeout'))
    below.on('close', () => {
      // After a normal end, what is queued here is still read.
      if (!this.#hasEnded || !this.writableEnded) this.destroy()
    })
  }

  /** From now on it does not resume the connection below. */
  stopReading(): void {
    this.#isReading = false
  }

  /** Nothing may be waiting to be written. The connection below stays open when this stream is destroyed. */
  takeState(): RecordState {
    this.stopReading()
    this.#isTaken = true
    return this.#layer.takeState()
  }

  #receive(chunk: Buffer): void {
    const pieces: Buffer[] = []
    try {
      this.#layer.receive(chunk, pieces)
    } catch (error) {
      const alert = error instanceof RecordError ? error.alert : undefined
      if (alert && this._parent.writable) this._parent.write(this.#layer.close(alert))
      this.destroy(error as Error)
      return
    }
    if (pieces.length > 0) {
      const data = pieces.length === 1 ? pieces[0]! : Buffer.concat(pieces)
      this.bytesRead += data.length
      if (!this.push(data)) this._parent.pause()
    }
    if (this.#layer.hasEnded) this.#end()
  }

  #end(): void {
    if (!this.#hasEnded) this.push(null)
    this.#hasEnded = true
  }

  override _read(): void {
    if (!this.#isReading) return
    if (this.#layer.hasEnded) this.#end()
    this._parent.resume()
  }

  override _write(chunk: Buffer, _: BufferEncoding, callback: Callback): void {
    this.bytesWritten += chunk.length
    this._parent.write(this.#layer.send(chunk), callback)
  }

  override _writev(chunks: { chunk: Buffer }[], callback: Callback): void {
    this._write(Buffer.concat(chunks.map(({ chunk }) => chunk)), 'binary', callback)
  }

  override _final(callback: Callback): void {
    if (this._parent.writable) this._parent.end(this.#layer.close(), () => callback())
    else callback()
  }

  override _destroy(error: Error | null, callback: Callback): void {
    if (!this.#isTaken) this._parent.destroy()
    callback(error)
  }

  // The rest of `net.Socket`.

  get remoteAddress(): string | undefined {
    return this._parent.remoteAddress
  }

  get remotePort(): number | undefined {
    return this._parent.remotePort
  }

  get localAddress(): string | undefined {
    return this._parent.localAddress
  }

  get localPort(): number | undefined {
    return this._parent.localPort
  }

  setNoDelay(on?: boolean): this {
    this._parent.setNoDelay(on)
    return this
  }

  setKeepAlive(on?: boolean, initialDelayMs?: number): this {
    this._parent.setKeepAlive(on, initialDelayMs)
    return this
  }

  setTimeout(ms: number, onTimeout?: () => void): this {
    this._parent.setTimeout(ms)
    return onTimeout ? this.once('timeout', onTimeout) : this
  }

  ref(): this {
    this._parent.ref()
    return this
  }

  unref(): this {
    this._parent.unref()
    return this
  }

  resetAndDestroy(): this {
    reset(this._parent)
    return this.destroy()
  }

  destroySoon(): void {
    if (this.writable) this.end()
    if (this.writableFinished) this.destroy()
    else this.once('finish', () => this.destroy())
  }
}
