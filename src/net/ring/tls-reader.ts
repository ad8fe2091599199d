import type { TLSSocket } from 'node:tls'
import { systemError } from '../connection.ts'
import { EAGAIN, NOT_EMPTY, RECEIVE, type Ring, type RingUser } from './ring.ts'

/** Node's own way is cheaper for larger reads, because it copies less. */
const SMALL_BYTES = 16_384

/** Node's handle of a connection that TLS uses. */
interface TcpHandle {
  readonly fd: number
  close(closed?: () => void): void
  reset(closed?: () => void): number
}

/** Node's handle of TLS. */
interface TlsHandle {
  readonly _parent: TcpHandle
  reading: boolean
  readStart(): number
  readStop(): number
  /** Decrypts what was received elsewhere. */
  receive(data: Buffer): void
}

/** Does nothing if the socket is not directly on a connection of the system. */
export function readFor(ring: Ring, socket: TLSSocket): void {
  const { _handle: handle } = socket as unknown as { readonly _handle: TlsHandle | null }
  if (handle !== null && handle._parent.fd >= 0) new TlsReader(ring, socket, handle)
}

/**
 * Receives the data of an encrypted socket of Node by io_uring while the reads are small, which costs less than Node's own
 * way. Node still decrypts the data, and writes.
 */
class TlsReader implements RingUser {
  readonly #ring: Ring
  readonly #id: number
  readonly #socket: TLSSocket
  readonly #handle: TlsHandle
  /** File descriptor. Below zero: the socket has closed it. */
  #file: number
  #operations = 0
  #isReceiving = false
  #isReading: boolean
  readonly #decrypt = (data: Buffer): void => {
    if (this.#file >= 0) this.#handle.receive(data)
  }

  /** `socket`: its handshake is over. Code of Node that reads from its handle, such as `node:http2`, cannot use it then. */
  constructor(ring: Ring, socket: TLSSocket, handle: TlsHandle) {
    this.#ring = ring
    this.#id = ring.add(this)
    this.#socket = socket
    this.#handle = handle
    this.#file = handle._parent.fd
    this.#isReading = handle.reading
    handle.readStop()
    handle.readStart = () => this.#setReading(true)
    handle.readStop = () => this.#setReading(false)
    this.#cancelOnClose(handle._parent)
    this.#receive(false)
  }

  /** An operation in flight would keep the connection open. */
  #cancelOnClose(tcp: TcpHandle): void {
    const { close, reset } = tcp
    tcp.close = (closed) => {
      this.#cancel()
      close.call(tcp, closed)
    }
    tcp.reset = (closed) => {
      this.#cancel()
      return reset.call(tcp, closed)
    }
  }

  #setReading(isReading: boolean): number {
    this.#isReading = isReading
    this.#receive(false)
    return 0
  }

  #receive(hasData: boolean): void {
    if (this.#isReceiving || !this.#isReading || this.#file < 0) return
    this.#isReceiving = true
    this.#operations++
    this.#ring.retainLoop()
    this.#ring.receive(this.#id, this.#file, hasData)
  }

  #cancel(): void {
    if (this.#file < 0) return
    if (this.#isReceiving) {
      this.#operations++
      this.#ring.cancel(this.#id, RECEIVE)
      this.#ring.submit()
    } else if (this.#operations === 0) this.#ring.remove(this.#id)
    this.#file = -1
  }

  completed(operation: number, result: number, flags: number): void {
    try {
      if (operation === RECEIVE) this.#received(result, flags)
    } finally {
      if (--this.#operations === 0 && this.#file < 0) this.#ring.remove(this.#id)
    }
  }

  #received(result: number, flags: number): void {
    this.#isReceiving = false
    this.#ring.releaseLoop()
    if (result > 0) {
      try {
        this.#ring.useReceived(result, flags, this.#decrypt)
      } finally {
        if (result > SMALL_BYTES) this.#returnToNode()
        else this.#receive((flags & NOT_EMPTY) !== 0)
      }
    } else if (this.#file < 0) return
    else if (result === EAGAIN) this.#receive(false)
    else if (result === 0) this.#returnToNode()
    else this.#socket.destroy(systemError('read', result))
  }

  /** From now on, Node reads by itself. */
  #returnToNode(): void {
    if (this.#file < 0) return
    const handle = this.#handle as Partial<TlsHandle>
    delete handle.readStart
    delete handle.readStop
    if (this.#isReading) this.#handle.readStart()
  }
}
