/** With autogroups, the kernel divides the cores among sessions first, and a priority counts only within one (sched(7)). */
import { writeFileSync } from 'node:fs'
import { getPriority } from 'node:os'
import { processEntry } from './processes.ts'

/** The kernel lets all unprivileged users together change one autogroup in this time. */
const AUTOGROUP_GAP_MS = 100

/** Makes a raised priority of this process count against other programs, if the process `leader` has begun its session. */
export function raiseOwnSession(leader: number): void {
  const nice = getPriority()
  if (nice < 0 && processEntry(process.pid)?.session === leader)
    weighSession(() => ({ pid: process.pid, nice }))
}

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
