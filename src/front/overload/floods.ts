/**
 * Finds the slow pages that have no part in a flood, and meet no queue of it. The limit for the flood would starve them: they
 * need many requests in flight, and a slow dependency keeps them from proving healthy.
 */
import type { GateEntry } from './gate-entry.ts'
import { KindDemand } from './kind-demand.ts'
import type { LatencyModel } from './latency-model.ts'
import { isDelayed, slackMs } from './recent-latency.ts'

/** A flood sets the limit for so many deadlines after its last request was held back. */
const FLOOD_DEADLINES = 3
/** A kind is slow if it takes this part of the target. */
const SLOW_PART = 0.5
/** The shares cover about so many responses. */
const SHARE_SAMPLES = 8
/** A kind is apart from the flood if this share of its responses shows that. */
const APART_SHARE = 0.25
/** The rare slow kinds meet the flood's queue if this share of their responses shows that. */
const QUEUED_SHARE = 0.6
/** In one queue, a request overtakes another by at most so many of the other's bases, and this part of the target. */
const [CHANCE_BASES, CHANCE_PART] = [2, 0.05]

export class Floods {
  /** Of all requests that are no part of a flood. It stands in for the demand of a rare kind. */
  readonly #otherDemand = new KindDemand()
  readonly #targetMs: number
  /** Of the responses of all rare slow kinds, the share that was delayed and not apart from the flood. */
  #rareQueuedShare = 0
  #heldMs = Number.NEGATIVE_INFINITY
  /** When the flood's newest request with a response was sent, unless that response was quick. */
  #heardSentMs = 0

  constructor(targetMs: number) {
    this.#targetMs = targetMs
  }

  /** See `KindDemand.onRequest`. */
  onRequest({ isOfFlood }: GateEntry, ageTargets: number, isCongested: boolean): void {
    if (!isOfFlood) this.#otherDemand.onRequest(ageTargets, isCongested)
  }

  onHeld({ isOfFlood }: GateEntry, nowMs: number): void {
    if (isOfFlood) this.#heldMs = nowMs
  }

  /** `oldest`: the oldest request that is still in flight. */
  onResponse(entry: GateEntry, oldest: GateEntry | undefined): void {
    const { kind, sinceMs } = entry
    if (entry.isOfFlood) {
      // A quick response, as from a cache, has not met the flood's queue, and overtakes the pages in that queue, too.
      if (isDelayed(this.#targetMs, 0, entry.spentMs!))
        this.#heardSentMs = Math.max(this.#heardSentMs, sinceMs)
      return
    }
    const isApart =
      this.#isOvertaken(entry, this.#heardSentMs) ||
      (oldest?.isOfFlood === true && this.#isOvertaken(oldest, sinceMs))
    kind.apartShare += (Number(isApart) - kind.apartShare) / SHARE_SAMPLES
    if (!kind.demand.isRare || kind.baseMs <= SLOW_PART * this.#targetMs) return
    const wasQueued = !isApart && isDelayed(this.#targetMs, kind.baseMs, entry.spentMs!)
    this.#rareQueuedShare += (Number(wasQueued) - this.#rareQueuedShare) / SHARE_SAMPLES
  }

  isBystander(
    { isOfFlood, kind }: GateEntry,
    nowMs: number,
    { recent, judge }: LatencyModel,
  ): boolean {
    if (nowMs - this.#heldMs > FLOOD_DEADLINES * recent.deadlineMs) return false
    const { baseMs, recentMs, demand, apartShare, inFlight } = kind
    const slowMs = SLOW_PART * this.#targetMs
    // Rare kinds wait for the first trial, which refuses nothing. If they filled the servers, they would make it fail.
    const isUsual = demand.isRare ? judge.isFull && this.#otherDemand.isUsual : demand.isUsual
    if (isOfFlood || !isUsual || recentMs <= slowMs) return false
    if (inFlight >= demand.inFlightMax) return false
    if (apartShare > APART_SHARE) return true
    // The last response of a rare kind without a request in flight may be many seconds old.
    if (demand.isRare && inFlight === 0 && this.#rareQueuedShare > QUEUED_SHARE) return false
    return baseMs > slowMs && recentMs < baseMs + slackMs(this.#targetMs, baseMs)
  }

  /** Whether a request that was sent at `otherSentMs`, and got its response first, must have met another queue. */
  #isOvertaken({ kind, sinceMs }: GateEntry, otherSentMs: number): boolean {
    return otherSentMs - sinceMs > CHANCE_BASES * kind.baseMs + CHANCE_PART * this.#targetMs
  }
}
