import type { Http2Stream } from 'node:http2'
import { type Deadlines, NEVER, type Timed } from '../../net/time.ts'
import { RESETS_WINDOW_MS, RETIRING_RESETS, TARGET_RESETS_MAX } from './limits.ts'
import { breakOff } from './stream-end.ts'

/**
 * Resets the streams of one connection to a target, at a rate that servers do not take for an attack. Otherwise the
 * requests that some clients cancel would end the connection for all.
 */
export class ResetPacer implements Timed {
  deadlineMs = NEVER
  /** The streams whose reset has to wait, with its code. */
  readonly delayed = new Map<Http2Stream, number>()
  readonly #deadlines: Deadlines
  /** When each recent reset stops counting, the oldest first. */
  readonly #untilMs: number[] = []

  constructor(deadlines: Deadlines) {
    this.#deadlines = deadlines
  }

  /** The connection should get no new streams. */
  get isStrained(): boolean {
    return this.#untilMs.length >= RETIRING_RESETS
  }

  reset(stream: Http2Stream, code: number): void {
    if (!stream.closed && !stream.destroyed) {
      if (this.#untilMs.length >= TARGET_RESETS_MAX) {
        this.delayed.set(stream.pause(), code)
        return
      }
      this.count()
    }
    breakOff(stream, code)
  }

  count(): void {
    this.#untilMs.push(this.#deadlines.after(RESETS_WINDOW_MS))
    this.deadlineMs = this.#untilMs[0]!
  }

  expired(): void {
    const untilMs = this.#untilMs
    while ((untilMs[0] ?? NEVER) <= this.#deadlines.nowMs) untilMs.shift()
    this.deadlineMs = untilMs[0] ?? NEVER
    for (const [stream, code] of this.delayed) {
      if (untilMs.length >= TARGET_RESETS_MAX) return
      this.delayed.delete(stream)
      this.reset(stream, code)
    }
  }
}
