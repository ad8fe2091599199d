/** Which member gets which part of a round's report. */
import type { Finding } from './compare.ts'
import { type Others, RECEIVERS_MAX, type Self } from './others.ts'
import type { Report } from './report.ts'
import type { Other } from './room.ts'

/** What a member has to tell in a round. */
export interface News {
  /** For its peers. It is asked for only if one of them gets it. */
  readonly ofItself: () => Report
  /** Without work or trouble, only sick peers are told, because they have to know its room. */
  readonly isIdle: boolean
  /** By node. */
  readonly findings: ReadonlyMap<string, Finding>
  /** See `LateOthers.accused`. */
  readonly starved: readonly string[]
  /** See `Report.why`. */
  readonly why: string | undefined
}

export function addressed(
  news: News,
  { self, others, round }: { self: Self; others: Others; round: number },
): [to: string, report: Report][] {
  const reports = new Map<string, Report>()
  const add = (to: string, part: Report): void =>
    void reports.set(to, { ...reports.get(to), ...part })
  /** Each member begins after its own id, so that all receivers hear about as many reports. */
  const inTurn = (members: readonly Other[], factor = 1): Other[] => {
    const count = Math.min(members.length, factor * RECEIVERS_MAX)
    const first = members.filter(({ id }) => id < self.id).length + round * count
    return Array.from({ length: count }, (_, i) => members[(first + i) % members.length]!)
  }
  const reachable = others.all.filter(({ answersProbes }) => answersProbes)
  const peers = reachable.filter(({ role }) => role === self.role)
  const sickPeers = peers.filter(({ sickness, isLate }) => sickness !== undefined || isLate)
  const receivers = [...(news.isIdle ? [] : inTurn(peers)), ...inTurn(sickPeers)]
  if (receivers.length > 0) {
    const part = news.ofItself()
    for (const { id } of receivers) add(id, part)
  }
  for (const [node, finding] of news.findings) {
    if (others.get(node)?.answersProbes) add(node, { finding })
  }
  for (const id of news.starved) add(id, { findsStarved: true })
  const { why } = news
  if (why !== undefined) for (const { id } of inTurn(reachable, 2)) add(id, { why })
  return [...reports]
}
