import { setPriority } from 'node:os'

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
