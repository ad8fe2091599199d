/** Queues: a worker stores the messages and passes them to the project's `queue` handler in batches. */
import { setImmediate, setTimeout as sleep } from 'node:timers/promises'
import type { AriesError } from '../../base/errors.ts'
import { limitReached } from '../../base/limits.ts'
import { STORE_OUTAGE_MS_MAX } from '../../wire/repeating.ts'
import { decodeValue, encodeValue } from '../../worker/section.ts'
import type { Worker, WorkerClass } from '../../worker/worker.ts'
import { toInt32, toOptions, toText } from '../http/arguments.ts'
import { currentContext } from '../http/event-context.ts'
import { type ConsumerSettings, STORE_CLASSES } from '../wrangler/stores.ts'
import { type BytesLike, bytesOf } from './bytes.ts'
import { StoreWorker } from './store-worker.ts'

const BODY_BYTES_MAX = 128 * 1_024
const BATCH_BYTES_MAX = 256 * 1_024
const BATCH_MAX = 100
const DELAY_S_MAX = 86_400
/** Visibility timeout of messages in a running batch: after a crash, they are delivered again after this time. */
const VISIBILITY_MS = 60_000
const HOLD_MS = 20_000
const STORE_RETRY_MS = 500

type ContentType = 'json' | 'text' | 'bytes' | 'v8'

interface SentMessage {
  readonly type: ContentType
  readonly body: Uint8Array
  readonly delayMs: number
}

interface StoredMessage {
  readonly id: number
  readonly type: ContentType
  readonly body: Uint8Array
  readonly sent: number
  readonly attempts: number
}

interface BatchOutcome {
  readonly done: readonly number[]
  readonly again: readonly (readonly [id: number, delayMs: number])[]
}

interface QueueCalls {
  add(messages: readonly SentMessage[]): void
  hold(ids: readonly number[]): void
  settle(settled: BatchOutcome): void
}

export interface Consumer {
  readonly settingsOf: (queue: string) => ConsumerSettings | undefined
  readonly run: (worker: Worker, batch: object) => Promise<unknown>
}

export function queueWorker({ settingsOf, run }: Consumer): WorkerClass {
  return class extends StoreWorker implements QueueCalls {
    static override readonly schema: readonly string[] = [
      `CREATE TABLE messages (id INTEGER PRIMARY KEY AUTOINCREMENT, type TEXT NOT NULL, body BLOB NOT NULL,
        sent INTEGER NOT NULL, due INTEGER NOT NULL, attempts INTEGER NOT NULL DEFAULT 0)`,
      'CREATE INDEX by_due ON messages (due)',
    ]
    #running = 0

    add(messages: readonly SentMessage[]): void {
      const now = Date.now()
      for (const { type, body, delayMs } of messages) {
        this.sql`INSERT INTO messages (type, body, sent, due)
          VALUES (${type}, ${body as Uint8Array<ArrayBuffer>}, ${now}, ${now + delayMs})`
      }
      this.#arm()
    }

    hold(ids: readonly number[]): void {
      const due = Date.now() + VISIBILITY_MS
      for (const id of ids) this.sql`UPDATE messages SET due = ${due} WHERE id = ${id}`
    }

    settle({ done, again }: BatchOutcome): void {
      for (const id of done) this.sql`DELETE FROM messages WHERE id = ${id}`
      const now = Date.now()
      for (const [id, delayMs] of again) {
        this.sql`UPDATE messages SET due = ${now + delayMs} WHERE id = ${id}`
      }
      this.#arm()
    }

    override alarm(): void {
      const settings = settingsOf(this.key)
      if (!settings) return
      const now = Date.now()
      while (this.#running < settings.batchesMax) {
        const messages = this.sql<StoredMessage>`SELECT id, type, body, sent, attempts FROM messages
          WHERE due <= ${now} ORDER BY id LIMIT ${settings.sizeMax}`
        if (messages.length === 0) break
        const due = now + VISIBILITY_MS
        for (const { id } of messages) {
          this.sql`UPDATE messages SET due = ${due}, attempts = attempts + 1 WHERE id = ${id}`
        }
        this.#running++
        this.waitUntil(this.#deliver(messages, settings))
      }
      // No batch may ever be settled, because the host crashes or an outage lasts too long.
      if (this.#running >= settings.batchesMax) this.setAlarm(now + VISIBILITY_MS)
      else this.#arm()
    }

    /** Sets the alarm for the next batch: when it is full, or when its first message has waited long enough. */
    #arm(): void {
      const settings = settingsOf(this.key)
      if (!settings || this.#running >= settings.batchesMax) return
      const now = Date.now()
      const { sizeMax, waitMs } = settings
      const waiting = this.sql`SELECT 1 FROM messages WHERE due <= ${now} LIMIT ${sizeMax}`.length
      const [next] = this.sql<{ at: number | null }>`SELECT min(max(due, sent + ${waitMs})) AS at
        FROM messages`
      this.setAlarm(waiting >= sizeMax ? now : next!.at)
    }

    async #deliver(messages: readonly StoredMessage[], settings: ConsumerSettings): Promise<void> {
      const self = this.workers.get<QueueCalls>(this.className, this.key).call
      const ids = messages.map(({ id }) => id)
      const controller = new AbortController()
      const holding = this.#holdUntil(controller.signal, () => self.hold(ids))
      let outcome: BatchOutcome
      try {
        // The attempt must be in the store before the handler can crash the host.
        // A call from within the turn of the alarm would be refused as a cycle.
        await setImmediate()
        const isCounted = await whenStored(() => self.hold([]), true).then(
          () => true,
          // The turn of the alarm was not committed, so the messages are delivered anew.
          (error: AriesError) => error.code !== 'ARIES_E_NOT_OWNER',
        )
        if (!isCounted) return
        // The host was lost during the last attempt of a spent message.
        const { live = [], spent = [] } = Object.groupBy(messages, ({ attempts }) =>
          attempts > settings.retriesMax ? 'spent' : 'live',
        )
        if (spent.length > 0) {
          console.error(
            `queue ${this.key}: ${spent.length} messages have used up max_retries, so the queue no longer delivers them`,
          )
        }
        const batch = new MessageBatch(this.key, live, settings)
        const hasFailed =
          live.length > 0 &&
          (await run(this, batch).then(
            () => false,
            (error: unknown) => {
              console.error(error)
              return true
            },
          ))
        const { done, again, dead: failed } = MessageBatch.settle(batch, hasFailed)
        const dead = [...spent, ...failed]
        if (dead.length > 0) {
          limitReached(
            'queues.consumers[].max_retries',
            `the queue ${this.key} gave up on messages that had used up their retries`,
          )
        }
        if (dead.length > 0 && settings.deadLetters) {
          const letters = this.workers.get<QueueCalls>(this.className, settings.deadLetters)
          const added = dead.map(({ type, body }) => ({ type, body, delayMs: 0 }))
          await whenStored(() => letters.call.add(added), false)
        }
        controller.abort()
        await holding
        outcome = { done: [...done, ...dead.map(({ id }) => id)], again }
      } finally {
        controller.abort()
        this.#running--
      }
      // After the batch has stopped counting as running, so that this sets the alarm for the next one.
      await whenStored(() => self.settle(outcome), true)
    }

    async #holdUntil(signal: AbortSignal, work: () => Promise<unknown>): Promise<void> {
      while (!signal.aborted) {
        await sleep(HOLD_MS, undefined, { signal }).catch(() => undefined)
        if (!signal.aborted) await work().catch(() => undefined)
      }
    }
  }
}

/**
 * Repeats a call while the store is away, so that no handler has to be repeated. `isIdempotent`: also if the call may
 * have been applied.
 */
async function whenStored(call: () => Promise<unknown>, isIdempotent: boolean): Promise<void> {
  const untilMs = Date.now() + STORE_OUTAGE_MS_MAX
  for (;;) {
    try {
      await call()
      return
    } catch (error) {
      const { code } = error as AriesError
      const isInDoubt = code === 'ARIES_E_OUTCOME_UNKNOWN' || code === 'ARIES_E_TIMEOUT'
      const mayRepeat = code === 'ARIES_E_STORE' || (isIdempotent && isInDoubt)
      if (!mayRepeat || Date.now() > untilMs) throw error
    }
    await sleep(STORE_RETRY_MS)
  }
}

type MessageOutcome = 'ack' | { readonly delayMs: number }

interface RetryOptions {
  readonly delaySeconds?: number
}

/** The argument of the `queue` handler. */
class MessageBatch {
  readonly queue: string
  readonly messages: readonly Message[]
  readonly #stored: readonly StoredMessage[]
  readonly #settings: ConsumerSettings
  readonly #decisions = new Map<number, MessageOutcome>()

  constructor(queue: string, stored: readonly StoredMessage[], settings: ConsumerSettings) {
    this.queue = queue
    this.#stored = stored
    this.#settings = settings
    this.messages = stored.map(
      (each) => new Message(each, (decision) => this.#decide(each, decision)),
    )
  }

  ackAll(): void {
    for (const each of this.#stored) this.#decide(each, 'ack')
  }

  retryAll(options?: RetryOptions): void {
    for (const each of this.#stored) this.#decide(each, toOptions(options, 'options'))
  }

  /** Decides on the remaining messages. `dead`: they failed too often and go to the dead letter queue. */
  static settle(
    batch: MessageBatch,
    hasFailed: boolean,
  ): BatchOutcome & { readonly dead: readonly StoredMessage[] } {
    if (hasFailed) batch.retryAll()
    else batch.ackAll()
    const { retriesMax } = batch.#settings
    const failed = batch.#stored.filter(({ id }) => batch.#decisions.get(id) !== 'ack')
    return {
      done: batch.#stored.filter((each) => !failed.includes(each)).map(({ id }) => id),
      again: failed
        .filter(({ attempts }) => attempts < retriesMax)
        .map(({ id }) => [id, (batch.#decisions.get(id) as { delayMs: number }).delayMs]),
      dead: failed.filter(({ attempts }) => attempts >= retriesMax),
    }
  }

  /** The first decision applies. */
  #decide({ id }: StoredMessage, decision: 'ack' | RetryOptions): void {
    if (this.#decisions.has(id)) return
    const { retryDelayMs } = this.#settings
    const delayMs = decision === 'ack' ? 0 : delayOf(decision.delaySeconds, retryDelayMs)
    this.#decisions.set(id, decision === 'ack' ? 'ack' : { delayMs })
  }
}

class Message {
  readonly id: string
  readonly timestamp: Date
  readonly body: unknown
  readonly attempts: number
  readonly #decide: (decision: 'ack' | RetryOptions) => void

  constructor(stored: StoredMessage, decide: (decision: 'ack' | RetryOptions) => void) {
    this.id = stored.id.toString(16).padStart(32, '0')
    this.timestamp = new Date(stored.sent)
    this.body = bodyOf(stored)
    this.attempts = stored.attempts + 1
    this.#decide = decide
  }

  ack(): void {
    this.#decide('ack')
  }

  retry(options?: RetryOptions): void {
    this.#decide(toOptions(options, 'options'))
  }
}

interface SendOptions {
  readonly contentType?: ContentType
  readonly delaySeconds?: number
}

/** `env.QUEUE` */
export class Queue {
  readonly #name: string
  readonly #delayMs: number

  constructor(name: string, delayMs: number) {
    this.#name = name
    this.#delayMs = delayMs
  }

  async send(body: unknown, options?: SendOptions): Promise<void> {
    await this.#add([sentOf(body, toOptions(options, 'options'), this.#delayMs)])
  }

  async sendBatch(
    messages: Iterable<SendOptions & { readonly body: unknown }>,
    options?: Pick<SendOptions, 'delaySeconds'>,
  ): Promise<void> {
    const delayMs = delayOf(toOptions(options, 'options').delaySeconds, this.#delayMs)
    const sent = Array.from(messages, (message) => sentOf(message.body, message, delayMs))
    if (sent.length === 0) throw new TypeError('sendBatch() requires at least one message')
    const bytes = sent.reduce((sum, { body }) => sum + body.length, 0)
    if (sent.length > BATCH_MAX || bytes > BATCH_BYTES_MAX) {
      limitReached('fixed.queueBatch', 'a batch for a queue was too large')
      throw new Error(
        `Queue sendBatch failed: at most ${BATCH_MAX} messages and ${BATCH_BYTES_MAX} bytes`,
      )
    }
    await this.#add(sent)
  }

  async #add(messages: readonly SentMessage[]): Promise<void> {
    await currentContext()
      .workers.get<QueueCalls>(STORE_CLASSES.queue, this.#name)
      .call.add(messages)
  }
}

/** `delayMs` applies if the options have no delay. */
function sentOf(body: unknown, options: SendOptions, delayMs: number): SentMessage {
  const type = toText(options.contentType ?? 'json').toLowerCase() as ContentType
  const bytes = encoded(type, body)
  if (bytes.length > BODY_BYTES_MAX) {
    limitReached('fixed.queueMessageBytes', 'a message for a queue was too large')
    throw new Error(
      `Queue send failed: message length of ${bytes.length} bytes exceeds limit of ${BODY_BYTES_MAX}`,
    )
  }
  return { type, body: bytes, delayMs: delayOf(options.delaySeconds, delayMs) }
}

function delayOf(given: number | undefined, otherwiseMs: number): number {
  if (given === undefined) return otherwiseMs
  const seconds = toInt32(given)
  if (seconds >= 0 && seconds <= DELAY_S_MAX) return seconds * 1_000
  throw new RangeError(`delaySeconds must be from 0 to ${DELAY_S_MAX}, not ${seconds}`)
}

function encoded(type: ContentType, body: unknown): Uint8Array {
  if (type === 'v8') return encodeValue(body)
  if (type === 'json') {
    const text = JSON.stringify(body) as string | undefined
    if (text !== undefined) return Buffer.from(text)
    throw new TypeError('The body of the queue message cannot be converted to JSON')
  }
  if (type !== 'text' && type !== 'bytes') {
    throw new TypeError(`Unsupported queue message content type: ${type}`)
  }
  const isFit =
    type === 'text'
      ? typeof body === 'string'
      : body instanceof ArrayBuffer || ArrayBuffer.isView(body)
  if (isFit) return new Uint8Array(bytesOf(body as BytesLike))
  throw new TypeError(`The body of the queue message does not match its contentType "${type}"`)
}

function bodyOf({ type, body }: StoredMessage): unknown {
  if (type === 'v8') return decodeValue(body)
  if (type === 'bytes') return body.slice().buffer
  const text = new TextDecoder('utf-8', { ignoreBOM: true }).decode(body)
  return type === 'json' ? (JSON.parse(text) as unknown) : text
}
