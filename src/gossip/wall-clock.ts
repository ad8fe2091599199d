import { BOOT_AHEAD_MS_MAX } from './member-table.ts'

/**
 * What the wall clock says about boot numbers. It may be wrong at the start and corrected later, or
 * the other way round. So the limit for boot numbers rises with it at once, but only falls with it
 * at `trust`: a member whose clock jumps back must keep hearing the others.
 */
export class WallClock {
  /** Wall-clock time minus event time. */
  #offsetMs: number
  /** The offset that the limit has. */
  #limitOffsetMs: number
  #wasSet = false

  constructor(wallMs: number, nowMs: number) {
    this.#offsetMs = wallMs - nowMs
    this.#limitOffsetMs = this.#offsetMs
  }

  set(wallMs: number, nowMs: number): void {
    this.#offsetMs = wallMs - nowMs
    this.#limitOffsetMs = Math.max(this.#limitOffsetMs, this.#offsetMs)
    this.#wasSet = true
  }

  /** Whether the clock was set since the last `trust`. */
  get wasSet(): boolean {
    return this.#wasSet
  }

  wallMs(nowMs: number): number {
    return Math.round(nowMs + this.#offsetMs)
  }

  /** The latest plausible boot. A later one means that the sender's clock or ours is wrong. */
  latestBoot(nowMs: number): number {
    return nowMs + this.#limitOffsetMs + BOOT_AHEAD_MS_MAX
  }

  /** Whether the boot would be plausible after `trust`. */
  agreesWith(boot: number, nowMs: number): boolean {
    return boot <= this.wallMs(nowMs) + BOOT_AHEAD_MS_MAX
  }

  trust(): void {
    this.#limitOffsetMs = this.#offsetMs
    this.#wasSet = false
  }
}
