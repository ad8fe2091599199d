import { connect, type Socket } from 'node:net'
import { SERVED } from './listener.ts'

/** `failed`: a server gave an error. `dropped`: the balancer gave one, or closed the connection. */
export type Outcome = 'answered' | 'failed' | 'dropped'

interface Exchange {
  /** Called once, with the head of the response. */
  onOutcome: ((outcome: Outcome) => void) | undefined
  received: string
}

/** So many connections are open before the first request, so that all threads of a balancer get some. */
const CONNECTIONS_MIN = 64

/** The clients of one balancer. No request waits for a connection. */
export class Clients {
  readonly #port: number
  /** Used in turn. */
  readonly #idle = new Set<Socket>()
  readonly #busy = new Map<Socket, Exchange>()

  constructor(port: number) {
    this.#port = port
    for (let i = 0; i < CONNECTIONS_MIN; i++) this.#idle.add(this.#connect())
  }

  /** Returns a function with which the client leaves before the outcome. */
  get(path: string, onOutcome: (outcome: Outcome) => void): () => void {
    const exchange: Exchange = { onOutcome, received: '' }
    const [socket = this.#connect()] = this.#idle
    this.#idle.delete(socket)
    this.#busy.set(socket, exchange)
    socket.write(`GET ${path} HTTP/1.1\r\nhost: bench\r\n\r\n`)
    return () => {
      this.#busy.delete(socket)
      socket.destroy()
    }
  }

  close(): void {
    for (const socket of [...this.#idle, ...this.#busy.keys()]) socket.destroy()
  }

  #connect(): Socket {
    const socket = connect({ host: '127.0.0.1', port: this.#port, noDelay: true })
    socket.on('data', (bytes: Buffer) => this.#read(socket, bytes.toString('latin1')))
    socket.on('error', () => {})
    socket.on('end', () => this.#idle.delete(socket))
    socket.on('close', () => {
      this.#idle.delete(socket)
      this.#busy.get(socket)?.onOutcome?.('dropped')
      this.#busy.delete(socket)
    })
    return socket
  }

  #read(socket: Socket, text: string): void {
    const exchange = this.#busy.get(socket)
    // A balancer ends an unused connection with 408.
    if (exchange === undefined) return void socket.destroy()
    exchange.received += text
    const { received } = exchange
    const headLength = received.indexOf('\r\n\r\n') + 4
    if (headLength < 4) return
    const head = received.slice(0, headLength).toLowerCase()
    if (head.startsWith('http/1.1 200')) exchange.onOutcome?.('answered')
    else exchange.onOutcome?.(head.includes(SERVED) ? 'failed' : 'dropped')
    exchange.onOutcome = undefined
    const length = /\r\ncontent-length: *(\d+)/.exec(head)?.[1]
    const isComplete =
      length === undefined
        ? received.endsWith('\r\n0\r\n\r\n')
        : received.length >= headLength + Number(length)
    if (!isComplete) return
    this.#busy.delete(socket)
    if (head.includes('\r\nconnection: close')) socket.destroy()
    else this.#idle.add(socket)
  }
}
