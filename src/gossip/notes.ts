import type { ClusterMap } from '../config/schema.ts'
import type { GossipReport } from './types.ts'

/** Warnings for operators about communication problems between members. */
export function gossipNotes(
  { mapCensus, unreadable, mute }: GossipReport,
  { epoch }: ClusterMap,
): string[] {
  const { others } = mapCensus
  const otherMap = `${others.join(', ')}: different cluster file with the same epoch ${epoch}; give all members the same cluster file, with a higher epoch`
  return [
    ...(others.length > 0 ? [otherMap] : []),
    ...unreadable.map(
      (id) =>
        `cannot read datagrams from ${id}: it has another key or cluster, or its clock differs from ours by more than a day; compare the cluster key, the cluster name and the time of both machines`,
    ),
    ...mute.map(
      (id) =>
        `${id} responds to other members, but nothing from it arrives here: the network drops its packets; check the firewalls`,
    ),
  ]
}
