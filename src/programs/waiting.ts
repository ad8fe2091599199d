/** How much more CPU a program would use if it never waited for a core. Only Linux tells (Documentation/scheduler/sched-stats.rst). */
import { readdirSync } from 'node:fs'
import { systemText } from '../base/system-files.ts'

/** Each thread has a file of its own, and the relay does nothing else while it reads them. */
const THREADS_MAX = 256

interface Times {
  readonly runMs: number
  readonly waitMs: number
}

export class Waiting {
  /** By thread. */
  #last = new Map<string, Times>()

  /** How many times its use the processes have wanted in the `elapsedMs` since the last call. At least 1. */
  stretch(pids: readonly number[], elapsedMs: number): number {
    const last = this.#last
    this.#last = new Map(pids.values().flatMap(threadsOf).take(THREADS_MAX))
    let [usedMs, wantedMs] = [0, 0]
    for (const [thread, now] of this.#last) {
      const before = last.get(thread)
      if (!before || now.runMs <= before.runMs) continue
      const runMs = now.runMs - before.runMs
      // Without the waits, it would have done the same running and sleeping in this time.
      const neededMs = Math.max(runMs, elapsedMs - (now.waitMs - before.waitMs))
      usedMs += runMs
      wantedMs += (runMs * elapsedMs) / neededMs
    }
    return usedMs > 0 ? Math.max(1, wantedMs / usedMs) : 1
  }
}

function* threadsOf(pid: number): Generator<[string, Times]> {
  try {
    for (const thread of readdirSync(`/proc/${pid}/task`)) {
      const [run, wait] = systemText(`/proc/${pid}/task/${thread}/schedstat`)?.split(' ') ?? []
      if (wait) yield [thread, { runMs: Number(run) / 1e6, waitMs: Number(wait) / 1e6 }]
    }
  } catch {
    // The process has ended.
  }
}
