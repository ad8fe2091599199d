/** Sends requests of simulated clients to a front over TCP, and checks their results. */
import { connect } from 'node:net'
import type { AriesError } from '../../../src/base/errors.ts'
import type { VirtualClock } from '../../../src/base/virtual-clock.ts'
import { type Random, randomInt } from '../../../src/base/world.ts'
import type { VirtualProcess } from '../runtime/process.ts'
import type { Checks } from './checks.ts'
import { FRONT_PORT } from './cluster.ts'
import { type Asked, CALLER_KEY, type Errand, type Told } from './ledger.ts'

export interface RequestsDeps {
  readonly clock: VirtualClock
  readonly random: Random
  readonly checks: Checks
  readonly client: VirtualProcess
  readonly say: (text: string) => void
  /** The number of the present outage, if the store is stopped and nothing else can leave a write in doubt. */
  readonly cleanStop: () => number | undefined
}

interface Answer {
  readonly status: number
  readonly node: string
  readonly body: string
}

/**
 * After these errors the request may have been applied. All other errors guarantee that it was not.
 */
const UNKNOWN = new Set([
  'ARIES_E_OUTCOME_UNKNOWN',
  'ARIES_E_TIMEOUT',
  'ARIES_E_BAD_GATEWAY',
  'ARIES_E_PROCESS_DIED',
])
/** The worker threw, as it was asked to. */
const THROWN = new Set(['ARIES_E_WORKER_FAILED', 'ARIES_E_STATE_TOO_LARGE'])
const RETRY_MS = 40

/** A request and its result. */
interface Sent {
  readonly key: string
  readonly keyed: boolean
  readonly deletes: boolean
  over: boolean
  applied: boolean | undefined
}

export class Requests {
  readonly counts = { acked: 0, read: 0, thrown: 0, failed: 0, retried: 0 }
  /** The messages that the queue has taken. */
  readonly queued: number[] = []
  readonly #deps: RequestsDeps
  /** The errands whose calls have not been made. */
  readonly #errands = new Set<number>()
  readonly #fronts: number
  readonly #sent = new Map<number, Sent>()
  /** Descriptions of the reads in flight. */
  readonly #reading = new Map<number, string>()
  #reads = 0

  constructor(deps: RequestsDeps, init: { fronts: number }) {
    this.#deps = deps
    this.#fronts = init.fronts
  }

  get pending(): number {
    let pending = this.#reading.size
    for (const { over } of this.#sent.values()) if (!over) pending++
    return pending
  }

  /** Sends a change. `keyed`: with an `Idempotency-Key`, and repeated until it is answered. */
  change(key: string, keyed: boolean, ask: Omit<Asked, 'id'>): void {
    const id = this.#sent.size + 1
    this.#sent.set(id, {
      key,
      keyed,
      deletes: ask.deletes === true,
      over: false,
      applied: undefined,
    })
    if (ask.deletes) this.#deps.checks.deleting(key)
    void this.#change(this.#sent.get(id)!, { id, ...ask })
  }

  /** Has a worker call a method of the worker `key`, or without one send a message to the queue. */
  call(key?: string): void {
    const id = this.#sent.size + 1
    // Nobody waits for it: the host of the caller may crash.
    this.#sent.set(id, {
      key: key ?? '',
      keyed: false,
      deletes: false,
      over: true,
      applied: undefined,
    })
    this.#errands.add(id)
    const errand = encodeURIComponent(JSON.stringify({ id, key } satisfies Errand))
    const front = randomInt(this.#deps.random, this.#fronts)
    void this.#ask(front, `GET /ledger/${CALLER_KEY}?errand=${errand} HTTP/1.1\r\n`, '')
  }

  readonly onErrand = async (id: number, call: () => Promise<Told | undefined>): Promise<void> => {
    if (!this.#errands.delete(id)) return
    const sent = this.#sent.get(id)!
    const stop = this.#deps.cleanStop()
    try {
      const told = await call()
      if (told) this.#deps.checks.acknowledged(sent.key, id, told)
      else this.queued.push(id)
    } catch (error) {
      const { code } = error as AriesError
      this.#deps.say(`call ${id} of ${sent.key}: ${code}`)
      if (!UNKNOWN.has(code) || this.#isStillStopped(stop)) sent.applied = false
    }
  }

  /** Whether the store has been stopped since then, so that nothing can have reached it. */
  #isStillStopped(stop: number | undefined): boolean {
    return stop !== undefined && stop === this.#deps.cleanStop()
  }

  /** Sends a read. Resolves with the node that answered, or undefined if none did. */
  async read(
    key: string,
    front = randomInt(this.#deps.random, this.#fronts),
  ): Promise<string | undefined> {
    const { checks, clock } = this.#deps
    const atLeast = checks.told(key)
    const read = ++this.#reads
    this.#reading.set(read, `of ${key} over front ${front + 1}, since ${clock.nowMs()} ms`)
    const answer = await this.#ask(front, `GET /ledger/${key}?read=${read} HTTP/1.1\r\n`, '')
    this.#reading.delete(read)
    if (answer?.status !== 200) {
      this.counts.failed++
      return undefined
    }
    this.counts.read++
    const told = JSON.parse(answer.body) as Told
    checks.read(key, told, atLeast)
    return told.node
  }

  /** Called at rest: checks that every error was correct. */
  atRest(): void {
    const { checks } = this.#deps
    for (const read of this.#reading.values()) checks.fail('I6', `a read ${read} has no answer`)
    for (const [id, { keyed, deletes, over, applied }] of this.#sent) {
      if (!over) checks.fail('I6', `request ${id} has no answer`)
      else if (applied === false && checks.wasApplied(id)) {
        checks.fail('I6', `request ${id} was applied after an error that rules that out`)
      } else if (keyed && applied && !deletes && !checks.wasApplied(id)) {
        checks.fail('I4', `request ${id} was answered and is not there`)
      }
    }
  }

  async #change(sent: Sent, asked: Asked): Promise<void> {
    const { clock, checks } = this.#deps
    const { key, keyed } = sent
    const body = JSON.stringify(asked)
    const head = `POST /ledger/${key} HTTP/1.1\r\n${keyed ? `idempotency-key: r${asked.id}\r\n` : ''}`
    let front = randomInt(this.#deps.random, this.#fronts)
    const stop = this.#deps.cleanStop()
    for (;;) {
      const answer = await this.#ask(front, head, body)
      front = (front + 1) % this.#fronts
      if (answer?.status === 200) {
        this.counts.acked++
        sent.over = sent.applied = true
        const told = JSON.parse(answer.body) as Told
        if (asked.deletes) checks.deleted(key, told)
        else checks.acknowledged(key, asked.id, told)
        return
      }
      const code = answer ? codeOf(answer) : 'connection lost'
      this.#deps.say(`request ${asked.id} of ${key}: ${code}`)
      const hasThrown = THROWN.has(code)
      if (hasThrown && !asked.throws) checks.fail('I11', `${key}: request ${asked.id} got ${code}`)
      if (!keyed || hasThrown) {
        // A turn that is given up is never applied.
        const mayBeApplied = asked.lingersMs === undefined && !this.#isStillStopped(stop)
        const unknown = (!answer || UNKNOWN.has(code)) && mayBeApplied
        this.counts[hasThrown ? 'thrown' : 'failed']++
        sent.over = true
        sent.applied = unknown ? undefined : false
        if (sent.deletes && !unknown) checks.notDeleted(key)
        return
      }
      this.counts.retried++
      this.counts.failed++
      await new Promise<void>((resolve) => void clock.after(RETRY_MS, resolve))
    }
  }

  /** Resolves with undefined if the connection failed before the response was complete. */
  #ask(front: number, head: string, body: string): Promise<Answer | undefined> {
    return new Promise((resolve) => {
      this.#deps.client.run(() => {
        let text = ''
        const socket = connect({ host: '127.0.0.1', port: FRONT_PORT + front })
        socket.setEncoding('utf8')
        socket.on('data', (piece: string) => {
          text += piece
        })
        socket.on('error', () => undefined)
        socket.on('close', () => resolve(answerOf(text)))
        const length = body === '' ? '' : `content-length: ${body.length}\r\n`
        socket.write(`${head}host: sim\r\nconnection: close\r\n${length}\r\n${body}`)
      })
    })
  }
}

function answerOf(text: string): Answer | undefined {
  const end = text.indexOf('\r\n\r\n')
  if (end < 0) return undefined
  const head = text.slice(0, end)
  const length = Number(/^content-length: (\d+)/im.exec(head)?.[1])
  const body = text.slice(end + 4)
  if (body.length !== length) return undefined
  return {
    status: Number(head.slice(9, 12)),
    node: /^aries-node: (\S+)/im.exec(head)?.[1] ?? '',
    body,
  }
}

function codeOf({ status, body }: Answer): string {
  return /ARIES_E_\w+/.exec(body)?.[0] ?? `status ${status}`
}
