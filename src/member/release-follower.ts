/** What a member and the closed folder `releases/` know of each other. */
import type { ClusterView } from '../admin/cluster-view.ts'
import type { HandlerDeps } from '../admin/handlers.ts'
import type { NodeCalls } from '../admin/operations.ts'
import type { TrafficCounts } from '../admin/traffic-info.ts'
import type { Config } from '../config/schema.ts'
import type { Peers } from '../wire/peers.ts'

/** Keeps a member on the release that its cluster has accepted. */
export interface ReleaseFollower extends NonNullable<HandlerDeps['releases']> {
  /** For `aries status`. */
  readonly note: string | undefined
  attach(serving: ServingMember): void
  stop(): void
}

export interface ServingMember {
  readonly member: {
    readonly config: Config
    readonly started: Config
    readonly refusal: string | undefined
    readonly keyRing: { readonly keys: readonly string[] }
    readonly peers: Pick<Peers<NodeCalls>, 'call'>
  }
  readonly view: ClusterView
  /** Only on a node. */
  readonly code?: (() => NodeCode) | undefined
  /** Only on a front. */
  readonly traffic?: (() => TrafficCounts) | undefined
}

export interface NodeCode {
  /** The release of the accepted generation. Undefined: its code was not pushed. */
  readonly release: string | undefined
  /** The classes and tasks of that generation. */
  readonly modules: Pick<Config, 'classes' | 'tasks'> | undefined
  /** The releases of all its hosts and pools. */
  readonly inUse: readonly string[]
  readonly isDeploying: boolean
  readonly hasJobs: boolean
}
