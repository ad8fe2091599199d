import { formatWorkerId, parseWorkerId, type WorkerId } from '../../base/identity.ts'
import type { Clock } from '../../base/world.ts'
import type { ClassConfig, Config, Near } from '../../config/schema.ts'
import type { LoadVector, Membership } from '../../gossip/types.ts'
import type { WorkerFigures } from '../../host/control/child-ipc.ts'
import type { Affinity, Traffic } from '../../placement/types.ts'
import { wasReleasedBy } from '../../store/released.ts'
import type { OwnerRecord, Store } from '../../store/store.ts'
import type { OpenWorkers } from '../processes/open-workers.ts'
import { Arrivals } from './arrivals.ts'

/** For how long the owner of another worker is taken as known, and for how many workers. */
const OWNER_KEPT_MS = 5_000
const OWNERS_MAX = 10_000
/** The number of requests to the store that one round of the balancer may cause. */
const ASKED_MAX = 64

interface AffinitiesDeps {
  readonly membership: Membership
  readonly store: Pick<Store, 'owner'>
  readonly open: OpenWorkers
  readonly unreportedWorkers: UnreportedWorkers
  readonly clock: Clock
}

interface AffinitiesInit {
  readonly node: string
  readonly config: () => Pick<Config, 'classes' | 'resources'>
}

/** Where a worker should or must run, by the options of its class and by its traffic. */
export class Affinities {
  readonly #deps: AffinitiesDeps
  readonly #init: AffinitiesInit
  /** The nodes that own workers near which others should be. Undefined: the worker had no owner. */
  readonly #owners = new Map<string, { node: string | undefined; atMs: number }>()
  readonly #arrivals = new Arrivals((id) => this.#deps.open.has(id))

  constructor(deps: AffinitiesDeps, init: AffinitiesInit) {
    this.#deps = deps
    this.#init = init
  }

  /** The affinity of a worker that is here or to be placed. `reported`: its traffic, from its host. */
  of(id: WorkerId, reported: WorkerFigures['traffic'] = []): Affinity | undefined {
    const config = this.#init.config().classes.get(id.class)
    if (!config) return undefined
    const { near, pin, spread, perNodeMax } = config
    const traffic = withNodes(reported)
    if (!near && !pin && !spread && perNodeMax === undefined && traffic.length === 0) {
      return undefined
    }
    return {
      ...((pin || perNodeMax !== undefined) && {
        whyNot: (node: string) => this.#whyNot(node, id, config),
      }),
      ...(near && { near: this.#near(near, id) }),
      ...(spread && { others: (node: string) => this.#countOthers(node, id) }),
      traffic,
    }
  }

  /** Resolves when the location of the worker that this one should be near is known. */
  async prepare(id: WorkerId): Promise<void> {
    const neighbour = this.#neighbourOf(id)
    if (neighbour && this.#isStale(formatWorkerId(neighbour))) await this.#askStore(neighbour)
  }

  /** Like `prepare`, but in the background and for a limited number of workers. */
  refresh(ids: Iterable<WorkerId>): void {
    let asked = 0
    for (const id of ids) {
      const neighbour = this.#neighbourOf(id)
      if (!neighbour || !this.#isStale(formatWorkerId(neighbour))) continue
      if (++asked > ASKED_MAX) return
      void this.#askStore(neighbour)
    }
  }

  /** A worker has moved away from here, and workers that should be near it follow. */
  moved(id: WorkerId, node: string): void {
    this.#setOwner(formatWorkerId(id), node)
  }

  /** Why this node does not accept the worker. Undefined: it does. One that it owns needs only a place of `perNodeMax`. */
  refusal(id: WorkerId, isOwned = false): string | undefined {
    const { node } = this.#init
    const config = this.#init.config().classes.get(id.class)
    const why = config && this.#whyNot(node, id, config, isOwned)
    return why === undefined ? undefined : `node ${node} does not take ${id.class}: ${why}`
  }

  /** This node has accepted the worker. It takes a place of `perNodeMax` from now on, as long as `isUnderWay` holds. */
  accepted(id: WorkerId, isUnderWay: () => boolean): void {
    const isLimited = this.#init.config().classes.get(id.class)?.perNodeMax !== undefined
    if (isLimited) this.#arrivals.expect(id, isUnderWay)
  }

  #whyNot(
    node: string,
    id: WorkerId,
    { pin, perNodeMax }: ClassConfig,
    isOwned = false,
  ): string | undefined {
    if (pin && !isOwned && !pin.includes(node)) return `pinned to ${pin.join(', ')}`
    if (perNodeMax === undefined) return undefined
    const others = this.#countOthers(node, id)
    return others < perNodeMax ? undefined : `has ${others} of at most ${perNodeMax}`
  }

  /** The number of other workers of its class on the node. */
  #countOthers(node: string, id: WorkerId): number {
    const { membership, open, unreportedWorkers } = this.#deps
    if (node === this.#init.node) {
      const openOthers = (open.classes.get(id.class) ?? 0) - (open.has(id) ? 1 : 0)
      return openOthers + this.#arrivals.countOthers(id)
    }
    const load = membership.member(node)?.load
    const reported = load?.classes.find(({ name }) => name === id.class)
    return (reported?.workers ?? 0) + unreportedWorkers.othersOfClass(node, id)
  }

  #near(near: Near, id: WorkerId): readonly string[] {
    if ('node' in near) return [near.node]
    if ('resource' in near) return this.#init.config().resources[near.resource] ?? []
    const neighbour = this.#neighbourOf(id)!
    if (this.#deps.open.has(neighbour)) return [this.#init.node]
    const node = this.#owners.get(formatWorkerId(neighbour))?.node
    return node === undefined ? [] : [node]
  }

  /** The worker that this one should be near. */
  #neighbourOf(id: WorkerId): WorkerId | undefined {
    const near = this.#init.config().classes.get(id.class)?.near
    if (near && 'class' in near) return { class: near.class, key: id.key }
    if (near && 'worker' in near) return parseWorkerId(near.worker)
    return undefined
  }

  #isStale(name: string): boolean {
    const known = this.#owners.get(name)
    return known === undefined || this.#deps.clock.nowMs() - known.atMs > OWNER_KEPT_MS
  }

  async #askStore(neighbour: WorkerId): Promise<void> {
    const name = formatWorkerId(neighbour)
    // Prevents concurrent requests, and an immediate retry when the store does not answer.
    this.#setOwner(name, this.#owners.get(name)?.node)
    const record = await this.#deps.store.owner(neighbour).catch(() => undefined)
    if (record) this.#setOwner(name, record.ownerActive ? record.node : this.lastNodeOf(record))
  }

  /** The node that has released the worker. */
  lastNodeOf(record: Pick<OwnerRecord, 'incarnation' | 'host'>): string | undefined {
    return this.#deps.membership.members().find(({ id }) => wasReleasedBy(record, id))?.id
  }

  #setOwner(name: string, node: string | undefined): void {
    this.#owners.delete(name)
    this.#owners.set(name, { node, atMs: this.#deps.clock.nowMs() })
    if (this.#owners.size > OWNERS_MAX) this.#owners.delete(this.#owners.keys().next().value!)
  }
}

/** The traffic of a front crosses a socket on any node, even on its own machine, so it draws a worker nowhere. */
function withNodes(traffic: NonNullable<WorkerFigures['traffic']>): readonly Traffic[] {
  return traffic.flatMap(({ node, messagesPerSecond, bytesPerSecond }) =>
    node === undefined ? [] : [{ nodes: [node], messagesPerSecond, bytesPerSecond }],
  )
}

/** The workers that this node has sent to others since their last load reports. */
export class UnreportedWorkers {
  readonly #load: (node: string) => LoadVector | undefined
  readonly #sent = new Map<string, SentWorkers>()

  /** `load` returns the newest load that a node has reported. */
  constructor(load: (node: string) => LoadVector | undefined) {
    this.#load = load
  }

  /** Counts one more worker on its way to the node. */
  add(node: string, id: WorkerId): void {
    const sent = this.#unreported(node) ?? { load: this.#load(node), count: 0, classes: new Map() }
    sent.count++
    sent.classes.set(id.class, (sent.classes.get(id.class) ?? new Set()).add(id.key))
    this.#sent.set(node, sent)
  }

  count(node: string): number {
    return this.#unreported(node)?.count ?? 0
  }

  /** Leaves the worker itself out: it counts as sent from the decision on, and must still get the last place. */
  othersOfClass(node: string, id: WorkerId): number {
    const keys = this.#unreported(node)?.classes.get(id.class)
    return keys ? keys.size - (keys.has(id.key) ? 1 : 0) : 0
  }

  #unreported(node: string): SentWorkers | undefined {
    const sent = this.#sent.get(node)
    if (!sent || sent.load === this.#load(node)) return sent
    this.#sent.delete(node)
    return undefined
  }
}

interface SentWorkers {
  /** The newest reported load of the node when the workers were sent. */
  readonly load: LoadVector | undefined
  count: number
  /** The keys of the workers, by class. */
  readonly classes: Map<string, Set<string>>
}
