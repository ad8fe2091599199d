/** Whether the other members of a role can do without this one. */
import type { Sickness } from '../gossip/types.ts'
import type { Room } from './report.ts'

/** Less work than this fits anywhere. */
const NEGLIGIBLE: Room = { cores: 0.1, bytes: 2 ** 20 }

/** Peers have room up to this share of their cores, event loops and shards. */
export const USABLE_SHARE = 0.9

/** Another member, as far as the checkup needs to know it. */
export interface Other {
  readonly id: string
  readonly role: 'node' | 'front'
  /** Its machine. */
  readonly host: string
  /** It is alive, and neither drained nor cordoned. */
  readonly isInService: boolean
  readonly sickness: Sickness | undefined
  /** See `Lateness`. */
  readonly isLate?: boolean | undefined
  /** Members are compared only if this is the same. Undefined: its code or configuration is not known now. */
  readonly release: string | undefined
  /** The age of the last news of a node that gossip has brought, by whatever path. */
  readonly silentMs?: number
  readonly answersProbes: boolean
}

/**
 * Why a sick member has to stay. Other sick members count as out, because they may be about to leave. `spares`: of the
 * peers that have reported lately. Without `work`, room does not matter.
 */
export function obstacleOf(
  peers: readonly Other[],
  work: Room | undefined,
  spares: readonly Room[],
): string | undefined {
  const out = peers.filter(({ isInService, sickness }) => !isInService || sickness !== undefined)
  if (isMoreThanHalf(out.length + 1, peers))
    return 'more than half of the members of its kind would then be out of service'
  if (work === undefined) return undefined
  const fits = (what: keyof Room): boolean =>
    work[what] < NEGLIGIBLE[what] || spares.reduce((sum, each) => sum + each[what], 0) >= work[what]
  const hasRoom = spares.length > 0 && fits('cores') && fits('bytes')
  return hasRoom ? undefined : 'its peers have no room for its work'
}

/** Whether a member that is out has to return. Of several, those with the last ids do. */
export function isNeeded(self: string, peers: readonly Other[]): boolean {
  const out = peers.filter(
    ({ id, isInService, sickness }) => !isInService || (isAway(sickness) && id < self),
  )
  return isMoreThanHalf(out.length + 1, peers)
}

export function isAway(sickness: Sickness | undefined): boolean {
  return sickness === 'out' || sickness === 'returning'
}

function isMoreThanHalf(count: number, peers: readonly Other[]): boolean {
  return 2 * count > peers.length + 1
}
