/** The interface of gossip to the rest of Aries: members, their states and their loads. */
import type { ClusterMap, NodeEntry } from '../config/schema.ts'

/** Most classes in one load vector. It has to fit into a datagram with many others. */
export const CLASSES_REPORTED_MAX = 16

/** Resource usage of the workers of one class on a node. */
export interface ClassLoad {
  readonly name: string
  /** Number of workers of the class on the node. */
  readonly workers: number
  /** Means per worker: cores in use, times `speed`, and bytes of state. */
  readonly cpu: number
  readonly stateBytes: number
}

/**
 * Capacity and load of one member. CPU, memory and I/O are those of its cgroup, or of the whole
 * machine.
 */
export interface LoadVector {
  /**
   * Cores in use, weighted by the time spent waiting for a core, times `speed`. More than
   * `cpuCapacity` means overload.
   */
  readonly cpu: number
  /** Available cores (cgroup-aware), times `speed`. */
  readonly cpuCapacity: number
  /** Utilisation of the event loops that its workers can run on, from 0 to `loops`. */
  readonly loop: number
  /** Default 1, as gossip always has it: see `withLoops`. */
  readonly loops?: number
  /** Memory in use and its limit: of the machine or cgroup, or of the workers' heap if that is fuller. */
  readonly memoryBytes: number
  readonly memoryBytesMax: number
  /** Requests in flight or queued (tasks and turns), and their limit. */
  readonly requests: number
  readonly requestsMax: number
  /** Open client sessions and connections, and their limit. */
  readonly connections: number
  readonly connectionsMax: number
  /** Bytes read and written per second (network and disk). */
  readonly ioBytesPerSecond: number
  /** Workers on this member. */
  readonly workers: number
  /** Usage by class, for the classes with the most workers. */
  readonly classes: readonly ClassLoad[]
  /** Largest delay of the control loop in the last second. */
  readonly lagMs: number
}

/** The limits of a member. Load figures are sent as fractions of them. */
export interface Capacity {
  /** Cores, times `speed`. */
  readonly cpu: number
  readonly memoryBytes: number
  readonly requests: number
  readonly connections: number
}

export type MemberState = 'alive' | 'suspect' | 'unreachable' | 'left'
export type MemberRole = 'node' | 'front'

/**
 * The verdict of a member whose clients fare far worse than those of its peers. `sick`: it stays in service. `out`: it gets
 * no work. `returning`: it gets a little work, to see whether it is well again.
 */
export type Sickness = (typeof SICKNESSES)[number]
export const SICKNESSES = ['sick', 'out', 'returning'] as const

/** What a member announces besides its load. It rarely changes, and takes at most 512 bytes. */
export interface MemberMeta {
  /** Incarnation assigned by the store; 0 for a front and before registration. */
  readonly incarnation: number
  /** TCP port of the pool process; 0 while there is none. */
  readonly poolPort: number
  /** TCP ports of the host processes. For the 0 and what follows it, see `src/wire/keys/host-ports.ts`. */
  readonly hostPorts: readonly number[]
  /** The member accepts no new placements. */
  readonly cordoned: boolean
  /** All its workers are being moved away. */
  readonly draining: boolean
  /** Undefined: it is well. */
  readonly sickness?: Sickness | undefined
  /** Its timers are late for lack of CPU time. Absent: they are not. */
  readonly isLate?: true | undefined
  /** Updated only when it changes noticeably; absent before the first load. */
  readonly capacity?: Capacity
  /** Identifies its store: see `Store.id`. A front has none. */
  readonly store?: number
  /** Absent until the member has announced it. */
  readonly release?: Release | undefined
}

/** What a member runs. The numbers are fingerprints. */
export interface Release {
  /** Of the configuration file as it is written, without the values of variables. */
  readonly config: number
  /** Of the modules of workers and tasks. Absent for a front, and until the node has loaded all of them. */
  readonly code?: number | undefined
  /** `workers`: the node takes part in a change of code. Only a running node of 0.9.0 says `tasks`, while its new tasks wait. */
  readonly deploying?: 'workers' | 'tasks' | undefined
  /** The generation of the last deploy that has ended on the node, whatever its outcome, in 32 bits. */
  readonly deployed?: number | undefined
  /** The pool with the code on trial, and its share of the node's tasks. */
  readonly trialPool?: TrialPool | undefined
}

export interface TrialPool {
  readonly port: number
  readonly percent: number
}

/** The addresses of a member. */
export interface Place {
  readonly id: string
  readonly role: MemberRole
  /** Normalised by `plainHost`. */
  readonly host: string
  /** Address that it listens on, if not `host`. Its packets may come from other addresses too. */
  readonly bind?: string
  /** Host of its admin port, if not `host`. */
  readonly adminHost?: string
  readonly gossipPort: number
  /** 0 for a front. */
  readonly dataPort: number
  readonly adminPort: number
}

export interface KnownMember extends Place {
  readonly state: MemberState
  /** It is not in the map but has joined. It has no vote. */
  readonly joined?: boolean
  /** `host` is the IP address that it announced, not the host in the map. */
  readonly announced?: boolean
  /** Proven to be dead: its ports refuse connections. */
  readonly refused?: boolean
  /** Wall-clock time of its start, by which a restarted member differs. 0: no contact yet. */
  readonly boot: number
  /** Refutation counter within one boot. */
  readonly version: number
  readonly meta: MemberMeta
  /** The newest known load and its age at the time of the call. Undefined before the first. */
  readonly load: LoadVector | undefined
  readonly loadAgeMs: number
}

export interface MemberChange {
  readonly member: KnownMember
  readonly before: MemberState | undefined
}

/** Gossip as the rest of the process uses it. */
export interface Membership {
  readonly selfId: string
  start(): Promise<void>
  /** Announces that this member leaves, waits for the news to spread, then stops. */
  leave(): Promise<void>
  /** Stops at once, without an announcement. */
  stop(): Promise<void>
  /** All members of the map and all other known members, including itself. */
  members(): readonly KnownMember[]
  member(id: string): KnownMember | undefined
  /** Listens to changes of state, meta or boot, not of load. Returns the unsubscribe function. */
  onChange(listener: (change: MemberChange) => void): () => void
  setLoad(load: LoadVector): void
  setMeta(meta: Partial<MemberMeta>): void
  /** Reports that the data port of the member refused a connection, or with `hasEnded` that its process has ended. */
  reportRefused(id: string, hasEnded?: boolean): void
}

/** Numbers of datagrams since the start. */
export interface GossipCounts {
  readonly sent: number
  readonly received: number
  /** From addresses that are not in the map. They were not decrypted. */
  readonly strange: number
  /** Above the rate limit of one member. They were not decrypted. */
  readonly limited: number
  /** Rejected when they were opened. */
  readonly refused: number
}

/** Which of the live members hold a map with the same epoch as this one. */
export interface MapCensus {
  /** Members with the same map, including this one. */
  readonly holders: number
  /** Ids of the members whose map has the same epoch but different content. */
  readonly others: readonly string[]
}

/** What operators may want to know about gossip. */
export interface GossipReport {
  readonly counts: GossipCounts
  /** Number of opened datagrams, by the id of the key that sealed them. */
  readonly openedByKey: ReadonlyMap<string, number>
  readonly mapCensus: MapCensus
  /** Members that sent datagrams recently, none of which could be opened. */
  readonly unreadable: readonly string[]
  /** Members that respond to others, but have long sent nothing to this one. */
  readonly mute: readonly string[]
}

/**
 * A node that is not in the map, with the address that it reports for itself. That is an IP address:
 * members do not resolve names that others send them.
 */
export interface JoinedNode extends Pick<NodeEntry, 'id' | 'host' | 'gossip' | 'data' | 'admin'> {
  readonly boot: number
}

/** A text for the member with that id, or from it. */
export type Notice = readonly [id: string, text: string]

/** The gossip driver of a node or front, as its owner uses it. */
export interface GossipDriver extends Membership {
  report(): GossipReport
  /** Replaces the keys. The first one seals; all of them open. */
  setKeys(keys: readonly string[]): void
  /**
   * Removed members change to `left` once and are then forgotten. `leaving`: nodes that are no
   * longer in the map but must stay reachable until they have left.
   */
  setMap(map: ClusterMap, leaving?: readonly Place[]): void
  /** Admits a node that is not in the map and announces it to all members. */
  join(node: JoinedNode): void
  /** Sends each text in a datagram of its own, which may be lost. */
  tell(notices: readonly Notice[]): void
  /** Gets the texts that other members tell this one. */
  onNotice: (notice: Notice) => void
  /** The time in which a few full packets reach the member and come back. Infinity: they do not within a second. */
  probe(id: string): Promise<number>
  /** From now on, this process sees these members as unreachable, although they may answer probes. */
  setStarved?(ids: readonly string[]): void
}
