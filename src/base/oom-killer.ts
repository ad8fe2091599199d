/** What a process tells Linux's OOM killer, and learns from it. Other systems have none. */
import { writeFileSync } from 'node:fs'
import { Cgroup } from './cgroup.ts'

const OOM_SCORE_MAX = '1000'

let cgroup: Cgroup | undefined

/** How many processes of this one's cgroup were killed for lack of memory. */
export function oomKills(): number {
  cgroup ??= new Cgroup()
  return cgroup.oomKills
}

/** When memory runs out, the kernel ends this process before the others. */
export function beKilledFirst(): void {
  try {
    writeFileSync('/proc/self/oom_score_adj', OOM_SCORE_MAX)
  } catch {
    // The kernel then ends the largest process.
  }
}
