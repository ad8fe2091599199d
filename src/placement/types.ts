/** Types of placement: candidates, demands, moves and decisions. */
import type { LoadVector } from '../gossip/types.ts'

/** A node that work can be placed on. */
export interface Candidate {
  readonly id: string
  readonly load: LoadVector
  readonly loadAgeMs: number
  /** Work sent there since the load was reported. It is added to the load. */
  readonly sentSince: number
}

/** A node that this one compares itself with in a round of rebalancing. */
export interface Peer extends Omit<Candidate, 'sentSince'> {
  /** Only for this node, while its workers grow fast: the `memoryBytes` to which it has to come down. */
  readonly memoryBytesAim?: number | undefined
  /** Its last report, while `load` is an average. Absent: they are the same. */
  readonly latest?: LoadVector
  /** How much of its lead over this node may be noise. Absent: the loads are exact. */
  readonly doubt?: Demand
  /** How many times longer work takes on a core there than here. Absent: about as long. */
  readonly slowness?: number
  /** How many times more of its event loop work fills than here, because both use up CPU quotas of less than a core. */
  readonly throttling?: number
  /** It has more work than its CPU can do, and so has this node. It then has the CPU figures of this node. */
  readonly isSaturated?: boolean
  /** This node is starved of CPU, and the peer is far better off. */
  readonly isRelief?: boolean
  /** It has come in the last seconds, with few workers. */
  readonly isNew?: boolean
  /** It is so new that its CPU figures say nothing. */
  readonly isStarting?: boolean
  /** It has recently sent workers here. */
  readonly hasSent?: boolean
  /** Moves to it are under way. It counts for the mean, but gets no further workers. */
  readonly isBusy?: boolean
  /** It is in doubt, and gets no workers. Its reports are still followed, or it would later pass for a new node. */
  readonly isAvoided?: boolean
}

/** The expected resource usage of work to place. */
export interface Demand {
  readonly cpu: number
  /** Fraction of the event loop that the workers share. Default 0. */
  readonly loop?: number
  readonly memoryBytes: number
  readonly requests: number
  readonly connections: number
  /** Default 0. */
  readonly ioBytesPerSecond?: number
  /** 1 for a worker, 0 for a request. */
  readonly workers: number
}

/** A worker on this node, for rebalancing, ushering and failover. */
export interface Movable {
  /** `class/key`, see `formatWorkerId`. */
  readonly id: string
  readonly demand: Demand
  readonly stateBytes: number
  /** Time since it was opened on this node. */
  readonly ageMs: number
  /** It has come in the last minute, from a node that still accepts workers. */
  readonly hasJustMoved?: boolean
  /** Why it cannot move now; undefined if it can. */
  readonly cannotMove?: string
  /** It is not moved for balance, see `stay` of a class. */
  readonly stays?: boolean
  /** Preferences besides the cost of the machines. */
  readonly affinity?: Affinity | undefined
}

/** A proposed move. The driver runs the moves between two nodes one at a time. */
export interface MoveProposal {
  readonly worker: string
  readonly to: string
  readonly demand: Demand
  /** Cost that the move removes here and adds there. */
  readonly costRemoved: number
  readonly costAdded: number
  /** Costs of this node and of the compared peers. */
  readonly costs: readonly CandidateCost[]
}

export interface CandidateCost {
  readonly id: string
  /** Current cost of the machine, and what the demand would add. */
  readonly cost: number
  readonly marginal: number
  /** Additional cost of unmet preferences, such as distance or workers of the same class. Absent: 0. */
  readonly place?: number
  readonly loadAgeMs: number
  /** Why the node was excluded: `cordoned`, `no memory`, `pinned to n1`, … Absent if it was not. */
  readonly excluded?: string
}

/** A decision, recorded for `aries explain`. */
export interface Decision {
  readonly atMs: number
  readonly subject: string
  readonly why:
    | 'create'
    | 'failover'
    /** A failover to the node that had a copy of the state, see `Standby`. */
    | 'standby'
    /** A released worker opens on its last node, whatever that costs. */
    | 'return'
    | 'drain'
    | 'rebalance'
    | 'usher'
    | 'operator'
    | 'request'
  readonly by: string
  readonly candidates: readonly CandidateCost[]
  readonly chosen: string | undefined
  /** Why the decision was not carried out: the move was refused or aborted. */
  readonly failure?: string
}

/** The traffic between a worker and its peers on some nodes. */
export interface Traffic {
  /** The traffic stays local when the worker is on one of these nodes. */
  readonly nodes: readonly string[]
  readonly messagesPerSecond: number
  readonly bytesPerSecond: number
}

/** The preferences of one worker. Absent fields have no effect. */
export interface Affinity {
  /** Returns why the worker must not run on the node; undefined if it may. */
  readonly whyNot?: (node: string) => string | undefined
  /** Nodes to be near. Empty when they are unknown. */
  readonly near?: readonly string[]
  /** Number of other workers of its class on the node, which it should be apart from. */
  readonly others?: (node: string) => number
  readonly traffic?: readonly Traffic[]
}
