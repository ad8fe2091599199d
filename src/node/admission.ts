import { isLoopback } from '../base/address.ts'
import type { WorkerId } from '../base/identity.ts'
import { isIsolated } from '../config/classes.ts'
import type { Config } from '../config/schema.ts'
import { isMinority, quorumOf, votersOf } from '../gossip/quorum.ts'
import type { GossipDriver, KnownMember, LoadVector } from '../gossip/types.ts'
import { MEMORY_FULL, USHER } from '../placement/limits.ts'
import { isAbove, roomBelow } from '../placement/memory-limits.ts'
import type { StoreCheck } from './ownership/one-store.ts'
import type { HostProcess } from './processes/host-process.ts'
import type { OpenWorkers } from './processes/open-workers.ts'

export interface AdmissionDeps {
  readonly gossip: Pick<GossipDriver, 'report' | 'member' | 'members' | 'setMeta'>
  readonly open: OpenWorkers
  readonly storeCheck?: Pick<StoreCheck, 'note'> | undefined
}

interface AdmissionInit {
  readonly node: string
  readonly classes: () => Config['classes']
  /** Why this node may not own another worker of that class. Undefined: it may. */
  readonly classRefusal: (id: WorkerId) => string | undefined
  /** 0 while the node may own no workers. */
  readonly incarnation: () => number
}

/** Decides which workers this node accepts, and holds the flags that an operator sets. */
export class Admission {
  readonly #deps: AdmissionDeps
  readonly #init: AdmissionInit
  cordoned = false
  draining = false
  /** The node has left service by itself. It still accepts the workers that no other node takes. */
  isSick = false
  /** True once the node shuts down: it accepts nothing any more. */
  stopping = false
  #reserved: { readonly load: LoadVector; readonly bytes: number } | undefined

  constructor(deps: AdmissionDeps, init: AdmissionInit) {
    this.#deps = deps
    this.#init = init
  }

  stop(): void {
    this.stopping = true
  }

  set(flags: { draining?: boolean; cordoned?: boolean }): void {
    this.draining = flags.draining ?? this.draining
    this.cordoned = flags.cordoned ?? this.cordoned
    this.#deps.gossip.setMeta({ draining: this.draining, cordoned: this.cordoned })
  }

  /** Why this node accepts no workers now, or not this one. Undefined: it accepts. */
  refusal(id?: WorkerId, isReturning = false): string | undefined {
    const { node, classRefusal } = this.#init
    if (this.stopping) return `node ${node} is stopping`
    if (this.draining && !isReturning) return `node ${node} is draining`
    if (this.cordoned && !isReturning) return `node ${node} is cordoned`
    return (
      this.minorityNote() ??
      this.otherMapNote() ??
      this.#deps.storeCheck?.note ??
      (id && classRefusal(id))
    )
  }

  /** Why this node accepts no new workers: it sees a minority of the map. Undefined: it sees enough. */
  minorityNote(): string | undefined {
    const { gossip } = this.#deps
    const quorum = quorumOf(gossip.members())
    if (!isMinority(quorum)) return undefined
    // While a cluster grows from one machine, its node cannot reach the new ones before its restart.
    const isLocal = ({ host }: KnownMember): boolean => isLoopback(host)
    const { own = [], others = [] } = Object.groupBy(votersOf(gossip.members()), ({ id }) =>
      id === this.#init.node ? 'own' : 'others',
    )
    if (own.some(isLocal) && !others.some(isLocal)) return undefined
    return `node ${this.#init.node} sees ${quorum.seen} of ${quorum.of} nodes, fewer than half`
  }

  /** Why this node accepts no new workers: no fewer members hold another map under the same epoch. */
  otherMapNote(): string | undefined {
    const { holders, others } = this.#deps.gossip.report().mapCensus
    if (holders > others.length) return undefined
    return `node ${this.#init.node} has a different cluster file than ${others.join(', ')}, although the epoch is the same; give all members the same file, with a higher epoch`
  }

  /** Like `refusal`, for a worker that is about to start here: also refuses when memory is nearly full. */
  refusalOfNew(id: WorkerId, isReturning = false): string | undefined {
    const refusal = this.refusal(id, isReturning)
    if (refusal !== undefined) return refusal
    const { node } = this.#init
    const load = this.#deps.gossip.member(node)?.load
    if (!load || !isAbove(MEMORY_FULL, load)) return undefined
    return `node ${node} has no memory for another worker`
  }

  /** Whether any new worker may start here, unless its class restricts the place. Not while memory is short. */
  get acceptsAll(): boolean {
    const load = this.#deps.gossip.member(this.#init.node)?.load
    if (this.#init.incarnation() === 0 || this.#deps.open.isFull || !load) return false
    if (this.isSick) return false
    return !isAbove(USHER.below, load) && this.refusal() === undefined
  }

  /** Why a move may not bring this worker into that process. Undefined: it may. */
  reserve(host: HostProcess, id: WorkerId, stateBytes: number): string | undefined {
    const { node, classes, incarnation } = this.#init
    // A worker from another process of this node needs no additional memory.
    const isHere = this.#deps.open.has(id)
    const refusal = isHere ? undefined : this.refusal(id)
    if (refusal) return refusal
    if (host.retiring) return `the host process of node ${node} is being replaced`
    const config = classes().get(id.class)
    if (!config)
      return `class "${id.class}" is not configured here; give all nodes the same configuration`
    const isOwn = host.onlyWorker?.class === id.class && host.onlyWorker.key === id.key
    if (host.onlyWorker ? !isOwn : isIsolated(config))
      return 'the worker cannot open in that host process, because it or another worker needs a process of its own'
    if (incarnation() === 0)
      return `node ${node} is not registered in the store, because it is starting or has lost its lease; if that persists, check whether it can reach the store`
    const load = isHere ? undefined : this.#deps.gossip.member(node)?.load
    if (!load) return undefined
    const reserved = this.#reservedOn(load) + stateBytes
    if (reserved > roomBelow(MEMORY_FULL, load)) {
      return `node ${node} has no memory for ${stateBytes} bytes of worker state`
    }
    this.#reserved = { load, bytes: reserved }
    return undefined
  }

  /** State bytes accepted since that load was measured. The load may not include them yet. */
  #reservedOn(load: LoadVector): number {
    return this.#reserved?.load === load ? this.#reserved.bytes : 0
  }
}
