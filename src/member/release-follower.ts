/** What a member and the closed folder `releases/` know of each other. */
import type { ClusterView } from '../admin/cluster-view.ts'
import type { HandlerDeps } from '../admin/handlers.ts'
import type { NodeCalls } from '../admin/operations.ts'
import type { TrafficCounts } from '../admin/traffic-info.ts'
import type { Config } from '../config/schema.ts'
import type { ClassAtVersion } from '../store/class-version.ts'
import type { JobProgress, PushJob } from '../wire/job.ts'
import type { Peers } from '../wire/peers.ts'

/** Keeps a member on the release that its cluster has accepted. */
export interface ReleaseFollower extends NonNullable<HandlerDeps['releases']> {
  /** For `aries status`. */
  readonly note: string | undefined
  readonly migrations: Migrations
  /** Resolves when the variables of `aries env` need no other key than the one in use. */
  beforeKeyRemoval(): Promise<void>
  attach(serving: ServingMember): void
  stop(): void
}

/** What the ledger knows of states that a release has migrated. Both changes throw if the push is over or the store is away. */
export interface Migrations {
  /** Releases that are not accepted, and whose code some states may need. */
  readonly releases: readonly (ClassAtVersion & { readonly release: string })[]
  readonly accepted: string | undefined
  /** The id of the accepted variables of `aries env`. */
  readonly acceptedVariables?: string | undefined
  /** The node has missed the accepted release, so the versions of its own code say nothing of the stored states. */
  readonly isBehind: boolean
  /** The staged release is accepted. */
  readonly isFinal: boolean
  /** The command accepts the staged release when a front has tried its configuration. Until then, its code can be undone. */
  readonly awaitsFronts: boolean
  /** The command keeps the run in its stage: until `push.check` is no longer in doubt, or until the fronts have an older release. */
  readonly isHeld: boolean
  /** Records that the release may migrate states to these versions. `hasStarted`: see `withMigrations`. */
  add(release: string, versions: readonly ClassAtVersion[], hasStarted: boolean): Promise<void>
  /** Accepts the release, which is about to migrate all other states. Does nothing unless a push has staged the release. */
  complete(release: string): Promise<void>
  /** The configuration of one of `releases`. */
  load(release: string): Promise<Config>
}

/** `serving`: no other member can take its place, so it serves while it waits. `finishing`: it gets no new work. */
export type StopPhase = 'serving' | 'finishing'

export interface ServingMember {
  readonly member: {
    readonly config: Config
    readonly started: Config
    readonly refusal: string | undefined
    readonly stopPhase?: StopPhase | undefined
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
  readonly modules:
    | (Pick<Config, 'classes' | 'tasks' | 'commands' | 'codeStart' | 'variables'> & {
        readonly environmentEdits: number
      })
    | undefined
  /** The releases of all its hosts and pools. */
  readonly inUse: readonly string[]
  /** Why a copy of an accepted command has not started, with its last output. */
  readonly copyFailure?: string | undefined
  /** See `delayOf`. */
  readonly copyDelay?: string | undefined
  readonly isDeploying: boolean
  /** The node cannot deploy yet, as while it waits for the store. */
  readonly isStarting?: boolean
  /** A deploy has stopped, and has left workers with its code, although they can return to the accepted code. */
  readonly hasStranded: boolean
  /** The working directories of its jobs and copies. */
  readonly jobFolders: readonly string[]
  /** See `PushJobs`. */
  readonly pushJobs: {
    start(job: PushJob): Promise<void>
    read(id: string, from: number | undefined): Promise<JobProgress>
  }
  /** Undoes the running deploy or trial. */
  cancel(): void
  /** Ends the running deploy or trial within seconds. */
  giveWay(): void
}
