/** The wait of a stopping or replaced process for its responses. Its limits can only be lowered while it runs. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { StopTerms } from './shards/shard-ipc.ts'
import type { Shards } from './shards/shards.ts'

/** Even `--finish-timeout 0` lets short requests finish, and lets WebSockets close in order. */
const LAST_MS = 1_000
const ROUND_MS = 100
/** The limits of a replaced process arrive over the network, so they vary a little. */
const JITTER_MS = 250
/** A shard that hangs may have responses. */
const SILENT = { streams: 0, others: 1 }
const SILENT_MS = 1_000

/** Times from now. */
export interface WaitLimits {
  /** By `--finish-timeout`, or else by `finishTimeoutMs`. */
  readonly finishLeftMs: number
  /** By `--finish-timeout`, which also shortens the other times of a front. */
  readonly deadlineLeftMs?: number | undefined
}

interface Closing extends Pick<StopTerms, 'graceMs' | 'spreadMs'> {
  /** What responses get. `finish`: the rest of this wait, if that is longer. `grace`: even streams get `graceMs`. */
  readonly responses?: 'finish' | 'grace'
}

export class ResponseWait {
  readonly sinceMs = performance.now()
  /** The responses for which `serveOn` waits. Undefined: the listeners are closed. */
  awaited: number | undefined
  readonly #shards: Shards
  readonly #limitsOf: (sinceMs: number) => WaitLimits
  #finishAtMs: number
  #deadlineAtMs = Number.POSITIVE_INFINITY
  #closing: (Closing & { readonly atMs: number }) | undefined
  #endMs = Number.POSITIVE_INFINITY

  constructor(shards: Shards, limitsOf: (sinceMs: number) => WaitLimits) {
    this.#shards = shards
    this.#limitsOf = limitsOf
    this.#finishAtMs = this.sinceMs + limitsOf(this.sinceMs).finishLeftMs
    this.update()
  }

  /** The time until the responses are cut. */
  get leftMs(): number {
    const endMs = Number.isFinite(this.#endMs) ? this.#endMs : this.#finishAtMs
    return Math.max(0, Math.round(endMs - performance.now()))
  }

  /** Call it when a limit may have been lowered. */
  update({ finishLeftMs, deadlineLeftMs } = this.#limitsOf(this.sinceMs)): void {
    const nowMs = performance.now()
    const atMs = (leftMs = Number.POSITIVE_INFINITY): number => nowMs + Math.max(LAST_MS, leftMs)
    // The flag overrides the setting, also if it is longer.
    const isOverridden = deadlineLeftMs === undefined && Number.isFinite(this.#deadlineAtMs)
    if (isOverridden) return
    const finishesSooner = atMs(finishLeftMs) + JITTER_MS < this.#finishAtMs
    const endsSooner = atMs(deadlineLeftMs) + JITTER_MS < this.#deadlineAtMs
    if (finishesSooner) this.#finishAtMs = atMs(finishLeftMs)
    if (endsSooner) this.#deadlineAtMs = atMs(deadlineLeftMs)
    if ((finishesSooner || endsSooner) && this.#closing) void this.#tellShards(this.#closing)
  }

  /**
   * Waits for the responses that run now, while the shards go on accepting clients. Those of a known length get at least
   * `graceMs`. `replaced` counts the responses of replaced processes. False: `isWanted` has ended the wait early.
   */
  async serveOn(
    graceMs: number,
    replaced: () => number,
    isWanted: () => boolean,
  ): Promise<boolean> {
    this.#shards.tellAll('awaitRunning')
    while (isWanted()) {
      const counts = await Promise.all(
        this.#shards
          .countAwaited()
          .map((call) =>
            Promise.race([call.catch(() => SILENT), sleep(SILENT_MS, SILENT, { ref: false })]),
          ),
      )
      const nowMs = performance.now()
      const finishAtMs = Math.max(this.#finishAtMs, this.sinceMs + LAST_MS)
      const sum = (kind: keyof typeof SILENT) => counts.reduce((all, each) => all + each[kind], 0)
      const endMs = Math.max(finishAtMs, Math.min(this.sinceMs + graceMs, this.#deadlineAtMs))
      this.#endMs = sum('others') > 0 ? endMs : finishAtMs
      this.awaited = sum('streams') + sum('others') + replaced()
      if (this.awaited === 0 || nowMs >= this.#endMs) return true
      await sleep(ROUND_MS)
    }
    return false
  }

  /** Closes the listeners, and resolves when the shards have ended. A further call can only shorten the times. */
  close(closing: Closing): Promise<void> {
    if (this.#closing === undefined) this.#endMs = Number.POSITIVE_INFINITY
    this.awaited = undefined
    this.#closing = { ...closing, atMs: performance.now() }
    return this.#tellShards(this.#closing, this.#closing.atMs)
  }

  #tellShards(closing: Closing & { atMs: number }, nowMs = performance.now()): Promise<void> {
    const deadlineLeftMs = Math.max(LAST_MS, Math.round(this.#deadlineAtMs - nowMs))
    const graceLeftMs = Math.max(0, closing.graceMs - Math.round(nowMs - closing.atMs))
    const graceMs = Math.min(graceLeftMs, deadlineLeftMs)
    let finishMs: number | undefined
    // The shards report the longer of the two times as the limit that has cut.
    if (graceMs < graceLeftMs) finishMs = graceMs + 1
    else if (closing.responses === 'grace') finishMs = graceMs
    else if (closing.responses === 'finish')
      finishMs = Math.max(1, Math.round(this.#finishAtMs - nowMs))
    this.#endMs = Math.min(this.#endMs, nowMs + Math.max(graceMs, finishMs ?? 0))
    return this.#shards.stop({ graceMs, finishMs, spreadMs: closing.spreadMs })
  }
}
