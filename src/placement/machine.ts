/** The copies of one command on one node. What a shard learns about one of them counts for the others. */
import { TargetSpeeds, type UsualLatency } from './target-speeds.ts'

/** When so many copies fail, or most, the cause is their machine. A single broken copy must not idle the others. */
const FAILING_COPIES = 4

let machines = 0

export class Machine {
  readonly id = ++machines
  slots: readonly number[] = []
  /** When the first request since the last response of any copy was sent. Infinity: none was. */
  silentSinceMs = Number.POSITIVE_INFINITY
  readonly #speeds = new TargetSpeeds(1)

  get wasSlow(): boolean {
    return this.#speeds.wasSlow(0)
  }

  sent(nowMs: number): void {
    this.silentSinceMs = Math.min(this.silentSinceMs, nowMs)
  }

  heard(): void {
    this.silentSinceMs = Number.POSITIVE_INFINITY
  }

  addLatency(logarithm: number, nowMs: number, usual: UsualLatency): void {
    this.#speeds.addLogarithm(0, logarithm, nowMs, usual)
  }

  /** `own`: what the latencies of that copy alone say. */
  slownessOfCopy(own: number, nowMs: number): number {
    const shared = this.#speeds.slowness(0, nowMs)
    return own > 1 || shared > 1 ? Math.max(own, shared) : Math.min(own, shared)
  }

  isAtFault(fails: (slot: number) => boolean): boolean {
    const failing = this.slots.filter(fails).length
    return failing >= FAILING_COPIES || 2 * failing > this.slots.length
  }
}
