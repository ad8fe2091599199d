/** The load of a chaos run: an open loop of requests whose answers are all kept. */
import { Client, OpenLoop } from '../helpers/load.ts'
import type { Dice } from '../search/search.ts'
import { ALLOWED, answered, ask, codeOf, type Sent, violationsOf } from './checks.ts'
import type { FinalRead } from './export.ts'
import { type FinalState, keepsList, type Operation } from './history.ts'
import { CLASSES, PROJECT } from './lists.ts'
import type { Report } from './report.ts'

const COUNTERS = 24
/** Durable Objects, behind the `fetch` of their project. */
const JOURNALS = 8
/** One list in so many has a large database, if it has one. */
const LARGE = 7
/** One request in so many goes to the hot counter. */
const HOT = 5
/** One write in so many has an `Idempotency-Key`. */
const KEYED = 2
/** A store that is away takes no write, and confirms no read where that is needed. */
const STORE_AWAY = 'ARIES_E_STORE'

export class Workload {
  readonly #clients: readonly Client[]
  readonly #dice: Dice
  readonly #report: Report
  readonly #loop: OpenLoop
  readonly #histories = new Map<string, Operation[]>()
  readonly #finals: FinalRead[] = []
  readonly #openMax: number
  #under = 0

  constructor(
    deps: { dice: Dice; report: Report },
    init: { urls: readonly string[]; perSecond: number; openMax: number },
  ) {
    this.#dice = deps.dice
    this.#report = deps.report
    this.#openMax = init.openMax
    this.#clients = init.urls.map((url) => new Client(url, 200))
    this.#loop = new OpenLoop(init.perSecond, (n) => this.#send(n))
  }

  /** What was read at the end. */
  get finals(): readonly FinalRead[] {
    return this.#finals
  }

  get keys(): readonly string[] {
    const names = (path: string, count: number): string[] =>
      Array.from({ length: count }, (_, i) => `${path}${i}`)
    return [
      '/counter/hot',
      ...names('/counter/k', COUNTERS),
      ...CLASSES.map((name, i) => `/${name}/${i % LARGE === 2 ? 'large' : 'small'}`),
      ...names(`/${PROJECT}/j`, JOURNALS),
    ]
  }

  start(): void {
    this.#loop.start()
  }

  /** Resolves when every request has its end. */
  stop(): Promise<void> {
    return this.#loop.stop()
  }

  async close(): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.close()))
  }

  /** Undefined when every worker answers; else who does not. */
  async notServed(): Promise<string | undefined> {
    const answers = await Promise.all(
      this.keys.map(async (key, i) => {
        const { status, body } = await this.#ask(i, 'GET', key)
        return status === 200 ? undefined : `${key}: ${status} ${body}`
      }),
    )
    return answers.find((answer) => answer !== undefined)
  }

  /** Reads the end of every worker and checks its history. */
  async check(): Promise<void> {
    for (const key of this.keys) {
      const startMs = performance.now()
      const { status, body } = await this.#ask(0, 'GET', keepsList(key) ? `${key}?all` : key)
      if (status !== 200) {
        this.#report.violation(`${key} cannot be read at the end: ${status} ${body}`)
        continue
      }
      const final = JSON.parse(body) as FinalState
      this.#finals.push({ key, startMs, endMs: performance.now(), final })
      const history = this.#histories.get(key) ?? []
      for (const { what, operations } of violationsOf(history, final)) {
        this.#report.violation(`${key}: ${what}`, operations)
      }
    }
  }

  async #send(n: number): Promise<void> {
    if (this.#under >= this.#openMax) return
    this.#under++
    try {
      if (n % 20 === 0) await this.#task(n)
      else await this.#operate(n)
    } finally {
      this.#under--
    }
  }

  async #task(n: number): Promise<void> {
    const calm = this.#report.calm
    const startMs = performance.now()
    const sent = await this.#ask(n, 'GET', '/hello')
    const end = answered('/hello', sent.status === 200 ? { ...sent, body: '{}' } : sent)
    this.#note({ n, kind: 'read', safe: true, key: '/hello', startMs, ...end }, sent.body, calm)
  }

  async #operate(n: number): Promise<void> {
    const { calm } = this.#report
    const keys = this.keys
    const key = keys[n % HOT === 0 ? 0 : this.#dice.below(keys.length)]!
    const kind = this.#dice.below(4) === 0 ? 'read' : 'write'
    // A task is not run again for a key.
    const mayHaveKey = kind === 'write' && !key.startsWith(`/${PROJECT}/`)
    const keyed = mayHaveKey && this.#dice.below(KEYED) === 0
    const safe = keyed || kind === 'read'
    const startMs = performance.now()
    const order = { n, ...(n % 3 === 0 && { ending: 'bytes' }) }
    const body = keepsList(key) && kind === 'write' ? JSON.stringify(order) : undefined
    const sent = await this.#ask(
      this.#dice.below(this.#clients.length),
      kind === 'read' ? 'GET' : 'POST',
      key,
      body,
      keyed ? { 'idempotency-key': `chaos-${n}` } : {},
    )
    const op: Operation = { n, kind, safe, key, startMs, ...answered(key, sent) }
    const history = this.#histories.get(key) ?? []
    this.#histories.set(key, history)
    history.push(op)
    this.#note(op, sent.body, calm)
  }

  #note(op: Operation, body: string, calm: number | undefined): void {
    this.#report.add(op)
    if (op.outcome === 'ok') return
    const { answer } = op
    const wasCalm = calm !== undefined && calm === this.#report.calm
    if (wasCalm) this.#report.violation(`failed though nothing was broken: ${answer}`, [op])
    // The front was ended: its clients see a connection that is refused or lost.
    else if (answer.startsWith('0 ')) return
    else if (op.safe && !this.#mayFail(op, codeOf(body))) {
      this.#report.violation(`a request that is safe to repeat failed: ${answer}`, [op])
    } else if (!ALLOWED.has(codeOf(body))) {
      this.#report.violation(`an answer that is not documented: ${answer}`, [op])
    }
  }

  /** Only for want of a store: then a write may have been applied before that was gone. */
  #mayFail({ kind }: Operation, code: string): boolean {
    if (code === STORE_AWAY) return true
    const isStoreBroken = this.#report.events.at(-1)?.includes('PostgreSQL') === true
    return kind === 'write' && code === 'ARIES_E_OUTCOME_UNKNOWN' && isStoreBroken
  }

  #ask(front: number, ...request: Parameters<Client['send']>): Promise<Sent> {
    return ask(this.#clients[front % this.#clients.length]!, ...request)
  }
}
