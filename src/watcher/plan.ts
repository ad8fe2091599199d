/** Decides what the watcher does next. It has no clock and no I/O. */
import type { Verdict } from './link.ts'

/** A request may need several commits in a row, and should end within a second. */
export const LATE_MS = 300
/** After so many quick writes in a row, the pings say nothing about writes. A firewall may limit their rate. */
const HARMLESS_WRITES = 100

/** A data server, as the monitor and the pings show it. */
export interface Server {
  /** Null: the server changes its role, is behind, or is in maintenance. */
  readonly role: 'primary' | 'standby' | null
  /** It is kept out of the synchronous set. */
  readonly isHeld: boolean
  /** Its link was once good. */
  readonly isProven: boolean
  readonly link: Verdict
  readonly test: TestResult
}

export interface TestResult {
  /** Of a primary that takes writes: for how long the running test has waited, or 0. */
  readonly waitedMs: number
  /** The test writes that have ended in time, one after another. */
  readonly quickWrites: number
  /** Of a standby: it replays what it receives, so a promotion would not have to wait. */
  readonly isReplaying: boolean
}

export interface Plan<S> {
  /** Whether to send test writes to the primary. */
  readonly testsWrites: boolean
  readonly takeOut: S | undefined
  readonly keepOut: readonly S[]
  readonly proven: readonly S[]
  /** Its link is not judged until it is good again. */
  readonly disproven: S | undefined
}

/** Before a server is taken out, the monitor checks once more that the other server can work alone. */
export function planOf<S extends Server>(servers: readonly S[]): Plan<S> {
  const keepOut = servers.filter(({ isHeld, link }) => isHeld && link.isBad)
  const proven = servers.filter(({ isProven, link }) => !isProven && link.isGood)
  const primary = servers.find(({ role }) => role === 'primary')
  const standby = servers.find(({ role }) => role === 'standby')
  const suspect = servers.find(({ isProven, link }) => isProven && link.isSuspect)
  const other = suspect === primary ? standby : primary
  if (!primary || !standby || !suspect || !other?.link.isGood) {
    return { keepOut, proven, testsWrites: false, takeOut: undefined, disproven: undefined }
  }
  const harms = suspect.link.isBad && primary.test.waitedMs >= LATE_MS
  const isOtherReady = other === primary || standby.test.isReplaying
  return {
    keepOut,
    proven,
    testsWrites: true,
    takeOut: harms && isOtherReady ? suspect : undefined,
    disproven: primary.test.quickWrites >= HARMLESS_WRITES ? suspect : undefined,
  }
}
