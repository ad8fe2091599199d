/**
 * Keeps the wait short in one queue that Aries can see: the mailbox of a worker, the threads of the pools, or the slots of
 * `capacity`. Each response tells how long its request has waited there. See docs/internals/latency-target.md.
 */
import { CLASSES, HEAVY } from './client-weights.ts'
import type { GateEntry } from './gate-entry.ts'
import { PERIODS_MAX, RankedQueues, rankOf } from './gate-queue.ts'
import { OfferedLoad } from './offered-load.ts'

/** The wait may take this part of the time that the target leaves, and at least this part of the service. */
const [SPARE_PART, SERVICE_PART] = [0.15, 0.1]
/** In an overload, the requests that are served have been held back for this part of the time that is left. */
const FRESH_PART = 0.2
/** The mean wait covers so many responses. The mean service covers at least so many, or else those in flight. */
const [WAIT_SAMPLES, SERVICE_SAMPLES] = [8, 32]
/** The long requests that are held back are a flood if there are so many for each slot. */
const FLOOD_SLOTS = 3
/** A wait, and a request of an ordinary client, count for so many periods. */
const RECENT_PERIODS = 3

export class KnownQueue {
  /** The requests that it holds back. */
  readonly held = new RankedQueues()
  readonly #targetMs: number
  readonly #offered = new OfferedLoad()
  #inFlight = 0
  #heavyInFlight = 0
  /** The most requests in flight. */
  #limit = Number.POSITIVE_INFINITY
  /** So many requests in flight have had no wait. */
  #slots = Number.POSITIVE_INFINITY
  #waitMs = 0
  #serviceMs = 0
  #samples = 0
  /** When a request last had to wait, and when an ordinary client last had a request. */
  #waitedMs = Number.NEGATIVE_INFINITY
  #ordinaryMs = Number.NEGATIVE_INFINITY
  /** When the queue was last standing, or the limit was doubled. */
  #stoodMs = Number.NEGATIVE_INFINITY
  /** Whether the waits have shown that the slots are few. */
  #hasFewSlots = false
  #periodEndMs = 0

  constructor(targetMs: number) {
    this.#targetMs = targetMs
  }

  /** The responses for each millisecond while there is a queue. */
  get rate(): number {
    return Math.min(this.#limit, this.#inFlight) / (this.#serviceMs + this.#goalMs)
  }

  /** Whether a shard has to ask before it sends. */
  get isNearLimit(): boolean {
    if (this.held.size > 0) return true
    return 2 * this.#inFlight > this.#limit || 2 * this.#heavyInFlight > this.#slots
  }

  /** The wait that the limit aims at. */
  get #goalMs(): number {
    const serviceMs = this.#serviceMs
    return Math.max(SPARE_PART * (this.#targetMs - serviceMs), SERVICE_PART * serviceMs)
  }

  /** The time that is left for being held back. */
  get #spareMs(): number {
    return Math.max(this.#targetMs - this.#serviceMs - this.#goalMs, this.#goalMs)
  }

  /** The target, unless the service is too slow for it. */
  get #periodMs(): number {
    return this.#serviceMs + this.#goalMs + this.#spareMs
  }

  /** No limit can bring such responses in time, and it would learn of a change only after seconds. The judge decides then. */
  get isTooSlow(): boolean {
    return this.#serviceMs > this.#targetMs
  }

  get #isStanding(): boolean {
    return this.#waitMs >= this.#goalMs / 2
  }

  #hasDrained(nowMs: number): boolean {
    // Requests that get no response, such as slow uploads, may be in no queue.
    if (nowMs - this.#waitedMs > this.#periodMs + this.#serviceMs) this.#waitMs = 0
    if (this.#isStanding) this.#stoodMs = nowMs
    return nowMs - this.#stoodMs > this.#targetMs
  }

  #hasWaited(nowMs: number): boolean {
    return nowMs - this.#waitedMs < RECENT_PERIODS * this.#periodMs
  }

  /** Whether a request of this class would meet a queue. The slot that heavy clients leave free keeps the waits short. */
  hasQueue(clientClass: number, nowMs: number): boolean {
    return this.#isStanding || (clientClass >= HEAVY && this.#hasWaited(nowMs))
  }

  /** Whether it has nothing to remember. */
  isIdle(nowMs: number): boolean {
    return this.#inFlight + this.held.size === 0 && !this.#hasWaited(nowMs)
  }

  /** Whether a request that comes now may pass. */
  admits(entry: GateEntry, nowMs: number): boolean {
    this.#offered.add(entry.kind.baseMs, this.#slots, this.#periodMs, nowMs)
    if (entry.clientClass < HEAVY) this.#ordinaryMs = nowMs
    if (this.held.size === 0 && this.#hasDrained(nowMs)) this.#limit = Number.POSITIVE_INFINITY
    return !this.held.hasAny(rankOf(entry)) && this.#hasRoom(entry, nowMs)
  }

  /** Whether a request that may not pass has no chance. */
  refuses(entry: GateEntry, nowMs: number): boolean {
    const isOverloaded = this.#isOverloaded(rankOf(entry), nowMs)
    return isOverloaded && this.held.of(entry).size > this.rate * this.#periodMs
  }

  #isOverloaded(rank: number, nowMs: number): boolean {
    return this.hasQueue(rank % CLASSES, nowMs) && this.held.isOverloaded(rank)
  }

  /** Removes and returns the request to send next, if it may pass. */
  take(nowMs: number): GateEntry | undefined {
    return this.held.take((entry) => this.#hasRoom(entry, nowMs))
  }

  /** Long requests of heavy clients wait here, and not ahead of the others. In a flood, they also leave the others one slot. */
  #hasRoom({ clientClass, expectedMs }: GateEntry, nowMs: number): boolean {
    if (this.#inFlight + 1 > this.#limit) return false
    const hasOthers =
      this.#hasFewSlots && nowMs - this.#ordinaryMs < RECENT_PERIODS * this.#periodMs
    if (clientClass < HEAVY || expectedMs <= SPARE_PART * this.#targetMs || !hasOthers) return true
    return this.#heavyInFlight < Math.max(1, this.#slots - Number(this.#isFlooded(nowMs)))
  }

  /** The requests that are held back are no proof, because the free slot itself may be what keeps them here. */
  #isFlooded(nowMs: number): boolean {
    const hasBacklog = this.held.size > FLOOD_SLOTS * this.#slots || this.held.isAnyOverloaded
    return hasBacklog && this.#offered.exceeds(this.#slots, this.#periodMs, nowMs)
  }

  onSent(entry: GateEntry): void {
    entry.queueInFlight = ++this.#inFlight
    if (entry.clientClass >= HEAVY) this.#heavyInFlight++
  }

  onEnd(entry: GateEntry): void {
    this.#inFlight--
    if (entry.clientClass >= HEAVY) this.#heavyInFlight--
  }

  /** The request has found no free slot. Its response would tell that only later. */
  onWaiting({ queueInFlight, expectedMs }: GateEntry, nowMs: number): void {
    if (this.#samples === 0) this.#serviceMs = expectedMs || this.#targetMs
    this.#waitedMs = nowMs
    this.#hasFewSlots = true
    this.#slots = Math.max(1, Math.min(this.#slots, queueInFlight - 1))
    const waitMs = ((queueInFlight - this.#slots) * this.#serviceMs) / this.#slots
    if (waitMs < this.#goalMs || this.isTooSlow || Number.isFinite(this.#limit)) return
    this.#waitMs = waitMs
    this.#limit = this.#limitAfter(queueInFlight, waitMs)
  }

  /** `serviceMs`: the time that the request took besides its wait. */
  onResponse({ queueInFlight }: GateEntry, waitMs: number, serviceMs: number, nowMs: number): void {
    this.#samples = Math.min(this.#samples + 1, Math.max(SERVICE_SAMPLES, this.#inFlight))
    this.#serviceMs += (serviceMs - this.#serviceMs) / this.#samples
    this.#waitMs += (waitMs - this.#waitMs) / WAIT_SAMPLES
    if (waitMs === 0) this.#slots = Math.max(this.#slots, queueInFlight)
    else {
      this.#waitedMs = nowMs
      this.#hasFewSlots ||= waitMs >= this.#goalMs / 2
      this.#slots = Math.max(1, Math.min(this.#slots, queueInFlight - 1))
    }
    const wanted = this.#limitAfter(queueInFlight, waitMs)
    const goalMs = this.#goalMs
    if (this.isTooSlow) this.#limit = Number.POSITIVE_INFINITY
    else if (!Number.isFinite(this.#limit)) {
      if (this.#isStanding && waitMs > 0) this.#limit = wanted
    } else if (waitMs > goalMs || 2 * queueInFlight >= this.#limit) {
      // Over one round trip, these steps add up to what Little's law asks for. A backlog would make them add up to more.
      const step = (goalMs - waitMs) / (this.#serviceMs + goalMs)
      this.#limit = Math.max(this.#limit + step, Math.min(this.#limit, wanted), this.#slots)
    }
  }

  /** By Little's law: the requests in flight at the same rate, with the wait that is the goal. */
  #limitAfter(inFlight: number, waitMs: number): number {
    const wanted = (inFlight * (this.#serviceMs + this.#goalMs)) / (this.#serviceMs + waitMs)
    return Math.max(this.#slots, wanted)
  }

  /** Lets time pass. Removes and returns the requests that have been held back for too long. */
  expired(nowMs: number): GateEntry[] {
    const { held } = this
    if (held.size === 0) return []
    const [spareMs, periodMs] = [this.#spareMs, this.#periodMs]
    const isFull = this.#inFlight + 1 > this.#limit
    if (this.#hasDrained(nowMs) && isFull) {
      this.#limit *= 2
      this.#stoodMs = nowMs
    }
    if (nowMs >= this.#periodEndMs) {
      // Periods end only while requests are held back, so a period that ends late has seen them all served.
      const wasEmpty = nowMs > this.#periodEndMs + periodMs / 2
      const isRelieved = wasEmpty || held.drains || !this.#hasWaited(nowMs)
      for (const queue of held.all) queue.endPeriod(isRelieved)
      this.#periodEndMs = nowMs + periodMs
      // Only a further request can show that there are more slots.
      if (!this.#hasWaited(nowMs)) this.#slots++
    }
    return held.all.flatMap((queue, rank) => {
      queue.age(nowMs, FRESH_PART * spareMs, spareMs)
      const waitMsMax = this.#isOverloaded(rank, nowMs) ? spareMs : PERIODS_MAX * periodMs
      const over: GateEntry[] = []
      for (const entry of queue.late) {
        if (nowMs - entry.sinceMs < waitMsMax) break
        held.delete(entry)
        over.push(entry)
      }
      return over
    })
  }
}
