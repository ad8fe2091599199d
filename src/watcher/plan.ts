/** Decides what the watcher does next. It has no clock and no I/O. */
import type { Verdict } from './link.ts'

/** A request may need several commits in a row, and should end within a second. */
export const LATE_MS = 300
/** After so many quick writes, a bad link has shown that it can be harmless: a firewall may only limit the rate of pings. */
export const HARMLESS_WRITES = 100
/** Then a single stall is no evidence, unless it lasts for `STUCK_MS`. */
const LATE_WRITES = 3
const STUCK_MS = 3_000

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
  /** The test writes that have ended in time since a link has become suspect. */
  readonly quickWrites: number
  /** The test writes of the last seconds that have not. */
  readonly lateWrites: number
  /** Of a standby: it replays what it receives, so a promotion would not have to wait. */
  readonly isReplaying: boolean
}

export interface Plan<S> {
  /** Whether to send test writes to the primary. */
  readonly testsWrites: boolean
  readonly takeOut: S | undefined
  readonly keepOut: readonly S[]
  readonly proven: readonly S[]
  /** The monitor should not act on their failed health checks. */
  readonly excused: readonly S[]
}

/** Before a server is taken out, the monitor checks once more that the other server can work alone. */
export function planOf<S extends Server>(servers: readonly S[]): Plan<S> {
  const keepOut = servers.filter(({ isHeld, link }) => isHeld && link.isBad)
  const proven = servers.filter(({ isProven, link }) => !isProven && link.isGood)
  const excused = excusedOf(servers)
  const primary = servers.find(({ role }) => role === 'primary')
  const standby = servers.find(({ role }) => role === 'standby')
  const suspect = servers.find(({ isProven, link }) => isProven && link.isSuspect)
  const other = suspect === primary ? standby : primary
  if (!primary || !standby || !suspect || !other?.link.isGood) {
    return { keepOut, proven, excused, testsWrites: false, takeOut: undefined }
  }
  const { waitedMs, quickWrites, lateWrites } = primary.test
  const isClear = quickWrites < HARMLESS_WRITES || lateWrites >= LATE_WRITES || waitedMs >= STUCK_MS
  const harms = suspect.link.isBad && waitedMs >= LATE_MS && isClear
  const isOtherReady = other === primary || standby.test.isReplaying
  return {
    keepOut,
    proven,
    excused,
    testsWrites: true,
    takeOut: harms && isOtherReady ? suspect : undefined,
  }
}

/** If both links look bad, the monitor's own link probably is. A server that alone is silent may still be dead. */
function excusedOf<S extends Server>(servers: readonly S[]): readonly S[] {
  if (!servers.every(({ isProven, link }) => isProven && (link.isSuspect || link.isBad))) return []
  const heard = servers.filter(({ link }) => !link.isSilent)
  return heard.length > 0 ? heard : servers
}
