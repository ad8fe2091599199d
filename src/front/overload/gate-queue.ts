import { PRIORITIES } from '../../route/step.ts'
import { CLASSES, HEAVY } from './client-weights.ts'
import type { GateEntry } from './gate-entry.ts'

/** A request waits for at most so many periods, and the evidence of full servers is renewed as often. */
export const PERIODS_MAX = 10
/** A queue is overloaded after so many periods in a row in which its late requests have not become fewer. */
const BAD_PERIODS = 4

/** The waiting requests of one rank. It tells a burst, which is served late, from an overload. */
class GateQueue {
  /**
   * Those that will be in time go first, then those that may be, and then the late requests. Each set has the oldest
   * first. Of the doubtful requests, the newest goes first, because it has the best chance.
   */
  readonly fresh = new Set<GateEntry>()
  readonly doubtful = new Set<GateEntry>()
  readonly late = new Set<GateEntry>()
  /** `doubtful` as a list. It may still have requests that have left that set. */
  #doubtfulList: GateEntry[] = []
  /** In this period: the requests that became late or got no response, and the late ones that were sent. */
  #missed = 0
  #served = 0
  #badPeriods = 0

  get size(): number {
    return this.fresh.size + this.doubtful.size + this.late.size
  }

  get isOverloaded(): boolean {
    return this.#badPeriods >= BAD_PERIODS
  }

  /** Above 0, the late requests have become fewer in this period. */
  get surplus(): number {
    return this.#served - this.#missed
  }

  /** Moves the requests on that have waited for these times. */
  age(nowMs: number, doubtfulMs: number, lateMs: number): void {
    for (const entry of this.fresh) {
      if (nowMs - entry.sinceMs < doubtfulMs) break
      this.fresh.delete(entry)
      this.doubtful.add(entry)
      this.#doubtfulList.push(entry)
    }
    for (const entry of this.doubtful) {
      if (nowMs - entry.sinceMs < lateMs) break
      this.markLate(entry)
    }
    if (this.#doubtfulList.length > 2 * this.doubtful.size) this.#doubtfulList = [...this.doubtful]
  }

  markLate(entry: GateEntry): void {
    this.delete(entry)
    this.late.add(entry)
    this.#missed++
  }

  onRefused(): void {
    this.#missed++
  }

  /** A client has left after its request was sent, which cancels one that was served. */
  onAbandoned(): void {
    this.#served--
  }

  /** The request to send next. */
  get next(): GateEntry | undefined {
    const { fresh, doubtful, late } = this
    if (fresh.size > 0 || doubtful.size === 0)
      return (fresh.size > 0 ? fresh : late).values().next().value
    while (!doubtful.has(this.#doubtfulList.at(-1)!)) this.#doubtfulList.pop()
    return this.#doubtfulList.at(-1)
  }

  /** Call it before `next` is deleted to be sent. */
  onServing(): void {
    if (this.size === this.late.size) this.#served++
  }

  delete(entry: GateEntry): boolean {
    return this.fresh.delete(entry) || this.doubtful.delete(entry) || this.late.delete(entry)
  }

  /** `isRelieved`: the gate as a whole drains, so that the turn of this queue will come. */
  endPeriod(isRelieved: boolean): void {
    const isBad = !isRelieved && this.#missed + this.late.size > 0 && this.surplus <= 0
    this.#badPeriods = isBad ? this.#badPeriods + 1 : 0
    this.#missed = this.#served = 0
  }
}

/** The priority, and then the class of the client. Lower ranks go first. */
export function rankOf({ request, clientClass }: GateEntry): number {
  return PRIORITIES.indexOf(request.priority) * CLASSES + clientClass
}

/** The waiting requests of all ranks. */
export class RankedQueues {
  size = 0
  #all: readonly GateQueue[] | undefined

  /** By rank. Most workers never have a waiting request, so the queues are made only when they are needed. */
  get all(): readonly GateQueue[] {
    this.#all ??= Array.from({ length: PRIORITIES.length * CLASSES }, () => new GateQueue())
    return this.#all
  }

  /** Whether the late requests have become fewer in this period. */
  get drains(): boolean {
    return this.all.reduce((sum, { surplus }) => sum + surplus, 0) > 0
  }

  get isAnyOverloaded(): boolean {
    return this.#all?.some(({ isOverloaded }) => isOverloaded) === true
  }

  of(entry: GateEntry): GateQueue {
    return this.all[rankOf(entry)]!
  }

  /** Whether a request of this or a lower rank waits. */
  hasAny(rankMax: number): boolean {
    return this.size > 0 && this.all.some(({ size }, rank) => rank <= rankMax && size > 0)
  }

  /** A heavy client drifts between neighbouring classes. In each, it would otherwise begin a new burst, and wait for seconds. */
  isOverloaded(rank: number): boolean {
    const mayHaveDrifted = rank % CLASSES >= HEAVY && rank % CLASSES < CLASSES - 1
    return this.all[rank]!.isOverloaded || (mayHaveDrifted && this.all[rank + 1]!.isOverloaded)
  }

  add(entry: GateEntry): void {
    this.of(entry).fresh.add(entry)
    this.size++
  }

  /** Returns false if the request does not wait here. */
  delete(entry: GateEntry): boolean {
    const isHere = this.size > 0 && this.of(entry).delete(entry)
    if (isHere) this.size--
    return isHere
  }

  /**
   * Removes and returns the next request of the first rank whose next request may pass. A heavy client drifts to later
   * classes, so its late requests come last in their priority. They would otherwise make all its further requests late.
   */
  take(mayPass: (entry: GateEntry) => boolean): GateEntry | undefined {
    if (this.size === 0) return undefined
    let queue: GateQueue | undefined
    for (const [rank, each] of this.all.entries()) {
      if (queue && rank % CLASSES === 0) break
      if (each.size === 0 || !mayPass(each.next!)) continue
      const isLast = rank % CLASSES >= HEAVY && each.size === each.late.size
      queue = isLast ? (queue ?? each) : each
      if (!isLast) break
    }
    const entry = queue?.next
    queue?.onServing()
    if (entry) this.delete(entry)
    return entry
  }
}
