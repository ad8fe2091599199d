import { AsyncResource } from 'node:async_hooks'
import { setImmediate } from 'node:timers'
import type { Clock } from '../../../base/world.ts'

/** How long the turns of all workers run before the event loop handles other events. */
const ROUND_MS = 50

/**
 * Limits the turns in one round of the event loop. Node reads a socket again and again while it has data, so a host
 * with more requests than CPU time would neither commit, nor respond, nor report to its node, which would replace it.
 */
export class LoopRound {
  #endMs: number | undefined
  readonly #waiting: { readonly arrivedMs: number; readonly run: () => void }[] = []

  /** The time after which no turn begins in this round. */
  endMs(clock: Clock, nowMs: number): number {
    if (this.#endMs === undefined) {
      this.#endMs = nowMs + ROUND_MS
      setImmediate(() => this.#beginNext(clock))
    }
    return this.#endMs
  }

  /**
   * Calls `run` in a later round; call `endMs` before. The oldest mail goes first: if workers took turns, the busiest
   * one would bear all of the delay, and its requests would time out.
   */
  later(arrivedMs: number, run: () => void): void {
    this.#waiting.push({ arrivedMs, run: AsyncResource.bind(run) })
  }

  #beginNext(clock: Clock): void {
    this.#endMs = undefined
    const waiting = this.#waiting
    if (waiting.length === 0) return
    const endMs = this.endMs(clock, clock.nowMs())
    waiting.sort((a, b) => a.arrivedMs - b.arrivedMs)
    for (let left = waiting.length; left > 0 && clock.nowMs() <= endMs; left--)
      waiting.shift()!.run()
  }
}
