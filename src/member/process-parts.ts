/** Builds the parts that every member has in a real process: its keys, its gossip and its admin API. */
import type { ClusterMember } from '../admin/api.ts'
import { ClusterView } from '../admin/cluster-view.ts'
import type { HandlerDeps } from '../admin/handlers.ts'
import {
  LIMIT_METRICS,
  MEMBER_CERTIFICATE_METRICS,
  MEMBER_METRICS,
  PATH_METRICS,
  RELEASE_METRICS,
  SICKNESS_METRICS,
} from '../admin/member-metrics.ts'
import { Metrics, type MetricTable } from '../admin/metrics.ts'
import { AdminServer } from '../admin/server.ts'
import { reportLimitsTo } from '../base/limits.ts'
import type { Logger } from '../base/log.ts'
import { realWorld } from '../base/world.ts'
import type { OwnEntry } from '../config/own-entry.ts'
import type { RunOptions } from '../config/running.ts'
import type { Config, FrontEntry } from '../config/schema.ts'
import { Gossip } from '../gossip/gossip.ts'
import { isSeen } from '../gossip/quorum.ts'
import { ThreadedGossip } from '../gossip/thread/threaded-gossip.ts'
import type { KnownMember } from '../gossip/types.ts'
import { ClusterKeys } from '../wire/keys/cluster-keys.ts'
import type { NodeStatusInfo } from '../wire/rpc.ts'
import type { Sighting } from './map-handover.ts'
import { Member, type Role } from './member.ts'
import type { ReleaseFollower, ServingMember } from './release-follower.ts'

export type ProcessMember = Member<Gossip | ThreadedGossip> & { readonly clusterKeys: ClusterKeys }

/** Carries `Member.moving` through the restart of a node. */
const MOVING = 'ARIES_MOVING_MEMBERS'
/** So many fit into a variable. */
const MOVING_MAX = 200

export function passOnMoving({ moving }: ProcessMember): void {
  if (moving.length > 0) process.env[MOVING] = JSON.stringify(moving.slice(0, MOVING_MAX))
}

/**
 * Resolves when the member has the cluster key, or needs none. After that, `inherit` may give the members that a
 * replaced process knew.
 */
export async function createMember(
  role: Role,
  { config: given, log, isDev, releases }: RunOptions & { readonly releases?: ReleaseFollower },
  { entry, joining, own }: OwnEntry<FrontEntry>,
  inherit?: () => Promise<readonly KnownMember[] | undefined>,
): Promise<ProcessMember> {
  const deps = { log, world: realWorld }
  const clusterKeys = new ClusterKeys(
    { ...deps, log: log.child({ component: 'keys' }) },
    { config: given, role, entry, joins: joining !== undefined },
  )
  const config = await clusterKeys.start()
  const known = await inherit?.()
  const { map, keys } = config
  const { preset } = config.gossip
  const init = { selfId: entry.id, role, map, keys, preset, isDev, joining, own }
  // A thread keeps gossip going while the main loop is late. It costs 10 MB, and a fifth of the CPU of a start.
  const gossip = isDev && !known ? new Gossip(deps, init) : new ThreadedGossip(deps, init)
  if (known && gossip instanceof ThreadedGossip) gossip.seed(known)
  const seen = known?.filter(isSeen) ?? (JSON.parse(process.env[MOVING] ?? '[]') as Sighting[])
  delete process.env[MOVING]
  const member = new Member(
    { ...deps, gossip, clusterKeys },
    { role, config, entry, joining, seen },
  )
  member.releases = releases
  reportLimitsTo((counted) => member.limits.add(counted))
  return member as ProcessMember
}

/** `own`: what only a front or only a node has. `figures` gives the values of its `metrics`. */
export function createAdminServer<Figures>(
  member: ProcessMember,
  log: Logger,
  own: Pick<
    HandlerDeps,
    | 'upstreams'
    | 'requests'
    | 'overview'
    | 'replace'
    | 'checkRestart'
    | 'countCutResponses'
    | 'setDeadline'
    | 'countReplaced'
    | 'addresses'
    | 'refreshStatus'
    | 'checkCode'
  > &
    Pick<ServingMember, 'code' | 'traffic'> & {
      readonly status: () => NodeStatusInfo
      readonly metrics: MetricTable<Figures>
      readonly figures: () => Figures
    },
): AdminServer {
  const { role, entry, gossip, peers, keyRing, clusterKeys } = member
  const { status: ownStatus, metrics: table, figures, code, traffic, ...handlers } = own
  const status = (): NodeStatusInfo => {
    const info = ownStatus()
    const { problem } = server.monitoring
    return problem === undefined ? info : { ...info, notes: [...info.notes, problem] }
  }
  const config = (): Config => member.config
  const verdictOf = (other: KnownMember): ClusterMember['sickness'] =>
    member.sickWatch.verdictOf(other)
  const metrics = new Metrics({ role, id: entry.id })
  metrics.add(table, figures)
  metrics.add(MEMBER_METRICS, () => gossip)
  metrics.add(MEMBER_CERTIFICATE_METRICS, () => clusterKeys)
  metrics.add(RELEASE_METRICS, () => member.differences.lasting)
  metrics.add(SICKNESS_METRICS, () => gossip.members().map((m) => [m.id, !!verdictOf(m)] as const))
  metrics.add(PATH_METRICS, () => [...member.sickWatch.checkup.badPaths.keys()])
  metrics.add(LIMIT_METRICS, () => member.limits.list())
  const view = new ClusterView(
    { membership: gossip, peers },
    { config, status, verdictOf, warnings: () => member.differences.warnings },
  )
  member.releases?.attach({ member, view, code, traffic })
  const server = new AdminServer({
    ...handlers,
    view,
    releases: member.releases,
    keys: keyRing,
    clusterKeys,
    terms: config,
    metrics: () => metrics.text(),
    log: log.child({ component: 'admin' }),
  })
  return server
}
