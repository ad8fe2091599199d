/** The queues of a shard, where requests wait while all their targets are full. */

import { AriesError } from '../../base/errors.ts'
import { limitReached } from '../../base/limits.ts'
import type { ConfigFile } from '../../config/schema.ts'
import { PRIORITIES, type Priority } from '../../route/step.ts'
import type { Target } from '../plan/target.ts'
import type { Capacities } from './capacities.ts'

type RequestQueueLimits = Pick<ConfigFile['balance'], 'queueMax' | 'queueTimeoutMs'> & {
  /** The name of its backend. */
  readonly name?: string | undefined
  /** Where `own` is set. Default: `routes[]`. */
  readonly section?: string | undefined
  /** What the route sets itself. */
  readonly own?:
    | { readonly max?: number | undefined; readonly timeoutMs?: number | undefined }
    | undefined
}

interface QueuedRequest<T> {
  readonly request: T
  readonly sinceMs: number
}

/** The queue becomes LIFO when the oldest request has waited this fraction of the timeout. */
const LONG_WAIT = 0.5

/**
 * A queue that is FIFO while the wait is short and LIFO when it is long: the client of the newest request is the most
 * likely to still be there, and the oldest requests are about to time out anyway (adaptive LIFO; Maurer, "Fail at
 * scale", ACM Queue 13(8), 2015).
 */
export class RequestQueue<T> {
  readonly #queued: QueuedRequest<T>[] = []
  #limits: RequestQueueLimits

  constructor(limits: RequestQueueLimits) {
    this.#limits = limits
  }

  get length(): number {
    return this.#queued.length
  }

  get timeoutMs(): number {
    return this.#limits.queueTimeoutMs
  }

  get name(): string | undefined {
    return this.#limits.name
  }

  /** The name of the queue's own setting, if it has one. */
  protected settingOf(key: 'max' | 'timeoutMs'): string | undefined {
    const { own, section = 'routes[]' } = this.#limits
    return own?.[key] === undefined ? undefined : `${section}.queue.${key}`
  }

  setLimits(limits: RequestQueueLimits): void {
    this.#limits = limits
  }

  /** False when the queue is full. */
  join(request: T, nowMs: number): boolean {
    if (this.#queued.length >= this.#limits.queueMax) return false
    this.#queued.push({ request, sinceMs: nowMs })
    return true
  }

  leave(request: T): void {
    const at = this.#queued.findIndex((place) => place.request === request)
    if (at >= 0) this.#queued.splice(at, 1)
  }

  /** The request to serve next. It stays in the queue until `leave`. */
  next(nowMs: number): T | undefined {
    const oldest = this.#queued[0]
    if (oldest === undefined) return undefined
    const isLong = nowMs - oldest.sinceMs > LONG_WAIT * this.#limits.queueTimeoutMs
    return (isLong ? this.#queued.at(-1)! : oldest).request
  }

  /** Removes and returns the requests that have timed out. */
  expire(nowMs: number): T[] {
    const stay = this.#queued.findIndex(
      ({ sinceMs }) => nowMs - sinceMs < this.#limits.queueTimeoutMs,
    )
    return this.#queued
      .splice(0, stay < 0 ? this.#queued.length : stay)
      .map(({ request }) => request)
  }
}

/** How often waiting requests are checked for a timeout, and offered to their targets. */
const POLL_MS = 50

const TARGETS_FULL =
  'every target was full (by capacity, inFlightMax, connectionsMax or the load that it reports)'

/** A request in a queue. */
export interface Waiting extends PromiseWithResolvers<Target> {
  /** Takes a target if one has room, else returns undefined. Throws when waiting is useless. */
  readonly take: () => Target | undefined
  /** Called when the queue is full, or the request has timed out. */
  readonly onRefused: (() => void) | undefined
  readonly sinceMs: number
}

/** The queue of one group of targets: those of a route, or all nodes. */
export class WaitQueue extends RequestQueue<Waiting> {
  readonly priority: Priority
  readonly #queues: WaitQueues

  constructor(queues: WaitQueues, priority: Priority, limits: RequestQueueLimits) {
    super(limits)
    this.#queues = queues
    this.priority = priority
  }

  /**
   * Waits until `take` finds a target: see `promise` of the result. Throws `ARIES_E_OVERLOADED` when the queue is
   * full, and rejects with it when the request times out.
   */
  wait(take: Waiting['take'], onRefused?: () => void): Waiting {
    const sinceMs = performance.now()
    const waiting = { take, onRefused, sinceMs, ...Promise.withResolvers<Target>() }
    if (!this.join(waiting, sinceMs)) {
      const limit = this.settingOf('max') ?? 'balance.queueMax'
      limitReached(limit, `${TARGETS_FULL}, and so was the queue of waiting requests`)
      onRefused?.()
      throw overloaded('the queue of waiting requests is full (balance.queueMax)')
    }
    this.#queues.joined(this)
    return waiting
  }

  /** Serves waiting requests until every target is full. */
  advance(): void {
    for (;;) {
      const waiting = this.next(performance.now())
      if (waiting === undefined || !this.offer(waiting)) return
    }
  }

  /** Lets the request choose again. Returns whether its wait is over. */
  offer(waiting: Waiting): boolean {
    try {
      const target = waiting.take()
      if (target === undefined) return false
      waiting.resolve(target)
    } catch (thrown) {
      waiting.reject(thrown)
    }
    this.leave(waiting)
    return true
  }

  rejectExpired(): void {
    for (const { reject, onRefused } of this.expire(performance.now())) {
      const limit = this.settingOf('timeoutMs') ?? 'balance.queueTimeoutMs'
      limitReached(limit, `${TARGETS_FULL} for ${this.timeoutMs} ms`)
      onRefused?.()
      reject(overloaded('every target was full for too long (balance.queueTimeoutMs)'))
    }
  }
}

export class WaitQueues {
  #limits: RequestQueueLimits
  /** The queues that had requests at the last poll, or since. */
  readonly #busy = new Set<WaitQueue>()
  #polling: NodeJS.Timeout | undefined
  readonly #capacities: Capacities | undefined

  constructor(limits: RequestQueueLimits, capacities?: Capacities) {
    this.#capacities = capacities
    this.#limits = limits
  }

  /** `limits`: for a route with limits of its own. */
  open(priority: Priority = 'normal', limits = this.#limits): WaitQueue {
    return new WaitQueue(this, priority, limits)
  }

  /** Applies to queues opened from now on. */
  setLimits(limits: RequestQueueLimits): void {
    this.#limits = limits
  }

  get areInUse(): boolean {
    return this.#busy.size > 0
  }

  /** The number of waiting requests, by backend. */
  lengths(): Map<string, number> {
    const lengths = new Map<string, number>()
    for (const { name, length } of this.#busy) {
      if (name !== undefined) lengths.set(name, length + (lengths.get(name) ?? 0))
    }
    return lengths
  }

  joined(queue: WaitQueue): void {
    this.#busy.add(queue)
    this.#polling ??= setInterval(() => this.#poll(), POLL_MS)
  }

  /** Call when a request has ended: its target may have room for another one. */
  advance(): void {
    this.#capacities?.serve()
    for (const priority of PRIORITIES) {
      for (const queue of this.#busy) if (queue.priority === priority) queue.advance()
    }
  }

  close(): void {
    clearInterval(this.#polling)
    this.#polling = undefined
  }

  #poll(): void {
    for (const queue of this.#busy) queue.rejectExpired()
    this.advance()
    for (const queue of this.#busy) {
      if (queue.length === 0) this.#busy.delete(queue)
    }
    if (this.#busy.size === 0) this.close()
  }
}

function overloaded(message: string): AriesError {
  return new AriesError('ARIES_E_OVERLOADED', message)
}
