import type { Duplex } from 'node:stream'
import type { Test } from 'tap'
import { Tokens } from '../../src/base/keys.ts'
import { Links } from '../../src/wire/links.ts'
import { encodeFrame, type Frame, FrameDecoder } from '../../src/wire/sessions/session-frames.ts'
import { transport } from './transport.ts'
import { until } from './until.ts'

type FrameOf<T extends Frame['type']> = Extract<Frame, { type: T }>

/** A front's end of one session link, with every frame it heard. */
export class LinkClient {
  readonly onMessage: Frame[] = []
  onFrame: ((frame: Frame) => void) | undefined
  closed = false
  /** Received so far. */
  bytes = 0
  readonly #socket: Duplex

  constructor(socket: Duplex) {
    this.#socket = socket
    const decoder = new FrameDecoder()
    socket.on('error', () => undefined)
    socket.on('close', () => {
      this.closed = true
    })
    socket.on('data', (chunk: Buffer) => {
      this.bytes += chunk.length
      for (const frame of decoder.push(chunk)) {
        this.onMessage.push(frame)
        this.onFrame?.(frame)
      }
    })
  }

  static async connect(
    port: number,
    hello = { front: 'f1', shard: 0, boot: 1 },
  ): Promise<LinkClient> {
    const links = new Links(transport, new Tokens())
    const wanted = { ownConnection: false, protocol: 'aries-session', timeoutMs: 60_000 }
    const socket = await new Promise<Duplex>((opened, failed) => {
      links.reach({ node: 'n1', host: '127.0.0.1', port }, wanted, { opened, failed })
    })
    socket.once('close', () => links.destroy())
    const client = new LinkClient(socket)
    client.send({ type: 'hello', ...hello })
    return client
  }

  /** All in one write: they are read together. */
  send(...frames: Frame[]): void {
    this.#socket.write(Buffer.concat(frames.map(encodeFrame)))
  }

  raw(bytes: Buffer): void {
    this.#socket.write(bytes)
  }

  open(sid: string, worker: string, url = '/'): void {
    this.send({ type: 'open', sid, worker, url, headers: [['host', 'test']] })
  }

  all<T extends Frame['type']>(type: T, sid?: string): FrameOf<T>[] {
    return this.onMessage.filter(
      (frame): frame is FrameOf<T> =>
        frame.type === type && (!sid || (frame as { sid?: string }).sid === sid),
    )
  }

  async next<T extends Frame['type']>(type: T, sid?: string): Promise<FrameOf<T>> {
    await until(`a frame "${type}" of ${sid}`, () => this.all(type, sid).length > 0)
    return this.all(type, sid)[0]!
  }

  /** Stops or continues to read. */
  setReading(reads: boolean): void {
    if (reads) this.#socket.resume()
    else this.#socket.pause()
  }

  close(): void {
    this.#socket.destroy()
  }
}

let sessions = 0

/** The session of one client with a host, as a front keeps it: it counts, and sends again. */
export class SessionClient {
  readonly received: string[] = []
  readonly faults: string[] = []
  acked = 0
  readonly #worker: string
  readonly #sid = `s${++sessions}`
  readonly #link: LinkClient
  readonly #said: Frame[] = []

  private constructor(link: LinkClient, worker: string) {
    this.#link = link
    this.#worker = worker
    link.onFrame = (frame) => {
      if (frame.type === 'ack') this.acked = Math.max(this.acked, frame.n)
      if (frame.type === 'refuse' || frame.type === 'close')
        this.faults.push(`${frame.type} ${frame.reason}`)
      if (frame.type !== 'message') return
      if (frame.n > this.received.length + 1) this.faults.push(`a gap before ${frame.n}`)
      else if (frame.n > this.received.length) this.received.push(String(frame.data))
      link.send({ type: 'ack', sid: this.#sid, n: this.received.length })
    }
  }

  static async open(t: Test, port: number, worker: string): Promise<SessionClient> {
    const link = await LinkClient.connect(port)
    t.teardown(() => link.close())
    const client = new SessionClient(link, worker)
    link.open(client.#sid, worker)
    await link.next('accept')
    return client
  }

  say(data: string): void {
    this.#said.push({ type: 'message', sid: this.#sid, n: this.#said.length + 1, data })
    this.#link.send(this.#said.at(-1)!)
  }

  leave(): void {
    this.#link.send({ type: 'close', sid: this.#sid, code: 1000, reason: '' })
  }

  /** After the worker has opened again. */
  attach(): void {
    const attach = {
      type: 'attach',
      sid: this.#sid,
      worker: this.#worker,
      seen: this.received.length,
    } as const
    this.#link.send(attach, ...this.#said.slice(this.acked))
  }
}
