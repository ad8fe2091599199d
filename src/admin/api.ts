/** The answers that the admin API puts together itself. Those of nodes are in `wire/`. */
import type { LoadVector, MemberRole, MemberState, Sickness } from '../gossip/types.ts'
import type { PrintedLine } from '../wire/printed.ts'
import type { NodeStatusInfo } from '../wire/rpc.ts'
import type { TrafficInfo } from './traffic-info.ts'
import type { UpstreamInfo } from './upstream-info.ts'

/** One member, as the process that was asked sees it. */
export interface ClusterMember {
  readonly id: string
  readonly role: MemberRole
  readonly state: MemberState
  /** It is not in the cluster file: it joined by itself and has no vote. */
  readonly joined: boolean
  readonly host: string
  /** 0 for a front. */
  readonly dataPort: number
  readonly adminPort: number
  /** Host of its admin port, when that is not `host`. */
  readonly adminHost?: string
  /** host:port of its admin API in the cluster file, if that is not the present one. */
  readonly nextAdmin?: string
  readonly cordoned: boolean
  readonly draining: boolean
  /** Absent: it is well. `evidence` is null until the member has told it to the one that was asked. */
  readonly sickness?: { readonly state: Sickness; readonly evidence: string | null }
  /** From the store. 0 for a front, and for a node that has not registered yet. */
  readonly incarnation: number
  /** Null until its first load report arrives. */
  readonly load: LoadVector | null
  readonly loadAgeMs: number | null
  readonly workers: number
  /** Speed of one of its cores, configured or measured. Null for a front and without a load. */
  readonly speed: number | null
  /** Current cost of the machine. Null for a front and without a load. */
  readonly cost: number | null
}

/** A route as `aries status` and `aries dev` show it. */
export interface RouteInfo {
  readonly path: string
  /** Absent: it matches every host. */
  readonly host?: string
  /** Its scheme and methods, and the names of the headers and parameters that it requires. Absent: it has none. */
  readonly conditions?: readonly string[]
  readonly kind: 'task' | 'worker' | 'command' | 'upstreams' | 'files' | 'redirect' | 'respond'
  /** Name of the task, class or command, addresses of the upstreams, or the folder. */
  readonly targets: readonly string[]
  /** The name of its traffic: that in the metrics, with ` #2` for the second route of that name. Absent: the member runs 0.9.0. */
  readonly row?: string
}

export interface ClusterInfo {
  readonly cluster: string
  readonly mapEpoch: number
  readonly members: readonly ClusterMember[]
  readonly routes: readonly RouteInfo[]
  /** Absent: the cluster file has none. */
  readonly virtualAddresses?: readonly string[]
  /** `deploy.trialMs`. Absent: a deploy has no trial unless its command asks for one. */
  readonly trialMs?: number
  /** The pushed release that the answering member serves. Absent: it serves none. */
  readonly release?: string
  /** The cluster is that of `aries dev`. */
  readonly isDev?: boolean
  /** Problems that an operator should know about: a refused configuration, a lost store. */
  readonly notes: readonly string[]
}

/** What a front reports about itself. */
export interface FrontInfo {
  readonly status: NodeStatusInfo
  readonly traffic: TrafficInfo
  readonly upstreams: readonly UpstreamInfo[]
  readonly listeners: readonly ListenerInfo[]
  /** The number of certificates in use, and the 20 that expire first. */
  readonly certificates: {
    readonly total: number
    readonly firstToExpire: readonly CertificateEnd[]
  }
}

export type FrontOverview = Omit<FrontInfo, 'status' | 'upstreams'>

export interface ListenerInfo {
  /** As in the configuration. */
  readonly address: string
  readonly name?: string
  readonly protocol: 'http' | 'tcp'
  readonly tls: boolean
  /** Open ones, after their handshakes. */
  readonly connections: number
}

export interface CertificateEnd {
  /** File name, or `by ACME`. */
  readonly file: string
  readonly subject: string
  /** It is valid between these times, in milliseconds since 1970. */
  readonly fromMs: number
  readonly untilMs: number
}

export interface HealthInfo {
  readonly status: 'ok'
}

export interface ReadyInfo {
  readonly ready: boolean
  /** Why it is not ready. */
  readonly notes: readonly string[]
}

/** A text that a worker or task printed. */
export interface LogLine extends PrintedLine {
  readonly node: string
}

/** What workers and tasks printed, oldest first. */
export interface LogLines {
  readonly lines: readonly LogLine[]
  /** The `after` for the lines that follow. */
  readonly next: string
  /** Nodes that no longer keep all lines since `after`. */
  readonly missed: readonly string[]
  /** Nodes that did not answer. */
  readonly silent: readonly string[]
}

/** The process that replaced a front. */
export interface FrontRestart {
  readonly pid: number
}
