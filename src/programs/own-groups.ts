/** Ctrl-C does not reach a child with a session of its own, nor what that child has started. */
import type { ChildProcess } from 'node:child_process'
import { signalGroup } from '../base/signals.ts'

const LOOK_MS = 1_000

const groups = new Set<number>()

function endGroups(): void {
  for (const group of groups) signalGroup(group, 'SIGTERM')
}

/** What is left of the child's process group gets SIGTERM when this process exits. A restart in place is no exit. */
export function endGroupAtExit(child: ChildProcess): void {
  const { pid } = child
  if (pid === undefined) return
  // First, because `exitDespiteThreads` does not return from its listener.
  if (groups.size === 0) process.prependListener('exit', endGroups)
  groups.add(pid)
  // The number of an empty group is used again.
  const forgetIfEmpty = (): void => {
    if (signalGroup(pid, 0)) setTimeout(forgetIfEmpty, LOOK_MS).unref()
    else if (groups.delete(pid) && groups.size === 0) process.off('exit', endGroups)
  }
  child.once('exit', forgetIfEmpty)
}
