/** The copies of one command on one node. What a shard learns about one of them counts for the others. */
import { LATENCY_MIN_MS, recentMean, TargetSpeeds, type UsualLatency } from './target-speeds.ts'

/** When so many copies fail, or most, the cause is their machine. A single broken copy must not idle the others. */
const FAILING_COPIES = 4

/** A smaller difference in the logarithm of the latencies is noise. */
const SLOWER_LOG = 0.1

let machines = 0

export class Machine {
  readonly id = ++machines
  slots: readonly number[] = []
  /** Set if requests to this machine pay for a hop: the machine of the front, which has copies, too. */
  home: Machine | undefined
  /** When the first request since the last response of any copy was sent. Infinity: none was. */
  silentSinceMs = Number.POSITIVE_INFINITY
  readonly #speeds = new TargetSpeeds(1)

  get wasSlow(): boolean {
    return this.#speeds.wasSlow(0)
  }

  /** By the latest latencies, which need not rule out chance. */
  seemsSlowerThan(other: Machine): boolean {
    return this.#speeds.recentLogs[0]! > other.#speeds.recentLogs[0]! + SLOWER_LOG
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

/**
 * The latest latencies of one route at the own machine and at the others, with their queues. The requests in flight do not
 * show a queue where most of them only wait, as long polls and those of an asynchronous program do.
 */
export class HopLatencies {
  #homeLog = Number.NaN
  #awayLog = Number.NaN

  get isHomeSlower(): boolean {
    return this.#homeLog > this.#awayLog + SLOWER_LOG
  }

  add(machine: Machine, latencyMs: number): void {
    const logarithm = Math.log(latencyMs + LATENCY_MIN_MS)
    if (machine.home === undefined) this.#homeLog = recentMean(this.#homeLog, logarithm)
    else this.#awayLog = recentMean(this.#awayLog, logarithm)
  }
}
