import { AsyncResource } from 'node:async_hooks'
import { Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { isLent, lend, owned } from '../../base/lent-bytes.ts'
import {
  type Connection,
  type DirectStream,
  type FileData,
  systemError,
  takeQueued,
} from '../connection.ts'
import { mayLend } from '../sockets.ts'
import { withCachedTime } from '../time.ts'
import { WriteBlock } from '../write-block.ts'
import {
  type Data,
  EAGAIN,
  ECANCELED,
  NOT_EMPTY,
  NOTHING,
  POLL,
  RECEIVE,
  type Ring,
  type RingUser,
  SEND,
  SEND_MESSAGE,
  type Sender,
} from './ring.ts'
import { parseSockaddr, type SocketAddress } from './sockaddr.ts'

type Reader = (this: Duplex, chunk: Buffer) => void
type Callback = (error?: Error | null) => void

/** With this much unsent data, writers must wait if the kernel accepts no more. As with `net.Socket`. */
const BLOCKED_BYTES_MAX = 65_536
/** The same while the kernel has accepted everything so far. Waiting would only cost turns. */
const UNSENT_BYTES_MAX = 262_144

/** The kernel nearly always accepts this much at once. */
const SMALL_BYTES = 16_384
/** Whether a file is in memory is checked at this distance: the system reads and forgets many pages at a time. */
const CHECK_BYTES = 1_048_576
/** After `destroy`, how long the peer may take to receive the rest of a small piece. */
const CLOSE_TIMEOUT_MS = 5_000

/** What libuv sets for Node's sockets. With the defaults of the system, a vanished peer would stay for 11 minutes more. */
const KEEP_ALIVE = { intervalS: 1, probes: 10 }

/** A connection over io_uring, with the parts of `net.Socket` that the front uses. */
export class RingConnection extends Duplex implements Connection, DirectStream, RingUser, Sender {
  connecting = true
  bytesRead = 0
  timeout: number | undefined
  readonly #ring: Ring
  /** Below zero: no completion follows, and another user may have the id. */
  #id: number
  /** Callbacks run in the async context in which the connection was created, as with Node's sockets. */
  readonly #scope = new AsyncResource('RINGCONNECTION')
  /** See `ReadAfterErrorSocket`. */
  readonly #readsAfterWriteError: boolean
  #file = -1
  /** Operations in flight. */
  #operations = 0
  #isReferenced = true
  #retainsLoop = false
  #hasNoDelay = true
  #timer: NodeJS.Timeout | undefined
  readonly #addresses: { local?: SocketAddress; remote?: SocketAddress } = {}

  #reader: Reader | undefined
  #isReceiving = false
  /** The queue of the stream has room: `_read` was called. */
  #wantsData = false
  #hasEnded = false
  /** Data that arrived while the reader was paused. */
  #buffered: Buffer | undefined

  /** Data that the kernel has not accepted. */
  #unsent: (Data | FileData)[] = []
  /** How many of them are files. */
  #files = 0
  /** They hold the pieces that were lent. `untilBytes`: `#enqueuedBytes` after the last piece of the block. */
  #blocks: { readonly block: WriteBlock; untilBytes: number }[] | undefined
  /** Accepted bytes of the first piece. */
  #start = 0
  #unsentBytes = 0
  /** Bytes that were ever added to `#unsent`. */
  #enqueuedBytes = 0
  /** Size of the operation in flight. 0: there is none. */
  #sendingBytes = 0
  /** Result of `Ring.sendFile`, until its completion. */
  #fileResult = 0
  /** The ring calls `submitData` at the end of this turn. */
  #isSendScheduled = false
  #isDraining = false
  #writeCallback: Callback | undefined
  /** Size of the piece that `#writeCallback` is for. */
  #writeCallbackBytes = 0
  #finalCallback: Callback | undefined
  #writeError: Error | undefined
  /** The kernel accepts no more until the peer has read. */
  #isFull = false
  /** An operation waits until the kernel accepts data again. */
  #isPolling = false
  #closeTimer: NodeJS.Timeout | undefined

  #destroyCallback: (() => void) | undefined
  #isClosed = false
  #resets = false
  #releaseCallback: ((fd: number, unread: readonly Buffer[]) => void) | undefined

  constructor(ring: Ring, { readsAfterWriteError }: { readonly readsAfterWriteError: boolean }) {
    super({ allowHalfOpen: true })
    this.#ring = ring
    this.#readsAfterWriteError = readsAfterWriteError
    this.#id = ring.add(this)
  }

  /** `file`: a connected socket, which belongs to this connection from now on. */
  open(file: number): void {
    this.#file = file
    this.#ring.resources.addFile(file)
    this.connecting = false
    this.#receive(false)
    this.#scheduleSend()
    // An accepted connection has no listeners yet.
    this.emit('connect')
    if (this.destroyed) return
    if (this.#isDraining && !this.needsDrain) this.#resumeWriters()
    if (this.#unsentBytes === 0) this.#finishIfSent()
  }

  // Reading.

  setReader(reader: Reader | undefined): void {
    this.#reader = reader
    if (reader !== undefined) this.#bufferQueued()
    else if (this.#buffered !== undefined) {
      this.push(this.#buffered)
      this.#buffered = undefined
      if (this.#hasEnded) this.#endReading()
    }
    if (this.#buffered !== undefined) process.nextTick(() => this.#deliverBuffered())
    else this.#receive(false)
  }

  /** Moves data from the queue of the stream to the front of `#buffered`. */
  #bufferQueued(): void {
    const queued = this.readableLength > 0 ? (this.read() as Buffer | null) : null
    if (queued === null) return
    this.#buffered = this.#buffered === undefined ? queued : Buffer.concat([queued, this.#buffered])
  }

  override resume(): this {
    super.resume()
    if (this.#buffered !== undefined) process.nextTick(() => this.#deliverBuffered())
    else this.#receive(false)
    return this
  }

  override _read(): void {
    this.#wantsData = true
    this.#receive(false)
  }

  #deliverBuffered(): void {
    const buffered = this.#buffered
    if (buffered === undefined || this.isPaused() || this.destroyed || this.#reader === undefined)
      return
    this.#buffered = undefined
    try {
      withCachedTime(this.#reader, this, buffered)
    } finally {
      if (this.#hasEnded && this.#buffered === undefined) this.#endReading()
      else this.#receive(false)
    }
  }

  #receive(hasData: boolean): void {
    if (this.#isReceiving || this.#hasEnded || this.#file < 0 || this.destroyed) return
    if (this.#releaseCallback !== undefined || this.#buffered !== undefined) return
    if (this.#reader === undefined ? !this.#wantsData : this.isPaused()) return
    this.#isReceiving = true
    this.#countOperation()
    this.#ring.receive(this.#id, this.#file, hasData)
  }

  #received(result: number, flags: number): void {
    this.#isReceiving = false
    if (result > 0) {
      this.bytesRead += result
      this.#timer?.refresh()
      try {
        if (mayLend(this, this.#reader, result)) {
          this.#ring.useReceived(result, flags, (data) => lend(data, () => this.#pass(data)))
        } else this.#pass(this.#ring.copyReceived(result, flags))
      } finally {
        this.#receive((flags & NOT_EMPTY) !== 0)
      }
    } else if (result === EAGAIN) this.#receive(false)
    else if (result === ECANCELED || this.destroyed) return
    else if (result === 0) this.#end()
    else this.destroy(this.#writeError ?? systemError('read', result))
  }

  #pass(data: Buffer): void {
    if (this.destroyed) return
    const buffered = this.#buffered
    const mustWait = this.#reader !== undefined && this.isPaused()
    if (buffered !== undefined) this.#buffered = Buffer.concat([buffered, data])
    else if (this.#releaseCallback !== undefined || mustWait) this.#buffered = owned(data)
    else if (this.#reader !== undefined) withCachedTime(this.#reader, this, data)
    else {
      this.#wantsData = false
      if (this.push(data)) this.#wantsData = true
    }
  }

  #end(): void {
    this.#hasEnded = true
    if (this.#buffered === undefined) this.#endReading()
  }

  #endReading(): void {
    this.push(null)
    this.read(0)
  }

  // Writing.

  /** File descriptor, for `SendProgress`. */
  get fd(): number {
    return this.#file
  }

  /** Includes data that was not sent yet, like that of `net.Socket`. */
  get bytesWritten(): number {
    return this.#enqueuedBytes + this.#queuedBytes
  }

  /** Bytes that the kernel has not accepted. */
  get writeQueueSize(): number {
    return this.#unsentBytes + this.#queuedBytes
  }

  /** Bytes in the queue of the stream, without the piece that `_write` has already passed on. */
  get #queuedBytes(): number {
    if (this.destroyed) return 0
    return this.writableLength - (this.#writeCallback === undefined ? 0 : this.#writeCallbackBytes)
  }

  /** The kernel accepts a small piece at once, unless its buffer is full. */
  get isBlocked(): boolean {
    return this.#isFull || this.#unsentBytes > SMALL_BYTES
  }

  get needsDrain(): boolean {
    if (this.#writeError !== undefined) return true
    return this.#unsentBytes >= (this.#isFull ? BLOCKED_BYTES_MAX : UNSENT_BYTES_MAX)
  }

  send(data: string | Buffer): void {
    if (this.destroyed) return
    const isText = typeof data === 'string'
    if (this.writableLength > 0) this.write(isText ? data : owned(data), 'latin1')
    else this.#enqueue(!isText && isLent(data) ? this.#keep(data) : data)
  }

  #keep(lent: Buffer): Buffer {
    if (this.#writeError !== undefined) return lent
    this.#blocks ??= []
    let kept = this.#blocks.at(-1)?.block.keep(lent)
    if (kept === undefined) {
      const block = WriteBlock.take()
      if (block === undefined) return owned(lent)
      this.#blocks.push({ block, untilBytes: 0 })
      kept = block.keep(lent)!
    }
    this.#blocks.at(-1)!.untilBytes = this.#enqueuedBytes + lent.length
    return kept
  }

  #freeBlocks(): void {
    const blocks = this.#blocks
    if (blocks === undefined) return
    const sentBytes = this.#enqueuedBytes - this.#unsentBytes
    while (blocks.length > 0 && blocks[0]!.untilBytes <= sentBytes) blocks.shift()!.block.free()
  }

  sendFile(data: FileData): boolean {
    if (this.destroyed || this.writableLength > 0 || this.#writeError !== undefined) return false
    const { native } = this.#ring
    const last = data.start + data.length - 1
    for (let at = data.start; at < last; at += CHECK_BYTES) {
      if (!native.isCached(data.fd, at)) return false
    }
    if (!native.isCached(data.fd, last)) return false
    this.#files++
    this.#enqueue(data)
    return true
  }

  override _write(chunk: Buffer | string, encoding: BufferEncoding, callback: Callback): void {
    // A copy, because the writer may use the buffer again.
    this.#enqueue(typeof chunk === 'string' ? Buffer.from(chunk, encoding) : Buffer.from(chunk))
    if (this.needsDrain || this.#isFull || this.connecting) {
      this.#isDraining = true
      this.#writeCallback = callback
      this.#writeCallbackBytes = chunk.length
    } else callback()
  }

  override _final(callback: Callback): void {
    this.#finalCallback = callback
    if (this.#unsentBytes === 0) this.#finishIfSent()
  }

  #enqueue(data: Data | FileData): void {
    if (this.#writeError !== undefined || data.length === 0) return
    this.#enqueuedBytes += data.length
    this.#unsentBytes += data.length
    this.#unsent.push(data)
    if (this.needsDrain) this.#isDraining = true
    this.#timer?.refresh()
    this.#scheduleSend()
  }

  #scheduleSend(): void {
    if (this.#isSendScheduled || this.#isPolling || this.#sendingBytes > 0) return
    if (this.#unsentBytes === 0 || this.#file < 0) return
    this.#isSendScheduled = true
    this.#ring.scheduleSend(this)
  }

  submitData(): void {
    this.#isSendScheduled = false
    if (this.#file < 0) return
    this.#countOperation()
    const ring = this.#ring
    const first = this.#unsent[0]!
    if (isFile(first)) {
      this.#sendingBytes = first.length - this.#start
      const at = first.start + this.#start
      this.#fileResult = ring.sendFile(this.#id, this.#file, first.fd, at, this.#sendingBytes)
      return
    }
    const fileAt = this.#files === 0 ? -1 : this.#unsent.findIndex(isFile)
    const pieces = fileAt < 0 ? this.#unsent : this.#unsent.slice(0, fileAt)
    const bytes =
      fileAt < 0
        ? this.#unsentBytes
        : pieces.reduce((sum, { length }) => sum + length, 0) - this.#start
    this.#sendingBytes = ring.send(
      this.#id,
      this.#file,
      pieces as Data[],
      this.#start,
      bytes,
      fileAt >= 0,
    )
  }

  #sent(result: number): void {
    const submittedBytes = this.#sendingBytes
    this.#sendingBytes = 0
    if (result < 0 && result !== EAGAIN) {
      this.#dropUnsent()
      if (result !== ECANCELED && !this.destroyed) this.#failWrites(systemError('write', result))
      return
    }
    const bytes = Math.max(result, 0)
    this.#isFull = bytes < submittedBytes
    const unsent = this.#unsent
    this.#unsentBytes -= bytes
    this.#start += bytes
    while (unsent.length > 0 && this.#start >= unsent[0]!.length) {
      const sent = unsent.shift()!
      this.#start -= sent.length
      if (this.#files > 0 && isFile(sent)) this.#fileDone(sent)
    }
    this.#freeBlocks()
    if (bytes > 0) this.#timer?.refresh()
    if (this.#isFull && this.#file >= 0) {
      this.#isPolling = true
      this.#countOperation()
      this.#ring.pollWritable(this.#id, this.#file)
    } else this.#scheduleSend()
    if (this.destroyed) return
    if (this.needsDrain) this.#isDraining = true
    else if (this.#isDraining) this.#resumeWriters()
    if (this.#unsentBytes === 0 && this.#finalCallback !== undefined) this.#finishIfSent()
  }

  #fileSent(): void {
    const [first] = this.#unsent
    if (this.#fileResult === 0 && first !== undefined && isFile(first)) {
      first.truncated()
      this.resetAndDestroy()
    }
    this.#sent(this.#fileResult)
  }

  #fileDone(file: FileData): void {
    this.#files--
    file.done()
  }

  #dropUnsent(): void {
    if (this.#files > 0) for (const each of this.#unsent) if (isFile(each)) this.#fileDone(each)
    this.#unsent = []
    this.#start = 0
    this.#unsentBytes = 0
    this.#freeBlocks()
  }

  #resumeWriters(): void {
    this.#isDraining = false
    const callback = this.#writeCallback
    this.#writeCallback = undefined
    // The callback makes the stream emit `drain` if writers of its queue wait. Those that bypass it need the event too.
    const emitsDrain = this.writableNeedDrain
    callback?.()
    if (!emitsDrain) this.emit('drain')
  }

  #finishIfSent(): void {
    const callback = this.#finalCallback
    if (callback === undefined || this.#file < 0 || this.#unsentBytes > 0) return
    this.#finalCallback = undefined
    // An operation of the ring would wait for a thread of the kernel. If this fails, the peer has reset the connection,
    // which reading reports.
    this.#ring.native.shutdown(this.#file, 'writing')
    process.nextTick(callback)
  }

  #failWrites(error: Error): void {
    if (!this.#readsAfterWriteError || this.#hasEnded) {
      this.destroy(error)
      return
    }
    this.#writeError = error
    this.once('end', () => this.destroy(error))
  }

  // Closing.

  resetAndDestroy(): this {
    this.#resets = true
    return this.destroy()
  }

  destroySoon(): void {
    if (this.writable) this.end()
    if (this.writableFinished) this.destroy()
    else this.once('finish', () => this.destroy())
  }

  override _destroy(error: Error | null, callback: Callback): void {
    clearTimeout(this.#timer)
    this.#buffered = undefined
    this.#writeCallback = undefined
    this.#finalCallback = undefined
    this.#destroyCallback = () => callback(error)
    if (this.#isFull || this.#resets || this.#file < 0) this.#close()
    else this.#closeWhenSent()
  }

  /**
   * Closes the connection after the last small piece was sent, which Node's sockets do by writing at once. If the buffer of
   * the kernel is full, the peer gets `CLOSE_TIMEOUT_MS` to read.
   */
  #closeWhenSent(): void {
    if (this.#unsentBytes === 0) this.#close()
    else this.#scheduleSend()
    if (!this.#isFull || this.#isClosed) return
    this.#closeTimer ??= setTimeout(() => {
      this.#resets = true
      this.#close()
    }, CLOSE_TIMEOUT_MS)
  }

  #close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    clearTimeout(this.#closeTimer)
    if (this.#file < 0) {
      this.#freeId()
      this.#destroyCallback?.()
      return
    }
    const { native } = this.#ring
    if (this.#resets) native.setOption(this.#file, 'linger', 0)
    const file = this.#file
    // The system may give the number to another file at once.
    this.#file = -1
    // Operations in flight keep the connection open.
    this.#cancelWaiting()
    this.#countOperation()
    this.#ring.close(this.#id, file)
    this.#destroyCallback?.()
  }

  /** The other operations do not wait for the peer. */
  #cancelWaiting(): void {
    if (this.#isReceiving) this.#cancel(RECEIVE)
    if (this.#isPolling) this.#cancel(POLL)
  }

  #cancel(operation: number): void {
    this.#countOperation()
    this.#ring.cancel(this.#id, operation)
  }

  /** Call when no operation is in flight, so that the kernel no longer uses the buffers. */
  #freeId(): void {
    if (this.#id < 0) return
    this.#dropUnsent()
    this.#ring.remove(this.#id)
    this.#id = -1
  }

  /**
   * Moves the connection to a `net.Socket`, with all data that was received and not consumed. No data may be waiting to be
   * sent.
   */
  release(callback: (socket: Socket) => void): void {
    const { allowHalfOpen } = this
    this.releaseFile((fd, unread) => {
      const socket = new Socket({ fd, readable: true, writable: true, allowHalfOpen })
      for (const data of unread.toReversed()) socket.unshift(data)
      callback(socket)
    })
  }

  releaseFile(callback: (fd: number, unread: readonly Buffer[]) => void): void {
    this.#releaseCallback = callback
    if (this.#operations === 0) this.#handOver()
    else this.#cancelWaiting()
  }

  #handOver(): void {
    const callback = this.#releaseCallback!
    const file = this.#file
    const unread = takeQueued(this)
    if (this.#buffered !== undefined) unread.push(this.#buffered)
    this.#file = -1
    this.#ring.resources.removeFile(file)
    this.destroy()
    callback(file, unread)
  }

  // Operations.

  #countOperation(): void {
    this.#operations++
    if (this.#isReferenced && !this.#retainsLoop) this.#retainLoop(true)
  }

  /** Like a handle of Node, a connection keeps the event loop running while operations are in flight. */
  #retainLoop(retains: boolean): void {
    if (retains === this.#retainsLoop) return
    this.#retainsLoop = retains
    if (retains) this.#ring.retainLoop()
    else this.#ring.releaseLoop()
  }

  completed(operation: number, result: number, flags: number): void {
    this.#scope.runInAsyncScope(this.#complete, this, operation, result, flags)
  }

  #complete(operation: number, result: number, flags: number): void {
    this.#operations--
    try {
      if (operation === RECEIVE) this.#received(result, flags)
      else if (operation === SEND || operation === SEND_MESSAGE) this.#sent(result)
      else if (operation === NOTHING) this.#fileSent()
      else if (operation === POLL) {
        this.#isPolling = false
        this.#scheduleSend()
      }
    } finally {
      if (this.#operations === 0) this.#retainLoop(false)
      if (this.#releaseCallback !== undefined && this.#file >= 0 && this.#operations === 0)
        this.#handOver()
      else if (this.#isClosed && this.#operations === 0) this.#freeId()
      else if (this.destroyed && !this.#isClosed) this.#closeWhenSent()
    }
  }

  // The rest of `net.Socket`.

  get remoteAddress(): string | undefined {
    return this.#address('remote').address
  }

  get remotePort(): number | undefined {
    return this.#address('remote').port
  }

  get localAddress(): string | undefined {
    return this.#address('local').address
  }

  get localPort(): number | undefined {
    return this.#address('local').port
  }

  #address(side: 'local' | 'remote'): SocketAddress {
    const cached = this.#addresses[side]
    if (cached !== undefined) return cached
    if (this.#file < 0) return NO_ADDRESS
    const { native } = this.#ring
    const end = parseSockaddr(native.addressOf(this.#file, side), native)
    this.#addresses[side] = end
    return end
  }

  setNoDelay(on = true): this {
    if (this.connecting) return this.once('connect', () => this.setNoDelay(on))
    if (on === this.#hasNoDelay) return this
    this.#hasNoDelay = on
    if (this.#file >= 0) this.#ring.native.setOption(this.#file, 'noDelay', Number(on))
    return this
  }

  setKeepAlive(on = false, initialDelayMs = 0): this {
    if (this.connecting) return this.once('connect', () => this.setKeepAlive(on, initialDelayMs))
    if (this.#file < 0) return this
    const { native } = this.#ring
    const delayS = Math.trunc(initialDelayMs / 1_000)
    native.setOption(this.#file, 'keepAlive', Number(on))
    if (!on || delayS === 0) return this
    native.setOption(this.#file, 'keepAliveDelay', delayS)
    native.setOption(this.#file, 'keepAliveInterval', KEEP_ALIVE.intervalS)
    native.setOption(this.#file, 'keepAliveProbes', KEEP_ALIVE.probes)
    return this
  }

  setTimeout(ms: number, callback?: () => void): this {
    clearTimeout(this.#timer)
    this.timeout = ms
    this.#timer = ms > 0 ? setTimeout(() => this.emit('timeout'), ms).unref() : undefined
    if (callback !== undefined) {
      if (ms > 0) this.once('timeout', callback)
      else this.off('timeout', callback)
    }
    return this
  }

  ref(): this {
    this.#isReferenced = true
    this.#retainLoop(this.#operations > 0)
    return this
  }

  unref(): this {
    this.#isReferenced = false
    this.#retainLoop(false)
    return this
  }
}

function isFile(data: Data | FileData): data is FileData {
  return typeof data !== 'string' && 'fd' in data
}

const NO_ADDRESS: SocketAddress = { address: undefined, port: undefined }
