import type { WebSocket } from 'ws'
import { limitReached } from '../../base/limits.ts'
import type { Acceptance, ClientEnd, ClientHandlers } from '../../wire/sessions/client-session.ts'
import { tokenOf } from '../../wire/sessions/resumable.ts'
import type { PingListener } from '../../wire/sessions/session-frames.ts'
import type { UpgradedSocket } from '../plan/plan.ts'
import { RelayedPings } from './relayed-pings.ts'

/** Time for the client to answer a close frame before its connection is destroyed. */
const CLOSE_TIMEOUT_MS = 2_000
/**
 * Assumed minimum bandwidth of a client, that of a slow mobile connection. Timeouts include the time for data in
 * flight.
 */
const SLOWEST_BYTES_PER_MS = 4
/** From this size on, messages are announced: `aries/client` takes 20 s of silence for a lost connection. */
const LONG_BYTES_MIN = 64 * 1024
/** From this length on, the encoded text is shared between its receivers. */
const SHARED_LENGTH_MIN = 1_024
/** RFC 6455, 5.5: a close frame has 125 bytes, two of which are the code. */
export const REASON_BYTES_MAX = 123
/** The data of the front's own pings to a client of an application, which must not get their pongs. */
const OWN_PING = Buffer.from('aries')

/** Error of `ws` → its close code. Other errors have 1002. */
const CODE_AFTER: Readonly<Record<string, number>> = {
  WS_ERR_INVALID_UTF8: 1007,
  WS_ERR_TOO_MANY_BUFFERED_PARTS: 1008,
  WS_ERR_UNSUPPORTED_DATA_PAYLOAD_LENGTH: 1009,
  WS_ERR_UNSUPPORTED_MESSAGE_LENGTH: 1009,
}

export class WebSocketEnd implements ClientEnd {
  readonly receivesCloseCodes = true
  readonly ws: WebSocket
  readonly socket: UpgradedSocket
  /** `bytesRead` of the connection at the last check. */
  #readBytes = 0
  /** Bytes that the client has received at least. */
  #receivedBytes = 0
  /** The unanswered ping: bytes written before it, and the time without data from the client since. */
  #ping: { readonly writtenBytes: number; silentMs: number } | undefined
  #relayed: RelayedPings | undefined

  constructor(ws: WebSocket, handlers: ClientHandlers, socket: UpgradedSocket) {
    this.ws = ws
    this.socket = socket
    ws.on('message', (data: Buffer, isBinary: boolean) => {
      handlers.data(isBinary ? data : data.toString())
    })
    ws.on('pong', (data: Buffer) => {
      if (this.#relayed && !data.equals(OWN_PING)) {
        const isForApplication = this.#relayed.awaitsPong
        this.#relayed.receive('pong', data)
        // It does not show that the client has read as far as the front's own ping.
        if (isForApplication) return
      }
      this.#receivedBytes = this.#ping?.writtenBytes ?? this.#receivedBytes
      this.#ping = undefined
    })
    // The worker gets this code if the client does not answer the close frame, and not just 1006.
    let faultCode: number | undefined
    ws.on('error', ({ code = '' }: NodeJS.ErrnoException) => {
      if (!code.startsWith('WS_ERR_')) return
      faultCode = CODE_AFTER[code] ?? 1002
      if (faultCode === 1009)
        limitReached('host.messageBytesMax', 'a WebSocket message of a client was too large')
      if (faultCode === 1008)
        limitReached('fixed.messageFrames', 'a WebSocket message of a client had too many frames')
    })
    ws.once('close', (code: number, reason: Buffer) => {
      handlers.closed(code === 1006 ? (faultCode ?? code) : code, reason.toString())
    })
  }

  get bufferedBytes(): number {
    return this.ws.bufferedAmount
  }

  /** Bytes that the client may not have received yet. It gets the time to read them. */
  get underWayBytes(): number {
    return this.socket.bytesWritten - this.#receivedBytes
  }

  set underWayBytes(bytes: number) {
    this.#receivedBytes = this.socket.bytesWritten - bytes
  }

  get isLeaving(): boolean {
    return this.ws.readyState === 2
  }

  /** `handedOn` is called when the data has been passed to the operating system. */
  send(data: string | Uint8Array, handedOn: () => void): void {
    if (this.ws.readyState !== 1) handedOn()
    else if (typeof data === 'string' && data.length >= SHARED_LENGTH_MIN) {
      this.ws.send(bytesOf(data), { binary: false }, handedOn)
    } else this.ws.send(data, handedOn)
  }

  relayPings(listener: PingListener): void {
    if (this.#relayed) return
    const relayed = new RelayedPings(this.ws, listener)
    this.#relayed = relayed
    this.ws.on('ping', (data: Buffer) => relayed.receive('ping', data))
  }

  ping(data: Uint8Array): void {
    this.#relayed?.ping(data)
  }

  setReading(reads: boolean): void {
    if (!reads && !this.ws.isPaused) this.ws.pause()
    else if (reads && this.ws.isPaused) this.ws.resume()
  }

  /** A client that does not answer the close frame in time is disconnected. */
  close(code: number, reason: string): void {
    const ws = this.ws
    if (ws.readyState === 3) return
    if (ws.isPaused) ws.resume()
    if (code === 1006) {
      ws.terminate()
      return
    }
    if (code === 1005) ws.close()
    else ws.close(isSendable(code) ? code : 1011, shorten(reason))
    const timeoutMs = CLOSE_TIMEOUT_MS + this.underWayBytes / SLOWEST_BYTES_PER_MS
    const timer = setTimeout(() => ws.terminate(), timeoutMs)
    ws.once('close', () => clearTimeout(timer))
  }

  /** Pings the client, or disconnects it if it is silent for too long. Call it every `intervalMs`. */
  checkAlive(intervalMs: number): void {
    const ws = this.ws
    if (ws.readyState !== 1 || ws.isPaused) return
    const { bytesRead, bytesWritten } = this.socket
    const hasReceived = bytesRead !== this.#readBytes
    this.#readBytes = bytesRead
    if (!this.#ping) {
      this.#ping = { writtenBytes: bytesWritten, silentMs: 0 }
      ws.ping(this.#relayed && OWN_PING)
      return
    }
    this.#ping.silentMs = hasReceived ? 0 : this.#ping.silentMs + intervalMs
    const underWayBytes = this.#ping.writtenBytes - this.#receivedBytes
    // The client can answer only after it has received these bytes.
    if (this.#ping.silentMs > underWayBytes / SLOWEST_BYTES_PER_MS) ws.terminate()
  }
}

let last: { readonly text: string; readonly bytes: Buffer } | undefined

/** Encodes the text once for consecutive clients. */
function bytesOf(text: string): Buffer {
  if (last?.text !== text) {
    last = { text, bytes: Buffer.from(text) }
    setImmediate(() => {
      last = undefined
    })
  }
  return last.bytes
}

/** The WebSocket of a client with a resumable session. See `src/wire/sessions/resumable.ts` for the protocol. */
export class ResumableEnd implements ClientEnd {
  readonly receivesCloseCodes = true
  readonly end: WebSocketEnd
  readonly #handlers: ClientHandlers
  /** Callbacks for when the client has received the message `n`. */
  readonly #handedOn: [n: number, call: () => void][] = []
  #sent: number

  /** `endOf` makes the plain end with these handlers. `seen`: the last message that the client has. */
  constructor(
    endOf: (handlers: ClientHandlers) => WebSocketEnd,
    handlers: ClientHandlers,
    seen: number,
  ) {
    this.#handlers = handlers
    this.#sent = seen
    this.end = endOf({ data: (data) => this.#receive(data), closed: handlers.closed })
  }

  /** Sends the first frame of a connection. */
  greet({ sid, protocol, resumes }: Acceptance, secret: string): this {
    this.#send(resumes ? 'r' : `s${tokenOf(sid, secret)} ${protocol}`)
    return this
  }

  /** Counts a message as sent. `handedOn` is called when the client has received it. */
  expectAck(handedOn: () => void): void {
    this.#handedOn.push([++this.#sent, handedOn])
  }

  get socket(): UpgradedSocket {
    return this.end.socket
  }

  get bufferedBytes(): number {
    return this.end.bufferedBytes
  }

  get isLeaving(): boolean {
    return this.end.isLeaving
  }

  send(data: string | Uint8Array, handedOn: () => void): void {
    this.expectAck(handedOn)
    if (data.length >= LONG_BYTES_MIN) this.#send(`l${data.length}`)
    this.#send(typeof data === 'string' ? `m${data}` : data)
  }

  acknowledge(n: number): void {
    this.#send(`a${n}`)
  }

  relayPings(listener: PingListener): void {
    this.end.relayPings(listener)
  }

  ping(data: Uint8Array): void {
    this.end.ping(data)
  }

  setReading(reads: boolean): void {
    this.end.setReading(reads)
  }

  close(code: number, reason: string): void {
    this.end.close(code, reason)
  }

  #send(data: string | Uint8Array): void {
    this.end.send(data, () => undefined)
  }

  #receive(data: string | Uint8Array): void {
    if (typeof data !== 'string') {
      this.#handlers.data(data)
      return
    }
    const rest = data.slice(1)
    if (data.startsWith('m')) this.#handlers.data(rest)
    else if (data.startsWith('a')) this.#received(Number(rest))
    else if (data === 'p') this.#send('p')
    else this.close(1002, 'not a frame of aries.1')
  }

  #received(n: number): void {
    const until = this.#handedOn.findIndex(([sent]) => !(sent <= n))
    const received = this.#handedOn.splice(0, until < 0 ? this.#handedOn.length : until)
    received.at(-1)?.[1]()
  }
}

/** Whether a close frame may have this code (RFC 6455, 7.4). */
function isSendable(code: number): boolean {
  const isPrivate = code >= 3000 && code <= 4999
  return isPrivate || (code >= 1000 && code <= 1014 && ![1004, 1005, 1006].includes(code))
}

/** Cuts `reason` to the size of a close frame, at a character boundary. */
function shorten(reason: string): string {
  const bytes = Buffer.from(reason)
  if (bytes.length <= REASON_BYTES_MAX) return reason
  return bytes
    .subarray(0, REASON_BYTES_MAX)
    .toString()
    .replace(/\uFFFD+$/, '')
}
