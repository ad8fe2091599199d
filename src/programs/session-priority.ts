/** With autogroups, the kernel divides the cores among sessions first, and a priority counts only within one (sched(7)). */
import { writeFileSync } from 'node:fs'

/** The kernel lets all unprivileged users together change one autogroup in this time. */
const AUTOGROUP_GAP_MS = 100

/** Gives a nice value to the session of a process. `wanted` is asked for each try; undefined: the session has ended. */
export function weighSession(wanted: () => { pid: number; nice: number } | undefined): void {
  const member = wanted()
  try {
    if (member) writeFileSync(`/proc/${member.pid}/autogroup`, `${member.nice}`)
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'EAGAIN' || code === 'ESRCH')
      setTimeout(() => weighSession(wanted), AUTOGROUP_GAP_MS).unref()
  }
}
