/** The rebalancing of one node from round to round. A node and the simulators only carry out its moves. */

import { Outlook } from './outlook.ts'
import { Promises } from './promises.ts'
import { type OwnWorkers, proposeRound, type Round, type RoundOptions } from './round.ts'
import type { Caution, Demand, Movable, MoveProposal, Peer } from './types.ts'
import { WorkerMeans } from './worker-means.ts'

/** For how long, and of how many workers, the node remembers where they came from. */
const ORIGIN_KEPT_MS = 60_000
const ORIGINS_MAX = 10_000

/** Moves for balance that have not begun after this time are decided again, on newer reports. */
const BATCH_MS_MAX = 2_000

/** Moves to one node. The driver runs them one after another, and reports the end of each. */
export interface Batch {
  readonly why: Round['why']
  readonly to: string
  readonly moves: readonly MoveProposal[]
  /** After this time, the driver gives up those that have not begun. */
  readonly untilMs: number
}

/** What a node knows at the start of a round. */
export interface RoundInput {
  readonly nowMs: number
  readonly self: Peer
  /** The nodes that accept workers, with their last reports. */
  readonly peers: readonly Peer[]
  readonly workers: OwnWorkers
}

export class Rebalancer {
  readonly #outlook = new Outlook()
  readonly #promises = new Promises()
  readonly #means = new WorkerMeans()
  /** By worker, oldest first. */
  readonly #origins = new Map<string, { readonly node: string; readonly atMs: number }>()

  /** Undefined: the node is as bold as usual. */
  caution(nowMs: number): Caution | undefined {
    return this.#promises.caution(nowMs)
  }

  /** The names of the workers whose moves have not ended. */
  get leaving(): Set<string> {
    return new Set(this.#outlook.underWay.map(({ worker }) => worker))
  }

  round(input: RoundInput, options: Omit<RoundOptions, 'caution'>): Batch[] {
    const { nowMs, workers } = input
    this.#forgetOrigins(input)
    const busy = new Set(this.#outlook.underWay.map(({ to }) => to))
    const senders = new Set(Array.from(this.#origins.values(), ({ node }) => node))
    const reported = input.peers.map((peer) => ({
      ...peer,
      isBusy: busy.has(peer.id),
      hasSent: senders.has(peer.id),
    }))
    const { self, peers } = this.#outlook.update(input.self, reported, nowMs)
    if (peers.length === 0) return []
    const loads = { self, peers, nMachines: options.nMachines }
    if (busy.size === 0) this.#promises.check(loads, nowMs)
    const { leaving } = this
    const staying = (all: readonly Movable[]): Movable[] =>
      all
        .filter(({ id }) => !leaving.has(id))
        .map((worker) => ({ ...worker, cameFrom: this.#origins.get(worker.id)?.node }))
    const own = {
      all: () => staying(workers.all()),
      some: (idleMax: number) => {
        const usual = this.#means.update(staying(workers.some(idleMax)), self.load.loop, nowMs)
        // A worker would find no more CPU anywhere, and its price would only hide the other resources.
        return peers.every(({ isSaturated }) => isSaturated) ? usual.map(withoutCpu) : usual
      },
    }
    const caution = this.caution(nowMs)?.times ?? 1
    const { why, proposals } = proposeRound(self, peers, own, { ...options, caution })
    this.#outlook.begun(proposals)
    for (const { worker } of proposals) this.#means.forget(worker)
    if (why === 'rebalance') this.#promises.made(proposals, loads, nowMs)
    const byTarget = Map.groupBy(proposals, ({ to }) => to)
    const untilMs = why === 'rebalance' ? nowMs + BATCH_MS_MAX : Number.POSITIVE_INFINITY
    return Array.from(byTarget, ([to, moves]) => ({ why, to, moves, untilMs }))
  }

  /** A worker is coming from another node. */
  coming(worker: string, node: string, nowMs: number): void {
    this.#origins.delete(worker)
    this.#origins.set(worker, { node, atMs: nowMs })
    if (this.#origins.size > ORIGINS_MAX) this.#origins.delete(this.#origins.keys().next().value!)
  }

  arrived(move: MoveProposal, nowMs: number): void {
    this.#outlook.arrived(move, nowMs)
  }

  /** The moves of the batch that have not arrived will not happen. */
  giveUp({ to }: Batch): void {
    const moves = this.#outlook.underWay.filter((move) => move.to === to)
    this.#outlook.givenUp(moves)
    this.#promises.withdraw(moves)
  }

  /** A node that was drained or restarted may have its workers back at once. */
  #forgetOrigins({ peers, nowMs }: RoundInput): void {
    const accepting = new Set(peers.map(({ id }) => id))
    for (const [worker, { node, atMs }] of this.#origins) {
      if (!accepting.has(node) || nowMs - atMs > ORIGIN_KEPT_MS) this.#origins.delete(worker)
    }
  }
}

function withoutCpu(worker: Movable): Movable {
  return { ...worker, demand: { ...worker.demand, cpu: 0 } }
}

/** What a host reports of a worker. */
interface WorkerUse {
  readonly cpuShare: number
  readonly memoryBytes: number
  readonly sessions: number
  readonly ioBytesPerSecond: number
}

/**
 * `speed`: of a core of this node. `stretch`: how many times longer work takes here because it waits for a core.
 * Queued requests are no demand: they come and go within a round, and wait for their worker wherever it is.
 */
export function demandOf(worker: WorkerUse, node: { speed: number; stretch: number }): Demand {
  return {
    // Where cores are contended, a worker gets less CPU than it would use elsewhere.
    cpu: Math.min(1, worker.cpuShare * node.stretch) * node.speed,
    loop: worker.cpuShare,
    memoryBytes: worker.memoryBytes,
    requests: 0,
    connections: worker.sessions,
    ioBytesPerSecond: worker.ioBytesPerSecond,
    workers: 1,
  }
}
