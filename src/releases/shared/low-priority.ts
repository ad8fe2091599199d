import type { ChildProcess } from 'node:child_process'
import { setPriority } from 'node:os'
import { weighSession } from '../../programs/session-priority.ts'

/** On a busy machine, the process still gets a tenth of the share of any other process. */
const NICENESS = 10

/** Lets requests go before a process that reads or writes a release. `pid` 0: this process. */
export function lowerPriority(pid = 0): void {
  try {
    setPriority(pid, NICENESS)
  } catch {
    // The priority is lower already, or the process has ended.
  }
}

/** The same for a child that has a session of its own. That session has its usual weight again after `forMs`. */
export function lowerSession(child: ChildProcess, forMs?: number): void {
  const { pid } = child
  if (pid === undefined) return
  // On Linux, a priority is that of one thread and of those that it starts later.
  lowerPriority(pid)
  if (forMs === 0) return
  let nice = NICENESS
  const weigh = (): void =>
    weighSession(() => ((child.exitCode ?? child.signalCode) === null ? { pid, nice } : undefined))
  weigh()
  if (forMs === undefined) return
  setTimeout(() => {
    nice = 0
    weigh()
  }, forMs).unref()
}
