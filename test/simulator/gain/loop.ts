import { CPU_STRETCH_MAX } from '../../../src/placement/limits.ts'
import type { MachinePlan } from './situation.ts'

/** The period of a CPU quota. */
const PERIOD_MS = 100
/** As in `CpuWait`. */
const WAITED_MS = 1_500
const IDLE_CORES = 0.01

/** The event loop of a node: one queue, on a machine that it shares with other programs. */
export class EventLoop {
  readonly plan: MachinePlan
  /** When it will have done all the work that it has. */
  freeMs = 0
  /** The cores that the node's other processes and a front use all the time. */
  readonly #beside: number
  #busyMs = 0
  #period = { index: -1, usedMs: 0 }
  #mean = { used: 0, busy: 0 }

  constructor(plan: MachinePlan, beside: number) {
    this.plan = plan
    this.#beside = beside
  }

  /** Appends so much CPU time to the queue. Returns for how long it will occupy the loop, until `freeMs`. */
  add(cpuMs: number, nowMs: number): number {
    const beganMs = Math.max(nowMs, this.freeMs)
    const { cores, isQuota } = this.plan
    this.freeMs = isQuota
      ? this.#endUnderQuota(cpuMs, beganMs)
      : beganMs + cpuMs * Math.max(1, (1 + this.#threadsAt(beganMs)) / cores)
    this.#busyMs += this.freeMs - beganMs
    return this.freeMs - beganMs
  }

  /** The time in which it has run or waited for a core so far. */
  busyMs(nowMs: number): number {
    return this.#busyMs - Math.max(0, this.freeMs - nowMs)
  }

  /** What `LoadReporter` reads after an interval in which the loop has used so many cores, and was so busy. */
  read(used: number, busy: number, nowMs: number, elapsedMs: number) {
    const { cores, isQuota } = this.plan
    const threads = this.#threadsAt(nowMs)
    const weight = 1 - Math.exp(-elapsedMs / WAITED_MS)
    const mean = this.#mean
    // The other processes of the node always have a little to do, and wait like the loop.
    const idleBusy = IDLE_CORES * Math.max(1, threads / cores)
    mean.used += (used + IDLE_CORES - mean.used) * weight
    mean.busy += (busy + idleBusy - mean.busy) * weight
    const waiting = Math.min(CPU_STRETCH_MAX, Math.max(1, mean.busy / mean.used))
    const pressure = Math.min(1, (threads + busy) / cores) ** 3
    return { cores: Math.min(cores, used + threads), stretch: isQuota ? waiting : 1 + pressure }
  }

  /** All threads run until they have used up the quota, and then wait for the next period. */
  #endUnderQuota(cpuMs: number, beganMs: number): number {
    let leftMs = cpuMs
    for (let atMs = beganMs; ; atMs = (this.#period.index + 1) * PERIOD_MS) {
      const index = Math.floor(atMs / PERIOD_MS)
      if (index !== this.#period.index) this.#period = { index, usedMs: 0 }
      const threads = this.#threadsAt(atMs)
      const passedMs = atMs - index * PERIOD_MS
      const quotaMs = this.plan.cores * PERIOD_MS - this.#period.usedMs - threads * passedMs
      const ranMs = Math.max(0, Math.min(leftMs, PERIOD_MS - passedMs, quotaMs / (1 + threads)))
      this.#period.usedMs += ranMs
      leftMs -= ranMs
      if (leftMs <= 0) return atMs + ranMs
    }
  }

  #threadsAt(atMs: number): number {
    const { job } = this.plan
    const isRunning = job && atMs >= job.firstMs && (atMs - job.firstMs) % job.everyMs < job.lastsMs
    return this.#beside + (isRunning ? job.threads : 0)
  }
}
