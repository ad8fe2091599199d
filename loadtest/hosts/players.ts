import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { Pool } from 'undici'
import { WebSocket } from 'ws'

/** Requests of a key that may be under way at a given rate. Further ones are left out. */
const OPEN_MAX = 8

export interface Played {
  readonly key: string
  readonly atMs: number
  readonly latencyMs: number
  /** The node and the process that responded. */
  readonly by: string
}

/** Clients of `game.ts`. Each key also has a WebSocket, which must stay open. */
export class Players {
  readonly played: Played[] = []
  failed = 0
  readonly #url: string
  readonly #pool: Pool
  readonly #sockets: WebSocket[] = []
  readonly #running: Promise<void>[] = []
  #isOver = false

  constructor(url: string) {
    this.#url = url
    this.#pool = new Pool(url)
  }

  async connect(key: string): Promise<void> {
    const socket = new WebSocket(`${this.#url.replace('http', 'ws')}/game/${key}`)
    this.#sockets.push(socket)
    await once(socket, 'open')
  }

  /** Without `perSecond`, two requests are always under way. */
  play(key: string, query: string, perSecond?: number): void {
    const again = async (): Promise<void> => {
      while (!this.#isOver) await this.#ask(key, query)
    }
    this.#running.push(...(perSecond ? [this.#atRate(key, query, perSecond)] : [again(), again()]))
  }

  async stop(): Promise<void> {
    this.#isOver = true
    await Promise.all(this.#running)
    this.failed += this.#sockets.filter(({ readyState }) => readyState !== WebSocket.OPEN).length
    for (const socket of this.#sockets) socket.terminate()
    await this.#pool.close()
  }

  async #atRate(key: string, query: string, perSecond: number): Promise<void> {
    let open = 0
    for (let dueMs = performance.now(); !this.#isOver;) {
      if (open < OPEN_MAX) {
        open++
        void this.#ask(key, query).then(() => open--)
      }
      dueMs -= (Math.log(1 - Math.random()) * 1_000) / perSecond
      await sleep(Math.max(0, dueMs - performance.now()))
    }
  }

  async #ask(key: string, query: string): Promise<void> {
    const sentMs = performance.now()
    try {
      const { statusCode, body } = await this.#pool.request({
        method: 'POST',
        path: `/game/${key}?${query}`,
      })
      const [by, atMs] = [await body.text(), performance.now()]
      if (statusCode === 200) this.played.push({ key, by, atMs, latencyMs: atMs - sentMs })
      else this.failed++
    } catch {
      this.failed++
    }
  }
}
