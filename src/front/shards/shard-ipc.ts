/** What the main thread of a front and its shards know of each other. The methods of a shard are in `shard.ts`. */

import type { ErrorBody } from '../../base/errors.ts'
import type { MemberCredentials } from '../../base/keys.ts'
import type { LimitCount } from '../../base/limits.ts'
import type { PrivatePaths } from '../../base/private-files.ts'
import type { Config, ConfigFile, Route } from '../../config/schema.ts'
import type { Outcome } from '../../sickness/sampler.ts'
import type { Challenge } from '../acme/challenge.ts'
import type { NodeView } from '../balance/board.ts'
import type { CountBuffers } from '../balance/shared-counts.ts'
import type { KnownCopies } from '../copies/known-copies.ts'
import type { Inheritance } from '../handover/handover.ts'
import type { ListeningSocket } from '../listeners/inherited.ts'
import type { ListenerAddress } from '../listeners/listen.ts'
import type { ShardStats, Traffic } from '../metrics/metrics.ts'
import type { GateEvent } from '../overload/gate-messages.ts'
import type { BodyLimits } from '../routes/planner.ts'
import type { RecorderReport } from '../telemetry/recorder.ts'
import type { Names } from '../upstreams/addresses.ts'
import type { FailureRule, UpstreamOutcome } from '../upstreams/outliers.ts'
import type { UpstreamTls } from '../upstreams/upstream-tls.ts'

/** The part of the configuration that a shard needs. */
export interface ShardConfig {
  readonly listeners: readonly ListenerAddress[]
  readonly routes: readonly Route[]
  /** By URL. */
  readonly upstreamTls: ReadonlyMap<string, UpstreamTls>
  readonly front: ConfigFile['front']
  /** With an absolute path. */
  readonly accessLog: ConfigFile['accessLog']
  /** Largest bodies that pools and hosts accept. */
  readonly bodyLimits: BodyLimits
  readonly pushedFiles?: Config['pushedFiles']
  /** What no folder may serve. Absent in a warm-up, which has no folders. */
  readonly privatePaths?: PrivatePaths
  /** `host.messageBytesMax`: largest WebSocket message. */
  readonly messageBytesMax: number
  readonly balance: ConfigFile['balance']
  readonly outliers: ConfigFile['outliers']
  /** Absent: the main thread reports no first checks, so no client waits for one. */
  readonly health?: ConfigFile['health'] | undefined
  /** `placement.candidates`: how many nodes are compared for a new worker. */
  readonly placementCandidates: number
  /** Absent: the map has none. */
  readonly virtualAddresses?: readonly string[] | undefined
  readonly tokens: MemberCredentials
  readonly logLevel: string
}

export interface ShardSetup extends Pick<Inheritance, 'unhealthy' | 'draining'> {
  readonly shardCount: number
  readonly front: string
  /** The servers that their checks have found down. */
  readonly down: readonly string[]
  /** The servers that wait for no first check. */
  readonly checked: readonly string[]
  readonly shard: number
  /** Wall clock at the start of the thread. Together with front and shard, it identifies a session. */
  readonly boot: number
  /** It takes the place of a shard in a process that still runs. */
  readonly hasPredecessor?: boolean
  /** Buffer of the `Board`. */
  readonly board: SharedArrayBuffer
  /** Memory of the `SharedCounts`. Undefined: the front has one shard. */
  readonly counts: CountBuffers | undefined
  /** Buffer of the `RateTable`. */
  readonly rates: SharedArrayBuffer
  /** Buffer of the `Estate` of a thread. */
  readonly resources: SharedArrayBuffer | undefined
  readonly nodes: readonly NodeView[]
  /** Addresses of the names of upstreams. */
  readonly names: Names
  readonly copies?: KnownCopies | undefined
  readonly challenges: readonly Challenge[]
  readonly config: ShardConfig
  /** Listening sockets of the previous process, for this shard. */
  readonly inherited: readonly ListeningSocket[]
  readonly warmUp?: WarmUpOrder | undefined
}

export interface WarmUpOrder {
  /** The URL of `warm-up-traffic.ts`, which the bundle of a shard cannot locate. */
  readonly entry: string
  /** See `standInConfig`. */
  readonly config: ShardConfig
  /** Another process or shard serves the listeners meanwhile, so this one listens only afterwards. */
  readonly isFirst: boolean
}

/** The shard lets running requests finish for at most `graceMs`. */
export interface StopTerms {
  readonly graceMs: number
  /** `finishTimeoutMs`: running requests get this time if it is longer. Event streams of a GET and tunnels do not. */
  readonly finishMs?: number | undefined
  /**
   * Set if another process accepts new clients. The connected ones are asked to reconnect there, those with WebSockets
   * within this time.
   */
  readonly spreadMs?: number | undefined
}

/** What a shard tells about itself. */
export interface ShardReports {
  /** The shard listens. */
  started(): void
  /** Its warm-up has ended. */
  warm(): void
  /** The shard cannot start, and ends. */
  failed(params: { readonly error: ErrorBody }): void
  stats(params: {
    readonly stats: ShardStats
    readonly traffic: Traffic
    /** The open connections, by `listenerKey`. */
    readonly connections: ReadonlyMap<string, number>
  }): void
  limit(counted: LimitCount): void
  gates(params: { readonly events: readonly GateEvent[] }): void
  /** The listening sockets, when it was asked for them. */
  sockets(params: { readonly sockets: readonly ListeningSocket[] }): void
}

/** What a shard tells about upstreams. `url`: of one server, see `serverId`. */
export interface UpstreamReports {
  'upstream-failed'(params: { readonly url: string; readonly why: string | undefined }): void
  /** An ejected server serves requests again. */
  'upstream-recovered'(params: { readonly url: string }): void
  /** Several requests in a row failed there. */
  'upstream-in-row'(params: {
    readonly url: string
    readonly rule: FailureRule
    readonly count: number
  }): void
  /** Told once a second while requests or connections wait, and once after that: their number by backend. */
  queued(params: { readonly shard: number; readonly queued: ReadonlyMap<string, number> }): void
  /** Told once a second: upstreams that have or had requests. */
  outcomes(params: { readonly shard: number; readonly outcomes: readonly UpstreamOutcome[] }): void
}

/** What a shard tells about its requests and their targets. */
export interface TrafficReports extends UpstreamReports {
  /** The data port of that node refuses connections. */
  refused(params: { readonly node: string }): void
  'pool-failed'(params: { readonly node: string }): void
  /** Told twice a second, when there are any. */
  samples(params: { readonly targets: readonly (readonly [string, readonly Outcome[]])[] }): void
  /** Told once a second, when there are any. */
  requests(params: { readonly shard: number; readonly recorded: RecorderReport }): void
}

export type ServedToShard = ShardReports & TrafficReports
