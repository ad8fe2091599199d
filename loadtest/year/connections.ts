/**
 * The clients of the programs that keep connections. A client connects again when its connection ends, and holds back new
 * messages meanwhile. No message is sent twice.
 */
import { EventEmitter, once } from 'node:events'
import { createInterface } from 'node:readline'
import { connect } from 'node:tls'
import { io } from 'socket.io-client'
import { type ClientOptions, WebSocket } from 'ws'
import { ADDRESS, PORTS } from './files.ts'
import { LATE_MS, type Meter, PATIENCE_MS } from './meter.ts'
import { expectRight, type Program, paddingOf, TLS } from './requests.ts'

const CLIENTS = 8
const RECONNECT_MS = 250
const CONNECT_TIMEOUT_MS = 5 * LATE_MS
const CLOSED = Symbol('the connection has ended')
const SILENT = Symbol('no reply has come')

interface Connection {
  send(message: string): void
  end(): void
}

interface Listener {
  open(): void
  message(text: string): void
  close(reason: string): void
}

type Dial = (listener: Listener) => Connection

/** A reply is the message with the answer at its end. */
class Talker {
  /** The numbers of the messages that have come more than once. */
  readonly doubled: string[] = []
  readonly #heard = new Set<string>()
  readonly #dial: Dial
  readonly #meter: Meter
  readonly #events = new EventEmitter().setMaxListeners(0)
  readonly #stopped = new AbortController()
  #connection!: Connection
  /** Aborted when the connection ends. Undefined: the connection is not open. */
  #open: AbortController | undefined

  constructor(dial: Dial, meter: Meter) {
    this.#dial = dial
    this.#meter = meter
    this.#connect()
  }

  /** Also waits until `other` has heard the reply. A client without a connection misses broadcasts, so it is excused. */
  async ask(n: number, other?: Talker): Promise<string> {
    const patience = AbortSignal.any([AbortSignal.timeout(PATIENCE_MS), this.#stopped.signal])
    while (!this.#open) await once(this.#events, 'open', { signal: patience })
    this.#connection.send(`${n} ${paddingOf(n)}`)
    const [connection, overheard] = [this.#connection, other ? other.#hear(n, patience) : undefined]
    const answer = await this.#hear(n, patience)
    if (answer === CLOSED) throw new Error('the connection has ended before the reply')
    if (answer === SILENT) {
      // As after missing heartbeats.
      connection.end()
      throw new Error('no reply comes')
    }
    if ((await overheard) === SILENT) throw new Error('the other client does not get the message')
    return answer
  }

  async #hear(n: number, patience: AbortSignal): Promise<string | typeof CLOSED | typeof SILENT> {
    if (!this.#open) return CLOSED
    const { signal } = this.#open
    try {
      const [answer] = await once(this.#events, `${n}`, {
        signal: AbortSignal.any([patience, signal]),
      })
      return answer as string
    } catch {
      return signal.aborted ? CLOSED : SILENT
    }
  }

  stop(): void {
    this.#stopped.abort()
    this.#connection.end()
  }

  #connect(): void {
    if (this.#stopped.signal.aborted) return
    const timer = setTimeout(() => this.#connection.end(), CONNECT_TIMEOUT_MS)
    this.#connection = this.#dial({
      open: () => {
        clearTimeout(timer)
        this.#open = new AbortController()
        this.#events.emit('open')
      },
      message: (text) => {
        const [number = '', ...words] = text.split(' ')
        if (this.#heard.has(number)) this.doubled.push(number)
        this.#heard.add(number)
        this.#events.emit(number, words.at(-1))
      },
      close: (reason) => {
        clearTimeout(timer)
        if (this.#open) this.#meter.close(reason)
        this.#open?.abort()
        this.#open = undefined
        setTimeout(() => this.#connect(), RECONNECT_MS)
      },
    })
  }
}

/** `arePairs`: clients 0 and 1 hear each other's replies, and so on. */
export function talking(meter: Meter, dialOf: (client: number) => Dial, arePairs = false): Program {
  const talkers = Array.from({ length: CLIENTS }, (_, i) => new Talker(dialOf(i), meter))
  const ask = (n: number): Promise<string> =>
    talkers[n % CLIENTS]!.ask(n, arePairs ? talkers[(n % CLIENTS) ^ 1] : undefined)
  return {
    work: (n) => meter.measure([0], async () => expectRight(await ask(n))),
    audit: async () =>
      talkers.flatMap(({ doubled }) => doubled.map((n) => `message ${n} is doubled`)),
    stop: () => talkers.map((talker) => talker.stop()),
  }
}

export function rooms(meter: Meter): Program {
  const dialOf: (client: number) => Dial = (client) => (listener) => {
    const room = Math.floor(client / 2)
    const socket = new WebSocket(`wss://${ADDRESS}/room/${room}`, TLS as ClientOptions)
    socket.on('error', () => {}).on('open', () => listener.open())
    socket.on('message', (data: Buffer) => listener.message(data.toString()))
    socket.on('close', (code, reason) => listener.close(`${code} ${reason.toString()}`))
    return { send: (message) => socket.send(message), end: () => socket.terminate() }
  }
  return talking(meter, dialOf, true)
}

export function tcp(meter: Meter): Program {
  return talking(meter, () => (listener) => {
    const socket = connect({ host: ADDRESS, port: PORTS.tcp, ...TLS })
    socket.setNoDelay().on('secureConnect', () => listener.open())
    createInterface(socket)
      .on('line', (line) => listener.message(line))
      .on('error', () => {})
    socket.on('error', () => {}).on('close', () => listener.close(socket.errored?.message ?? 'end'))
    return { send: (message) => socket.write(`${message}\n`), end: () => socket.destroy() }
  })
}

/** The client of Socket.IO, with its own ways to connect again and to hold messages back. */
export function socketIo(meter: Meter): Program {
  const sockets = Array.from({ length: CLIENTS }, () => {
    // Its requests cannot name another server than the address.
    const options = { forceNew: true, rejectUnauthorized: false }
    return io(`https://${ADDRESS}`, options).on('disconnect', (why) => meter.close(why))
  })
  const say = async (n: number): Promise<void> => {
    const socket = sockets[n % CLIENTS]!.timeout(PATIENCE_MS)
    expectRight(await socket.emitWithAck('say', `${n} ${paddingOf(n)}`))
  }
  return {
    work: (n) => meter.measure([0], () => say(n)),
    stop: () => sockets.map((socket) => socket.off('disconnect').close()),
  }
}
