/**
 * Random events of an interleaving worker, and the same changes in a plain map. Each event reads what the map has, the
 * store never has a part of what happened between two waits, and nothing is heard before it is stored. Now and then the store
 * fails, and the worker opens again.
 */

import { setImmediate as nextTurn } from 'node:timers/promises'
import t from 'tap'
import { type Random, randomInt, realWorld, seededRandom } from '../../src/base/world.ts'
import { TestClient } from '../../src/host/testing/clients.ts'
import { OpenWorker } from '../../src/host/worker/open-worker.ts'
import { OpenMail } from '../../src/host/worker/sessions/open-mail.ts'
import { WebSocketSession } from '../../src/host/worker/sessions/web-socket-session.ts'
import type { Mail } from '../../src/host/worker/turns/mailbox.ts'
import type { CommitRecord } from '../../src/store/store.ts'
import { Worker } from '../../src/worker/index.ts'
import { SectionState } from '../../src/worker/state.ts'
import { config, workerDeps } from './worker-deps.ts'

const EVENTS = 600
const { clock } = realWorld

type Entries = Record<string, number>

class Room extends Worker<Entries> {
  static readonly interleaving = true
  static override readonly schema = ['CREATE TABLE changes(n INTEGER PRIMARY KEY)']

  override fetch(): Response {
    return new Response()
  }
}

class Bench {
  readonly random: Random
  /** What the worker should have: `n` counts the changes. */
  entries = new Map<string, number>()
  rows = new Set<number>()
  /** The same after each change that was the last one before a wait. */
  readonly whole = new Map<number, string>([[0, textOf([], [])]])
  readonly stored = new Map<string, Uint8Array>()
  storedChange = 0
  /** Those who wait for something outside. */
  readonly waiting: (() => void)[] = []
  readonly faults: string[] = []
  worker: OpenWorker
  /** How often the code of an event began or went on. */
  pieces = 0
  heard = 0
  thrown = 0
  #seq = 0
  #epoch = 0
  #fails = false

  constructor(seed: number) {
    this.random = seededRandom(seed)
    this.worker = this.#open()
  }

  #open(): OpenWorker {
    const commit = async (
      _node: string,
      _incarnation: number,
      records: readonly CommitRecord[],
    ) => {
      for (let i = randomInt(this.random, 4); i > 0; i--) await nextTurn()
      if (this.#fails && records.length > 0) {
        this.#fails = false
        throw new Error('as asked')
      }
      for (const record of records) this.#store(record)
      return records.map(() => 'ok' as const)
    }
    const worker = new OpenWorker(workerDeps(Room, clock, commit), {
      id: { class: 'c', key: 'k' },
      node: 'n',
      epoch: ++this.#epoch,
      seq: this.#seq,
      sections: new Map(this.stored),
      version: this.#seq === 0 ? 0 : 1,
      config,
    })
    this.#connect(worker)
    return worker
  }

  #store({ seq, set, remove }: CommitRecord): void {
    this.#seq = seq
    for (const name of remove) this.stored.delete(name)
    for (const { name, value } of set) this.stored.set(name, value)
    const state = new SectionState(this.stored)
    this.storedChange = (state.get('n') as number | undefined) ?? 0
    const whole = this.whole.get(this.storedChange)
    const there = textOf(state.entries(), [])
    if (whole?.split('|')[0] !== there.split('|')[0]) this.faults.push(`stored in part: ${there}`)
  }

  #connect(worker: OpenWorker): void {
    const front = { front: 'f', shard: 0, boot: 1 }
    const session = new WebSocketSession({ id: `${this.#epoch}`, front, worker, url: '/' })
    const client = new TestClient(async () => undefined)
    client.attach(session)
    const { link } = session
    const send = link!.send.bind(link)
    link!.send = (frame) => {
      if (frame.type === 'message') this.hear(Number(frame.data))
      send(frame)
    }
    worker.offer(new OpenMail(session, 0, () => new Request('http://c')), true)
  }

  /** Something that was sent after this change. */
  hear(change: number): void {
    this.heard++
    if (this.storedChange < change) this.faults.push(`${change} was heard too early`)
  }

  get n(): number {
    return this.entries.get('n') ?? 0
  }

  #change(room: Room): void {
    const n = this.n + 1
    const name = `e${randomInt(this.random, 5)}`
    const kind = randomInt(this.random, 4)
    if (kind === 0) {
      room.state.delete(name)
      this.entries.delete(name)
    } else if (kind === 1) {
      room.sql`INSERT INTO changes VALUES (${n})`
      this.rows.add(n)
    } else {
      room.state.set(name, n)
      this.entries.set(name, n)
    }
    room.state.set('n', n)
    this.entries.set('n', n)
  }

  #endPiece(): void {
    this.whole.set(this.n, textOf(this.entries, this.rows))
  }

  /** The code of one event. */
  async #program(room: Room, of: OpenWorker): Promise<number> {
    this.pieces++
    for (let step = randomInt(this.random, 8); step >= 0; step--) {
      const there = textOf(
        room.state.entries(),
        room.sql`SELECT n FROM changes`.map(({ n }) => n),
      )
      if (there !== textOf(this.entries, this.rows)) this.faults.push(`read ${there}`)
      const kind = randomInt(this.random, 10)
      if (kind < 5) this.#change(room)
      else if (kind === 5) for (const ws of room.webSockets) ws.send(String(this.n))
      else if (kind === 6) {
        const { pieces } = this
        for (let i = 0; i < 5; i++) await Promise.resolve()
        if (pieces !== this.pieces) this.faults.push('another event came between')
      } else if (kind === 7 && this.random.next() < 0.3) {
        this.#endPiece()
        this.thrown++
        throw new Error(String(this.n))
      } else {
        this.#endPiece()
        await new Promise<void>((resolve) => this.waiting.push(resolve))
        this.pieces++
        // Nobody hears it any more.
        if (of.dropped) return 0
      }
    }
    this.#endPiece()
    return this.n
  }

  offer(): void {
    const { worker } = this
    const heard = (text: unknown): void => this.hear(Number(text))
    const mail: Mail = {
      arrivedMs: clock.nowMs(),
      abandoned: false,
      inOutage: 'refused',
      run: (room) => this.#program(room as Room, worker),
      succeed: heard,
      fail: ({ code, cause }) => {
        if (code === 'ARIES_E_WORKER_FAILED') heard((cause as Error).message)
      },
      moved: () => undefined,
    }
    worker.offer(mail, true)
  }

  /** The store fails, and another host opens the worker from what it has. */
  async fail(): Promise<void> {
    this.#fails = true
    while (!this.worker.dropped) {
      this.offer()
      this.goOn()
      await nextTurn()
    }
    while (this.waiting.length > 0) this.goOn()
    await nextTurn()
    await nextTurn()
    const [entries, rows] = JSON.parse(`[${this.whole.get(this.storedChange)!.replace('|', ',')}]`)
    this.entries = new Map(entries)
    this.rows = new Set(rows)
    // Changes that are lost may not have the number of a later one.
    for (const n of this.whole.keys()) if (n > this.storedChange) this.whole.delete(n)
    this.worker = this.#open()
  }

  /** One of those who wait gets its answer. */
  goOn(): void {
    if (this.waiting.length === 0) return
    const [go] = this.waiting.splice(randomInt(this.random, this.waiting.length), 1)
    // Answers come one by one.
    setImmediate(go!)
  }
}

function textOf(entries: Iterable<readonly [string, unknown]>, rows: Iterable<unknown>): string {
  const sorted = [...entries].toSorted(([a], [b]) => (a < b ? -1 : 1))
  return `${JSON.stringify(sorted)}|${JSON.stringify([...rows])}`
}

for (const seed of [1, 2, 3]) {
  t.test(`random events, seed ${seed}`, async (t) => {
    const bench = new Bench(seed)
    for (let event = 0; event < EVENTS; event++) {
      bench.offer()
      for (let i = randomInt(bench.random, 4); i > 0; i--) bench.goOn()
      if (bench.random.next() < 0.5) await nextTurn()
      if (event % 100 === 50) await bench.fail()
    }
    while (bench.worker.load > 0) {
      bench.goOn()
      await nextTurn()
    }
    t.same(bench.faults.slice(0, 5), [])
    t.equal(bench.storedChange, bench.n, 'all is stored')
    t.ok(bench.thrown > 0 && bench.heard > EVENTS / 4)
    bench.worker.retire()
  })
}
