/** Weighs clients by the servers' time that they have taken lately, so that the heaviest go last. */

const CLIENTS_MAX = 10_000
/** Weights fall to a half in this time. A visit is over when its client was not served for three times as long. */
const HALF_LIFE_MS = 10_000
/** A client is heavy if it weighs more than so many usual clients. */
const HEAVY_FACTOR = 4
/** The usual client is the median one, but it weighs at least so many mean requests. */
const USUAL_REQUESTS_MIN = 4
/** The mean time of a request covers about so many responses. */
const MEAN_REQUEST_SAMPLES = 64

/** The classes of clients in their order. Each one after `HEAVY` weighs twice as much as the one before. */
const BEGUN = 0
export const NEW = 1
export const HEAVY = 2
export const CLASSES = 8

export interface KnownClient {
  weightMs: number
  idleMs: number
  responses: number
}

export class ClientWeights {
  /** The clients that were served lately. */
  readonly known = new Map<string, KnownClient>()
  /** The expected time of the requests that wait or are in flight, by client. */
  readonly #open = new Map<string, { requests: number; ms: number }>()
  /** The client with the median weight. */
  #median: string | undefined
  /** The mean time of a request. */
  #requestMs = 0
  #agedMs: number | undefined

  classOf(client: string): number {
    const usualMs = Math.max(
      this.#weightOf(this.#median ?? client),
      USUAL_REQUESTS_MIN * this.#requestMs,
    )
    const times = this.#weightOf(client) / (HEAVY_FACTOR * usualMs)
    if (times > 1) return Math.min(CLASSES - 1, HEAVY + Math.floor(Math.log2(times)))
    return this.known.has(client) ? BEGUN : NEW
  }

  #weightOf(client: string): number {
    return (this.known.get(client)?.weightMs ?? 0) + (this.#open.get(client)?.ms ?? 0)
  }

  /** A request of the client begins or ends. */
  countOpen(client: string, change: 1 | -1, expectedMs: number): void {
    const open = this.#open.get(client) ?? { requests: 0, ms: 0 }
    open.requests += change
    open.ms += change * expectedMs
    if (open.requests === 0) this.#open.delete(client)
    else this.#open.set(client, open)
  }

  /** The servers have spent `ms` on the client. */
  charge(client: string, ms: number): void {
    const known = this.known.get(client)
    if (known !== undefined) {
      known.weightMs += ms
      known.idleMs = 0
      known.responses++
    } else if (this.known.size < CLIENTS_MAX)
      this.known.set(client, { weightMs: ms, idleMs: 0, responses: 1 })
    this.#requestMs ||= ms
    this.#requestMs += (ms - this.#requestMs) / MEAN_REQUEST_SAMPLES
  }

  /** Lets time pass. */
  age(nowMs: number): void {
    this.#agedMs ??= nowMs
    const ms = nowMs - this.#agedMs
    if (ms < HALF_LIFE_MS / 10) return
    this.#agedMs = nowMs
    const kept = 0.5 ** (ms / HALF_LIFE_MS)
    const isFull = this.known.size >= CLIENTS_MAX
    for (const [client, known] of this.known) {
      known.weightMs *= kept
      known.idleMs += ms
      // A flood of new addresses displaces only itself.
      if (known.idleMs > 3 * HALF_LIFE_MS || (isFull && known.responses === 1))
        this.known.delete(client)
    }
    const weights = Float64Array.from(this.known.values(), ({ weightMs }) => weightMs).sort()
    const medianMs = weights[(weights.length - 1) >> 1]
    this.#median = [...this.known].find(([, { weightMs }]) => weightMs === medianMs)?.[0]
  }
}
