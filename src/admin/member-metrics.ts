import type { LimitCount } from '../base/limits.ts'
import type { GossipDriver, KnownMember, MemberState } from '../gossip/types.ts'
import type { ClusterKeys } from '../wire/keys/cluster-keys.ts'
import type { MetricTable } from './metrics.ts'

const STATES: readonly MemberState[] = ['alive', 'suspect', 'unreachable', 'left']

/** Metrics of the cluster, as each member sees it. */
export const MEMBER_METRICS: MetricTable<GossipDriver> = [
  [
    {
      name: 'aries_members',
      help: 'Members of the cluster by state, as this process sees them.',
      kind: 'gauge',
      labels: ['role', 'state'],
    },
    (membership) =>
      (['node', 'front'] as const).flatMap((role) =>
        STATES.map((state): [Record<string, string>, number] => [
          { role, state },
          membership.members().filter((m) => m.role === role && m.state === state).length,
        ]),
      ),
  ],
  [
    {
      name: 'aries_load_age_seconds',
      help: 'Age of the newest load report of each node.',
      kind: 'gauge',
      labels: ['node'],
    },
    ofEachNode((m) => m.loadAgeMs / 1_000),
  ],
  [
    {
      name: 'aries_cpu_capacity_cores',
      help: 'Cores of each node, within its cgroup, times their speed.',
      kind: 'gauge',
      labels: ['node'],
    },
    ofEachNode((m) => m.load!.cpuCapacity),
  ],
  [
    {
      name: 'aries_node_encrypts',
      help: '1 for each node that serves, because all nodes accept encrypted connections.',
      kind: 'gauge',
      labels: ['node'],
    },
    (membership) =>
      membership
        .members()
        .filter(({ meta }) => meta.hostPorts.length > 0)
        .map(({ id }) => [{ node: id }, 1]),
  ],
  [
    {
      name: 'aries_gossip_datagrams_total',
      help: 'Gossip datagrams `sent` and `received`. Of the latter, `strange` (from no address of the cluster file) and `limited` (too many from one member) were not decrypted, and `refused` were not used.',
      kind: 'counter',
      labels: ['what'],
    },
    (gossip) =>
      Object.entries(gossip.report().counts).map(
        ([what, count]): [Record<string, string>, number] => [{ what }, count],
      ),
  ],
  [
    {
      name: 'aries_gossip_opened_total',
      help: 'Gossip datagrams that were decrypted, by the id of their key.',
      kind: 'counter',
      labels: ['key'],
    },
    (gossip) =>
      [...gossip.report().openedByKey].map(([key, count]): [Record<string, string>, number] => [
        { key },
        count,
      ]),
  ],
]

export const SICKNESS_METRICS: MetricTable<readonly (readonly [id: string, isSick: boolean])[]> = [
  [
    {
      name: 'aries_member_sick',
      help: '1 for each member that is much slower, or fails much more often, than its peers. All members report it.',
      kind: 'gauge',
      labels: ['member'],
    },
    (members) => members.map(([member, isSick]) => [{ member }, Number(isSick)]),
  ],
]

export const PATH_METRICS: MetricTable<readonly string[]> = [
  [
    {
      name: 'aries_member_bad_path',
      help: '1 for each node to which this member has a bad path, while its other paths are good.',
      kind: 'gauge',
      labels: ['node'],
    },
    (nodes) => nodes.map((node) => [{ node }, 1]),
  ],
]

export const MEMBER_CERTIFICATE_METRICS: MetricTable<Pick<ClusterKeys, 'untilMs'>> = [
  [
    {
      name: 'aries_member_certificate_not_after_seconds',
      help: 'Expiry of the certificate by which this member gets the cluster key, in seconds since 1970.',
      kind: 'gauge',
      labels: [],
    },
    ({ untilMs }) => (untilMs === undefined ? [] : [[{}, untilMs / 1_000]]),
  ],
]

export const RELEASE_METRICS: MetricTable<Readonly<Record<string, boolean>>> = [
  [
    {
      name: 'aries_members_differ',
      help: '1 while live members have run different `code` or a different `config` for longer than a change takes.',
      kind: 'gauge',
      labels: ['in'],
    },
    (parts) => Object.entries(parts).map(([part, differs]) => [{ in: part }, Number(differs)]),
  ],
]

export const LIMIT_METRICS: MetricTable<readonly LimitCount[]> = [
  [
    {
      name: 'aries_limit_reached_total',
      help: 'Times that a limit refused or ended work, by the name of its setting. Limits without a setting begin with `fixed.`.',
      kind: 'counter',
      labels: ['limit'],
    },
    (limits) => limits.map(({ limit, count }) => [{ limit }, count]),
  ],
]

/** A value for each node whose load is known. */
function ofEachNode(figure: (node: KnownMember) => number) {
  return (membership: GossipDriver) =>
    membership
      .members()
      .filter((m) => m.role === 'node' && m.load)
      .map((m): [Record<string, string>, number] => [{ node: m.id }, figure(m)])
}
