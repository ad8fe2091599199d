/** Clients that keep one connection, send all the time, and check every byte that comes back. */
import { createCipheriv, createHash } from 'node:crypto'
import { once } from 'node:events'
import { Agent, request } from 'node:http'
import { connect, type Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect as connectTls } from 'node:tls'
import { connect as connectSession } from 'aries/client'
import { WebSocket } from 'ws'
import { until } from '../helpers/until.ts'
import { PORTS } from './rig.ts'

const CIPHERS = ['TLS_AES_128_GCM_SHA256', 'TLS_AES_256_GCM_SHA384', 'TLS_CHACHA20_POLY1305_SHA256']
/** More than the buffers of two sockets hold after `Rig.shrinkBuffers`. */
export const FLOOD_BYTES = 1_200_000
const WAIT_MS = 120_000

/** Seeded numbers and bytes. */
export class Chance {
  readonly #stream

  constructor(seed: string) {
    const key = createHash('sha256').update(seed).digest()
    this.#stream = createCipheriv('aes-256-ctr', key, Buffer.alloc(16))
  }

  bytes(length: number): Buffer {
    return this.#stream.update(Buffer.alloc(length))
  }

  below(max: number): number {
    return this.bytes(4).readUInt32LE() % max
  }

  pick<T>(items: readonly T[]): T {
    return items[this.below(items.length)]!
  }

  /** Mostly small, but of each of the three length fields of WebSocket. */
  size(): number {
    return 1 + this.below(this.pick([20, 20, 20, 120, 120, 3_000, 3_000, 90_000]))
  }
}

export abstract class CheckedClient {
  readonly name: string
  /** The first thing that went wrong. `isCorrupt`: it was more than the loss of the connection. */
  failure: { readonly why: string; readonly isCorrupt: boolean } | undefined
  /** Answers so far. */
  answers = 0
  /** It gets no answers before `finish`. */
  readonly isQuiet: boolean = false
  protected readonly chance: Chance
  protected readonly host: string
  protected isFinishing = false
  #isClosed = false
  #sending: Promise<void> | undefined
  #socket: Socket | undefined

  constructor(name: string, host: string, seed: string) {
    this.name = name
    this.host = host
    this.chance = new Chance(`${seed} ${name}`)
  }

  /** Resolves when the connection is open. */
  protected abstract open(): Promise<void>
  protected abstract send(): void | Promise<void>
  /** Resolves when all that was sent has come back. */
  protected abstract complete(): Promise<void>

  async start(): Promise<this> {
    await this.open()
    const loop = async (): Promise<void> => {
      while (!this.isFinishing && this.failure === undefined) {
        await this.send()
        await sleep(20 + this.chance.below(60))
      }
    }
    this.#sending = loop().catch((error: Error) => this.lose(error.message))
    return this
  }

  /** Stops sending, waits for the rest, and closes. */
  async finish(): Promise<void> {
    this.isFinishing = true
    await this.#sending
    if (!this.failure) await this.complete().catch((error: Error) => this.lose(error.message))
    this.close()
  }

  close(): void {
    this.isFinishing = this.#isClosed = true
    this.#socket?.destroy()
  }

  protected lose(why: string, isCorrupt = false): void {
    if (!this.#isClosed) this.failure ??= { why, isCorrupt }
  }

  protected expect(got: Buffer, wanted: Buffer | undefined): void {
    this.answers++
    if (!wanted?.equals(got)) this.lose(`answer ${this.answers} differs from what was sent`, true)
  }

  protected until(what: string, holds: () => boolean | Promise<boolean>): Promise<void> {
    return until(what, async () => this.failure !== undefined || holds(), WAIT_MS)
  }

  /** `isTrickled`: what it writes leaves in pieces, so that a move meets parts of records, frames and heads. */
  protected connect(port: number, { isTrickled = true } = {}): Duplex {
    const socket = connect({ host: this.host, port, allowHalfOpen: true, noDelay: true })
    this.#socket = socket.on('error', (error) => this.lose(error.message))
    const stream = isTrickled ? trickled(socket, this.chance) : socket
    if (port !== PORTS.https) return stream
    const own = { ciphers: this.chance.pick(CIPHERS), rejectUnauthorized: false }
    const secured = connectTls({ socket: stream, ...own, servername: 'shop.example' })
    return secured.on('error', (error: NodeJS.ErrnoException) => {
      this.lose(error.message, error.code?.startsWith('ERR_SSL'))
    })
  }
}

function trickled(socket: Socket, chance: Chance): Duplex {
  const write = async (data: Buffer, done: () => void): Promise<void> => {
    const cut = chance.below(Math.min(data.length, chance.pick([16, 1e6])) + 1)
    socket.write(data.subarray(0, cut))
    await sleep(chance.below(40))
    socket.write(data.subarray(cut), () => done())
  }
  const stream = new Duplex({
    read: () => void socket.resume(),
    writev: (all, done) => void write(Buffer.concat(all.map(({ chunk }) => chunk)), done),
    final: (done) => void socket.end(done),
    destroy: (error, done) => {
      socket.destroy()
      done(error)
    },
  })
  socket.on('data', (data) => stream.push(data) || socket.pause())
  socket.on('end', () => stream.push(null)).on('close', () => stream.destroy())
  return stream
}

/** `stalls`: it sends a flood, and reads nothing before `finish`. `idle`: it sends nothing before. */
type Manner = 'busy' | 'stalls' | 'idle'

/** Sends whole and fragmented messages, with pings between the fragments. */
export class WebSocketClient extends CheckedClient {
  override readonly isQuiet: boolean
  readonly #port: number
  readonly #path: string
  readonly #sent: Buffer[] = []
  #ws!: WebSocket
  readonly #manner: Manner

  constructor(host: string, seed: string, port: number, manner: Manner, path = '/mirror/a') {
    super(`WebSocket ${manner} at ${host} ${port}${path}`, host, seed)
    this.#port = port
    this.#path = path
    this.#manner = manner
    this.isQuiet = manner !== 'busy'
  }

  protected async open(): Promise<void> {
    const createConnection = () => this.connect(this.#port, { isTrickled: !this.isQuiet }) as Socket
    const ws = new WebSocket(`ws://shop.example${this.#path}`, { createConnection })
    this.#ws = ws
    ws.on('message', (data: Buffer) => this.expect(data, this.#sent.shift()))
    ws.on('close', (code, reason) => this.lose(`closed with ${code} ${reason}`))
    ws.on('error', (error: NodeJS.ErrnoException) => {
      this.lose(error.message, error.code?.startsWith('WS_'))
    })
    await once(ws, 'open')
    if (this.#manner !== 'stalls') return
    ws.pause()
    for (let i = 0; i < 12; i++) ws.send(this.#next(FLOOD_BYTES / 12))
  }

  #next(bytes: number): Buffer {
    this.#sent.push(this.chance.bytes(bytes))
    return this.#sent.at(-1)!
  }

  protected async send(): Promise<void> {
    if (this.isQuiet || this.#ws.bufferedAmount > 100_000) return
    let message = this.#next(this.chance.size())
    while (this.chance.below(3) === 0) {
      const cut = this.chance.below(message.length + 1)
      this.#ws.send(message.subarray(0, cut), { fin: false })
      message = message.subarray(cut)
      if (this.chance.below(2) === 0) this.#ws.ping('between')
      await sleep(this.chance.below(60))
    }
    this.#ws.send(message)
  }

  protected complete(): Promise<void> {
    this.#ws.resume()
    this.#ws.send(this.#next(10))
    return this.until('all messages are back', () => this.#sent.length === 0)
  }
}

/** `aries/client` would hide a lost connection, so it counts one as a failure. */
export class SessionClient extends CheckedClient {
  readonly #sent: Buffer[] = []
  #session: ReturnType<typeof connectSession> | undefined

  constructor(host: string, seed: string) {
    super(`aries/client at ${host}`, host, seed)
  }

  protected async open(): Promise<void> {
    const host = this.host.includes(':') ? `[${this.host}]` : this.host
    const online = Promise.withResolvers<void>()
    this.#session = connectSession(`ws://${host}:${PORTS.http}/mirror/b`, {
      onMessage: (data) => this.expect(Buffer.from(data as ArrayBuffer), this.#sent.shift()),
      onOnline: (isOnline) => (isOnline ? online.resolve() : this.lose('it went offline')),
    })
    await online.promise
  }

  protected send(): void {
    this.#sent.push(this.chance.bytes(this.chance.size()))
    this.#session!.send(new Uint8Array(this.#sent.at(-1)!))
  }

  protected complete(): Promise<void> {
    const isDone = (): boolean => this.#sent.length === 0 && this.#session!.waiting === 0
    return this.until('all messages are back and acknowledged', isDone)
  }

  override close(): void {
    super.close()
    this.#session?.close()
  }
}

/** `half-closed`: it sends a flood and ends its side, and reads nothing before `finish`. */
export class TcpClient extends CheckedClient {
  override readonly isQuiet: boolean
  #stream!: Duplex
  #owed: Buffer = Buffer.alloc(0)
  #hasEnded = false
  readonly #floodBytes: number | undefined

  constructor(host: string, seed: string, manner: 'busy' | 'half-closed', floodBytes?: number) {
    super(`TCP ${manner} at ${host}`, host, seed)
    this.#floodBytes = floodBytes
    this.isQuiet = manner !== 'busy'
  }

  protected async open(): Promise<void> {
    const stream = this.connect(PORTS.tcp, { isTrickled: false })
    this.#stream = stream
    stream.on('data', (data: Buffer) => {
      this.expect(data, this.#owed.subarray(0, data.length))
      this.#owed = this.#owed.subarray(data.length)
    })
    stream.on('end', () => {
      this.#hasEnded = true
      if (!stream.writableEnded || this.#owed.length > 0) this.lose('it ended early')
    })
    await once(stream, 'connect')
    if (!this.isQuiet) return
    // Sometimes all of it fits into the kernel, and the front's FIN follows it there.
    this.#write(this.#floodBytes ?? this.chance.pick([FLOOD_BYTES, 250_000]))
    await new Promise((ended) => stream.pause().end(ended))
  }

  #write(bytes: number): void {
    const data = this.chance.bytes(bytes)
    this.#owed = Buffer.concat([this.#owed, data])
    this.#stream.write(data)
  }

  protected send(): void {
    if (!this.isQuiet && this.#owed.length < 1e6) this.#write(this.chance.size())
  }

  protected complete(): Promise<void> {
    this.#stream.resume().end()
    return this.until('all bytes and the end are back', () => this.#hasEnded)
  }
}

/** The worker has ended its side. The client goes on sending, and asks at last whether all has arrived. */
export class SinkClient extends CheckedClient {
  override readonly isQuiet = true
  readonly #hash = createHash('sha256')
  #stream!: Duplex

  constructor(host: string, seed: string) {
    super(`TCP to a sink at ${host}`, host, seed)
  }

  protected async open(): Promise<void> {
    this.#stream = this.connect(PORTS.sink, { isTrickled: false })
    await once(this.#stream.resume(), 'end')
  }

  protected send(): void {
    const data = this.chance.bytes(1 + this.chance.below(200))
    this.#hash.update(data)
    this.#stream.write(data)
  }

  protected complete(): Promise<void> {
    this.send()
    this.#stream.end()
    const host = this.host.includes(':') ? `[${this.host}]` : this.host
    const url = `http://${host}:${PORTS.http}/mirror/tcp?sink=${this.#hash.digest('hex')}`
    return this.until(
      'the sink has all bytes',
      async () => (await (await fetch(url)).text()) !== '',
    )
  }
}

/** Posts to a worker, one request after the other. A second connection is a failure. */
export class HttpClient extends CheckedClient {
  readonly #agent = new Agent({ keepAlive: true, maxSockets: 1 })

  constructor(host: string, seed: string, port: number) {
    super(`HTTP/1.1 at ${host} ${port}`, host, seed)
    let connections = 0
    this.#agent.createConnection = () => {
      if (++connections > 1) this.lose('its connection has ended')
      const stream = this.connect(port)
      const ignore = () => stream
      const methods = { setKeepAlive: ignore, setTimeout: ignore, ref: ignore, unref: ignore }
      return Object.assign(stream, methods) as unknown as Socket
    }
  }

  protected open(): Promise<void> {
    return this.send()
  }

  protected async send(): Promise<void> {
    const body = this.chance.bytes(this.chance.size())
    const options = { agent: this.#agent, method: 'POST', path: '/mirror/c' }
    const sent = request(options).on('error', (error) => this.lose(error.message))
    const [response] = await once(sent.end(body), 'response')
    const answer = await buffer(response)
    if (response.statusCode === 200) this.expect(answer, body)
    else this.lose(`status ${response.statusCode}: ${answer}`)
  }

  protected complete(): Promise<void> {
    return this.send()
  }
}

/** One of each kind. They have not started. */
export function everyClient(host: string, seed: string): CheckedClient[] {
  return [
    ...[PORTS.http, PORTS.https].flatMap((port) => [
      new WebSocketClient(host, seed, port, 'busy'),
      new WebSocketClient(host, seed, port, 'busy', '/sleeper/busy'),
      new WebSocketClient(host, seed, port, 'idle', '/sleeper/idle'),
      new WebSocketClient(host, seed, port, 'stalls', `/mirror/stalls${port}`),
      new HttpClient(host, seed, port),
    ]),
    new SessionClient(host, seed),
    new TcpClient(host, seed, 'busy'),
    new TcpClient(host, seed, 'half-closed'),
    new SinkClient(host, seed),
  ]
}

/** Resolves when each client that expects answers has got a new one, or has failed. */
export async function allAnswered(clients: readonly CheckedClient[]): Promise<void> {
  const before = clients.map(({ answers }) => answers)
  const waiting = (): CheckedClient[] =>
    clients.filter((each, i) => !each.isQuiet && !each.failure && each.answers === before[i])
  await until('answers', () => waiting().length === 0, WAIT_MS).catch(() => {
    throw new Error(`no answer for: ${waiting().map(({ name }) => name)}`)
  })
}

export function failuresOf(clients: readonly CheckedClient[]): string[] {
  return clients.flatMap(({ name, failure }) => (failure ? [`${name}: ${failure.why}`] : []))
}
