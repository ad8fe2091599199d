/** The requests of a shard that wait while their command has no copy, as during a restart. */
import { limitError } from '../../base/limits.ts'

const POLL_MS = 25
const WAITING_MAX = 10_000

/** Called again and again. Returns whether the wait is over. */
type Retry = () => boolean

export class CopyWait {
  readonly #waiting = new Set<Retry>()
  #polling: NodeJS.Timeout | undefined

  /** Throws `ARIES_E_OVERLOADED`. */
  join(retry: Retry): void {
    if (this.#waiting.size >= WAITING_MAX) {
      const message = `${WAITING_MAX} requests already wait for the start of a command`
      throw limitError('fixed.copyWaits', 'ARIES_E_OVERLOADED', message)
    }
    this.#waiting.add(retry)
    this.#polling ??= setInterval(() => this.#poll(), POLL_MS).unref()
  }

  leave(retry: Retry): void {
    this.#waiting.delete(retry)
  }

  #poll(): void {
    for (const retry of Array.from(this.#waiting)) if (retry()) this.#waiting.delete(retry)
    if (this.#waiting.size > 0) return
    clearInterval(this.#polling)
    this.#polling = undefined
  }
}
