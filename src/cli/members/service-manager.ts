import { execFile } from 'node:child_process'
import type { Logger } from '../../base/log.ts'

const TIMEOUT_MS = 10_000
const EXTEND_EVERY_MS = 30_000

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

/** Keeps systemd from ending the start of this member while `work` runs. `work` has to end by itself if it gets stuck. */
export async function withoutStartLimit<T>(work: Promise<T>): Promise<T> {
  if (!process.env['NOTIFY_SOCKET']) return work
  const args = [`EXTEND_TIMEOUT_USEC=${3 * EXTEND_EVERY_MS * 1_000}`]
  // If the tool fails, the usual limit applies.
  const extend = () => execFile('systemd-notify', args, { timeout: TIMEOUT_MS }, () => undefined)
  const timer = setInterval(extend, EXTEND_EVERY_MS)
  return work.finally(() => clearInterval(timer))
}
