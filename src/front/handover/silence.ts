/** Decides whether a serving process hangs. Pure: time is counted in ticks, so that a paused machine is no hang. */
import { BUSY_MS_MAX } from './supervision.ts'

const SILENT_MS_MAX = 10_000

export class Silence {
  #sinceBeatMs = 0
  /** By shard. */
  readonly #sincePulseMs = new Map<number, number>()

  /** The main thread has reported that it and the shards work. */
  onBeat(): void {
    this.#sinceBeatMs = 0
  }

  onPulse(shard: number): void {
    this.#sincePulseMs.set(shard, 0)
  }

  onTick(elapsedMs: number): void {
    this.#sinceBeatMs += elapsedMs
    for (const [shard, ms] of this.#sincePulseMs) this.#sincePulseMs.set(shard, ms + elapsedMs)
  }

  /** Shards serve without the main thread, which may be reading a large configuration. `hasServed`: it has sent a beat. */
  isHang(hasServed: boolean): boolean {
    const pulses = [...this.#sincePulseMs.values()]
    const doShardsServe = pulses.length > 0 && pulses.every((ms) => ms <= SILENT_MS_MAX)
    return this.#sinceBeatMs > (doShardsServe || !hasServed ? BUSY_MS_MAX : SILENT_MS_MAX)
  }
}
