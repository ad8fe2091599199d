import type { KnownMember, Membership } from './types.ts'

interface Quorum {
  /** Live nodes of the map, including this one. */
  readonly seen: number
  /** Nodes that count: all except those that left and those whose process is proven to be gone. */
  readonly of: number
}

/**
 * The nodes that form the electorate: those of the map, not the visible ones, so that a partition
 * cannot shrink it. Only proof can: a process that is gone owns nothing elsewhere.
 */
export function votersOf(members: readonly KnownMember[]): KnownMember[] {
  return members.filter(
    ({ role, state, refused, joined }) =>
      role === 'node' && !joined && state !== 'left' && refused !== true,
  )
}

export function quorumOf(members: readonly KnownMember[]): Quorum {
  const voters = votersOf(members)
  return { seen: voters.filter(isSeen).length, of: voters.length }
}

/** Whether the member counts as present. A suspected member still does. */
export function isSeen({ state }: Pick<KnownMember, 'state'>): boolean {
  return state === 'alive' || state === 'suspect'
}

/** Whether fewer than half are visible. Another part of the cluster may then go on without us. */
export function isMinority({ seen, of }: Quorum): boolean {
  return 2 * seen < of
}

/** True when there are other members of these roles, and none of them is known to be alive. */
export function isAlone(
  membership: Pick<Membership, 'members' | 'selfId'>,
  ...roles: readonly ('node' | 'front')[]
): boolean {
  const others = membership
    .members()
    .filter(
      ({ id, role, state }) => id !== membership.selfId && state !== 'left' && roles.includes(role),
    )
  return others.length > 0 && others.every(({ state }) => state !== 'alive')
}
