/** What one shard sends to one copy. Its node waits for that work before a signal, and judges new code by the results. */
import { ArraySet } from '../../base/array-set.ts'
import { cachedNowMs } from '../../net/time.ts'
import { type CopyWork, LONG_RESPONSE_MS } from '../../wire/copies.ts'
import type { AnswerTimes } from '../../wire/traffic.ts'
import { addDuration, addFailedDuration, bucketOf, noTurns, OVERDUE_MS } from '../../wire/trial.ts'
import { Crash } from './crash-suspects.ts'

/** A client that was asked to close its WebSocket gets this long to tell the program. */
const CLOSE_MS = 2_000

export interface CopyClient {
  /** When its attempt began. */
  readonly sentMs: number
  /** How long it has waited at the front before. */
  readonly queuedMs?: number
  /** Whether it is a WebSocket or the event stream of a GET, which never ends by itself. */
  readonly isEndless: boolean
  /** Whether it asks for an upgrade, or is a TCP connection. */
  readonly tunnel?: boolean
  /** Grows with its upload and with what the copy sends. NaN: the copy waits for this client to read. */
  readonly movedBytes: number
  /** `CopyUse` sets it. `overdue`: it has been counted as a turn that may never end. */
  copyProgress: 'sent' | 'overdue' | 'answered'
  /** Ends it in order if it is endless. */
  dismiss(): void
}

export class CopyUse {
  readonly #clients = new ArraySet<CopyClient>('clients of a copy')
  readonly #dismissedMs = new WeakMap<CopyClient, number>()
  readonly #movedBytes = new WeakMap<CopyClient, number>()
  #turns = noTurns()
  #begun = 0
  #answers: AnswerTimes | undefined
  #hasAnswered = false
  #crash: Crash | undefined

  begin(client: CopyClient): void {
    client.copyProgress = 'sent'
    this.#clients.add(client)
    this.#begun++
  }

  /** `status`: 0 if the attempt has failed without a response. */
  answered(client: CopyClient, status: number): void {
    const turns = this.#turns
    const bucket = this.#count(client)
    if (status === 0) turns.failed++
    else if (status >= 500) turns.serverErrors++
    if (status === 0 || status >= 500) addFailedDuration(turns, bucket, 1)
    else this.#time(client)
    client.copyProgress = 'answered'
    this.#hasAnswered ||= status !== 0
  }

  /** For a request whose connection has just broken. */
  get crash(): Crash {
    if (this.#crash?.isOver !== false) this.#crash = new Crash()
    return this.#crash
  }

  /** A response that had begun has broken off. */
  broken(): void {
    this.#turns.failed++
  }

  end(client: CopyClient): void {
    // A client that has given up has waited at least this long.
    if (client.copyProgress !== 'answered') this.#count(client)
    this.#clients.delete(client)
  }

  dismissAll(): void {
    for (const client of this.undismissed) this.dismiss(client)
  }

  /** The endless clients that have not been asked to close. */
  get undismissed(): CopyClient[] {
    return [...this.#clients].filter((client) => client.isEndless && !this.#dismissedMs.has(client))
  }

  get handshakes(): number {
    return [...this.#clients].filter((each) => each.tunnel && each.copyProgress === 'sent').length
  }

  dismiss(client: CopyClient): void {
    this.#dismissedMs.set(client, cachedNowMs())
    client.dismiss()
  }

  take(): CopyWork {
    const nowMs = cachedNowMs()
    const work = {
      begun: this.#begun,
      open: 0,
      running: 0,
      long: 0,
      turns: this.#turns,
      hasAnswered: this.#hasAnswered,
      movingMs: 0,
      answers: this.#answers,
    }
    for (const client of this.#clients) {
      const ageMs = nowMs - client.sentMs
      if (client.copyProgress === 'sent' && ageMs >= OVERDUE_MS) {
        this.#count(client)
        work.turns.overdue = (work.turns.overdue ?? 0) + 1
        client.copyProgress = 'overdue'
      }
      if (nowMs - (this.#dismissedMs.get(client) ?? nowMs) < CLOSE_MS) work.running++
      if (ageMs >= LONG_RESPONSE_MS && !client.isEndless) work.long++
      if (!client.isEndless) work.open++
      const { movedBytes } = client
      if (movedBytes === (this.#movedBytes.get(client) ?? 0)) continue
      this.#movedBytes.set(client, movedBytes)
      work.movingMs = Math.max(work.movingMs, Math.round(ageMs))
    }
    this.#hasAnswered = false
    this.#turns = noTurns()
    this.#begun = 0
    this.#answers = undefined
    return work
  }

  #time({ sentMs, queuedMs = 0 }: CopyClient): void {
    const ms = cachedNowMs() - sentMs + queuedMs
    this.#answers ??= { count: 0, totalMs: 0, queuedMs: 0, fastestMs: ms }
    const answers = this.#answers
    answers.count++
    answers.totalMs += ms
    answers.queuedMs += queuedMs
    if (ms < answers.fastestMs) answers.fastestMs = ms
  }

  /** Returns the bucket of its duration. */
  #count(client: CopyClient): number {
    const turns = this.#turns
    const bucket = bucketOf(cachedNowMs() - client.sentMs)
    turns.turns++
    addDuration(turns, bucket, 1)
    if (client.copyProgress === 'overdue') turns.overdueEnded = (turns.overdueEnded ?? 0) + 1
    return bucket
  }
}
