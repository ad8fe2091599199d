/** Results that lack the part of a member. */
import type { ClusterMember } from './api.ts'

/** The response header of the admin API that lists those members. */
export const PARTIAL_HEADER = 'aries-partial'

/** The ids of the members that have neither responded nor left the cluster. */
export function absentFrom(
  members: readonly ClusterMember[],
  responses: readonly { readonly id: string }[],
): string[] {
  const responded = new Set(responses.map(({ id }) => id))
  return members.flatMap(({ id, state }) => (state === 'left' || responded.has(id) ? [] : [id]))
}

/** Returns undefined if no member is missing. */
export function partialWarning(missing: Iterable<string>): string | undefined {
  const ids = [...new Set(missing)].sort()
  return ids.length === 0 ? undefined : `this result is partial: no response from ${ids.join(', ')}`
}
