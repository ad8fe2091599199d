import { AriesError } from '../../base/errors.ts'
import { limitError, limitReached } from '../../base/limits.ts'
import { type Deadlines, NEVER, type Timed } from '../../net/time.ts'
import type { Target } from '../plan/target.ts'
import { nameOf } from './failures.ts'
import type { UpstreamLink } from './upstream-connection.ts'

/** Waits for a connection. One of its methods is called once, unless the wait is cancelled. */
export interface PoolWaiter {
  readonly connectTimeoutMs: number
  /** How long to wait while the target has all the connections that it may have. Absent: `connectTimeoutMs`. */
  readonly queueTimeoutMs?: number | undefined
  /** The request needs a protocol switch, which HTTP/2 does not have. */
  readonly upgrade?: boolean
  /** On the way to a relay, it needs a connection of its own: for a tunnel, or for a large body. */
  readonly avoidsLink?: boolean
  /** Whether the request is sent again if the target has just closed the connection as idle. */
  readonly survivesClose?: boolean
  connected(link: UpstreamLink): void
  connectFailed(error: AriesError): void
}

interface Waiting {
  readonly waiter: PoolWaiter
  readonly target: Target
  readonly connectTimeoutMs: number
  connectUntilMs: number
  readonly queueUntilMs: number
  /** No connection is being opened for it, because the target has all that it may have. */
  isHeld: boolean
}

/** The requests that wait for a connection to one target. */
export class ConnectionQueue implements Timed {
  deadlineMs = NEVER
  readonly #deadlines: Deadlines
  readonly #heldFrom: () => number
  /** The oldest first. A plain array, because its length is read for each request. */
  readonly waiting: Waiting[] = []

  /** `heldFrom`: the position of the first request for which the limit of the pool allows no connection. */
  constructor(deadlines: Deadlines, heldFrom = () => Number.POSITIVE_INFINITY) {
    this.#deadlines = deadlines
    this.#heldFrom = heldFrom
    deadlines.add(this)
  }

  /** Returns the time that connecting may take. */
  add(waiter: PoolWaiter, target: Target): number {
    const { connectTimeoutMs, queueTimeoutMs = NEVER } = waiter
    const connectUntilMs = this.#deadlines.after(connectTimeoutMs)
    const queueUntilMs = this.#deadlines.after(queueTimeoutMs)
    this.waiting.push({
      waiter,
      target,
      connectTimeoutMs,
      connectUntilMs,
      queueUntilMs,
      isHeld: false,
    })
    // At each tick, because the limit that applies to a request depends on the pool.
    this.deadlineMs = 0
    return connectTimeoutMs
  }

  shift(): PoolWaiter | undefined {
    return this.waiting.shift()?.waiter
  }

  cancel(waiter: PoolWaiter): void {
    const at = this.waiting.findIndex((waiting) => waiting.waiter === waiter)
    if (at >= 0) this.waiting.splice(at, 1)
  }

  /** Fails the requests that have waited for too long. */
  expired(): void {
    const { nowMs } = this.#deadlines
    const heldFrom = this.#heldFrom()
    for (const [at, one] of this.waiting.entries()) {
      one.isHeld = at >= heldFrom && one.queueUntilMs !== NEVER
      if (one.isHeld) one.connectUntilMs = this.#deadlines.after(one.connectTimeoutMs)
    }
    const findLate = (): number =>
      this.waiting.findIndex((one) => (one.isHeld ? one.queueUntilMs : one.connectUntilMs) <= nowMs)
    // One at a time, because each may cancel others.
    for (let at = findLate(); at >= 0; at = findLate()) {
      const late = this.waiting.splice(at, 1)[0]!
      late.waiter.connectFailed(errorOf(late))
    }
    if (this.waiting.length === 0) this.deadlineMs = NEVER
  }

  /** Call it when no request will come any more. */
  close(): void {
    this.#deadlines.delete(this)
  }
}

function errorOf({ isHeld, target, connectTimeoutMs }: Waiting): AriesError {
  if (isHeld) {
    const message = `all connections to ${nameOf(target)} (connectionsMax) were in use for too long (balance.queueTimeoutMs)`
    return limitError('upstreams[].connectionsMax', 'ARIES_E_OVERLOADED', message)
  }
  const message = `${nameOf(target)} gave no connection within connectTimeoutMs (${connectTimeoutMs})`
  limitReached(
    'front.connectTimeoutMs',
    `could not connect to ${target.id} within ${connectTimeoutMs} ms`,
  )
  return new AriesError('ARIES_E_NO_TARGET', message)
}
