/** The rebalancing of one node from round to round. A node and the simulators only carry out its moves. */

import { type CopyMove, type CopyRound, proposeCopyMove } from './copy-moves.ts'
import { Outlook } from './outlook.ts'
import { Patience } from './patience.ts'
import { type OwnWorkers, proposeRound, type Round, type RoundOptions } from './round.ts'
import type { Demand, Movable, MoveProposal, Peer } from './types.ts'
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
  /** The nodes that accept workers or are only avoided, with their last reports. */
  readonly peers: readonly Peer[]
  readonly workers: OwnWorkers
}

export class Rebalancer {
  readonly #outlook = new Outlook()
  readonly #means = new WorkerMeans()
  readonly #patience = new Patience()
  /** Those that have not ended, by target. */
  readonly #batches = new Map<string, Batch>()
  /** By worker, oldest first. */
  readonly #origins = new Map<string, { readonly node: string; readonly atMs: number }>()

  /** The names of the workers whose moves have not ended. */
  get leaving(): Set<string> {
    return new Set(this.#outlook.underWay.map(({ worker }) => worker))
  }

  round(input: RoundInput, options: RoundOptions): Batch[] {
    const { nowMs, workers } = input
    this.#forgetOrigins(input)
    this.#giveUpOverdue(nowMs)
    const patience = this.#patience
    patience.update(input.self.load, nowMs)
    const expected = this.#outlook.update(input.self, this.#withDealings(input.peers), nowMs)
    const { self } = expected
    const peers = expected.peers.filter(({ isAvoided }) => !isAvoided)
    if (peers.length === 0) return []
    let usual: readonly Movable[] = []
    const own = {
      all: () => this.#staying(workers.all()),
      some: (idleMax: number) => {
        usual = this.#means.update(this.#staying(workers.some(idleMax)), self.load.loop, nowMs)
        return isCpuTelling(peers) ? usual : usual.map(withoutCpu)
      },
    }
    const { why, proposals } = proposeRound(self, peers, own, { ...options, patience })
    if (proposals.length === 0) return []
    // The workers take their CPU along, even if it was left out of the decision.
    const demands = new Map(usual.map(({ id, demand }) => [id, demand]))
    const moves = proposals.map((one) => ({
      ...one,
      demand: demands.get(one.worker) ?? one.demand,
    }))
    return this.#begin(moves, why, nowMs)
  }

  /** Call it after `round`. Workers go first, because they move without a restart. */
  copyRound(round: CopyRound, options: RoundOptions): CopyMove | undefined {
    return this.#batches.size === 0 ? proposeCopyMove(round, options) : undefined
  }

  /** A worker is coming from another node. */
  coming(worker: string, node: string, nowMs: number): void {
    this.#origins.delete(worker)
    this.#origins.set(worker, { node, atMs: nowMs })
    if (this.#origins.size > ORIGINS_MAX) this.#origins.delete(this.#origins.keys().next().value!)
  }

  arrived(move: MoveProposal, nowMs: number): void {
    this.#outlook.arrived(move, nowMs)
    this.#endBatchAfter(move)
  }

  /** The move has given way to the worker's running work. The rest of its batch goes on. */
  skipped(move: MoveProposal): void {
    // A move of an overdue batch has been given up already.
    this.#outlook.givenUp(this.#underWayTo(move.to).filter((one) => one === move))
    this.#endBatchAfter(move)
  }

  /** The moves of the batch that have not arrived will not happen. */
  giveUp({ to }: Batch): void {
    this.#outlook.givenUp(this.#underWayTo(to))
    this.#batches.delete(to)
  }

  #endBatchAfter(move: MoveProposal): void {
    if (move === this.#batches.get(move.to)?.moves.at(-1)) this.#batches.delete(move.to)
  }

  #begin(all: readonly MoveProposal[], why: Batch['why'], nowMs: number): Batch[] {
    this.#outlook.begun(all)
    for (const { worker } of all) this.#means.forget(worker)
    const untilMs = why === 'rebalance' ? nowMs + BATCH_MS_MAX : Number.POSITIVE_INFINITY
    const byTarget = Map.groupBy(all, ({ to }) => to)
    const batches = Array.from(byTarget, ([to, moves]) => ({ why, to, moves, untilMs }))
    for (const batch of batches) this.#batches.set(batch.to, batch)
    return batches
  }

  /** One move can take very long. The workers that wait behind it are free for other nodes. */
  #giveUpOverdue(nowMs: number): void {
    for (const { to, untilMs } of this.#batches.values()) {
      if (nowMs > untilMs) this.#outlook.givenUp(this.#underWayTo(to).slice(1))
    }
  }

  #underWayTo(node: string): MoveProposal[] {
    return this.#outlook.underWay.filter(({ to }) => to === node)
  }

  #withDealings(peers: readonly Peer[]): Peer[] {
    const senders = new Set(Array.from(this.#origins.values(), ({ node }) => node))
    return peers.map((peer) => ({
      ...peer,
      isBusy: this.#batches.has(peer.id),
      hasSent: senders.has(peer.id),
    }))
  }

  #staying(workers: readonly Movable[]): Movable[] {
    const { leaving } = this
    return workers
      .filter(({ id }) => !leaving.has(id))
      .map((worker) => ({ ...worker, hasJustMoved: this.#origins.has(worker.id) }))
  }

  /** A node that was drained or restarted may have its workers back at once. */
  #forgetOrigins({ peers, nowMs }: RoundInput): void {
    const accepting = new Set(peers.map(({ id }) => id))
    for (const [worker, { node, atMs }] of this.#origins) {
      if (!accepting.has(node) || nowMs - atMs > ORIGIN_KEPT_MS) this.#origins.delete(worker)
    }
  }
}

/** Whether the CPU figures say where work belongs. Otherwise their price would only distort that of the event loop. */
function isCpuTelling(peers: readonly Peer[]): boolean {
  return (
    !peers.every(({ isSaturated }) => isSaturated) && !peers.some(({ isStarting }) => isStarting)
  )
}

function withoutCpu(worker: Movable): Movable {
  return { ...worker, demand: { ...worker.demand, cpu: 0 } }
}

/** What a host reports of a worker. */
interface WorkerUse {
  readonly cpuShare: number
  readonly loopShare?: number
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
    loop: worker.loopShare ?? worker.cpuShare,
    memoryBytes: worker.memoryBytes,
    requests: 0,
    connections: worker.sessions,
    ioBytesPerSecond: worker.ioBytesPerSecond,
    workers: 1,
  }
}
