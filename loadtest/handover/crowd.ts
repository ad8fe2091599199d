/** Many clients at one address. Each sends numbered messages, one at a time, and connects again when it has to. */
import { connect, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { WebSocket } from 'ws'
import { ADDRESS, PORTS } from '../../test/addresses/rig.ts'
import { until } from '../../test/helpers/until.ts'

const ROOM_SIZE = 100
const OPENED_AT_ONCE = 200
const TICK_MS = 20
/** A client gives up a connection that owes it an answer, or has not opened, for so long. */
const PATIENCE_MS = 10_000

interface Connection {
  send(number: number): void
  destroy(): void
}

interface Events {
  opened(): void
  answered(number: number): void
  closed(): void
}

function openWebSocket(index: number, { opened, answered, closed }: Events): Connection {
  const ws = new WebSocket(`ws://${ADDRESS}:${PORTS.http}/mirror/${Math.floor(index / ROOM_SIZE)}`)
  ws.on('open', opened).on('message', (data: Buffer) => answered(Number(data.toString())))
  ws.on('error', () => {}).on('close', closed)
  return { send: (number) => ws.send(String(number)), destroy: () => ws.terminate() }
}

function openHttp(_: number, { opened, answered, closed }: Events): Connection {
  const socket: Socket = connect({ host: ADDRESS, port: PORTS.http, noDelay: true }, opened)
  let text = ''
  socket.setEncoding('latin1').on('data', (data: string) => {
    text += data
    if (!text.endsWith(';')) return
    answered(text.startsWith('HTTP/1.1 200') ? Number(/(\d+);$/.exec(text)?.[1]) : -1)
    text = ''
  })
  socket.on('error', () => {}).on('close', closed)
  return {
    send: (number) => socket.write(`GET /number/${number} HTTP/1.1\r\nHost: a\r\n\r\n`),
    destroy: () => socket.destroy(),
  }
}

class Client {
  /** From the time when a message was due until its answer, also if that took a new connection. */
  longestGapMs = 0
  closed = 0
  /** Messages that got no answer on their connection, or a wrong one. */
  lost = 0
  answers = 0
  isOpen = false
  #connection: Connection | undefined
  #number = 0
  #isSent = false
  #sentMs = 0
  #dueSinceMs: number | undefined
  readonly #open: () => void

  constructor(open: typeof openHttp, index: number) {
    this.#open = () => {
      this.#sentMs = performance.now()
      this.#connection = open(index, {
        opened: () => {
          this.isOpen = true
          if (this.#dueSinceMs !== undefined) this.#send()
        },
        answered: (number) => this.#answered(number),
        closed: () => this.#closed(),
      })
    }
    this.#open()
  }

  get isWaiting(): boolean {
    return this.#dueSinceMs !== undefined
  }

  ask(nowMs: number): void {
    const isOwed = this.#isSent || !this.isOpen
    if (isOwed && nowMs - this.#sentMs > PATIENCE_MS) this.#connection!.destroy()
    if (this.isWaiting) return
    this.#dueSinceMs = nowMs
    this.#number++
    if (this.isOpen) this.#send()
  }

  #send(): void {
    this.#isSent = true
    this.#sentMs = performance.now()
    this.#connection!.send(this.#number)
  }

  #answered(number: number): void {
    if (number !== this.#number || !this.#isSent) this.lost++
    this.answers++
    this.longestGapMs = Math.max(this.longestGapMs, performance.now() - (this.#dueSinceMs ?? 1 / 0))
    this.#dueSinceMs = undefined
    this.#isSent = false
  }

  #closed(): void {
    if (this.#connection === undefined) return
    if (this.isOpen) this.closed++
    if (this.#isSent) this.lost++
    // A connection that was refused is tried again after a pause.
    setTimeout(() => this.#connection && this.#open(), this.isOpen ? 0 : 100)
    this.isOpen = this.#isSent = false
  }

  stop(): void {
    const connection = this.#connection
    this.#connection = undefined
    connection?.destroy()
  }
}

export class Crowd {
  readonly clients: Client[] = []
  #timer: NodeJS.Timeout | undefined

  static async open(kind: 'WebSocket' | 'HTTP/1.1', count: number): Promise<Crowd> {
    const crowd = new Crowd()
    for (let i = 0; i < count; i++) {
      crowd.clients.push(new Client(kind === 'WebSocket' ? openWebSocket : openHttp, i))
      if (i % OPENED_AT_ONCE === OPENED_AT_ONCE - 1 || i === count - 1) {
        await until('the clients are connected', () => crowd.clients.every(({ isOpen }) => isOpen))
      }
    }
    return crowd
  }

  /** Each client sends once in `intervalMs`, all at different times. */
  async talk(intervalMs: number): Promise<void> {
    const { clients } = this
    const startMs = performance.now()
    let asked = 0
    this.#timer = setInterval(() => {
      const nowMs = performance.now()
      const due = ((nowMs - startMs) / intervalMs) * clients.length
      for (; asked < due; asked++) clients[asked % clients.length]!.ask(nowMs)
    }, TICK_MS)
    await sleep(Math.min(intervalMs, 3_000))
    for (const client of clients) client.longestGapMs = 0
  }

  /** Each sends a last message, which also shows a connection that has died in silence. */
  async finish(): Promise<void> {
    clearInterval(this.#timer)
    const gaps = this.clients.map(({ longestGapMs, isWaiting }) =>
      isWaiting ? undefined : longestGapMs,
    )
    for (const client of this.clients) client.ask(performance.now())
    await until('all answers', () => {
      const waiting = this.clients.filter(({ isWaiting }) => isWaiting)
      for (const client of waiting) client.ask(performance.now())
      return waiting.length === 0
    })
    // These all leave at once, so their times say nothing.
    for (const [i, client] of this.clients.entries())
      client.longestGapMs = gaps[i] ?? client.longestGapMs
  }

  stop(): void {
    clearInterval(this.#timer)
    for (const client of this.clients) client.stop()
  }
}
