import type { Logger } from '../../base/log.ts'

/** Shortest time between two log lines, because clients can cause any number of truncated responses. */
const LOG_INTERVAL_MS = 1_000

/** Logs truncated responses and their causes. */
export class TruncationLog {
  readonly #log: Logger
  #lastMs = Number.NEGATIVE_INFINITY
  #suppressed = 0
  #flushing: NodeJS.Timeout | undefined

  constructor(log: Logger) {
    this.#log = log
  }

  /** `request`: method and path. `target`: '' when there was none. */
  report(request: string, target: string, why: string): void {
    const nowMs = performance.now()
    if (nowMs - this.#lastMs < LOG_INTERVAL_MS) {
      this.#suppressed++
      this.#flushing ??= setTimeout(() => this.flush(), LOG_INTERVAL_MS).unref()
      return
    }
    const others = this.#suppressed === 0 ? undefined : { others: this.#suppressed }
    this.#log.warn(
      { request, ...(target && { target }), why, ...others },
      'response was cut off before its end',
    )
    this.#lastMs = nowMs
    this.#suppressed = 0
  }

  /** Logs the number of the responses that no line has counted yet. */
  flush(): void {
    clearTimeout(this.#flushing)
    this.#flushing = undefined
    if (this.#suppressed === 0) return
    this.#log.warn({ others: this.#suppressed }, 'more responses were cut off before their end')
    this.#suppressed = 0
  }
}
