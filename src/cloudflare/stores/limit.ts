/** Rate limits: a worker counts the requests of the whole cluster in its memory. */
import { hash } from 'node:crypto'
import { limitReached } from '../../base/limits.ts'
import { toOptions, toText } from '../http/arguments.ts'
import { currentContext } from '../http/event-context.ts'
import { type LimitSettings, STORE_CLASSES } from '../wrangler/stores.ts'
import { StoreWorker } from './store-worker.ts'

/** Most counted keys, because clients choose them. The oldest ones are dropped first. */
const KEYS_MAX = 100_000
const KEY_LENGTH_MAX = 100

interface Count {
  /** Index of the period. */
  readonly period: number
  count: number
}

export class CountingWorker extends StoreWorker {
  readonly #counts = new Map<string, Count>()
  #expiry: NodeJS.Timeout | undefined
  #expiryMs = 0

  /** Whether the limit allows one more. */
  take(key: string, { max, periodMs }: LimitSettings): boolean {
    const period = Math.floor(Date.now() / periodMs)
    const current = this.#counts.get(key)
    if (current?.period === period) return ++current.count <= max
    this.#keepUntil((period + 1) * periodMs)
    this.#counts.delete(key)
    this.#counts.set(key, { period, count: 1 })
    if (this.#counts.size > KEYS_MAX) this.#counts.delete(this.#counts.keys().next().value!)
    return max >= 1
  }

  /** The timer also keeps the worker from sleeping early, which would forget the counts. */
  #keepUntil(endMs: number): void {
    if (endMs <= this.#expiryMs) return
    this.#expiryMs = endMs
    clearTimeout(this.#expiry)
    this.#expiry = setTimeout(() => {
      if (Date.now() >= endMs) this.#counts.clear()
    }, endMs - Date.now()).unref()
  }
}

/** `env.LIMITER` */
export class RateLimit {
  readonly #settings: LimitSettings

  constructor(settings: LimitSettings) {
    this.#settings = settings
  }

  async limit(options?: { readonly key?: string }): Promise<{ readonly success: boolean }> {
    const { key = '' } = toOptions(options, 'options')
    const { workers } = currentContext()
    const counter = workers.get<CountingWorker>(STORE_CLASSES.limit, this.#settings.counter)
    const text = toText(key)
    const own = text.length > KEY_LENGTH_MAX ? hash('sha256', text) : text
    const success = await counter.call.take(own, this.#settings)
    if (!success)
      limitReached('ratelimits[].simple.limit', 'a rate limit of the project was exceeded')
    return { success }
  }
}
