import { join } from 'node:path'
import { systemText } from '../../base/system-files.ts'
import type { Clock } from '../../base/world.ts'
import { CPU_STRETCH_MAX } from '../../placement/limits.ts'

/** The time constant of the mean. It evens out short waits, but soon forgets the long ones of a start under a quota. */
const MEAN_MS = 1_500
/** With less CPU time than this in the mean, the waiting time has no meaning. */
const RUN_MS_MIN = 1

interface CpuTimes {
  readonly runMs: number
  readonly waitMs: number
}

/**
 * How much longer the processes of this node take because the system runs other processes. MOSIX
 * derives this from the length of the kernel's run queue. Here it is the time that the node's own
 * processes wait, so that it is also correct in containers, under quotas, and beside neighbours
 * that are not visible.
 *
 * Source: the first two figures of /proc/…/schedstat, the time on a CPU and the time that a process
 * waited for one, in nanoseconds (Linux, Documentation/scheduler/sched-stats.rst).
 */
export class CpuWait {
  readonly #clock: Clock
  readonly #root: string
  readonly #lastTimes = new Map<number, CpuTimes>()
  /** See `waitShareOf`. */
  readonly #asked = new WeakMap<object, { readonly waitMs: number; readonly atMs: number }>()
  #mean: CpuTimes = { runMs: 0, waitMs: 0 }
  #sampledMs: number

  /** `root`: the root of the file system. */
  constructor(deps: { clock: Clock }, init: { root: string } = { root: '/' }) {
    this.#clock = deps.clock
    this.#root = init.root
    this.#sampledMs = deps.clock.nowMs()
  }

  /** Returns a factor from 1 (no process waits) up to a limit. `pids`: the processes of this node. */
  sample(pids: readonly number[]): number {
    const nowMs = this.#clock.nowMs()
    const kept = Math.exp((this.#sampledMs - nowMs) / MEAN_MS)
    this.#sampledMs = nowMs
    let { runMs, waitMs } = this.#mean
    runMs *= kept
    waitMs *= kept
    for (const pid of this.#lastTimes.keys()) if (!pids.includes(pid)) this.#lastTimes.delete(pid)
    for (const pid of pids) {
      const now = this.#times(pid)
      const before = this.#lastTimes.get(pid)
      if (!now) continue
      this.#lastTimes.set(pid, now)
      if (!before || now.runMs < before.runMs) continue
      runMs += now.runMs - before.runMs
      waitMs += Math.max(0, now.waitMs - before.waitMs)
    }
    this.#mean = { runMs, waitMs }
    return runMs < RUN_MS_MIN ? 1 : Math.min(CPU_STRETCH_MAX, 1 + waitMs / runMs)
  }

  /** The part of the time since the last call in which the main thread of that process has waited for a core. At first 0. */
  waitShareOf(child: { readonly pid: number }): number {
    const now = { waitMs: this.#times(child.pid)?.waitMs ?? 0, atMs: this.#clock.nowMs() }
    const before = this.#asked.get(child) ?? now
    this.#asked.set(child, now)
    return (now.waitMs - before.waitMs) / Math.max(1, now.atMs - before.atMs)
  }

  #times(pid: number): CpuTimes | undefined {
    // The process may have ended, or the system may not count.
    const text = systemText(join(this.#root, `proc/${pid}/schedstat`))
    const [run, wait] = text?.split(' ').map(Number) ?? []
    return run! >= 0 && wait! >= 0 ? { runMs: run! / 1e6, waitMs: wait! / 1e6 } : undefined
  }
}
