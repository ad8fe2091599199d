/** The only client of one list: it writes in every way, and remembers what it was promised. */
import { once } from 'node:events'
import { WebSocket } from 'ws'
import {
  ALLOWED,
  answered,
  ask,
  codeOf,
  isMissing,
  mayBeLost,
  type Sent,
  violationsOf,
} from '../../chaos/checks.ts'
import type { Appended, Order } from '../../chaos/fixtures/list.ts'
import type { FinalState, Operation } from '../../chaos/history.ts'
import { PROJECT } from '../../chaos/lists.ts'
import type { Client } from '../../helpers/load.ts'
import { until } from '../../helpers/until.ts'
import type { Step } from './cases.ts'

interface ListDeps {
  readonly url: string
  readonly client: Client
  readonly found: (kind: string, detail: string) => void
}

export class ListClient {
  /** `class/key` */
  readonly name: string
  readonly #deps: ListDeps
  readonly #ops = new Map<number, Operation>()
  /** The writes that have a key, and so can be sent again. */
  readonly #keyed = new Map<number, Step>()
  readonly #heard = new Map<number, string>()
  #socket: Promise<WebSocket> | undefined
  #count = 0
  /** Something has happened that may end even a durable session. */
  mayClose = false

  constructor(deps: ListDeps, name: string) {
    this.#deps = deps
    this.name = name
  }

  /** Sends the writes of a step, each once. Resolves with their numbers. */
  async write(step: Step): Promise<number[]> {
    const isProject = this.name.startsWith(PROJECT)
    const isOdd = isProject ? step.caller : step.act === 'message' && this.name.includes('relaxed')
    // Objects have no keys and no endings, and relaxed workers no durable sessions.
    if (isOdd) step = { act: 'call' }
    else if (isProject) step = { ...step, isKeyed: false, ending: undefined }
    // An interleaving event that throws keeps its changes and stores no reply, so a repetition runs again.
    const runsAgain = step.ending === 'throw' && this.name.includes('interleaving')
    const isKeyed = !isProject && (step.isKeyed ? !runsAgain : /alarm|of a worker/.test(step.act))
    const numbers = Array.from({ length: step.count ?? 1 }, (_, i) =>
      isKeyed && i % 3 === 2 ? this.#count : ++this.#count,
    )
    if (isKeyed) for (const n of numbers) this.#keyed.set(n, step)
    await Promise.all(numbers.map((n) => this.#attempt(n, step)))
    return numbers
  }

  async #attempt(n: number, step: Step): Promise<void> {
    const startMs = performance.now()
    const { act, ending, caller } = step
    const isKeyed = this.#keyed.has(n)
    const isLater = act.includes('alarm')
    const isTask = act === 'call' && !this.name.startsWith(PROJECT)
    const order: Order = {
      n,
      isLater,
      ...(ending && { ending }),
      ...((caller || isTask) && { to: this.name, isKeyed }),
    }
    const path = isTask ? '/caller' : `${this.#pathOf(step)}${act === 'call' ? '?call' : ''}`
    const headers = isKeyed && !isTask ? { 'idempotency-key': `${this.name} ${n}` } : {}
    const sent = await (act === 'message'
      ? this.#say(order)
      : ask(this.#deps.client, 'POST', path, JSON.stringify(order), headers))
    let op: Operation = {
      n,
      kind: 'write',
      safe: isKeyed,
      key: this.name,
      // An earlier attempt may be the one that was applied.
      startMs: Math.min(startMs, this.#ops.get(n)?.startMs ?? startMs),
      ...answered(this.name, sent),
    }
    const isOwnError = /WORKER_FAILED|REPLY_TOO_LARGE/.test(codeOf(sent.body)) && (ending || caller)
    if (sent.status > 200 && !isOwnError && !ALLOWED.has(codeOf(sent.body))) {
      this.#deps.found('an answer that is not documented', op.answer)
    }
    if (isOwnError && this.name.includes('turns')) op = { ...op, outcome: 'failed' }
    // The caller's answer says nothing of what it has called, and an alarm is still to ring.
    if (isLater || (caller && op.outcome !== 'ok')) op = { ...op, outcome: 'unknown' }
    if (isLater && sent.status === 200) return this.#awaitAlarm(op, step)
    this.#note(op)
  }

  #pathOf({ caller }: Step): string {
    return caller ? `/${caller}/${this.name.replace('/', '-')}-caller` : `/${this.name}`
  }

  #note(op: Operation): void {
    const first = this.#ops.get(op.n)
    if (first?.outcome === 'ok' && op.outcome === 'ok') {
      if (first.answer.split(' ')[2] === op.answer.split(' ')[2]) return
      if (!mayBeLost(first))
        this.#deps.found('a key got two replies', `${first.answer}, ${op.answer}`)
    } else if (first && first.outcome !== 'failed' && op.outcome !== 'ok') return
    this.#ops.set(op.n, op)
  }

  async #awaitAlarm(op: Operation, step: Step): Promise<void> {
    this.#keyed.delete(op.n)
    await until('the alarm rings', async () => {
      return !(await this.#get<{ isSet: boolean }>(`${this.#pathOf(step)}?alarm=${op.n}`)).isSet
    })
    const value = (await this.list()).indexOf(op.n) + 1
    const isExcused = value === 0 && `${this.name}${step.caller}`.includes('relaxed')
    this.#ops.set(op.n, isExcused ? op : { ...op, outcome: 'ok', value, endMs: performance.now() })
  }

  async #say(order: Order): Promise<Sent> {
    this.#socket ??= this.#connect()
    const socket = await this.#socket
    socket.send(JSON.stringify(order))
    const isOver = (): boolean => this.#heard.has(order.n) || socket.readyState !== WebSocket.OPEN
    await until('a message is answered', isOver)
    const body = this.#heard.get(order.n)
    return body === undefined ? { status: 0, body: 'closed' } : { status: 200, body }
  }

  async #connect(): Promise<WebSocket> {
    let socket!: WebSocket
    await until('a WebSocket opens', async () => {
      socket = new WebSocket(`${this.#deps.url.replace('http', 'ws')}/${this.name}`)
      socket.on('error', () => {})
      return once(socket, 'open').then(() => true)
    })
    socket.on('message', (data: Buffer) => {
      const { n } = JSON.parse(String(data)) as Appended
      if (this.#heard.has(n)) this.#deps.found('a message was answered twice', String(data))
      this.#heard.set(n, String(data))
    })
    socket.once('close', (code, reason) => {
      this.#socket = undefined
      if (!this.mayClose) this.#deps.found('a durable session was closed', `${code} ${reason}`)
    })
    return socket
  }

  /** Sends writes that have a key again, until each has an answer that will not change. */
  async repeat(numbers: Iterable<number> = this.#keyed.keys()): Promise<void> {
    for (const n of numbers) {
      const step = this.#keyed.get(n)
      if (step === undefined) continue
      await until('a write with a key succeeds', async () => {
        await this.#attempt(n, step)
        const fails = step.ending === 'throw' || step.ending === 'large reply'
        return fails || !this.#keyed.has(n) || this.#ops.get(n)!.outcome === 'ok'
      })
    }
  }

  /** Has the writes of a step confirmed, as far as they have keys. */
  async settle(numbers: readonly number[]): Promise<void> {
    // A repetition would hide a refusal that was not true.
    if (numbers.some((n) => this.#outcomeOf(n) === 'failed')) await this.check()
    await this.repeat(numbers.filter((n) => this.#outcomeOf(n) !== 'ok'))
  }

  /** Commits one more number, and resolves with it. */
  async mark(): Promise<number> {
    await until('a write succeeds', async () => {
      await this.write({ act: 'request', isKeyed: true })
      await this.check()
      return this.#outcomeOf(this.#count) === 'ok'
    })
    return this.#count
  }

  #outcomeOf(n: number): Operation['outcome'] {
    return this.#ops.get(n)!.outcome
  }

  async #get<T>(path: string): Promise<T> {
    let sent!: Sent
    await until('a worker can be read', async () => {
      sent = await ask(this.#deps.client, 'GET', path)
      if (sent.status !== 200) throw new Error(`${path}: ${sent.status} ${sent.body}`)
      return true
    })
    return JSON.parse(sent.body) as T
  }

  async list(): Promise<readonly number[]> {
    return (await this.#get<Required<FinalState>>(`/${this.name}?all`)).list
  }

  /** Compares the list with all promises so far. */
  async check(): Promise<void> {
    const list = await this.list()
    const ops = [...this.#ops.values()]
    const [violation] = violationsOf(ops, { value: list.length, list })
    const told = ops.map(({ n, answer }) => `\n  ${n}: ${answer.slice(0, 200)}`).join('')
    if (violation)
      this.#deps.found(violation.what, `${this.name} has [${list.join()}] after${told}`)
    // What the list has now is committed, also in a relaxed worker.
    for (const op of ops) {
      this.#ops.set(op.n, {
        ...op,
        pid: undefined,
        outcome: isMissing(op, list) ? 'unknown' : op.outcome,
      })
    }
  }

  /** The worker has its state of the time `savedMs` again. */
  wentBack(savedMs: number): void {
    for (const op of this.#ops.values()) {
      if (op.endMs < savedMs) continue
      this.#ops.set(op.n, { ...op, outcome: 'unknown' })
      // A caller that is newer than the checkpoint keeps its reply.
      if (this.#keyed.get(op.n)?.caller) this.#keyed.delete(op.n)
    }
  }

  async close(): Promise<void> {
    this.mayClose = true
    ;(await this.#socket?.catch(() => undefined))?.terminate()
  }
}
