/**
 * The worker class of the simulation. Every turn that changes it increments a counter and describes
 * itself in `last`. So the sequence of commits contains the whole history of the worker. In some seeds
 * the class also has a database, into which each turn writes the same: see `ledger-tables.ts`.
 */
import type { WorkerSocket } from '../../../src/worker/index.ts'
import { Worker } from '../../../src/worker/index.ts'
import { countTurns, overfill, writeTurn } from './ledger-tables.ts'

/** Describes one turn. */
export interface Entry {
  readonly n: number
  readonly request?: number
  /** Set when the turn applied message `k` of the client session `session`. */
  readonly session?: string
  readonly k?: number
  /** The alarm that rang. */
  readonly rang?: SetAlarm
  /** The alarm that the turn set. Without a time: that it removed. */
  readonly set?: SetAlarm
}

export interface SetAlarm {
  /** Absent: the alarm without a name. */
  readonly name?: string | undefined
  readonly at: number | null
}

/** The content of a request. */
export interface Asked {
  readonly id: number
  /** The turn pauses this long in the middle. */
  readonly slowMs?: number
  /** The turn throws after it has changed the state. */
  readonly throws?: boolean
  /** Sets an alarm after this time. Null: removes it. */
  readonly alarmMs?: number | null
  /** Absent: the alarm without a name. */
  readonly alarm?: string | undefined
  /** Deletes the worker. */
  readonly deletes?: boolean
  /** The turn takes so long after it has changed the state that it is given up, and goes on then. */
  readonly lingersMs?: number
}

/** What a response says. */
export interface Told {
  /** Number of the turn. */
  readonly n: number
  /** The same, as the database has it. Absent: there is none. */
  readonly inDatabase?: number | undefined
  /** Names the life of the worker: its first turn. Absent: it has no state. */
  readonly birth?: string | undefined
  readonly node: string
}

/** What a client asks the worker `CALLER_KEY` to do. */
export interface Errand {
  readonly id: number
  /** The worker whose method `book` is called. Absent: a message is sent to the queue. */
  readonly key?: string | undefined
}

export const CALLER_KEY = 'caller'
export const SCHEDULE = 'tick'
export const SLOTS = 9
/** A small state is sent with the fence of a move. A large one is copied before. */
const SLOT_BYTES = 100
const SLOT_BYTES_LARGE = 9_000
export const LARGE_KEY = 'large'
/** Clients and operators delete this worker. */
export const MORTAL_KEY = 'mortal'
/** The same for the database. The large one grows above 1 MB: its pages are then only in the file of the host. */
const SQL_SLOT_BYTES = new Map([
  [LARGE_KEY, 60_000],
  [MORTAL_KEY, 4_000],
])

interface LedgerState {
  n: number
  birth: string
  last: Entry
  sum: number
  [slot: `slot${number}`]: { value: number; padding: string }
}

export default class Ledger extends Worker<LedgerState> {
  /** These are set by each seed. */
  static sessions: 'durable' | undefined
  static override schema: readonly string[] | undefined
  /** A handler begins. */
  static onRun: (kind: string, id: string | number) => void
  /** Makes the call, unless it was made before, and checks the result. */
  static onErrand: (id: number, call: () => Promise<Told | undefined>) => Promise<void>

  async fetch(request: Request): Promise<Response> {
    if (request.method === 'GET') {
      const query = new URL(request.url).searchParams
      if (this.key === CALLER_KEY) this.#call(JSON.parse(query.get('errand')!) as Errand)
      else Ledger.onRun('read', query.get('read')!)
      return this.#told()
    }
    const asked = (await request.json()) as Asked
    Ledger.onRun('request', asked.id)
    if (asked.slowMs !== undefined) await new Promise((done) => setTimeout(done, asked.slowMs))
    if (asked.deletes) {
      this.delete()
      return this.#told()
    }
    if (asked.alarmMs === undefined) this.#note({ request: asked.id })
    else {
      const { alarm: name, alarmMs } = asked
      const at = alarmMs === null ? null : Date.now() + alarmMs
      if (name === undefined) this.setAlarm(at)
      else this.setAlarm(name, at, name)
      this.#note({ request: asked.id, set: { name, at } })
    }
    if (asked.lingersMs !== undefined) {
      await new Promise((done) => setTimeout(done, asked.lingersMs))
      this.#note({ request: asked.id })
    }
    if (asked.throws) this.#fail(asked.id % 3)
    return this.#told()
  }

  async book(id: number): Promise<Told> {
    Ledger.onRun('call', id)
    this.#note({ request: id })
    return (await this.#told().json()) as Told
  }

  /** In the background, because a turn that fails could not undo its call. */
  #call({ id, key }: Errand): void {
    const call = async (): Promise<Told | undefined> => {
      if (key !== undefined) return this.workers.get<Ledger>(this.className, key).call.book(id)
      const queue = this.workers.get<{ add(messages: object[]): void }>('queue', 'jobs')
      await queue.call.add([{ type: 'text', body: Buffer.from(String(id)), delayMs: 0 }])
      return undefined
    }
    this.waitUntil(new Promise((done) => setTimeout(done, 1)).then(() => Ledger.onErrand(id, call)))
  }

  override alarm(at: number, name?: string, payload?: unknown): void {
    Ledger.onRun(name === SCHEDULE ? 'schedule' : 'alarm', `${this.key} ${name} ${at}`)
    if (name === SCHEDULE) {
      this.#note({})
      return
    }
    if (payload !== name) throw new Error('another payload')
    this.#note({ rang: { name, at } })
    this.#tellAll()
  }

  override webSocketOpen(ws: WorkerSocket): void {
    Ledger.onRun('open', ws.url)
    ws.send(`hello ${this.#n}`)
  }

  override webSocketClose(ws: WorkerSocket): void {
    Ledger.onRun('close', ws.url)
    this.#note({})
  }

  override webSocketMessage(ws: WorkerSocket, message: string | Uint8Array): void {
    const [session, k] = String(message).split(' ')
    Ledger.onRun('message', `${session} ${k}`)
    this.#note({ session: session!, k: Number(k) })
    ws.send(`echo ${k} ${this.#n}`)
    this.#tellAll()
  }

  get #n(): number {
    return this.state.get('n') ?? 0
  }

  #told(): Response {
    const birth = this.state.get('birth')
    const n = this.#n
    // Reading would create a database.
    const inDatabase = Ledger.schema && n > 0 ? countTurns(this.sql) : undefined
    return Response.json({ n, inDatabase, birth, node: this.node } satisfies Told)
  }

  #fail(how: number): void {
    if (how === 0) throw new Error('as asked')
    if (how === 1 && Ledger.schema) overfill(this.sql)
    // The turn fails at its end, after the transaction of its database.
    this.state.set('birth', (() => undefined) as never)
  }

  #tellAll(): void {
    for (const socket of this.webSockets) socket.send(`n ${this.#n}`)
  }

  #note(what: Omit<Entry, 'n'>): void {
    const n = this.#n + 1
    const slot = `slot${n % SLOTS}` as const
    const before = this.state.get(slot)?.value ?? 0
    const isEmptied = n % 11 === 0
    if (n === 1) this.state.set('birth', JSON.stringify(what))
    this.state.set('n', n)
    this.state.set('last', { n, ...what })
    this.state.set('sum', (this.state.get('sum') ?? 0) + n - before)
    if (Ledger.schema) {
      const bytes = (SQL_SLOT_BYTES.get(this.key) ?? SLOT_BYTES) * (1 + (n % 3))
      writeTurn(this.sql, { n, ...what }, { slot: n % SLOTS, bytes: isEmptied ? undefined : bytes })
    }
    if (isEmptied) {
      this.state.delete(slot)
      this.state.set('sum', this.state.get('sum')! - n)
      return
    }
    const bytes = this.key === LARGE_KEY ? SLOT_BYTES_LARGE : SLOT_BYTES
    this.state.set(slot, { value: n, padding: 'x'.repeat(bytes) })
  }
}
