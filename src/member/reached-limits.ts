import type { LimitCount } from '../base/limits.ts'
import type { Logger } from '../base/log.ts'
import type { Clock } from '../base/world.ts'
import type { ReachedLimit } from '../wire/rpc.ts'

/** Each limit is logged at most this often, because clients can reach it any number of times. */
const LOG_INTERVAL_MS = 10_000

/** Sums up and logs the limits that have refused or ended work in any thread or process of a member. */
export class ReachedLimits {
  readonly #log: Logger
  readonly #clock: Clock
  readonly #totals = new Map<string, LimitCount & { lastMs: number; loggedMs: number }>()

  constructor(log: Logger, clock: Clock) {
    this.#log = log
    this.#clock = clock
  }

  add({ limit, count: added, message }: LimitCount): void {
    const nowMs = this.#clock.nowMs()
    const before = this.#totals.get(limit)
    const count = (before?.count ?? 0) + added
    const isDue = before === undefined || nowMs - before.loggedMs >= LOG_INTERVAL_MS
    const loggedMs = isDue ? nowMs : before.loggedMs
    this.#totals.set(limit, { limit, count, message, lastMs: nowMs, loggedMs })
    if (isDue) this.#log.warn({ limit, count, why: message }, `limit reached: ${limit}`)
  }

  list(): ReachedLimit[] {
    const nowMs = this.#clock.nowMs()
    return Array.from(this.#totals.values(), ({ limit, count, message, lastMs }) => ({
      limit,
      count,
      message,
      ageMs: Math.round(nowMs - lastMs),
    }))
  }
}
