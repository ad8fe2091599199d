/** Signals for processes that may have ended already. */

/** False: the process has ended, or belongs to another user. The signal 0 only tests that. */
export function sendSignal(pid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, signal)
  } catch {
    return false
  }
}

/** Sends a signal to a process and all that it started. False when none of those processes is left. */
export function signalGroup(pid: number, signal: NodeJS.Signals | 0): boolean {
  return sendSignal(-pid, signal)
}
