/**
 * The rules of passing on. A pure core: it has no clock and does no I/O.
 *
 * After a move, the *holder* passes the packets of connections that it does not know to the *leaver*, which finishes them.
 * The leaver passes back what it does not know either. Each has a *passage* to the other for that time.
 */
import type { ConfigFile } from '../../config/schema.ts'

/** `probe`: it passes nothing but probes. */
export type Role = 'probe' | 'holder' | 'leaver'

/** Even `--finish-timeout 0` lets short requests finish, as when a front is replaced. */
const LAST_MS = 1_000
/** From the request that a client connect again until its connection is reset. */
const GOODBYE_MS = 500
/** Connections that can move still do so for this long when all other time is over. */
const FOLLOW_MS = 10_000

export interface Side {
  readonly self: string
  readonly peer: string
  readonly role: Role
}

/** Whether a passage goes on when the address has got this holder. */
export function survives({ self, peer, role }: Side, holder: string | undefined): boolean {
  return role === 'holder' ? holder === self : role === 'leaver' && holder === peer
}

/** What the leaver has to end by now. */
export interface Due {
  /** From 0 to 1: the share of the sessions that cannot move. */
  readonly sessions: number
  /** Event streams and tunnels are asked to end, and then reset. */
  readonly lasting: 'run' | 'dismiss' | 'reset'
  readonly cutsResponses: boolean
  readonly cutsAll: boolean
}

/** Times since the move. Undefined: there is no such limit. */
export interface Limits
  extends Pick<ConfigFile['front'], 'handoverTimeoutMs' | 'handoverSpreadMs'> {
  /** By `finishTimeoutMs`. */
  readonly finishMs: number
  /** By `--finish-timeout`, which replaces the setting, and shortens the other times. */
  readonly deadlineMs: number | undefined
}

/** The limits are those of a front that is replaced. */
export function dueAfter(ms: number, limits: Limits): Due {
  const { handoverTimeoutMs, handoverSpreadMs, finishMs, deadlineMs } = limits
  const lastingMs = Math.max(LAST_MS, Math.min(handoverTimeoutMs, deadlineMs ?? handoverTimeoutMs))
  const responsesMs = Math.max(lastingMs, deadlineMs ?? finishMs)
  const dismissMs = lastingMs - GOODBYE_MS
  return {
    sessions: Math.min(1, ms / Math.max(1, Math.min(handoverSpreadMs, dismissMs))),
    lasting: ms >= lastingMs ? 'reset' : ms >= dismissMs ? 'dismiss' : 'run',
    cutsResponses: ms >= responsesMs,
    cutsAll: ms >= responsesMs + FOLLOW_MS,
  }
}
