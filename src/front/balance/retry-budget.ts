import { limitReached } from '../../base/limits.ts'
import type { ConfigFile } from '../../config/schema.ts'

type RetryBudgetLimits = Pick<ConfigFile['balance'], 'retryRatio' | 'retriesPerSecond'>

/** Time constant with which unused budget expires. */
const EXPIRY_MS = 10_000
/** How often `deposit` computes what has expired. */
const EXPIRY_INTERVAL_MS = 100

/**
 * Limits retries to a fraction of all requests, plus a few that are always allowed. In an outage, retries
 * then only add this fraction to the load instead of multiplying it. Modelled on Finagle's `RetryBudget` (a
 * fifth of the requests of the last 10 s, and 10 a second).
 */
export class RetryBudget {
  #limits: RetryBudgetLimits
  #retries: number
  #computedMs: number

  constructor(limits: RetryBudgetLimits, nowMs: number) {
    this.#limits = limits
    this.#retries = this.#minimum
    this.#computedMs = nowMs
  }

  setLimits(limits: RetryBudgetLimits): void {
    this.#limits = limits
  }

  /** Adds to the budget for new requests. */
  deposit(nowMs: number, requests: number): void {
    if (nowMs - this.#computedMs >= EXPIRY_INTERVAL_MS) this.#expire(nowMs)
    this.#retries += requests * this.#limits.retryRatio
  }

  /** Takes one retry from the budget. False when there is none left. */
  withdraw(nowMs: number): boolean {
    this.#expire(nowMs)
    if (this.#retries < 1) {
      limitReached(
        'balance.retryRatio',
        'a failed request was not sent again, because the retry budget is used up',
      )
      return false
    }
    this.#retries -= 1
    return true
  }

  get #minimum(): number {
    return (this.#limits.retriesPerSecond * EXPIRY_MS) / 1_000
  }

  #expire(nowMs: number): void {
    const kept = Math.exp((this.#computedMs - nowMs) / EXPIRY_MS)
    this.#retries = this.#minimum + (this.#retries - this.#minimum) * kept
    this.#computedMs = nowMs
  }
}
