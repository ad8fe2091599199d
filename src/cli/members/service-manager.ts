import { execFile } from 'node:child_process'
import type { Logger } from '../../base/log.ts'

const TIMEOUT_MS = 10_000

/** Tells systemd that this member is ready. Node.js has no datagram Unix sockets, so a tool does it. */
export function notifyServiceManager(log: Logger): void {
  if (!process.env['NOTIFY_SOCKET']) return
  const tool = execFile('systemd-notify', ['--ready'], { timeout: TIMEOUT_MS }, (error) => {
    if (error === null) return
    log.error(
      { err: error },
      'systemd was not told that this member is ready, and may restart it: `systemd-notify` failed; check that this program is installed and in the PATH of the service',
    )
  })
  tool.unref()
}
