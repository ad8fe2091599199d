import { toAriesError } from '../../base/errors.ts'
import { formatWorkerId, parseWorkerId, type WorkerId } from '../../base/identity.ts'
import type { TimerHandle, World } from '../../base/world.ts'
import type { ConfigFile } from '../../config/schema.ts'
import type { LoadVector } from '../../gossip/types.ts'
import type { CopyMove, CopyRound } from '../../placement/copy-moves.ts'
import { machineCost, scaleOf, withDemand } from '../../placement/cost.ts'
import { FullNode } from '../../placement/full-node.ts'
import { USHER } from '../../placement/limits.ts'
import { isAbove } from '../../placement/memory-limits.ts'
import { isMisplaced } from '../../placement/plan.ts'
import { type Batch, demandOf, Rebalancer } from '../../placement/rebalancer.ts'
import type { Work } from '../../placement/sent-work.ts'
import type {
  Candidate,
  CandidateCost,
  Decision,
  Movable,
  MoveProposal,
  Peer,
} from '../../placement/types.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { KnownWorker } from '../processes/worker-view.ts'
import type { Affinities } from './affinities.ts'
import type { Gate } from './gate.ts'
import { GaveWay, type Mover } from './mover.ts'
import type { Placer } from './placer.ts'

/** A worker with less than this part of the mean work would not relieve a full node. */
const WORK_PART_MIN = 0.2

type Outcome = 'moved' | 'gave way' | 'failed'

interface BalancerDeps {
  readonly placer: Placer
  readonly gate: Gate
  readonly mover: Mover
  readonly hosts: Hosts
  readonly affinities: Affinities
  /** See `CopyLoads`. */
  readonly copyLoads?: {
    round(self: Peer, peers: readonly Peer[]): CopyRound | undefined
    propose(move: CopyMove): void
  }
  readonly world: World
}

interface BalancerInit {
  readonly node: string
  /** The speed of one core of this node. A worker uses less of a faster core. */
  readonly speed: () => number
  readonly limits: () => ConfigFile['placement']
  /** See `LoadReporter.own`. */
  readonly load: () => LoadVector | undefined
  /** See `Peer.memoryBytesAim`. */
  readonly memoryBytesAim?: () => number | undefined
  /** See `LoadReporter.stretch`. */
  readonly stretch: () => number
  /** Whether workers of the class are exempt from moves for balance. */
  readonly classStays: (className: string) => boolean
  /** See `StoreHealth.takesOptionalMove`. */
  readonly isStoreFit: () => Promise<boolean>
  /** True while workers move only to relieve memory. */
  readonly onlyUshers: () => boolean
  readonly finishTimeoutMs: () => number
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
  readonly #full = new FullNode()
  /** The workers with running work that the last round was free to move. */
  #yielding: ReadonlySet<string> = new Set()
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
      this.roundNow()
      this.start()
    })
  }

  /** Also for memory that fills too fast to wait for the next round. */
  roundNow(): void {
    if (!this.#init.isPaused()) this.#round()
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
    const { placer, hosts, affinities, copyLoads, world } = this.#deps
    if (!this.#init.onlyUshers()) this.#init.beforeRound()
    const candidates = placer.candidates()
    const reported = candidates.find((candidate) => candidate.id === this.#init.node)
    const load = this.#load()
    const memoryBytesAim = this.#init.memoryBytesAim?.()
    const self = reported && load && { ...reported, load, memoryBytesAim }
    if (!self) return
    const peers = this.#peersOf(self, candidates)
    const { hysteresis, rebalanceIntervalMs } = this.#init.limits()
    this.#full.update(self.load, world.clock.nowMs(), 2 * rebalanceIntervalMs)
    this.#yielding = new Set()
    const workers = {
      all: () => this.#movables(hosts.workers.all()),
      some: (idleMax: number) => {
        const sampled = hosts.workers.sample(idleMax)
        affinities.refresh(sampled)
        this.#yielding = this.#yieldingAmong(sampled, self.load)
        return this.#withDoubts(this.#movables(sampled), peers)
      },
    }
    const options = { random: world.random, nMachines: candidates.length, hysteresis }
    const input = { nowMs: world.clock.nowMs(), self, peers, workers }
    const batches = this.#rebalancer.round(input, options)
    for (const batch of batches) void this.#moveInTurn(batch, this.#yielding)
    const copies = copyLoads?.round(self, peers)
    const copyMove = copies && this.#rebalancer.copyRound(copies, options)
    if (copyMove) copyLoads?.propose(copyMove)
  }

  /** A full node gives away workers without responses first, and then those whose responses have had their time. */
  #yieldingAmong(workers: readonly KnownWorker[], load: LoadVector): Set<string> {
    const { fullMs } = this.#full
    if (fullMs === 0) return new Set()
    const { classStays, finishTimeoutMs } = this.#init
    const loopOf = ({ cpuShare, loopShare = cpuShare }: KnownWorker): number => loopShare
    const sumOf = (some: readonly KnownWorker[]): number =>
      some.reduce((sum, worker) => sum + loopOf(worker), 0)
    // An event loop is also busy while it waits for a core, so only the proportions tell.
    const total = sumOf(workers)
    const movable = workers.filter((worker) => !classStays(worker.class))
    const others = sumOf(movable.filter(({ staysFor, cannotMove }) => !staysFor && !cannotMove))
    if (!this.#full.givesUpResponses(total > 0 ? others / total : 0)) return new Set()
    // Otherwise clients could keep their worker here with one response after another.
    const haveHadTime = fullMs >= finishTimeoutMs()
    const loopMin = (WORK_PART_MIN * total) / Math.max(1, load.workers)
    const yielding = movable.filter(
      (worker) =>
        (worker.yields === 'now' || (worker.yields === 'later' && haveHadTime)) &&
        loopOf(worker) >= loopMin,
    )
    return new Set(yielding.map(formatWorkerId))
  }

  #peersOf(self: Peer, candidates: readonly Candidate[]): Peer[] {
    const { gate, affinities } = this.#deps
    const peers = candidates
      .map((peer) => ({ peer, ...gate.standingOf(peer.id, undefined, true) }))
      // Gossip suspects a starved node now and then. A node that was out of service for another reason returns as a new one.
      .filter(
        ({ peer, grade, why }) =>
          peer.id !== self.id && (grade === 'good' || grade === 'doubtful' || why === 'suspect'),
      )
    const hasRoom = ({ load }: Peer): boolean => !isAbove(USHER.below, load)
    const isShort = !hasRoom(self) || self.memoryBytesAim !== undefined
    const needsDoubtful =
      isShort && !peers.some(({ peer, grade }) => grade === 'good' && hasRoom(peer))
    // The doubt may be about other classes, and a worker that must not stay here takes a doubtful node, too.
    const takesSome = ({ id }: Candidate): boolean =>
      self.load.classes.some(
        ({ name }) =>
          gate.standingOf(id, name, true).grade === 'good' ||
          affinities.of({ class: name, key: '' })?.whyNot?.(self.id) !== undefined,
      )
    return peers.map(({ peer, grade }) => ({
      ...peer,
      isAvoided: grade !== 'good' && !(grade === 'doubtful' && (needsDoubtful || takesSome(peer))),
    }))
  }

  /** Keeps the workers from the peers that are in doubt for their class, unless they must leave. */
  #withDoubts(workers: Movable[], peers: readonly Peer[]): Movable[] {
    const { gate } = this.#deps
    const { node } = this.#init
    const isGood = ({ id }: Peer): boolean => gate.standingOf(id, undefined, true).grade === 'good'
    if (peers.every((peer) => peer.isAvoided || isGood(peer))) return workers
    return workers.map((worker) => {
      if (isMisplaced(worker, node)) return worker
      const className = parseWorkerId(worker.id).class
      const whyNot = (to: string): string | undefined =>
        to === node
          ? undefined
          : (worker.affinity?.whyNot?.(to) ?? gate.standingOf(to, className, true).why)
      return { ...worker, affinity: { ...worker.affinity, whyNot } }
    })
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
      .map((worker) => {
        const id = formatWorkerId(worker)
        const { cannotMove, staysFor } = this.#yielding.has(id)
          ? ({} as Partial<KnownWorker>)
          : worker
        return {
          id,
          demand: demandOf(worker, how),
          stateBytes: worker.stateBytes,
          ageMs: worker.ageMs,
          ...(cannotMove !== undefined && { cannotMove }),
          stays: this.#init.classStays(worker.class) || staysFor !== undefined,
          affinity: affinities.of(worker, worker.traffic),
        }
      })
  }

  async #moveInTurn(batch: Batch, yielding: ReadonlySet<string>): Promise<void> {
    const isWelcome = ({ to, worker }: MoveProposal): boolean =>
      this.#deps.gate.standingOf(to, parseWorkerId(worker).class, true).grade === 'good'
    // Moves that were planned for a good node end when it is in doubt. So a node that tests its doubt gets only one worker.
    const needWelcome = new Set(batch.why === 'rebalance' ? batch.moves.filter(isWelcome) : [])
    for (const move of batch.moves) {
      const mayGoOn = (await this.#mayGoOn(batch)) && (!needWelcome.has(move) || isWelcome(move))
      const outcome = mayGoOn
        ? await this.#move(move, batch.why, yielding.has(move.worker))
        : 'failed'
      if (outcome === 'failed') {
        this.#rebalancer.giveUp(batch)
        return
      }
      if (outcome === 'gave way') this.#rebalancer.skipped(move)
      else this.#rebalancer.arrived(move, this.#deps.world.clock.nowMs())
    }
  }

  async #mayGoOn({ why, to, untilMs }: Batch): Promise<boolean> {
    const { gate, world } = this.#deps
    const isOptional = why === 'rebalance'
    if (isOptional && (this.#init.onlyUshers() || !(await this.#init.isStoreFit()))) return false
    if (this.#init.isPaused() || world.clock.nowMs() > untilMs) return false
    return gate.exclusion(to) === undefined
  }

  /** The nodes that were not compared, with the reason. */
  #excluded(compared: readonly CandidateCost[], className: string): CandidateCost[] {
    const all = this.#deps.placer.candidates()
    const scale = scaleOf(all.map(({ load }) => load))
    return all.flatMap(({ id, load, loadAgeMs }) => {
      const { why } = this.#deps.gate.standingOf(id, className, true)
      if (why === undefined || compared.some((each) => each.id === id)) return []
      return {
        id,
        cost: machineCost(load, all.length, scale),
        marginal: 0,
        loadAgeMs,
        excluded: why,
      }
    })
  }

  /** The mover logs why a move has failed. */
  async #move(
    { worker, to, costs }: MoveProposal,
    why: Decision['why'],
    isForOverload: boolean,
  ): Promise<Outcome> {
    const { mover, placer, gate, world } = this.#deps
    const candidates = [...costs, ...this.#excluded(costs, parseWorkerId(worker).class)]
    const atMs = world.clock.wallMs()
    const by = this.#init.node
    try {
      const id = parseWorkerId(worker)
      await mover.move(
        id,
        to,
        { atMs, subject: worker, why, by, candidates, chosen: to },
        { isForOverload },
      )
      placer.sentTo(to, id)
      gate.onMoved(to)
      return 'moved'
    } catch (error) {
      if (error instanceof GaveWay) return 'gave way'
      // A refusal has cost the worker nothing.
      if (toAriesError(error).code === 'ARIES_E_MOVE_ABORTED') gate.onMoveAborted(to)
      return 'failed'
    }
  }
}
