/** The clients of a program. They send POSTs, too, because a front repeats a GET that has failed. */
import { setTimeout as sleep } from 'node:timers/promises'
import { io, type Socket } from 'socket.io-client'
import { until } from '../../helpers/until.ts'

const CLIENTS = 4
const PAUSE_MS = 50
const TIMEOUT_MS = 120_000
/** So many messages in one session do not reach the same one of three copies by chance. */
const MESSAGES = 20

export interface Failure {
  readonly what: string
  readonly sentMs: number
}

export class Visitors {
  requests = 0
  readonly #url: string
  readonly #failures: Failure[] = []
  readonly #clients: Promise<void>[] = []
  #isOver = false

  /** `slowPath`: further clients post to it. */
  constructor(url: string, slowPath?: string) {
    this.#url = url
    for (let i = 0; i < CLIENTS; i++) {
      this.#repeat(() => this.#visit())
      if (slowPath) this.#repeat(() => this.#ask('POST', slowPath))
    }
  }

  /** The failures since the last call. */
  take(): Failure[] {
    return this.#failures.splice(0)
  }

  async stop(): Promise<void> {
    this.#isOver = true
    await Promise.all(this.#clients)
  }

  #repeat(act: () => Promise<unknown>): void {
    const run = async (): Promise<void> => {
      for (; !this.#isOver; await sleep(PAUSE_MS)) await act()
    }
    this.#clients.push(run())
  }

  async #visit(): Promise<void> {
    const page = await this.#ask('GET', '/')
    const [, script] = /src="(\/[^"]+\.js)"/.exec(page) ?? []
    if (script) await this.#ask('GET', script)
    await this.#ask('POST', '/')
  }

  /** A generated project has no route for a POST, and says so itself. */
  async #ask(method: 'GET' | 'POST', path: string): Promise<string> {
    const sentMs = performance.now()
    this.requests++
    try {
      const signal = AbortSignal.timeout(TIMEOUT_MS)
      const order = method === 'POST' && { method, body: 'an order' }
      const response = await fetch(this.#url + path, { ...order, signal })
      const text = await response.text()
      if (response.ok || (method === 'POST' && [404, 405].includes(response.status))) return text
      throw new Error(`${response.status} ${text.slice(0, 200)}`)
    } catch (error) {
      const { message } = ((error as Error).cause ?? error) as Error
      this.#failures.push({ what: `${method} ${path}: ${message}`, sentMs })
      return ''
    }
  }
}

/** Two clients of Socket.IO: one only polls, and the other upgrades to a WebSocket. */
export class Talkers {
  readonly #sockets: Readonly<Record<string, Socket>>

  constructor(url: string) {
    const options = { withCredentials: true, forceNew: true, reconnectionDelay: 100 }
    this.#sockets = {
      polling: io(url, { ...options, upgrade: false }),
      websocket: io(url, options),
    }
  }

  /** Resolves when each client has a session on its transport that has answered many messages. */
  async talk(): Promise<void> {
    for (const [transport, socket] of Object.entries(this.#sockets)) {
      let first = { id: socket.id, count: 0 }
      await until(`a session by ${transport} lasts`, async () => {
        const count: number = await socket.timeout(5_000).emitWithAck('count')
        if (first.count === 0 || first.id !== socket.id) first = { id: socket.id, count }
        return count - first.count >= MESSAGES && socket.io.engine.transport.name === transport
      })
    }
  }

  stop(): void {
    for (const socket of Object.values(this.#sockets)) socket.close()
  }
}
