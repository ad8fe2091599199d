/** Clients that chat all the time, connect again when they are closed, and check what they hear. */
import { WebSocket } from 'ws'
import type { Report } from './report.ts'

const RECONNECT_MS = 100
const HEAR_TIMEOUT_MS = 60_000

interface Heard {
  readonly seq: number
  readonly from: string
  readonly text: string
}

/** What a room said under each number: it must be the same to everyone, for ever. */
type Chronicle = Map<number, string>

class Member {
  readonly name: string
  readonly room: string
  readonly #url: string
  readonly #report: Report
  readonly #chronicle: Chronicle
  readonly #isDurable: boolean
  /** Said on this connection and not heard yet. */
  readonly #unheard = new Map<string, number>()
  #socket: WebSocket | undefined
  #lastSeq: number | undefined
  #ended = false
  connections = 0

  constructor(
    report: Report,
    chronicle: Chronicle,
    init: { url: string; room: string; isDurable: boolean; i: number },
  ) {
    this.#report = report
    this.#chronicle = chronicle
    this.#isDurable = init.isDurable
    this.name = `c${init.i}`
    this.room = init.room
    this.#url = `${init.url.replace(/^http/, 'ws')}${this.room}?from=${this.name}`
  }

  get open(): boolean {
    return this.#socket?.readyState === WebSocket.OPEN
  }

  connect(): void {
    if (this.#ended) return
    const { calm } = this.#report
    const socket = new WebSocket(this.#url, { handshakeTimeout: HEAR_TIMEOUT_MS })
    this.#socket = socket
    this.#lastSeq = undefined
    this.#unheard.clear()
    let calmAtOpen = calm
    let wasOpen = false
    socket.once('open', () => {
      this.connections++
      wasOpen = true
      calmAtOpen = this.#report.calm
    })
    socket.on('message', (data: Buffer) => this.#hear(JSON.parse(data.toString()) as Heard))
    let failure = ''
    socket.on('error', ({ message }) => {
      failure = ` (${message})`
    })
    socket.once('close', (code) => this.#closed(`${code}${failure}`, calmAtOpen, wasOpen))
  }

  say(text: string): void {
    if (!this.open) return
    this.#unheard.set(text, performance.now())
    this.#socket!.send(text)
  }

  /** Said on a connection that is still open, and not heard yet. */
  get waiting(): number {
    return this.#unheard.size
  }

  end(): void {
    this.#ended = true
    this.#socket?.terminate()
  }

  #hear({ seq, text, from }: Heard): void {
    this.#unheard.delete(text)
    if (this.#lastSeq !== undefined && seq !== this.#lastSeq + 1) {
      const what = `${this.room}: ${this.name} heard ${seq} after ${this.#lastSeq}`
      this.#report.violation(what)
    }
    this.#lastSeq = seq
    const said = `${from}: ${text}`
    const known = this.#chronicle.get(seq)
    if (known === undefined) this.#chronicle.set(seq, said)
    else if (known !== said) {
      this.#report.violation(`${this.room}: number ${seq} is "${known}" and "${said}"`)
    }
  }

  /** A handshake that fails ends with 1006 too, but there was no session to keep. */
  #closed(code: string, calmAtOpen: number | undefined, wasOpen: boolean): void {
    if (this.#ended) return
    if (calmAtOpen !== undefined && calmAtOpen === this.#report.calm) {
      this.#report.violation(`${this.room}: ${this.name} closed with ${code} in a calm period`)
    } else if (wasOpen && this.#isDurable && !this.#report.events.at(-1)?.includes('front')) {
      this.#report.violation(`${this.room}: ${this.name} closed with ${code}`)
    }
    setTimeout(() => this.connect(), RECONNECT_MS)
  }
}

export interface CrowdInit {
  readonly urls: readonly string[]
  /** Path of the rooms, without the name of one. */
  readonly path: string
  readonly rooms: number
  readonly count: number
  /** Only the end of its front may close a client. */
  readonly isDurable: boolean
}

export class Crowd {
  readonly #report: Report
  readonly #chronicles = new Map<string, Chronicle>()
  readonly #members: Member[] = []
  #timer: NodeJS.Timeout | undefined
  #said = 0

  constructor(deps: { report: Report }, { urls, path, rooms, count, isDurable }: CrowdInit) {
    this.#report = deps.report
    for (let i = 0; i < count; i++) {
      const room = `${path}/r${i % rooms}`
      // Rooms and fronts are mixed: every room has members at every front.
      const url = urls[Math.floor(i / rooms) % urls.length]!
      const chronicle = this.#chronicles.get(room) ?? new Map<number, string>()
      this.#chronicles.set(room, chronicle)
      this.#members.push(new Member(this.#report, chronicle, { url, room, isDurable, i }))
    }
  }

  get said(): number {
    return this.#said
  }

  /** Connections that were opened, the first of each member not counted. */
  get reconnects(): number {
    return this.#members.reduce((sum, member) => sum + Math.max(0, member.connections - 1), 0)
  }

  connect(): void {
    for (const member of this.#members) member.connect()
  }

  talk(): void {
    this.#timer = setInterval(() => {
      this.#members[this.#said % this.#members.length]!.say(`message ${this.#said++}`)
    }, 20)
  }

  /** Undefined when everyone is connected; else who is not. */
  notServed(): string | undefined {
    const away = this.#members.find((member) => !member.open)
    return away && `${away.name} of ${away.room} is not connected`
  }

  /** Nobody speaks any more; resolves when all is heard, or too much time has passed. */
  async stop(): Promise<void> {
    clearInterval(this.#timer)
    const endMs = performance.now() + HEAR_TIMEOUT_MS
    while (performance.now() < endMs && this.#members.some((member) => member.waiting > 0)) {
      await new Promise((resolve) => setTimeout(resolve, 20))
    }
    for (const member of this.#members) {
      const { waiting } = member
      if (member.open && waiting > 0) {
        this.#report.violation(`${member.room}: ${waiting} of ${member.name} were never heard`)
      }
    }
    this.#checkOrder()
  }

  end(): void {
    for (const member of this.#members) member.end()
  }

  /** No room has a message twice, or two of one member in the wrong order. */
  #checkOrder(): void {
    for (const [room, chronicle] of this.#chronicles) {
      const seen = new Map<string, number>()
      const last = new Map<string, number>()
      for (const [seq, said] of [...chronicle].sort(([a], [b]) => a - b)) {
        const [from, n] = said.split(': message ') as [string, string]
        if (Number(n) < (last.get(from) ?? 0)) {
          this.#report.violation(`${room}: "${said}" comes after a later one`)
        }
        last.set(from, Number(n))
        const first = seen.get(said)
        if (first !== undefined) {
          this.#report.violation(`${room}: "${said}" has the numbers ${first} and ${seq}`)
        }
        seen.set(said, seq)
      }
    }
  }
}
