/** Decides what the watcher does next. It has no clock and no I/O. */
import type { Verdict } from './link.ts'

/** A request may need several commits in a row, and should end within a second. */
const LATE_MS = 300

/** A data server, as the monitor and the pings show it. */
export interface Server {
  /** Null: the server changes its role, is behind, or is in maintenance. */
  readonly role: 'primary' | 'standby' | null
  /** It is kept out of the synchronous set. */
  readonly isHeld: boolean
  /** Its link was once good. */
  readonly isProven: boolean
  readonly link: Verdict
}

export interface Plan<S> {
  /** Whether to send test writes to the primary. */
  readonly testsWrites: boolean
  readonly takeOut: S | undefined
  readonly keepOut: readonly S[]
  readonly proven: readonly S[]
}

/**
 * `waitedMs`: for how long the primary has not answered the running test, or 0. The monitor checks once more that the
 * other server can work alone.
 */
export function planOf<S extends Server>(servers: readonly S[], waitedMs: number): Plan<S> {
  const isPair = servers.every(({ role }) => role !== null)
  const suspect = servers.find(
    (own) =>
      isPair &&
      own.isProven &&
      own.link.isSuspect &&
      servers.some((other) => other !== own && other.link.isGood),
  )
  return {
    testsWrites: suspect !== undefined,
    takeOut: suspect?.link.isBad && waitedMs >= LATE_MS ? suspect : undefined,
    keepOut: servers.filter(({ isHeld, link }) => isHeld && link.isBad),
    proven: servers.filter(({ isProven, link }) => !isProven && link.isGood),
  }
}
