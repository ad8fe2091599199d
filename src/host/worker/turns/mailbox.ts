/** Mail that waits: in the mailbox of its worker, and with its mailbox for the next round of the event loop. */
import { AsyncResource } from 'node:async_hooks'
import { setImmediate } from 'node:timers'
import type { AriesError } from '../../../base/errors.ts'
import type { Clock } from '../../../base/world.ts'
import type { OwnerAddress } from '../../../wire/headers.ts'
import type { KeyedRequest } from '../../../wire/idempotency-holder.ts'
import type { Worker } from '../../../worker/index.ts'

/** An event for a worker, such as a request or a message of a session. It runs as one turn. */
export interface Mail {
  readonly arrivedMs: number
  /** The workers that wait for its result, outermost first. Undefined: none. */
  readonly chain?: readonly string[]
  /** The method of the class to call, if it is a method call. */
  readonly calls?: string | undefined
  /** Id of the client request that caused it, for the log. */
  readonly requestId?: string | undefined
  /** Set if it has an `Idempotency-Key`. */
  readonly keyed?: KeyedRequest | undefined
  /** The sender is gone, so the mail does not have to run. */
  readonly abandoned: boolean
  /** While the worker is frozen. Undefined: refused. `runs`: it calls no author code, not even `start`. */
  readonly whenFrozen?: 'waits' | 'runs'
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
  /** The turn is committed. `result` is the result of `run`. */
  succeed(result: unknown): void
  /** The turn was undone. `fail` follows when the turns before it are committed. */
  undone?(): void
  /** The mail did not run, its turn threw, or the turn was not committed. */
  fail(error: AriesError): void
  /** The turn is over, but its commit takes too long. `succeed` or `fail` still follows. */
  overdue?(error: AriesError): void
  /** The mail did not run. `owner` is the new owner of the worker. */
  moved(owner: OwnerAddress): void
}

/** Mail that has waited elsewhere. `arrivedMs` is reset when it returns to the mailbox. */
export type DeferredMail = Mail & { arrivedMs: number }

/** The queue of a worker's mail, in order of arrival and with a maximum size. */
export class Mailbox {
  sizeMax: number
  #queue: (Mail | undefined)[] = []
  #head = 0

  constructor(sizeMax: number) {
    this.sizeMax = sizeMax
  }

  get size(): number {
    return this.#queue.length - this.#head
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

  /** The next mail. `isFrozen`: the next that may run while the worker is frozen. */
  peek(isFrozen = false): Mail | undefined {
    return isFrozen ? this.find(({ whenFrozen }) => whenFrozen === 'runs') : this.#queue[this.#head]
  }

  *takeOlder(beforeMs: number): Iterable<Mail> {
    for (let first = this.peek(); first && first.arrivedMs < beforeMs; first = this.peek()) {
      this.take(first)
      yield first
    }
  }

  takeMatching(isWanted: (mail: Mail) => boolean): Mail[] {
    const all = this.takeAll()
    this.#queue = all.filter((mail) => !isWanted(mail))
    return all.filter(isWanted)
  }

  takeAll(): Mail[] {
    const all = this.#queue.slice(this.#head) as Mail[]
    this.#queue = []
    this.#head = 0
    return all
  }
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
