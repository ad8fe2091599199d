import type { Connection } from '../../src/net/connection.ts'
import { nodeTransport } from '../../src/net/node-transport.ts'
import { openRing } from '../../src/net/ring/ring-transport.ts'
import { attachReader, DirectWriter } from '../../src/net/sockets.ts'

/** io_uring where it is available, so that a hundred clients leave most of the machine to the servers. */
const transport = openRing() ?? nodeTransport

const TEXT = 'hello, everybody'
/** Masked with zeros, which is valid. */
const MESSAGE = Buffer.concat([
  Buffer.of(0x81, 0x80 | TEXT.length, 0, 0, 0, 0),
  Buffer.from(TEXT, 'latin1'),
])
const HEAD_END = '\r\n\r\n'

/** A client that waits for its own message before it sends the next one. Frames have less than 126 bytes. */
export class Talker {
  isBad = false
  readonly #socket: Connection
  readonly #out: DirectWriter
  readonly #ms: number[]
  /** How its own messages begin, after the number. */
  readonly #mark: Buffer
  #sentMs = 0
  #isOpen = false
  #isPaused = false
  /** It would have sent a message during its pause. */
  #isDue = false
  #pending: Buffer | undefined

  /** `ms`: gets the time that each message takes. */
  constructor(url: URL, ms: number[]) {
    const host = url.hostname
    this.#ms = ms
    this.#mark = Buffer.from(`"from":"${url.searchParams.get('from')}"`, 'latin1')
    this.#socket = transport.connect({ host, port: Number(url.port) })
    this.#out = new DirectWriter(this.#socket)
    const key = 'dGhlIHNhbXBsZSBub25jZQ=='
    const lines = `Host: ${url.host}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: ${key}`
    const handshake = `GET ${url.pathname}${url.search} HTTP/1.1\r\n${lines}${HEAD_END}`
    this.#socket.once('connect', () => this.#out.write(handshake))
    this.#socket.on('error', () => undefined)
    this.#socket.on('end', () => this.#socket.end())
    this.#socket.on('close', this.#closed)
    attachReader(this.#socket, (chunk) => this.#read(chunk))
  }

  readonly #closed = (): void => {
    this.isBad = true
  }

  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    this.#isPaused = false
    if (this.#isDue) this.#say()
  }

  end(): void {
    this.#socket.off('close', this.#closed).destroy()
  }

  #read(chunk: Buffer): void {
    let data = this.#pending === undefined ? chunk : Buffer.concat([this.#pending, chunk])
    if (!this.#isOpen) {
      const end = data.indexOf(HEAD_END)
      if (end >= 0) {
        this.#isOpen = true
        data = data.subarray(end + HEAD_END.length)
        this.#say()
      }
    }
    let at = 0
    while (this.#isOpen && data.length >= at + 2 && data.length >= at + 2 + data[at + 1]!) {
      const end = at + 2 + data[at + 1]!
      if (data[at] === 0x81 && data.subarray(at, end).includes(this.#mark)) {
        this.#ms.push(performance.now() - this.#sentMs)
        this.#say()
      }
      at = end
    }
    this.#pending = at === data.length ? undefined : data.subarray(at)
  }

  #say(): void {
    this.#isDue = this.#isPaused
    if (this.#isPaused) return
    this.#sentMs = performance.now()
    this.#out.write(MESSAGE)
  }
}
