/**
 * `POST /owners` on a node's data port asks for the owners of several workers at once. One line
 * answers each question as soon as its owner is found, in any order. A request for each would cost
 * both sides more than the rest of starting a worker.
 *
 * Empty lines are heartbeats: a failover on a busy machine takes seconds, and if the caller took
 * the node for hung, another node would repeat the same work.
 */
import { StringDecoder } from 'node:string_decoder'
import { setImmediate as endOfTurn } from 'node:timers/promises'
import type { Dispatcher } from 'undici'
import { untilAborted } from '../base/abort.ts'
import { formatAddress } from '../base/address.ts'
import { AriesError, type ErrorBody, fromBody } from '../base/errors.ts'
import type { WorkerId } from '../base/identity.ts'
import { LateAgent } from '../base/late-agent.ts'
import { count, either, list, optional, owner, record, text } from '../base/shapes.ts'
import type { Place } from '../gossip/types.ts'
import { afterRunning } from '../net/time.ts'
import type { Decision } from '../placement/types.ts'
import type { OwnerAddress } from './headers.ts'
import type { Links } from './links.ts'

const CONNECTIONS_MAX = 64

/** A node and the address of its data port. */
export type AskedNode = Pick<Place, 'id' | 'host' | 'dataPort'>

export interface OwnerCallsInit {
  readonly links: Links
  readonly connectTimeoutMs: number
}

interface Waiting {
  readonly question: OwnerQuestion
  readonly resolve: (owner: OwnerAddress) => void
  readonly reject: (error: unknown) => void
}

/**
 * Sends the questions of one turn of the event loop together, because all workers of a dead node
 * are resolved at once.
 */
export class OwnerCalls {
  readonly #agent: LateAgent
  readonly #links: Links
  readonly #asked = new Map<string, AskedNode>()
  /** Questions to send at the end of this turn, by node. */
  readonly #gathered = new Map<string, Waiting[]>()
  /** Requests in flight or about to be sent, by node. */
  readonly #calls = new Map<string, Set<AbortController>>()

  constructor(init: OwnerCallsInit) {
    const { links, connectTimeoutMs: timeoutMs } = init
    this.#links = links
    this.#agent = new LateAgent({
      connect: links.connector('', { ownConnection: 'unless-encrypted', timeoutMs }),
      connections: CONNECTIONS_MAX,
      allowH2: false,
    })
  }

  /** There is a node to ask. */
  prepare(): void {
    this.#agent.prepare()
  }

  /**
   * Rejects with the `AriesError` that the node returned, or with the reason why there is no
   * answer.
   */
  ask(node: AskedNode, question: OwnerQuestion): Promise<OwnerAddress> {
    return new Promise((resolve, reject) => {
      const gathered = this.#gathered.get(node.id)
      if (gathered && gathered.length < QUESTIONS_MAX) {
        gathered.push({ question, resolve, reject })
        return
      }
      const waiting: Waiting[] = [{ question, resolve, reject }]
      this.#gathered.set(node.id, waiting)
      void this.#call(node, waiting)
    })
  }

  /** Aborts the requests to a node that gossip declared dead. */
  nodeDown(id: string): void {
    const node = this.#asked.get(id)
    if (node) this.#links.addressDown({ host: node.host, port: node.dataPort })
    this.#asked.delete(id)
    for (const call of this.#calls.get(id) ?? []) call.abort()
  }

  async close(): Promise<void> {
    await this.#agent.destroy()
  }

  /**
   * Sends one batch. Questions that are open when it ends are rejected, so that the callers can ask
   * another node.
   */
  async #call(node: AskedNode, waiting: readonly Waiting[]): Promise<void> {
    const call = new AbortController()
    const calls = this.#calls.get(node.id) ?? new Set()
    this.#calls.set(node.id, calls.add(call))
    const onSilence = (): void =>
      call.abort(
        new Error(
          `a node sent no data for ${SILENCE_MAX_MS} ms when asked for the owners of workers`,
        ),
      )
    let stopWaiting = afterRunning(SILENCE_MAX_MS, onSilence)
    const onData = (): void => {
      stopWaiting()
      stopWaiting = afterRunning(SILENCE_MAX_MS, onSilence)
    }
    let why: unknown = new Error(
      'a node ended its answer early when asked for the owners of workers',
    )
    try {
      await endOfTurn()
      if (this.#gathered.get(node.id) === waiting) this.#gathered.delete(node.id)
      call.signal.throwIfAborted()
      await untilAborted(this.#request(node, waiting, call.signal, onData), call.signal)
    } catch (error) {
      why = error
    } finally {
      stopWaiting()
      calls.delete(call)
    }
    for (const { reject } of waiting) reject(why)
  }

  async #request(
    node: AskedNode,
    waiting: readonly Waiting[],
    signal: AbortSignal,
    onData: () => void,
  ): Promise<void> {
    this.#asked.set(node.id, node)
    const { statusCode, body } = await this.#agent.request({
      origin: `http://${formatAddress(node.host, node.dataPort)}`,
      path: OWNERS_PATH,
      method: 'POST',
      headers: { 'content-type': 'application/json', ...this.#links.authHeader },
      body: JSON.stringify({ questions: waiting.map(({ question }) => question) }),
      signal,
      headersTimeout: 0,
      bodyTimeout: 0,
    })
    if (statusCode !== 200) throw await refusal(statusCode, body)
    const decoder = new AnswerDecoder(waiting.length)
    for await (const chunk of body as AsyncIterable<Buffer>) {
      onData()
      for (const [n, answer] of answersIn(decoder, chunk)) {
        const { resolve, reject } = waiting[n]!
        if (answer instanceof AriesError) reject(answer)
        else resolve(answer)
      }
    }
  }
}

async function refusal(status: number, body: Dispatcher.BodyMixin): Promise<AriesError> {
  const answer: unknown = await body.json().catch(() => undefined)
  return fromBody(answer) ?? new AriesError('ARIES_E_BAD_GATEWAY', `owners: ${status}`)
}

function answersIn(decoder: AnswerDecoder, chunk: Buffer): ReturnType<AnswerDecoder['push']> {
  try {
    return decoder.push(chunk)
  } catch (error) {
    throw new AriesError(
      'ARIES_E_BAD_GATEWAY',
      `the owners of workers could not be looked up: ${(error as Error).message}`,
    )
  }
}

/**
 * Any node can answer who owns a worker. If it has no owner, the node has it placed, claimed and
 * opened.
 */
export type OwnerQuestion = WorkerId & {
  /** An owner that the caller could not reach, and that the node must check. */
  readonly suspect?: { readonly node: string; readonly epoch: number }
  /** The receiving node was chosen to run the worker, and opens it itself if it is not open. */
  readonly open?: OpenOrder
}

export interface OpenOrder {
  /** Why that node was chosen. */
  readonly decision?: Decision
  /** The epoch of its last owner, which is dead, or 0 for none. It saves a read from the store. */
  readonly fromEpoch?: number
  /** The epoch of a live owner that cannot open the worker and hands it over. */
  readonly handOver?: number
  /** No event waits for the worker, so its `start` runs only with the first one. */
  readonly startsLazily?: boolean
  /** The node has released the worker, and takes it back although it is cordoned or draining. */
  readonly isReturning?: boolean
}

export const OWNERS_PATH = '/owners'
export const OWNERS_TYPE = 'application/x-ndjson'
/** Interval between heartbeats. */
export const SIGN_INTERVAL_MS = 500
/**
 * After this long without data, the node counts as hung. A busy event loop sends heartbeats late.
 * A pause of the process that asks does not count.
 */
export const SILENCE_MAX_MS = 4 * SIGN_INTERVAL_MS
/** Most questions in one request. */
export const QUESTIONS_MAX = 256
/** An error lists the nodes that rejected the worker. */
const LINE_CHARS_MAX = 256 * 1024

const isOrder = record({
  decision: optional(record({ candidates: list(record({ id: text })) })),
  fromEpoch: optional(count),
  handOver: optional(count),
})
const isQuestions = list(record({ class: text, key: text, open: optional(isOrder) }))
const isAnswer = either(owner, record({ error: record({ code: text, message: text }) }))

/** Throws `ARIES_E_BAD_REQUEST`. */
export function questionsIn(body: object): readonly OwnerQuestion[] {
  const { questions } = body as { questions?: readonly OwnerQuestion[] }
  if (isQuestions(questions) && questions!.length > 0 && questions!.length <= QUESTIONS_MAX) {
    return questions!
  }
  throw new AriesError(
    'ARIES_E_BAD_REQUEST',
    `a request for the owners of workers must have 1 to ${QUESTIONS_MAX} valid entries`,
  )
}

/** `n`: the index of the question. */
export function answerLine(n: number, answer: OwnerAddress | ErrorBody): string {
  return `${JSON.stringify([n, answer])}\n`
}

/** Throws on an invalid line, and on an answer without an open question. */
export class AnswerDecoder {
  readonly #text = new StringDecoder('utf8')
  readonly #open: Set<number>
  #rest = ''

  constructor(questions: number) {
    this.#open = new Set(Array.from({ length: questions }, (_, n) => n))
  }

  push(chunk: Buffer): [n: number, answer: OwnerAddress | AriesError][] {
    const lines = (this.#rest + this.#text.write(chunk)).split('\n')
    this.#rest = lines.pop()!
    if (this.#rest.length > LINE_CHARS_MAX)
      throw new Error('a node sent too long a line when asked for the owners of workers')
    return lines.filter((line) => line !== '').map((line) => this.#read(line))
  }

  #read(line: string): [number, OwnerAddress | AriesError] {
    const read: unknown = JSON.parse(line)
    const [n, answer] = Array.isArray(read) ? (read as unknown[]) : []
    if (!count(n) || !this.#open.delete(n as number) || !isAnswer(answer)) {
      throw new Error('a node sent an invalid line when asked for the owners of workers')
    }
    return [n as number, fromBody(answer) ?? (answer as OwnerAddress)]
  }
}
