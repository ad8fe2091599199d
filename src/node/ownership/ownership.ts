import { AriesError, forClient, toAriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import { limitError, limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { sleep, type World } from '../../base/world.ts'
import { keepsNode } from '../../config/classes.ts'
import type { Config } from '../../config/schema.ts'
import type { Membership } from '../../gossip/types.ts'
import type { LastTurn } from '../../host/worker/state-reader.ts'
import type { Decision } from '../../placement/types.ts'
import { isReleased } from '../../store/released.ts'
import type { ClaimRequest, OwnerRecord, Store } from '../../store/store.ts'
import type { OwnerAddress } from '../../wire/headers.ts'
import type { OpenOrder } from '../../wire/owner-questions.ts'
import { isRefused, type Peers } from '../../wire/peers.ts'
import {
  awaitsHost,
  isAtPerNodeMax,
  isExcludedByOperator,
  lacksMemory,
  type Placer,
  whyNone,
} from '../placement/placer.ts'
import { type HostProcess, isSilent, silent } from '../processes/host-process.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { OpenEntry, OpenWorkers } from '../processes/open-workers.ts'
import { EVICTION_PING_MS } from './eviction-ping.ts'
import { Evictions, type EvictionsInit } from './evictions.ts'
import { FailoverTimes } from './failover-times.ts'
import type { Lease } from './lease.ts'
import { MemoryWait } from './memory-wait.ts'
import {
  classOlder,
  hasNoPlace,
  isClassOlder,
  isUnregistered,
  isWorthRetrying,
  NoNodeHasClass,
  noTarget,
  notOwner,
  type Search,
} from './search.ts'

/** How long `resolve` looks for an owner before it gives up. The front then asks again. */
const RESOLVE_TIMEOUT_MS = 5_000
/** Most workers of a killed host process that are opened again before a request needs them. */
const REOPENED_MAX = 1_000
/** How soon `resolve` tries again while the owner is not settled. */
const RESOLVE_RETRY_MS = 25
/** A class that does not load on so many nodes probably loads nowhere. */
const LOAD_ERRORS_MAX = 3

export interface OwnershipDeps {
  readonly store: Store
  readonly membership: Membership
  readonly peers: Peers
  readonly hosts: Hosts
  readonly open: OpenWorkers
  readonly placer: Placer
  readonly log: Logger
  readonly world: World
}

/** An owner that could not be reached. */
interface Suspect {
  readonly node: string
  readonly epoch: number
}

type LastOwner = Pick<OwnerRecord, 'node' | 'incarnation' | 'host' | 'epoch' | 'ownerActive'>

interface OwnershipInit extends EvictionsInit {
  /** The address at which others reach the host process. */
  readonly address: string
  /** Holds the incarnation of this node, 0 while it may own no workers. */
  readonly lease: Pick<Lease, 'incarnation' | 'trouble' | 'isPaused'>
  /** Why this node does not accept the worker now. Undefined: it does. */
  readonly refusal: (
    id: WorkerId,
    how: { isOwned: boolean; isReturning: boolean },
  ) => string | undefined
  readonly classes: () => Config['classes']
  /** See `NewerCode.hostFor`. */
  readonly hostWithNewerCode: (id: WorkerId) => Promise<HostProcess | undefined>
}

/** Finds the owner of a worker, or gives it one: see docs/internals/ownership.md. */
export class Ownership {
  readonly #deps: OwnershipDeps
  readonly #init: OwnershipInit
  readonly times = new FailoverTimes()
  readonly evictions: Evictions
  readonly memoryWait = new MemoryWait()
  readonly #opening = new Map<string, Promise<OwnerAddress>>()
  readonly #resolving = new Map<string, Promise<OwnerAddress>>()
  /** Callers that wait for the store. Each function ends the wait of one. */
  readonly #waitingCallers = new Set<() => void>()

  constructor(deps: OwnershipDeps, init: OwnershipInit) {
    this.#deps = deps
    this.#init = init
    this.evictions = new Evictions({ ...deps, times: this.times }, init)
  }

  /** Returns the address of the owner, and opens the worker if it has none. `suspect`: an owner that did not answer. */
  resolve(id: WorkerId, suspect?: Suspect): Promise<OwnerAddress> {
    const name = formatWorkerId(id)
    if (!this.#init.classes().has(id.class)) {
      return Promise.reject(
        new AriesError(
          'ARIES_E_CLASS_UNKNOWN',
          `no route declares the worker class "${id.class}" in the configuration of ${this.#init.node}`,
        ),
      )
    }
    if (this.#init.lease.isPaused) return Promise.reject(this.#cannotSearch())
    const local = this.#deps.open.get(id)
    if (local && local.host.port !== 0 && (!suspect || suspect.epoch < local.epoch)) {
      return Promise.resolve(this.#address(local))
    }
    return this.#resolving.get(name) ?? this.#share(name, this.#resolve(id, suspect))
  }

  /** Opens a released worker without starting it: for a coming alarm, an erasure, or the command of an operator. */
  wake(id: WorkerId, isCommand = false): Promise<OwnerAddress> {
    const name = formatWorkerId(id)
    const how = { startsLazily: true, isCommand }
    return this.#resolving.get(name) ?? this.#share(name, this.#resolve(id, undefined, how))
  }

  /** The names of the workers that are being opened here. */
  openingWorkers(): Iterable<string> {
    return this.#opening.keys()
  }

  isOpening(id: WorkerId): boolean {
    return this.#opening.has(formatWorkerId(id))
  }

  /** Gives the result of `search` to all callers that look for the worker meanwhile. */
  #share(name: string, search: Promise<OwnerAddress>): Promise<OwnerAddress> {
    const resolving = this.#untilLost(search, () => this.#cannotSearch()).finally(() =>
      this.#resolving.delete(name),
    )
    this.#resolving.set(name, resolving)
    return resolving
  }

  /** Opens the busy workers of a killed host process again, so that their next requests find them open. */
  reopen(workers: readonly Pick<OpenEntry, 'id' | 'epoch'>[]): void {
    for (const { id, epoch: fromEpoch } of workers.slice(0, REOPENED_MAX)) {
      const name = formatWorkerId(id)
      if (this.#resolving.has(name)) continue
      const opening = this.activate(id, { fromEpoch }).catch(() => this.#resolve(id, undefined))
      this.#share(name, opening).catch((error: unknown) => {
        this.#deps.log.debug({ worker: name, err: error }, 'not opened again now')
      })
    }
  }

  /** The lease is lost or paused: callers that wait for a store that does not answer this node ask other nodes. */
  onLeaseLost(): void {
    if (this.#init.lease.trouble === undefined) return
    for (const end of this.#waitingCallers) end()
  }

  /** Returns the result of `work`, or rejects with `error` when this node loses the store. */
  #untilLost<T>(work: Promise<T>, error: () => AriesError): Promise<T> {
    const { promise, resolve, reject } = Promise.withResolvers<T>()
    const end = (): void => reject(error())
    this.#waitingCallers.add(end)
    work.then(resolve, reject).finally(() => this.#waitingCallers.delete(end))
    return promise
  }

  #cannotSearch(): AriesError {
    const { node, lease } = this.#init
    const { trouble } = lease
    if (lease.isPaused)
      return new AriesError(
        'ARIES_E_STORE',
        `${node} waits for the store: ${trouble ?? 'no response'}`,
      )
    if (trouble === undefined)
      return noTarget(`${node} is about to register in the store; try again`)
    return new AriesError('ARIES_E_STORE', `${node} is not registered in the store: ${trouble}`)
  }

  async #resolve(
    id: WorkerId,
    suspect: Suspect | undefined,
    how = { startsLazily: false, isCommand: false },
  ): Promise<OwnerAddress> {
    if (this.#init.lease.incarnation === 0) throw this.#cannotSearch()
    const { clock } = this.#deps.world
    const untilMs = clock.nowMs() + RESOLVE_TIMEOUT_MS
    const search: Search = {
      refused: new Map(),
      tooOld: new Map(),
      loadErrors: [],
      unregisteredSinceMs: new Map(),
      ...how,
    }
    let last: unknown
    let presumed = this.#presumed(suspect)
    while (clock.nowMs() < untilMs) {
      const record = presumed ?? (await this.#deps.store.owner(id))
      presumed = undefined
      try {
        if (record && (await this.#mayServe(record)))
          return await this.#askOwner(id, record, search)
        return await this.#place(id, record, search)
      } catch (error) {
        if (!isWorthRetrying(error)) throw error
        // The refusal of one node is not final, also if it is the last before the time is over.
        last = isClassOlder(error) ? noTarget(error.message) : error
      }
      await sleep(clock, RESOLVE_RETRY_MS)
    }
    throw last instanceof AriesError
      ? last
      : new AriesError(
          'ARIES_E_NO_TARGET',
          `no node could take ${formatWorkerId(id)}; \`aries status\` shows the state of the nodes`,
        )
  }

  /**
   * The record that the store would return for a worker whose owner gossip reports as dead. It
   * saves a request to the store during a failover. If the record is wrong, the claim based on it
   * is refused.
   */
  #presumed(suspect: Suspect | undefined): LastOwner | undefined {
    const member = suspect && this.#deps.membership.member(suspect.node)
    if (member?.state !== 'unreachable' || member.meta.incarnation === 0) return undefined
    const { incarnation } = member.meta
    const ownerActive = !this.evictions.hasEvicted(member.id, incarnation)
    return { ...suspect!, incarnation, host: 0, ownerActive }
  }

  /** True while the record's owner may still be serving. Evicts the owner when it is dead. */
  async #mayServe(record: LastOwner): Promise<boolean> {
    if (!record.ownerActive) return false
    return record.node === this.#init.node || !(await this.evictions.hasDied(record))
  }

  async #askOwner(id: WorkerId, record: LastOwner, search: Search): Promise<OwnerAddress> {
    try {
      if (record.node === this.#init.node) return await this.activate(id)
      return await this.#deps.peers.open(record.node, id, {})
    } catch (error) {
      if (isClassOlder(error) || isSilent(error) || hasNoPlace(error)) {
        // The owner cannot open the worker and has released that epoch: others may claim it.
        if (isClassOlder(error)) search.tooOld.set(record.node, error)
        search.refused.set(record.node, error.message)
        return this.#place(id, record, search, record.epoch)
      }
      // The owner's port refuses connections: its process is gone, and so are its workers.
      const hasLostStore = this.#hasLostStore(record, error, search)
      if (!isRefused(error) && !hasLostStore) throw error
      const what = hasLostStore ? 'a node that has lost the store' : undefined
      await this.evictions.evict(record.node, record.incarnation, what)
      return this.#place(id, record, search)
    }
  }

  /**
   * Whether the owner has lost the store, and with it all its workers. It gets as much time as a
   * silent node: it may be about to register again, and its hosts know of the loss by then.
   */
  #hasLostStore(
    { incarnation }: LastOwner,
    error: unknown,
    { unregisteredSinceMs }: Search,
  ): boolean {
    if (!isUnregistered(error)) return false
    const nowMs = this.#deps.world.clock.nowMs()
    const sinceMs = unregisteredSinceMs.getOrInsert(incarnation, nowMs)
    return nowMs - sinceMs >= EVICTION_PING_MS
  }

  async #place(
    id: WorkerId,
    record: LastOwner | undefined,
    search: Search,
    handOver?: number,
  ): Promise<OwnerAddress> {
    const { refused, startsLazily } = search
    await this.#deps.placer.prepare(id)
    const decision = this.#decide(id, record, search, handOver !== undefined)
    if (decision.chosen === undefined) {
      if (search.loadErrors[0]) throw search.loadErrors[0]
      if (isExcludedByOperator(decision)) {
        if (isAtPerNodeMax(decision))
          limitReached(
            'classes.*.perNodeMax',
            `no node accepts the worker ${formatWorkerId(id)}, because each node that may run it has reached \`perNodeMax\` of its class, or is draining or cordoned; raise that limit, or add a node`,
          )
        throw new AriesError(
          'ARIES_E_NO_NODE',
          `no node accepts the worker ${formatWorkerId(id)} (${whyNone(decision)})`,
        )
      }
      if (lacksMemory(decision) && !this.memoryWait.onRefused(this.#deps.world.clock.nowMs())) {
        const message = `no node has memory for ${formatWorkerId(id)} (${whyNone(decision)})`
        throw limitError('fixed.memory', 'ARIES_E_NO_NODE', message)
      }
      const [older] = search.tooOld.values()
      const areAllOlder = search.tooOld.size === refused.size && !awaitsHost(decision)
      if (older && areAllOlder) throw new NoNodeHasClass(older)
      search.tooOld.clear()
      refused.clear()
      throw new AriesError(
        'ARIES_E_NO_TARGET',
        `no node can take ${formatWorkerId(id)} now (${whyNone(decision)})`,
      )
    }
    const order = handOver === undefined ? { fromEpoch: record?.epoch ?? 0 } : { handOver }
    try {
      const how = { ...order, startsLazily, isReturning: decision.why === 'return' }
      const owner = await this.activateAt(id, decision, how, refused)
      this.memoryWait.onPlaced()
      return owner
    } catch (error) {
      if (isClassOlder(error)) search.tooOld.set(decision.chosen, error)
      if (!(error instanceof AriesError) || error.code !== 'ARIES_E_WORKER_FAILED') throw error
      // A node loads the class before it claims the worker. After a claim, the worker itself has failed.
      const isClaimed = (await this.#deps.store.owner(id))?.epoch !== record?.epoch
      if (isClaimed || search.loadErrors.push(error) >= LOAD_ERRORS_MAX) throw error
      // In a rollout that has stopped, the other nodes have code that loads.
      return this.#place(id, record, search, handOver)
    }
  }

  #decide(
    id: WorkerId,
    record: LastOwner | undefined,
    { refused, isCommand }: Search,
    isHandedOver: boolean,
  ): Decision {
    const { placer } = this.#deps
    if (!record) return placer.place(id, 'create', refused)
    if (isReleased(record)) {
      const returns = isCommand || keepsNode(this.#init.classes(), id.class)
      return placer.placeReleased(id, record, returns, refused)
    }
    return isHandedOver
      ? placer.place(id, 'failover', refused)
      : placer.failover(id, record.node, refused)
  }

  /** Has the chosen node claim and open the worker. Adds the node to `refused` when it refuses. */
  async activateAt(
    id: WorkerId,
    decision: Decision,
    order: OpenOrder = {},
    refused: Map<string, string> = new Map(),
  ): Promise<OwnerAddress> {
    const node = decision.chosen!
    try {
      if (node === this.#init.node) return await this.activate(id, { ...order, decision })
      return await this.#deps.peers.open(node, id, { ...order, decision })
    } catch (error) {
      const known = toAriesError(error)
      if (known.code !== 'ARIES_E_NOT_OWNER') refused.set(node, forClient(known).message)
      throw error
    }
  }

  /**
   * Opens the worker here, and claims it when it has no living owner. Throws `ARIES_E_NOT_OWNER`, `ARIES_E_NO_TARGET`
   * when this node accepts none, `ARIES_E_CLASS_OLDER`, and `ARIES_E_NO_NODE` when it owns the worker but has no place.
   */
  activate(id: WorkerId, order: OpenOrder = {}): Promise<OwnerAddress> {
    const name = formatWorkerId(id)
    const open = this.#deps.open.get(id)
    if (open && open.host.port !== 0) return Promise.resolve(this.#address(open))
    let opening = this.#opening.get(name)
    if (!opening) {
      opening = this.#activate(id, order)
        .catch(async (error: unknown) => {
          const host = isClassOlder(error) && (await this.#init.hostWithNewerCode(id))
          if (!host) throw error
          return this.#activate(id, order, host)
        })
        .finally(() => this.#opening.delete(name))
      this.#opening.set(name, opening)
    }
    return this.#untilLost(opening, () => this.#cannotOpen())
  }

  #cannotOpen(): AriesError {
    const { node, lease } = this.#init
    // A node that says that it is not registered gets evicted.
    if (lease.isPaused)
      return noTarget(`${node} waits for the store to respond, and opens no workers until then`)
    const why = lease.trouble === undefined ? '' : `: ${lease.trouble}`
    return new AriesError('ARIES_E_NOT_REGISTERED', `${node} is not registered in the store${why}`)
  }

  /** Runs `work` while the worker cannot be opened here. Concurrent callers get an error and ask again. */
  async whileClosed<T>(id: WorkerId, work: () => Promise<T>): Promise<T> {
    const name = formatWorkerId(id)
    for (let opening = this.#opening.get(name); opening; opening = this.#opening.get(name)) {
      await opening.catch(() => undefined)
    }
    const working = work()
    const closed = working.then(() => {
      throw noTarget(`the state of ${name} was just replaced; send the request again`)
    })
    const opening = closed.finally(() => this.#opening.delete(name))
    opening.catch(() => undefined)
    this.#opening.set(name, opening)
    return working
  }

  async #activate(id: WorkerId, order: OpenOrder, chosen?: HostProcess): Promise<OwnerAddress> {
    const incarnation = this.#init.lease.incarnation
    if (incarnation === 0) throw this.#cannotOpen()
    const { isFull, count } = this.#deps.open
    if (isFull)
      throw limitError(
        'fixed.openWorkers',
        'ARIES_E_NO_TARGET',
        `this node has reached its limit of ${count} open workers; add a node if this persists`,
      )
    const { decision, startsLazily, isReturning = false } = order
    // The caller has just read the record. If it is out of date, the claim fails.
    const record = order.fromEpoch === undefined ? await this.#deps.store.owner(id) : undefined
    const fromEpoch = order.fromEpoch ?? record?.epoch ?? 0
    const owned = record?.ownerActive && record.node === this.#init.node ? record : undefined
    const given = record !== undefined && record.epoch === order.handOver
    if (record?.ownerActive && !owned && !given) throw notOwner(id, record.node)
    const refusal = this.#init.refusal(id, { isOwned: owned !== undefined, isReturning })
    if (refusal && !owned) throw noTarget(refusal)
    if (refusal && owned && !this.#mayHaveArrived(owned)) {
      // Other workers have taken its place while it was closed. Another node may claim it from this epoch.
      this.#deps.open.retireEpoch(id, owned.epoch)
      throw new AriesError('ARIES_E_NO_NODE', refusal)
    }
    const host = chosen ?? (await this.#hostFor(id, owned, decision))
    const mode = given ? 'handover' : 'takeover'
    const { nowMs } = this.#deps.world.clock
    const beganMs = nowMs()
    const by = { incarnation, mode, fromEpoch } as const
    const { epoch, from } = await this.#epochToOpen(id, owned, host, by)
    const claimedMs = nowMs()
    try {
      // The caller finds out at that address that the worker has left, as if it had left a moment later.
      if (!(await host.open({ id, epoch, from, startsLazily })))
        return this.#address({ id, epoch, host })
    } catch (error) {
      // Others may claim the worker from this epoch, so it is not opened under it here again.
      if (isClassOlder(error) || isSilent(error)) this.#deps.open.retireEpoch(id, epoch)
      throw error
    }
    this.#deps.open.opened(host, id, epoch)
    if (decision) this.#deps.placer.remember(id, decision)
    const [claimMs, openMs] = [claimedMs - beganMs, nowMs() - claimedMs]
    this.#deps.log.debug(
      { worker: formatWorkerId(id), epoch, host: host.id, claimMs, openMs },
      'opened',
    )
    const wasReleased = isReturning || startsLazily || decision?.why === 'create'
    if (fromEpoch > 0 && mode === 'takeover' && epoch > fromEpoch && !wasReleased) {
      this.times.add('claim', claimMs)
      this.times.add('open', openMs)
    }
    const open = this.#deps.open.get(id)
    if (!open) throw noTarget('the host process has ended before the worker was open; try again')
    return this.#address(open)
  }

  /** Whether a move may have just brought the worker here. */
  #mayHaveArrived({ id, host }: OwnerRecord): boolean {
    return this.#deps.open.has(id) || this.#deps.hosts.byId(host)?.isArriving(id) === true
  }

  /**
   * Returns the epoch under which this node owns the worker, after a claim also the last turn of the previous owner.
   * `owned`: the record if this node already owns the worker.
   */
  async #epochToOpen(
    id: WorkerId,
    owned: OwnerRecord | undefined,
    host: HostProcess,
    by: Pick<ClaimRequest, 'incarnation' | 'mode' | 'fromEpoch'>,
  ): Promise<{ epoch: number; from?: LastTurn }> {
    if (owned && this.#deps.open.mayOpen(host, owned)) return { epoch: owned.epoch }
    if (by.mode === 'takeover' && by.fromEpoch > 0) host.expect(id)
    const claim = await this.#deps.store.claim({
      id,
      node: this.#init.node,
      ...by,
      host: host.id,
      classVersion: await host.classVersion(id.class),
    })
    if (!claim.ok) {
      throw claim.reason === 'class-older'
        ? classOlder(id, this.#init.node)
        : notOwner(id, claim.owner?.node)
    }
    this.#deps.open.claimed(id)
    const { epoch, seq } = claim
    return { epoch, from: { epoch: by.fromEpoch, seq } }
  }

  /** The process to open the worker in: the one that it was claimed for, if that may still have it. */
  async #hostFor(
    id: WorkerId,
    owned: OwnerRecord | undefined,
    decision: Decision | undefined,
  ): Promise<HostProcess> {
    const claimed = owned && this.#deps.hosts.byId(owned.host)
    const mayHaveIt = claimed && !claimed.retiring && this.#deps.open.mayOpen(claimed, owned)
    const { hosts } = this.#deps
    // Standbys are kept in the current process.
    const standby = decision?.why === 'standby' && !hosts.isIsolated(id) ? hosts.current : undefined
    const host = mayHaveIt ? claimed : (standby ?? (await hosts.hostFor(id, owned?.host)))
    if (!host) throw noTarget('the host process is restarting; try again')
    if (!host.isSilent) return host
    // A move may have brought the worker there, and then no other process may open it.
    throw mayHaveIt ? noTarget(silent().message) : silent()
  }

  #address({ epoch, host }: OpenEntry): OwnerAddress {
    return { node: this.#init.node, host: this.#init.address, port: host.port, epoch }
  }
}
