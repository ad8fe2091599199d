/**
 * Reads and writes sockets through Node's internal stream handles, because the layers of
 * `net.Socket` above them cost a front more than its own work on a small request. If another
 * version of Node has different internals, `streamBase` is undefined and sockets are used normally.
 */
import { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { TLSSocket } from 'node:tls'
import { release } from '../base/garbage.ts'
import { isLent, LENT_BYTES_MIN, lend, owned } from '../base/lent-bytes.ts'
import { type DirectStream, type FileData, isDirect, systemError } from './connection.ts'
import { SendProgress } from './send-progress.ts'
import { withCachedTime } from './time.ts'
import { batchOf, type WriteBatch } from './write-batch.ts'
import { WriteBlock } from './write-block.ts'

type Callback = (error?: Error | null) => void

/**
 * A TCP connection that can still be read after a write has failed. Node would close it and drop
 * the response of a target that rejected a body before it had received all of it. Here a failed
 * write stays pending until the readable side has ended.
 */
export class ReadAfterErrorSocket extends Socket {
  override _write(chunk: unknown, encoding: BufferEncoding, callback: Callback): void {
    super._write(chunk, encoding, (error) => this.#written(error, callback))
  }

  override _writev(
    chunks: { chunk: unknown; encoding: BufferEncoding }[],
    callback: Callback,
  ): void {
    super._writev!(chunks, (error) => this.#written(error, callback))
  }

  /** For writers that bypass the stream: calls `callback` when the socket may be closed. */
  writeFailed(error: Error, callback: Callback): void {
    if (this.readableEnded) callback(error)
    else this.once('end', () => callback(error))
  }

  #written(error: Error | null | undefined, callback: Callback): void {
    if (error) this.writeFailed(error, callback)
    else callback()
  }
}

// Reading into a shared buffer. By default, a Node socket allocates 64 KiB for each read, however
// little arrives, and passes the data through the stream machinery. The option `onread` avoids
// both, but only for outgoing sockets. For accepted ones, this code sets the same internal fields.

/** One per thread. Received data is copied out of it at once, or lent. */
const BUFFER = Buffer.allocUnsafeSlow(65_536)

/** Returns `true` if it keeps nothing of the chunk. Its memory is then freed at once. */
type Reader = (this: Socket, chunk: Buffer) => unknown

const READER: unique symbol = Symbol('reader')

type Read = Socket & { [READER]?: Reader | undefined }

/** The `onread` option for an outgoing socket. */
export function onread(socket: () => Socket): { buffer: Buffer; callback: (n: number) => boolean } {
  return { buffer: BUFFER, callback: (bytes) => deliver(socket(), bytes) }
}

/** The internal fields that `onread` sets. */
const KEYS = keysOf(new Socket({ onread: { buffer: BUFFER, callback: () => true } }))

interface Keys {
  readonly buffer: symbol
  readonly callback: symbol
  readonly generator: symbol
}

function keysOf(socket: object): Keys | undefined {
  const symbols = Object.getOwnPropertySymbols(socket)
  const [buffer, callback, generator] = ['kBuffer', 'kBufferCb', 'kBufferGen'].map((name) =>
    symbols.find(({ description }) => description === name),
  )
  if (buffer === undefined || callback === undefined || generator === undefined) return undefined
  const values = socket as Record<symbol, unknown>
  return values[buffer] === BUFFER ? { buffer, callback, generator } : undefined
}

const SOCKET: unique symbol = Symbol('socket')

type ReadHandle = StreamHandle & { [SOCKET]?: Read }

/** Node's own callback for reads, ends and errors of a handle. */
let readByNode: StreamHandle['onread']

function readDirectly(this: ReadHandle, read: unknown): unknown {
  const { streamBaseState, kReadBytesOrError } = streamBase!
  const bytes = streamBaseState[kReadBytesOrError]!
  const socket = this[SOCKET]!
  if (bytes <= 0 || socket[READER] === undefined || socket.destroyed)
    return readByNode.call(this, read)
  if (socket.timeout) (socket as InnerSocket)._unrefTimer()
  deliver(socket, bytes)
  return undefined
}

function installDirectRead(socket: Read): void {
  const handle = (socket as InnerSocket)._handle as ReadHandle | null
  if (streamBase === undefined || handle?.onread === undefined || handle[SOCKET]) return
  readByNode = handle.onread
  handle[SOCKET] = socket
  handle.onread = readDirectly
}

/**
 * Passes data to `reader` instead of emitting `data` events. Returns false and changes nothing
 * unless the socket has no buffered input, and is plain or has a handler that `borrows`.
 */
export function setReader(socket: Socket, reader: Reader): boolean {
  const read: Read = socket
  const values = socket as unknown as Record<symbol, unknown>
  if (KEYS === undefined) return false
  if (values[KEYS.buffer] !== BUFFER) {
    const isPlain = Object.getPrototypeOf(socket) === Socket.prototype
    if (!isPlain && !('encrypted' in socket && handlerOf(socket)?.borrows)) return false
    const { _handle: handle } = socket as InnerSocket
    if (handle?.useUserBuffer === undefined || socket.readableLength > 0) return false
    values[KEYS.buffer] = BUFFER
    values[KEYS.callback] = (bytes: number) => deliver(socket, bytes)
    values[KEYS.generator] = null
    handle.useUserBuffer(BUFFER)
  }
  read[READER] = reader
  installDirectRead(read)
  return true
}

export function removeReader(socket: Socket): void {
  const read: Read = socket
  read[READER] = undefined
}

function deliver(socket: Socket, bytes: number): boolean {
  const reader = (socket as Read)[READER]
  if (mayLend(socket, reader, bytes)) {
    lend(BUFFER.subarray(0, bytes), (lent) => withCachedTime(reader!, socket, lent))
    return true
  }
  const chunk = Buffer.allocUnsafe(bytes)
  BUFFER.copy(chunk, 0, 0, bytes)
  if (reader === undefined) return socket.push(chunk)
  if (withCachedTime(reader, socket, chunk) === true) release(chunk)
  return true
}

// Writing without the stream's queue, which is nearly always empty and calls back in a separate
// tick. The kernel nearly always accepts a small write whole, and the write is then complete.

/** Reused for the next write of the thread, if the last one was complete at once. */
let reusableRequest: WriteRequest | undefined

export class DirectWriter {
  readonly #stream: Duplex
  readonly #direct: DirectStream | undefined
  /** Undefined unless the stream is a plain socket. */
  readonly #socket: Socket | undefined
  readonly #batch: WriteBatch | undefined
  /**
   * Size of a direct write that the kernel has not fully accepted, and the stream does not know.
   */
  #pendingBytes = 0
  #isWriting = false
  #endsAfterWrite = false
  readonly #written = (error?: Error | null): void => {
    const wasBlocked = !this.#isWriting && this.needsDrain
    this.#pendingBytes = 0
    if (error) this.#stream.destroy(error)
    else if (this.#endsAfterWrite) this.#stream.end()
    else if (wasBlocked && !this.needsDrain) this.#stream.emit('drain')
  }

  constructor(stream: Duplex) {
    this.#stream = stream
    this.#direct = isDirect(stream) ? stream : undefined
    this.#socket = isPlainSocket(stream) ? stream : undefined
    this.#batch = batchOf(stream)
  }

  /** Whether the writer should wait for `drain`. */
  get needsDrain(): boolean {
    const stream = this.#stream
    if (this.#direct !== undefined) return this.#direct.needsDrain
    if (this.#pendingBytes === 0) return stream.writableNeedDrain
    return stream.writableNeedDrain || this.#pendingBytes >= stream.writableHighWaterMark
  }

  get isDone(): boolean {
    if (this.#direct?.isBlocked === true) return false
    return this.#pendingBytes === 0 && this.#stream.writableLength === 0
  }

  /** Ends the stream once the kernel has accepted the direct write. Until then it can be reset. */
  end(): void {
    this.#endsAfterWrite = true
    if (this.#pendingBytes === 0) this.#stream.end()
  }

  /** See `DirectStream`. */
  sendFile(data: FileData): boolean {
    return this.#direct?.sendFile?.(data) === true
  }

  /** A string is latin1: one byte per character. */
  write(data: string | Buffer): void {
    if (this.#direct !== undefined) {
      this.#direct.send(data)
      return
    }
    const encoding = typeof data === 'string' ? 'latin1' : 'buffer'
    const socket = this.#socket
    // Connected, and without queued data.
    const isIdle =
      socket !== undefined &&
      this.#pendingBytes === 0 &&
      !socket.connecting &&
      socket.writable &&
      socket.writableLength === 0 &&
      socket.writableCorked === 0
    if (!isIdle) {
      this.#batch?.beforeWrite(data.length)
      this.#stream.write(data, encoding as BufferEncoding)
      return
    }
    if (this.#writeHandle(socket, data)) return
    this.#pendingBytes = data.length
    this.#isWriting = true
    socket._write(data, encoding as BufferEncoding, this.#written)
    this.#isWriting = false
  }

  /**
   * Returns false if nothing was written. The caller then writes through the socket, which handles
   * the error.
   */
  #writeHandle(socket: Socket, data: string | Buffer): boolean {
    const { _handle: handle } = socket as InnerSocket
    if (streamBase === undefined || !handle?.writeLatin1String || !handle.writeBuffer) return false
    const request = reusableRequest ?? new streamBase.WriteWrap()
    const isText = typeof data === 'string'
    const failed = isText
      ? handle.writeLatin1String(request, data)
      : handle.writeBuffer(request, data)
    if (failed !== 0) return false
    if (socket.timeout) (socket as InnerSocket)._unrefTimer()
    const isDone = streamBase.streamBaseState[streamBase.kLastWriteWasAsync] === 0
    reusableRequest = isDone ? request : undefined
    if (isDone) return true
    this.#pendingBytes = data.length
    if (!isText) request.buffer = data
    request.oncomplete = (status) => {
      if (status >= 0) this.#written()
      else if (socket instanceof ReadAfterErrorSocket) {
        socket.writeFailed(systemError('write', status), this.#written)
      } else this.#written(systemError('write', status))
    }
    return true
  }
}

/** TLS sockets must queue data until the handshake is complete. */
function isPlainSocket(stream: Duplex): stream is Socket {
  return 'connecting' in stream && !('encrypted' in stream)
}

/**
 * Handles the events of a stream. The owner of a connection changes: it idles, carries requests,
 * becomes a tunnel. Listeners of each owner would take most of the memory of ten thousand idle
 * connections. So every stream has one fixed set of listeners, which call the current handler.
 */
export interface StreamHandler {
  /**
   * Whether `data` may get lent bytes: see `lend`. With TLS, it then also gets the rest of a read after a pause, because
   * the records are not queued.
   */
  readonly borrows?: boolean
  /** Returns `true` if it keeps nothing of the chunk: its memory may then be freed. */
  data(chunk: Buffer): unknown
  /** The peer has ended its side. */
  ended(): void
  /** The stream accepts more data again. */
  drained(): void
  /** All data and the end of the stream have been sent. */
  finished(): void
  failed(error: Error): void
  closed(): void
}

const HANDLER: unique symbol = Symbol('handler')

type HandledStream = Duplex & { [HANDLER]?: StreamHandler | undefined }

function data(this: HandledStream, chunk: Buffer): unknown {
  return this[HANDLER]!.data(chunk)
}

/** Whether a read of this size is lent to the reader of the stream. */
export function mayLend(stream: Duplex, reader: unknown, bytes: number): boolean {
  return bytes >= LENT_BYTES_MIN && reader === data && handlerOf(stream)?.borrows === true
}

const METHODS = {
  end: 'ended',
  drain: 'drained',
  finish: 'finished',
  error: 'failed',
  close: 'closed',
} as const

const LISTENERS = Object.entries(METHODS).map(
  ([event, method]) =>
    [
      event,
      function (this: HandledStream, error: Error): void {
        this[HANDLER]![method](error)
      },
    ] as const,
)

/** Passes the data of `stream` to `reader`, in the fastest way that it has. */
export function attachReader(
  stream: Duplex,
  reader: (this: Duplex, chunk: Buffer) => unknown,
): void {
  if (isDirect(stream)) stream.setReader(reader)
  else if (!(stream instanceof Socket && setReader(stream, reader))) stream.on('data', reader)
}

export function setHandler(stream: Duplex, handler: StreamHandler): void {
  const handled: HandledStream = stream
  const isFirst = handled[HANDLER] === undefined
  handled[HANDLER] = handler
  if (!isFirst) return
  attachReader(stream, data)
  for (const [event, listen] of LISTENERS) stream.on(event, listen)
}

export function handlerOf(stream: Duplex): StreamHandler | undefined {
  return (stream as HandledStream)[HANDLER]
}

/** Removes the listeners, for an owner that adds its own. */
export function removeHandler(stream: Duplex): void {
  if (isDirect(stream)) stream.setReader(undefined)
  else if (stream instanceof Socket) removeReader(stream)
  stream.off('data', data)
  for (const [event, listen] of LISTENERS) stream.off(event, listen)
  ;(stream as HandledStream)[HANDLER] = undefined
}

/** Body pieces up to this size are copied into the same write as the head. */
const COPY_BYTES_MAX = 4_096

/**
 * Collects the writes of one turn of the event loop, so that a head, a small body and its framing
 * leave in one system call.
 */
export class Outbox {
  readonly #stream: Duplex
  readonly #writer: DirectWriter
  #text = ''
  /** It comes before `#text`. */
  #block: WriteBlock | undefined
  #corked = false
  #progress: SendProgress | undefined
  bytes = 0

  constructor(stream: Duplex) {
    this.#stream = stream
    this.#writer = new DirectWriter(stream)
  }

  /** Appends latin1 text. */
  text(text: string): void {
    this.bytes += text.length
    this.#text += text
  }

  /** The piece may be lent. */
  piece(piece: Buffer): void {
    if (piece.length <= COPY_BYTES_MAX) {
      this.text(piece.toString('latin1'))
      return
    }
    this.bytes += piece.length
    if (isLent(piece) && this.#gather(piece)) return
    if (!this.#corked) {
      this.#corked = true
      this.#stream.cork()
    }
    this.#flushText()
    this.#writer.write(owned(piece))
  }

  #gather(piece: Buffer): boolean {
    if (isDirect(this.#stream)) {
      this.#flushText()
      this.#stream.send(piece)
      return true
    }
    if (!(this.#stream instanceof Socket && 'encrypted' in this.#stream)) return false
    if (this.#block?.add(this.#text, piece) !== true) {
      if (this.#block) this.#flushText()
      this.#block = WriteBlock.take()
      if (this.#block?.add(this.#text, piece) !== true) return false
    }
    this.#text = ''
    return true
  }

  /** See `DirectStream`. */
  file(data: FileData): boolean {
    this.#flushText()
    if (!this.#writer.sendFile(data)) return false
    this.bytes += data.length
    return true
  }

  /** Whether the caller should wait for `drain`. */
  get needsDrain(): boolean {
    return this.#writer.needsDrain
  }

  /** Returns false if the caller should wait for `drain`. */
  flush(): boolean {
    this.#flushText()
    if (this.#corked) {
      this.#corked = false
      this.#stream.uncork()
    }
    return !this.needsDrain
  }

  get isDone(): boolean {
    return this.#text === '' && this.#block === undefined && this.#writer.isDone
  }

  /** See `SendProgress.hasProgressed`. */
  hasProgressed(): boolean | undefined {
    if (this.isDone) return false
    this.#progress ??= new SendProgress(this.#stream)
    return this.#progress.hasProgressed()
  }

  end(): void {
    this.flush()
    this.#writer.end()
  }

  #flushText(): void {
    const block = this.#block
    if (block) {
      this.#block = undefined
      if (block.add(this.#text)) this.#text = ''
      block.writeTo(this.#stream as TLSSocket)
    }
    if (this.#text === '') return
    const text = this.#text
    this.#text = ''
    this.#writer.write(text)
  }
}

/** Writes one piece of a chunked body. */
export function writeChunk(out: Pick<Outbox, 'text' | 'piece'>, piece: Buffer): void {
  out.text(`${piece.length.toString(16)}\r\n`)
  out.piece(piece)
  out.text('\r\n')
}

/** A write request of Node. It outlives the call if the kernel did not accept all data. */
interface WriteRequest {
  oncomplete: (status: number) => void
  /** Keeps the data from being garbage-collected during the write. */
  buffer?: Buffer
}

/** Node's internal handle of a stream. */
interface StreamHandle {
  onread: (this: StreamHandle, read: unknown) => unknown
  useUserBuffer(buffer: Buffer): void
  writeBuffer(request: WriteRequest, data: Buffer): number
  writeLatin1String(request: WriteRequest, data: string): number
}

interface StreamBase {
  readonly WriteWrap: new () => WriteRequest
  /** One per thread: results of the last call on a handle, at the indexes below. */
  readonly streamBaseState: Int32Array
  readonly kReadBytesOrError: number
  readonly kLastWriteWasAsync: number
}

const streamBase = find()

/** What a plain socket has beyond its type definitions. */
type InnerSocket = Socket & {
  readonly _handle: Partial<StreamHandle> | null
  /** Restarts the timer of `setTimeout`. The socket does not see direct reads and writes. */
  _unrefTimer(): void
}

function find(): StreamBase | undefined {
  try {
    const { binding } = process as unknown as { binding(name: string): Partial<StreamBase> }
    const found = binding.call(process, 'stream_wrap')
    const { WriteWrap, streamBaseState, kReadBytesOrError, kLastWriteWasAsync } = found
    const isWhole =
      typeof WriteWrap === 'function' &&
      streamBaseState instanceof Int32Array &&
      typeof kReadBytesOrError === 'number' &&
      typeof kLastWriteWasAsync === 'number'
    return isWhole ? (found as StreamBase) : undefined
  } catch {
    return undefined
  }
}
