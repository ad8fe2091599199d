/** Ends the processes that an application has started when its own process ends, however that happens. */

import { type ChildProcess, spawn } from 'node:child_process'
import { subscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'
import { signalGroup } from '../../base/signals.ts'

/** Each line lists the process groups. The input ends with the process of the application. */
const GUARD = `trap '' INT TERM HUP; while read -r line; do groups=$line; done; kill -KILL $groups`

/** The node has given this process a group of its own. A `detached` child, such as a browser, leads another group. */
export function endChildrenWithProcess(): void {
  const guard = spawn('/bin/sh', ['-c', GUARD, 'aries-guard'], {
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
    cwd: '/',
    env: {},
  })
  // Without a shell, only the node ends the group of this process.
  guard.on('error', () => undefined).unref()
  if (guard.pid === undefined) return
  const input = (guard.stdin as Socket).on('error', () => undefined).unref()
  const leaders = new Set<number>()
  const tell = (): void => void input.write(`${Array.from(leaders, (pid) => -pid).join(' ')}\n`)
  const add = (pid: number): boolean => {
    if (!signalGroup(pid, 0)) return false
    leaders.add(pid)
    tell()
    return true
  }
  add(process.pid)
  subscribe('child_process', (message) => {
    const child = (message as { readonly process: ChildProcess }).process
    child.once('spawn', () => {
      // Another process may get its number afterwards.
      if (add(child.pid!)) child.once('exit', () => leaders.delete(child.pid!) && tell())
    })
  })
}
