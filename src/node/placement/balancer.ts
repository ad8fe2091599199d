import { Backoff } from '../../base/backoff.ts'
import { toAriesError } from '../../base/errors.ts'
import { formatWorkerId, parseWorkerId, type WorkerId } from '../../base/identity.ts'
import type { TimerHandle, World } from '../../base/world.ts'
import type { ConfigFile } from '../../config/schema.ts'
import type { LoadVector } from '../../gossip/types.ts'
import { withDemand } from '../../placement/cost.ts'
import { STARVED_STRETCH } from '../../placement/limits.ts'
import { type Batch, demandOf, Rebalancer } from '../../placement/rebalancer.ts'
import type { Work } from '../../placement/sent-work.ts'
import type { Decision, Movable, MoveProposal } from '../../placement/types.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { KnownWorker } from '../processes/worker-view.ts'
import type { Affinities } from './affinities.ts'
import type { Mover } from './mover.ts'
import type { Placer } from './placer.ts'

/** The pauses after moves to a node have failed. Each such move has held up a worker. */
const TARGET_PAUSES = { firstMs: 4_000, maxMs: 120_000, stableMs: 300_000 }

interface BalancerDeps {
  readonly placer: Placer
  readonly mover: Mover
  readonly hosts: Hosts
  readonly affinities: Affinities
  readonly world: World
}

interface BalancerInit {
  readonly node: string
  /** The speed of one core of this node. A worker uses less of a faster core. */
  readonly speed: () => number
  readonly limits: () => ConfigFile['placement']
  /** See `LoadReporter.own`. */
  readonly load: () => LoadVector | undefined
  /** See `LoadReporter.stretch`. */
  readonly stretch: () => number
  /** Whether workers of the class are exempt from moves for balance. */
  readonly classStays: (className: string) => boolean
  /** Whether the clients of that node have begun to fare badly. It has little load then, and would attract workers. */
  readonly isSuspect?: (node: string) => boolean
  /** A move then holds up its worker for seconds, which is worth it only to relieve memory. */
  readonly isStoreSlow?: () => boolean
  /** True while this node should start no moves of its own. */
  readonly isPaused: () => boolean
  /** Evens out the hosts of this node. Workers that it moves stay on the node in this round. */
  readonly beforeRound: () => void
}

/**
 * Checks once a round whether another node could do some of this node's work at a lower cost. Every
 * node does this for itself. `Rebalancer` decides, and this class carries the moves out.
 */
export class Balancer {
  readonly #deps: BalancerDeps
  readonly #init: BalancerInit
  readonly #rebalancer = new Rebalancer()
  readonly #failedTargets = new Map<string, { backoff: Backoff; atMs: number; untilMs: number }>()
  #timer: TimerHandle | undefined

  constructor(deps: BalancerDeps, init: BalancerInit) {
    this.#deps = deps
    this.#init = init
  }

  start(): void {
    const { rebalanceIntervalMs } = this.#init.limits()
    // Random delays keep the rounds of different nodes apart.
    const delayMs = rebalanceIntervalMs * (0.8 + 0.4 * this.#deps.world.random.next())
    this.#timer = this.#deps.world.clock.after(delayMs, () => {
      if (!this.#init.isPaused()) this.#round()
      this.start()
    })
  }

  stop(): void {
    this.#timer?.cancel()
  }

  /** Another node is about to move the worker here. */
  coming(id: WorkerId, from: string): void {
    this.#rebalancer.coming(formatWorkerId(id), from, this.#deps.world.clock.nowMs())
  }

  /** The measured work of a worker of this node. */
  workOf(id: WorkerId): Work {
    const { cpuShare = 0, loopShare = cpuShare } =
      this.#deps.hosts.workers.get(formatWorkerId(id)) ?? {}
    return { cpu: cpuShare * this.#init.speed(), loop: loopShare }
  }

  #round(): void {
    const { placer, hosts, affinities, world } = this.#deps
    this.#init.beforeRound()
    const candidates = placer.candidates()
    const reported = candidates.find((candidate) => candidate.id === this.#init.node)
    const load = this.#load()
    const self = reported && load && { ...reported, load }
    for (const [node, { atMs }] of this.#failedTargets) {
      if (world.clock.nowMs() - atMs > TARGET_PAUSES.stableMs) this.#failedTargets.delete(node)
    }
    const peers = candidates
      .filter(({ id }) => id !== self?.id && this.#isInService(id))
      .map((peer) => ({ ...peer, isAvoided: !this.#mayGetWorkers(peer.id) }))
    if (!self) return
    const workers = {
      all: () => this.#movables(hosts.workers.all()),
      some: (idleMax: number) => {
        const sampled = hosts.workers.sample(idleMax)
        affinities.refresh(sampled)
        return this.#movables(sampled)
      },
    }
    const { hysteresis } = this.#init.limits()
    const batches = this.#rebalancer.round(
      { nowMs: world.clock.nowMs(), self, peers, workers },
      { random: world.random, nMachines: candidates.length, hysteresis },
    )
    for (const batch of batches) void this.#moveInTurn(batch)
  }

  /** Gossip suspects a starved node now and then. A node that was out of service for another reason returns as a new one. */
  #isInService(node: string): boolean {
    const exclusion = this.#deps.placer.exclusion(node)
    return exclusion === undefined || exclusion === 'suspect'
  }

  #mayGetWorkers(node: string): boolean {
    const { placer, world } = this.#deps
    const isPaused = world.clock.nowMs() < (this.#failedTargets.get(node)?.untilMs ?? 0)
    return !isPaused && !this.#init.isSuspect?.(node) && placer.exclusion(node) === undefined
  }

  /** To a node that is starved of CPU time, any store seems slow, and only moves help its workers. */
  get #isStoreSlow(): boolean {
    return this.#init.isStoreSlow?.() === true && this.#init.stretch() < STARVED_STRETCH
  }

  #onTargetFailed(node: string): void {
    const atMs = this.#deps.world.clock.nowMs()
    const backoff = this.#failedTargets.get(node)?.backoff ?? new Backoff(TARGET_PAUSES)
    this.#failedTargets.set(node, { backoff, atMs, untilMs: atMs + backoff.delayMs(0) })
  }

  /** The load of this node, less the workers that an operator is moving away. */
  #load(): LoadVector | undefined {
    let load = this.#init.load()
    if (!load) return undefined
    const how = { speed: this.#init.speed(), stretch: this.#init.stretch() }
    const { leaving } = this.#rebalancer
    for (const name of this.#deps.mover.movingWorkers()) {
      const worker = this.#deps.hosts.workers.get(name)
      if (worker && !leaving.has(name)) load = withDemand(load, demandOf(worker, how), -1)
    }
    return load
  }

  #movables(workers: Iterable<KnownWorker>): Movable[] {
    const { mover, affinities } = this.#deps
    const how = { speed: this.#init.speed(), stretch: this.#init.stretch() }
    return Array.from(workers)
      .filter((worker) => !mover.isMoving(worker))
      .map((worker) => ({
        id: formatWorkerId(worker),
        demand: demandOf(worker, how),
        stateBytes: worker.stateBytes,
        ageMs: worker.ageMs,
        ...(worker.cannotMove !== undefined && { cannotMove: worker.cannotMove }),
        stays: this.#init.classStays(worker.class) || worker.staysFor !== undefined,
        affinity: affinities.of(worker, worker.traffic),
      }))
  }

  async #moveInTurn(batch: Batch): Promise<void> {
    const { clock } = this.#deps.world
    for (const move of batch.moves) {
      const isTooCostly = batch.why === 'rebalance' && this.#isStoreSlow
      const isOver = this.#init.isPaused() || isTooCostly || clock.nowMs() > batch.untilMs
      if (isOver || !this.#mayGetWorkers(move.to) || !(await this.#move(move, batch.why))) {
        this.#rebalancer.giveUp(batch)
        return
      }
      this.#rebalancer.arrived(move, clock.nowMs())
    }
  }

  /** Whether the worker has moved. The mover logs why it has not. */
  async #move({ worker, to, costs }: MoveProposal, why: Decision['why']): Promise<boolean> {
    const { mover, placer, world } = this.#deps
    const atMs = world.clock.wallMs()
    const by = this.#init.node
    try {
      const id = parseWorkerId(worker)
      await mover.move(id, to, { atMs, subject: worker, why, by, candidates: costs, chosen: to })
      placer.sentTo(to, id)
      this.#failedTargets.delete(to)
      return true
    } catch (error) {
      // A refusal has cost the worker nothing.
      if (toAriesError(error).code === 'ARIES_E_MOVE_ABORTED') this.#onTargetFailed(to)
      return false
    }
  }
}
