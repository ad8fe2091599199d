/** Ends the processes that an application has started when its own process ends, however that happens. */

import type { ChildProcess } from 'node:child_process'
import { subscribe } from 'node:diagnostics_channel'
import { signalGroup } from '../../base/signals.ts'
import { guardSessions, isGuard } from '../../programs/guard.ts'

/** The node has given this process a session of its own. A `detached` child, such as a browser, leads another session. */
export function endChildrenWithProcess(): void {
  guardSessions(process.pid, [process.pid])
  subscribe('child_process', (message) => {
    const child = (message as { readonly process: ChildProcess }).process
    child.once('spawn', () => {
      const pid = child.pid!
      if (!signalGroup(pid, 0) || isGuard(child)) return
      guardSessions(pid, [pid])
      child.once('exit', () => guardSessions(pid))
    })
  })
}
