/** Bounds the number of replaced processes, because each may finish responses for minutes and keeps its memory meanwhile. */
import { sendSignal } from '../../base/signals.ts'

/** With fewer, a few restarts in a row would cut responses. */
export const REPLACED_MAX = 8
/** Tells a replaced process to cut its connections. A process ignores it by default, so a reused pid does no harm. */
export const CUT_SIGNAL = 'SIGURG'

/** Signals the oldest processes if too many still run. Returns the pids of the others, oldest first. */
export function limitReplaced(pids: readonly number[]): number[] {
  const running = pids.filter(isRunning)
  for (const pid of running.slice(0, -REPLACED_MAX)) sendSignal(pid, CUT_SIGNAL)
  return running.slice(-REPLACED_MAX)
}

export function isRunning(pid: number): boolean {
  return sendSignal(pid, 0)
}
