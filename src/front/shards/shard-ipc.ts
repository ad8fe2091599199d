/** The messages between the main thread of a front and its shards. */

import type { ErrorBody } from '../../base/errors.ts'
import type { MemberCredentials } from '../../base/keys.ts'
import type { ConfigFile } from '../../config/schema.ts'
import type { TargetHealth } from '../../placement/request-chooser.ts'
import type { Challenge } from '../acme/challenge.ts'
import type { NodeView } from '../balance/board.ts'
import type { Inheritance } from '../handover/handover.ts'
import type { ListeningSocket } from '../listeners/inherited.ts'
import type { ListenerAddress } from '../listeners/listen.ts'
import type { Traffic } from '../metrics/meters.ts'
import type { ShardStats } from '../metrics/metrics.ts'
import type { BodyLimits } from '../routes/planner.ts'
import type { RecorderReport } from '../telemetry/recorder.ts'
import type { Names } from '../upstreams/addresses.ts'
import type { FailureRule, UpstreamOutcome } from '../upstreams/outliers.ts'
import type { UpstreamTls } from '../upstreams/upstream-tls.ts'

/** The part of the configuration that a shard needs. */
export interface ShardConfig {
  readonly listeners: readonly ListenerAddress[]
  readonly routes: ConfigFile['routes']
  /** By URL. */
  readonly upstreamTls: ReadonlyMap<string, UpstreamTls>
  readonly front: ConfigFile['front']
  /** With an absolute path. */
  readonly accessLog: ConfigFile['accessLog']
  /** Largest bodies that pools and hosts accept. */
  readonly bodyLimits: BodyLimits
  /** `host.messageBytesMax`: largest WebSocket message. */
  readonly messageBytesMax: number
  readonly balance: ConfigFile['balance']
  readonly outliers: ConfigFile['outliers']
  /** `placement.candidates`: how many nodes are compared for a new worker. */
  readonly placementCandidates: number
  readonly tokens: MemberCredentials
  readonly logLevel: string
}

export interface ShardSetup extends Pick<Inheritance, 'unhealthy' | 'draining'> {
  readonly front: string
  readonly shard: number
  /** Wall clock at the start of the thread. Together with front and shard, it identifies a session. */
  readonly boot: number
  /** Buffer of the `Board`. */
  readonly board: SharedArrayBuffer
  /** Buffer of the `SharedCounts`. Undefined: the front has one shard. */
  readonly counts: SharedArrayBuffer | undefined
  /** Buffer of the `RateTable`. */
  readonly rates: SharedArrayBuffer
  /** Buffer of the `Estate` of a thread. */
  readonly resources: SharedArrayBuffer | undefined
  readonly nodes: readonly NodeView[]
  /** Addresses of the names of upstreams. */
  readonly names: Names
  readonly challenges: readonly Challenge[]
  readonly config: ShardConfig
  /** Listening sockets of the previous process, for this shard. */
  readonly inherited: readonly ListeningSocket[]
}

/** The shard lets running requests finish for at most `graceMs`. */
export interface StopTerms {
  readonly graceMs: number
  /**
   * Set if another process accepts new clients. The connected ones are asked to reconnect there, those with WebSockets
   * within this time.
   */
  readonly spreadMs?: number | undefined
}

export type ToShard =
  | { readonly type: 'tokens'; readonly tokens: MemberCredentials }
  /** Answered with `done`, or with `failed` when nothing was applied. */
  | { readonly type: 'config'; readonly call: number; readonly config: ShardConfig }
  /** New nodes, and those whose addresses changed. */
  | { readonly type: 'nodes'; readonly nodes: readonly NodeView[] }
  /**
   * Gossip found the node dead or gone: links to it are over. A node that has left (`dead` is
   * false) still answers the requests that it has; a dead one does not.
   */
  | { readonly type: 'down'; readonly node: string; readonly dead: boolean }
  | { readonly type: 'names'; readonly names: Names }
  /** All running ACME challenges. */
  | { readonly type: 'challenges'; readonly challenges: readonly Challenge[] }
  /** `url`: of one server, see `serverId`. The same holds for the messages from shards. */
  | { readonly type: 'health'; readonly url: string; readonly health: TargetHealth }
  /** `boundMs`: how long sticky clients may stay. Undefined: the drain has ended. */
  | { readonly type: 'drain'; readonly url: string; readonly boundMs: number | undefined }
  | ({ readonly type: 'stop' } & StopTerms)
  /** Answered with the listening sockets. */
  | { readonly type: 'sockets' }

export type FromShard =
  /** Call 0: the shard listens. */
  | { readonly type: 'done'; readonly call: number }
  | { readonly type: 'failed'; readonly call: number; readonly error: ErrorBody }
  | { readonly type: 'stats'; readonly stats: ShardStats; readonly traffic: Traffic }
  | { readonly type: 'sockets'; readonly sockets: readonly ListeningSocket[] }
  /** The data port of that node refuses connections. */
  | { readonly type: 'refused'; readonly node: string }
  | { readonly type: 'pool-failed'; readonly node: string }
  | {
      readonly type: 'upstream-failed'
      readonly url: string
      readonly why: string | undefined
    }
  /** An ejected server serves requests again. */
  | { readonly type: 'upstream-recovered'; readonly url: string }
  /** Several requests in a row failed there. */
  | {
      readonly type: 'upstream-in-row'
      readonly url: string
      readonly rule: FailureRule
      readonly count: number
    }
  /** Sent once a second, when there are any. */
  | {
      readonly type: 'requests'
      readonly shard: number
      readonly recorded: RecorderReport
    }
  /** Sent once a second: upstreams that have or had requests. */
  | {
      readonly type: 'outcomes'
      readonly shard: number
      readonly outcomes: readonly UpstreamOutcome[]
    }
