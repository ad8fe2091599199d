/**
 * Mail that waits: in the mailbox of its worker, and with its mailbox for the next round of the event loop. The mailbox
 * also decides, for every kind of mail, whether it may run while the store is away.
 */

import { AsyncResource } from 'node:async_hooks'
import { setImmediate } from 'node:timers'
import type { AriesError } from '../../../base/errors.ts'
import type { Clock } from '../../../base/world.ts'
import type { FirstClient } from '../../../wire/first-client.ts'
import type { OwnerAddress } from '../../../wire/headers.ts'
import type { KeyedRequest } from '../../../wire/idempotency-holder.ts'
import type { EventKind } from '../../../wire/trial.ts'
import type { Worker } from '../../../worker/index.ts'
import { WAITING_BYTES } from './outage-memory.ts'

/** An event for a worker, such as a request or a message of a session. It runs as one turn. */
export interface Mail {
  readonly arrivedMs: number
  /** For the counts of turns. Undefined: `other`. */
  readonly kind?: EventKind
  /** The workers that wait for its result, outermost first. Undefined: none. */
  readonly chain?: readonly string[]
  /** The method of the class to call, if it is a method call. */
  readonly calls?: string | undefined
  /** Id of the client request that caused it, for the log. */
  readonly requestId?: string | undefined
  /** Set if it has an `Idempotency-Key`. */
  readonly keyed?: KeyedRequest | undefined
  readonly firstClient?: FirstClient | undefined
  /** See `HEADER.wait`. */
  readonly latencyTarget?: string | undefined
  /** The sender is gone, so the mail does not have to run. */
  readonly abandoned: boolean
  /** While the worker is frozen. Undefined: refused. `runs`: it calls no author code, not even `start`. */
  readonly whenFrozen?: 'waits' | 'runs'
  /**
   * While the store is away. `refused`: its sender waits, and gets an error. `waits`: it runs when the store is back.
   * `runs`: it cannot be put off, and is never repeated.
   */
  readonly inOutage: 'refused' | 'waits' | 'runs'
  /** It may turn out to change nothing, so it is tried without the store for as long as reads are served. */
  readonly mayOnlyRead?: boolean
  /** The size of its data, if it may wait for the store. */
  readonly bytes?: number
  /** An interleaving worker, too, runs it as an exclusive turn. */
  readonly isExclusive?: true
  /** The mail changes nothing, so it may run at the same time as other reads. */
  readonly isRead?: boolean
  /** Its reply is saved already, so it runs no author code, not even `start`. */
  readonly isAnswered?: boolean
  /** Called when its turn has come. True: it waits elsewhere, and is put back later. */
  defer?(): boolean
  run(instance: Worker): unknown
  /** Checks the result of `run`. The turn fails if this returns an error. */
  fault?(result: unknown): AriesError | undefined
  /** The HTTP status of a result of `run`. */
  statusOf?(result: unknown): number
  /** The turn is committed. `result` is the result of `run`. */
  succeed(result: unknown): void
  /** The turn was undone. `fail` follows when the turns before it are committed. */
  undone?(): void
  /** The mail did not run, its turn threw, or the turn was not committed. */
  fail(error: AriesError): void
  /** The turn is over, but its commit takes too long. `succeed` or `fail` still follows. */
  overdue?(error: AriesError): void
  /**
   * For each sender that waits for the turn, the first record that may have its changes. `ownSeq`: the record of the
   * turn, or 0.
   */
  writesFrom?(ownSeq: number): readonly number[]
  /** The turn was over, but the records after `keptSeq` are withdrawn. `fail` follows. The default is `undone`. */
  withdrawn?(keptSeq: number): void
  /** The mail did not run. `owner` is the new owner of the worker. */
  moved(owner: OwnerAddress): void
}

/** Mail that has waited elsewhere. `arrivedMs` is reset when it returns to the mailbox. */
export type DeferredMail = Mail & { arrivedMs: number }

/** What the mailbox needs to know of its worker's way to the store. */
interface StoreAccess {
  /** Why the store cannot take a turn now. Undefined: it can. */
  storeError(changes: boolean): AriesError | undefined
  /** The store is silent, or away. */
  isAtRisk(): boolean
  /** Earlier turns are not committed yet. */
  awaitsCommit(): boolean
  /** Whether the mail gets its result without the store, if it changes nothing. */
  mayRead(mail: Mail): boolean
  /** The state in memory has withdrawn changes, so nothing may run. */
  isStale(): boolean
  /** Mail waits for the store. Call `next` when the store is back. */
  onHeld(): void
  /** The mail that waits for the store takes this much more memory, or less. */
  count(bytes: number): void
  /** The mail that has waited for the store is in the queue again. */
  onReleased(): void
}

/** The queue of a worker's mail, in order of arrival and with a maximum size. */
export class Mailbox {
  sizeMax: number
  readonly #store: StoreAccess
  #queue: (Mail | undefined)[] = []
  #head = 0
  /** Mail that waits for the store. It has no time limit, and reads pass it. */
  #held: Mail[] = []

  constructor(sizeMax: number, store: StoreAccess) {
    this.sizeMax = sizeMax
    this.#store = store
  }

  get size(): number {
    return this.#queue.length - this.#head + this.#held.length
  }

  /**
   * The next mail that may run, which stays in the queue. `isFrozen`: the worker is frozen.
   *
   * This is the rule for an outage. A turn that the store cannot take is undone, but not what its handler has done
   * elsewhere. So mail that needs the store does not begin. While a silent store may only be failing over, requests
   * still begin, because they would fail otherwise. Their changes may be committed, so earlier mail of sessions runs first.
   */
  next(isFrozen: boolean): Mail | undefined {
    const store = this.#store
    for (;;) {
      const mail = this.#peek(isFrozen)
      if (!mail && this.#held.length === 0) return undefined
      if (!store.isAtRisk()) {
        if (store.isStale()) return undefined
        if (this.#held.length === 0) return mail
        this.release()
        continue
      }
      if (!mail) return undefined
      const error = store.storeError(true)
      if (!error && store.isStale()) return undefined
      const hasWriter = !error && this.find(mayWriteAndCannotWait) !== undefined
      const holdsSession = !error && this.#held.some(isOfSession)
      if (hasWriter && holdsSession) {
        this.release()
        continue
      }
      if (hasWriter && isOfSession(mail)) return mail
      const mayRead = !holdsSession && mail.mayOnlyRead === true && store.mayRead(mail)
      const mayRun = error
        ? mail.inOutage === 'runs' || mayRead
        : mail.inOutage !== 'waits' || (mayRead && !store.awaitsCommit())
      if (mayRun && !store.isStale()) return mail
      this.take(mail)
      if (mail.abandoned) continue
      if (error && mail.inOutage === 'refused')
        mail.fail(mail.isRead ? store.storeError(false)! : error)
      else {
        this.#held.push(mail)
        store.count(bytesOf([mail]))
        store.onHeld()
      }
    }
  }

  /** Puts the mail that has waited for the store back into the queue. */
  release(): void {
    this.putBack(this.#takeHeld())
    this.#store.onReleased()
  }

  #takeHeld(): Mail[] {
    if (this.#held.length > 0) this.#store.count(-bytesOf(this.#held))
    return this.#held.splice(0)
  }

  /** Returns false when the queue is full. `always`: for mail that is limited elsewhere. */
  push(mail: Mail, always = false): boolean {
    if (!always && this.#queue.length - this.#head >= this.sizeMax) return false
    this.#queue.push(mail)
    return true
  }

  putBack(mail: readonly Mail[]): void {
    this.#queue = [...mail, ...this.#queue.slice(this.#head)]
    this.#head = 0
  }

  find(isWanted: (mail: Mail) => boolean): Mail | undefined {
    for (let i = this.#head; i < this.#queue.length; i++) {
      if (isWanted(this.#queue[i]!)) return this.#queue[i]
    }
    return undefined
  }

  take(mail: Mail): void {
    if (mail !== this.#queue[this.#head]) {
      this.#queue.splice(this.#queue.indexOf(mail), 1)
      return
    }
    // Clears the reference, so that the queue does not keep handled requests and bodies alive.
    this.#queue[this.#head++] = undefined
    if (this.#head === this.#queue.length) {
      this.#queue.length = 0
      this.#head = 0
    }
    // Dropping the consumed part now and then keeps this cheap for long queues.
    if (this.#head > 64 && this.#head * 2 > this.#queue.length) {
      this.#queue = this.#queue.slice(this.#head)
      this.#head = 0
    }
  }

  #peek(isFrozen = false): Mail | undefined {
    return isFrozen ? this.find(({ whenFrozen }) => whenFrozen === 'runs') : this.#queue[this.#head]
  }

  *takeOlder(beforeMs: number): Iterable<Mail> {
    for (let first = this.#peek(); first && first.arrivedMs < beforeMs; first = this.#peek()) {
      this.take(first)
      yield first
    }
  }

  takeMatching(isWanted: (mail: Mail) => boolean): Mail[] {
    const held = this.#held.filter((mail) => !isWanted(mail))
    const queue = (this.#queue.slice(this.#head) as Mail[]).filter((mail) => !isWanted(mail))
    const wanted = this.takeAll().filter(isWanted)
    this.#held = held
    if (held.length > 0) this.#store.count(bytesOf(held))
    this.#queue = queue
    return wanted
  }

  takeAll(): Mail[] {
    const all = [...this.#takeHeld(), ...this.#queue.slice(this.#head)] as Mail[]
    this.#queue = []
    this.#head = 0
    return all
  }
}

function isOfSession({ kind }: Mail): boolean {
  return kind === 'session' || kind === 'message'
}

function mayWriteAndCannotWait({ inOutage, isRead }: Mail): boolean {
  return inOutage === 'refused' && isRead !== true
}

function bytesOf(held: readonly Mail[]): number {
  return held.reduce((sum, { bytes = 0 }) => sum + WAITING_BYTES + bytes, 0)
}

/** How long the turns of all workers run before the event loop handles other events. */
const ROUND_MS = 50

/**
 * Limits the turns in one round of the event loop. Node reads a socket again and again while it has data, so a host
 * with more requests than CPU time would neither commit, nor respond, nor report to its node, which would replace it.
 */
export class LoopRound {
  #endMs: number | undefined
  readonly #waiting: { readonly arrivedMs: number; readonly run: () => void }[] = []

  /** The time after which no turn begins in this round. */
  endMs(clock: Clock, nowMs: number): number {
    if (this.#endMs === undefined) {
      this.#endMs = nowMs + ROUND_MS
      setImmediate(() => this.#beginNext(clock))
    }
    return this.#endMs
  }

  /**
   * Calls `run` in a later round; call `endMs` before. The oldest mail goes first: if workers took turns, the busiest
   * one would bear all of the delay, and its requests would time out.
   */
  later(arrivedMs: number, run: () => void): void {
    this.#waiting.push({ arrivedMs, run: AsyncResource.bind(run) })
  }

  #beginNext(clock: Clock): void {
    this.#endMs = undefined
    const waiting = this.#waiting
    if (waiting.length === 0) return
    const endMs = this.endMs(clock, clock.nowMs())
    waiting.sort((a, b) => a.arrivedMs - b.arrivedMs)
    for (let left = waiting.length; left > 0 && clock.nowMs() <= endMs; left--)
      waiting.shift()!.run()
  }
}
