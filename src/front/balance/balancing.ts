import type { Logger } from '../../base/log.ts'
import type { Random } from '../../base/world.ts'
import type { ConfigFile } from '../../config/schema.ts'
import { RequestChooser } from '../../placement/request-chooser.ts'
import type { Priority } from '../../route/step.ts'
import { CopyWait } from '../copies/copy-wait.ts'
import { CrashSuspects } from '../copies/crash-suspects.ts'
import type { Meters } from '../metrics/meters.ts'
import type { ShardStats } from '../metrics/metrics.ts'
import type { CompiledBackend } from '../upstreams/addresses.ts'
import type { FailureRule } from '../upstreams/outliers.ts'
import { UPSTREAM_SLOTS, Upstreams } from '../upstreams/upstreams.ts'
import type { BoundGroup, UpstreamBalance } from './backend-picker.ts'
import { type Board, SLOTS_MAX } from './board.ts'
import { Capacities } from './capacities.ts'
import type { Nodes } from './nodes.ts'
import { RetryBudget } from './retry-budget.ts'
import type { SharedCounts } from './shared-counts.ts'
import { SharedSlots } from './shared-slots.ts'
import { PoolWait, type TaskBalance } from './task.ts'
import { UpstreamGroup, type UpstreamGroupInit } from './upstream-group.ts'
import { type WaitQueue, WaitQueues } from './wait-queues.ts'

interface BalancingDeps {
  readonly log: Logger
  readonly random: Random
  readonly board: Board
  readonly nodes: Nodes
  readonly stats: ShardStats
  readonly meters: Meters
  /** Undefined: the front has only this shard. */
  readonly counts?: SharedCounts | undefined
  readonly onPoolFailed: (node: string) => void
  readonly onUpstreamFailed: (url: string, why?: string) => void
  /** Called when `count` requests in a row to that upstream failed, as many as `rule` allows. */
  readonly onUpstreamInRow?: (url: string, rule: FailureRule, count: number) => void
  /** Called when an ailing upstream serves requests again. */
  readonly onUpstreamRecovered?: (url: string) => void
}

/** The load balancing of one shard: choosers, wait queues, retry budget and upstreams. */
export class Balancing {
  readonly upstreams: Upstreams
  readonly taskBalance: TaskBalance
  readonly upstreamBalance: UpstreamBalance
  readonly #queues: WaitQueues
  readonly #random: Random
  #limits: ConfigFile['balance']
  readonly #retries: RetryBudget
  /** By priority and name, because the users of a named backend share them. */
  #backendQueues = new Map<string, WaitQueue>()
  #bound = new Map<string, BoundGroup>()
  /** Those of the last configuration. */
  #formerQueues = new Map<string, WaitQueue>()
  #formerBound = new Map<string, BoundGroup>()
  #closingGroups: UpstreamGroup[] = []
  readonly #choosers: readonly RequestChooser[]
  /** Where tasks wait while every pool is full. */
  readonly taskQueues: Readonly<Record<Priority, WaitQueue>>

  constructor(deps: BalancingDeps, limits: ConfigFile['balance']) {
    const { log, random, board, nodes, stats, meters, counts } = deps
    this.#random = random
    this.#limits = limits
    const perNode = new RequestChooser(
      { random, prices: board.prices, counts },
      { capacity: SLOTS_MAX },
      limits,
    )
    const capacities = new Capacities(
      UPSTREAM_SLOTS,
      counts?.slots ?? new SharedSlots(UPSTREAM_SLOTS),
    )
    const perUpstream = new RequestChooser(
      { random, counts, capacities },
      { capacity: UPSTREAM_SLOTS },
      limits,
    )
    this.#choosers = [perNode, perUpstream]
    this.#queues = new WaitQueues(limits, capacities)
    this.taskQueues = {
      high: this.#queues.open('high'),
      normal: this.#queues.open('normal'),
      low: this.#queues.open('low'),
    }
    this.#retries = new RetryBudget(limits, performance.now())
    this.upstreams = new Upstreams({
      log,
      chooser: perUpstream,
      meters,
      capacities,
      counts,
      onInRow: deps.onUpstreamInRow ?? (() => {}),
      onRecovered: deps.onUpstreamRecovered ?? (() => {}),
    })
    const shared = { queues: this.#queues, retries: this.#retries, undeposited: 0, stats, meters }
    this.taskBalance = {
      ...shared,
      reportedLoads: [],
      chooser: perNode,
      board,
      nodes,
      poolWait: new PoolWait(board, nodes),
      onFailed: deps.onPoolFailed,
    }
    this.upstreamBalance = {
      ...shared,
      reportedLoads: [],
      chooser: perUpstream,
      capacities,
      upstreams: this.upstreams,
      copyWait: new CopyWait(),
      suspects: new CrashSuspects(),
      onFailed: ({ id }, why) => {
        this.upstreams.setHealth(id, 'unhealthy')
        deps.onUpstreamFailed(id, why)
      },
    }
  }

  /** The group of one route or listener, until `forgetGroups`. `Upstreams` must already know its upstreams. */
  openGroup(
    backend: Pick<UpstreamGroupInit, 'items' | 'forwarder'> & Partial<CompiledBackend>,
    own: {
      readonly max?: number | undefined
      readonly timeoutMs?: number | undefined
      readonly priority?: Priority
      readonly section?: string
      /** See `bind`. */
      readonly owner?: string
    } = {},
  ): UpstreamGroup {
    const { queueMax, queueTimeoutMs, panicBelow } = this.#limits
    const name = backend.backend ?? own.owner
    const key = `${own.priority} ${name}`
    let queue = this.#backendQueues.get(key)
    if (queue === undefined) {
      queue = this.#formerQueues.get(key) ?? this.#queues.open(own.priority)
      queue.setLimits({
        queueMax: own.max ?? queueMax,
        queueTimeoutMs: own.timeoutMs ?? queueTimeoutMs,
        name: backend.backendName,
        section: backend.backend ? 'backends.*' : own.section,
        own,
      })
      if (name !== undefined) this.#backendQueues.set(key, queue)
    }
    const group = new UpstreamGroup(
      {
        chooser: this.upstreamBalance.chooser,
        random: this.#random,
        upstreams: this.upstreams,
        queue,
      },
      { ...backend, panicBelow: backend.panicBelow ?? panicBelow },
    )
    if (group.closesWhenDown) this.#closingGroups.push(group)
    return group
  }

  /**
   * Returns the same object for a route or listener through all reloads, so that waiting and retried requests choose
   * among its present servers. `owner`: says which clients it takes. Of two that take the same, the first has them.
   */
  bind<Bound extends BoundGroup>(owner: string, fresh: Bound): Bound {
    if (this.#bound.has(owner)) return fresh
    const former = this.#formerBound.get(owner)
    const bound = former === undefined ? fresh : Object.assign(former, fresh)
    this.#bound.set(owner, bound)
    return bound
  }

  /** Call it before the groups of a new configuration are opened. */
  forgetGroups(): void {
    this.#formerQueues = this.#backendQueues
    this.#formerBound = this.#bound
    this.#backendQueues = new Map()
    this.#bound = new Map()
    this.#closingGroups = []
  }

  /** Applies `closeWhenDown`. Call it when the servers or their states have changed. */
  cutClients(): void {
    for (const group of this.#closingGroups) group.cutClients()
  }

  /** Forgets the measurements of a node that joined or left. */
  renewNode(slot: number): void {
    this.taskBalance.chooser.renew(slot)
  }

  setLimits(limits: ConfigFile['balance']): void {
    this.#limits = limits
    for (const chooser of this.#choosers) chooser.setLimits(limits)
    this.#queues.setLimits(limits)
    for (const queue of Object.values(this.taskQueues)) queue.setLimits(limits)
    this.#retries.setLimits(limits)
  }

  close(): void {
    this.#queues.close()
    this.upstreams.close()
  }
}
