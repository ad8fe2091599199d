/** The lookups of names with the same parent domain, such as `a.example.com` and `b.example.com`. */
interface Zone {
  running: number
  readonly waiting: (() => void)[]
}

/** Most lookups in one zone at the same time. */
const RUNNING_MAX = 2

/**
 * Limits concurrent lookups for each zone. Each lookup blocks a thread, for up to a minute if the DNS servers of the
 * zone do not answer, and other zones need threads, too.
 */
export class ZoneQueue {
  readonly #zones = new Map<string, Zone>()

  async run<T>(name: string, lookUp: () => Promise<T>): Promise<T> {
    const parent = name.slice(name.indexOf('.') + 1)
    const zone = this.#zones.getOrInsertComputed(parent, () => ({ running: 0, waiting: [] }))
    if (zone.running < RUNNING_MAX) zone.running += 1
    else await new Promise<void>((next) => zone.waiting.push(next))
    try {
      return await lookUp()
    } finally {
      const next = zone.waiting.shift()
      // The next lookup takes over the slot.
      if (next !== undefined) next()
      else if (--zone.running === 0) this.#zones.delete(parent)
    }
  }
}
