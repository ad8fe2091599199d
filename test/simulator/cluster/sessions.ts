/** WebSocket sessions of simulated clients, with checks of the messages that they receive. */
import { WebSocket } from 'ws'
import { type Random, randomInt } from '../../../src/base/world.ts'
import type { VirtualProcess } from '../runtime/process.ts'
import type { Checks } from './checks.ts'
import { FRONT_PORT } from './cluster.ts'

export interface SessionsDeps {
  readonly random: Random
  readonly checks: Checks
  readonly client: VirtualProcess
  readonly say: (text: string) => void
}

/** One client. When its session is closed, it connects again with a new one. */
class Client {
  readonly key: string
  readonly #deps: SessionsDeps
  readonly #name: string
  readonly #port: number
  #life = 0
  #socket: WebSocket | undefined
  /**
   * For the current session: the last message sent, the last echo received, and the last turn
   * received.
   */
  #sent = 0
  #echoed = 0
  #onMessage = -1
  closes = 0
  lives = 0

  constructor(deps: SessionsDeps, init: { name: string; key: string; port: number }) {
    this.#deps = deps
    this.#name = init.name
    this.key = init.key
    this.#port = init.port
  }

  get isOpen(): boolean {
    return this.#socket?.readyState === WebSocket.OPEN && this.#onMessage >= 0
  }

  get isSettled(): boolean {
    return this.#echoed === this.#sent
  }

  get says(): string {
    return `${this.#session}: ${this.#sent} sent, ${this.#echoed} echoed`
  }

  get #session(): string {
    return `${this.#name}.${this.#life}`
  }

  connect(): void {
    if (this.#socket) return
    this.#life++
    this.#sent = this.#echoed = 0
    this.#onMessage = -1
    this.#deps.client.run(() => {
      const socket = new WebSocket(
        `ws://127.0.0.1:${this.#port}/ledger/${this.key}?${this.#session}`,
      )
      this.#socket = socket
      socket.on('open', () => this.lives++)
      socket.on('message', (data: Buffer) => {
        if (this.#socket === socket) this.#hear(data.toString())
      })
      socket.on('error', () => undefined)
      socket.on('close', (code, reason) => {
        if (this.#socket !== socket) return
        this.#socket = undefined
        this.#deps.say(`session ${this.#session} closed: ${code} ${String(reason)}`)
        if (this.#onMessage >= 0) this.closes++
      })
    })
  }

  send(): void {
    if (!this.isOpen) return
    this.#sent++
    this.#deps.client.run(() => this.#socket!.send(`${this.#session} ${this.#sent}`))
  }

  leave(): void {
    this.#deps.client.run(() => this.#socket?.close(1000))
    this.#socket = undefined
    this.#sent = this.#echoed
  }

  #hear(text: string): void {
    const { checks } = this.#deps
    const [what, first, second] = text.split(' ')
    if (what === 'hello') {
      if (this.#onMessage >= 0) checks.fail('I9', `${this.#session} was greeted twice`)
      this.#onMessage = Number(first)
      return
    }
    const n = Number(what === 'echo' ? second : first)
    checks.frameSeen(this.key, n)
    if (what === 'echo') this.#echo(Number(first), n)
    else if (n <= this.#onMessage) {
      checks.fail('I9', `${this.#session} heard of turn ${n} after ${this.#onMessage}`)
    } else {
      if (!checks.isSilentBetween(this.key, this.#onMessage, n)) {
        checks.fail('I9', `${this.#session} heard of turn ${n} after ${this.#onMessage}: a gap`)
      }
      this.#onMessage = n
    }
  }

  #echo(k: number, n: number): void {
    const { checks } = this.#deps
    if (k !== this.#echoed + 1) {
      checks.fail('I9', `${this.#session} heard echo ${k} after ${this.#echoed}`)
    }
    if (!checks.isMessage(this.key, n, this.#session, k)) {
      checks.fail('I4', `${this.#session}: message ${k} was echoed, the store does not have it`)
    }
    this.#echoed = k
  }
}

export class Sessions {
  readonly #random: Random
  readonly #clients: Client[]

  constructor(
    deps: SessionsDeps,
    init: { clients: number; keys: readonly string[]; fronts: number },
  ) {
    this.#random = deps.random
    this.#clients = Array.from({ length: init.clients }, (_, i) => {
      const key = init.keys[i % init.keys.length]!
      return new Client(deps, {
        name: `s${i}`,
        key,
        port: FRONT_PORT + (i % init.fronts),
      })
    })
  }

  get closes(): number {
    return this.#clients.reduce((sum, { closes }) => sum + closes, 0)
  }

  get lives(): number {
    return this.#clients.reduce((sum, { lives }) => sum + lives, 0)
  }

  /** Whether every client is connected and has received all its responses. */
  get settled(): boolean {
    return this.#clients.every((client) => client.isOpen && client.isSettled)
  }

  /** The workers that have an open session, once for each. */
  get openKeys(): string[] {
    return this.#clients.filter(({ isOpen }) => isOpen).map(({ key }) => key)
  }

  unsettled(): string[] {
    return this.#clients
      .filter((client) => !client.isOpen || !client.isSettled)
      .map((client) => `${client.says}${client.isOpen ? '' : ', not open'}`)
  }

  connectAll(): void {
    for (const client of this.#clients) client.connect()
  }

  /** One client sends a message or, rarely, disconnects. */
  act(mayLeave: boolean): void {
    const client = this.#clients[randomInt(this.#random, this.#clients.length)]!
    if (mayLeave && this.#random.next() < 0.05) client.leave()
    else client.send()
  }

  sendAll(): void {
    for (const client of this.#clients) client.send()
  }
}
