import type { Clock, Random } from '../../../src/base/world.ts'
import { seededRandom } from '../../../src/base/world.ts'
import { placementSchema } from '../../../src/config/schema/members.ts'
import { choose } from '../../../src/placement/choose.ts'
import { WORKER_DEMAND } from '../../../src/placement/cost.ts'
import type { Batch } from '../../../src/placement/rebalancer.ts'
import { ROUND_MS as CHECKUP_MS } from '../../../src/sickness/verdict.ts'
import { forwarded } from '../placement-cluster.ts'
import { EventLoop } from './loop.ts'
import { GainNode, REPORT_MS } from './node.ts'
import type { Situation } from './situation.ts'
import { GainWorker } from './worker.ts'

const placement = placementSchema.parse({})
/** The cores that a node uses outside its event loop, and the CPU time of a front for a request. */
const OWN_CORES = 0.02
const FRONT_MS = 0.2
/** Nodes only doubt each other here. Whether they would leave service is the matter of the area `sickness`. */
const CONDITION = {
  release: 'same',
  isExcused: false,
  mustStay: undefined,
  isDrained: false,
  movable: 0,
  work: { cores: 0, bytes: 0 },
  spare: { cores: 1, bytes: 0 },
}
const WELL = { role: 'node', sickness: undefined, isInService: true, answersProbes: true } as const

export interface Move {
  readonly atMs: number
  readonly worker: string
  readonly from: string
  readonly to: string
}

/** Nodes that report their loads, compare their work, place new workers and, if they may, rebalance. */
export class GainCluster {
  readonly nodes: readonly GainNode[]
  readonly moves: Move[] = []
  readonly #clock: Clock
  readonly #situation: Situation
  readonly #workers = new Map<string, GainWorker>()
  /** The moves have a generator of their own, so that everything else draws the same with and without them. */
  readonly #forNews: Random
  readonly #forMoves: Random

  constructor(clock: Clock, situation: Situation, init: { seed: number; doesMove: boolean }) {
    this.#clock = clock
    this.#situation = situation
    this.#forNews = seededRandom(init.seed + 1)
    this.#forMoves = seededRandom(init.seed + 2)
    const { machines, stateBytes, isFrontOnFirst, perSecond } = situation
    const ids = machines.map((_, i) => `n${i + 1}`)
    this.nodes = machines.map((plan, i) => {
      const front = i === 0 && isFrontOnFirst ? (perSecond * FRONT_MS) / 1_000 / plan.speed : 0
      const loop = new EventLoop(plan, OWN_CORES + front)
      return new GainNode(clock, { id: ids[i]!, loop, stateBytes, ids })
    })
    for (const node of this.nodes) {
      this.#every(REPORT_MS, () => this.#tell(node))
      this.#every(CHECKUP_MS, () => this.#checkUp(node))
      if (init.doesMove) this.#rebalanceLater(node)
    }
  }

  /** Does the same as `Placer`. A doubtful node is better than none. */
  open(unit: number, interleaves: boolean, random: Random): GainWorker {
    const by = this.nodes[unit % this.nodes.length]!
    const all = by.candidates()
    const good = all.filter(({ id }) => !by.doubts(id))
    const { chosen } = choose(good.length > 0 ? good : all, WORKER_DEMAND, {
      random,
      sample: placement.candidates,
      nMachines: all.length,
    })
    by.sent.set(chosen!, (by.sent.get(chosen!) ?? 0) + 1)
    const { stateBytes, isFrontOnFirst } = this.#situation
    const front = isFrontOnFirst ? 'n1' : 'elsewhere'
    const node = this.#node(chosen!)
    const worker = new GainWorker(this.#clock, { unit, node, interleaves, stateBytes, front })
    this.#workers.set(worker.name, worker)
    return worker
  }

  #node(id: string): GainNode {
    return this.nodes.find((node) => node.id === id)!
  }

  #every(intervalMs: number, act: () => void): void {
    const tick = (): void => {
      act()
      this.#clock.after(intervalMs, tick)
    }
    this.#clock.after(this.#forNews.next() * intervalMs, tick)
  }

  #tell(node: GainNode): void {
    const load = node.report()
    const toldAtMs = this.#clock.nowMs()
    const row = forwarded(load)
    for (const peer of this.nodes) {
      const told = { load: peer === node || this.#forNews.next() < 0.5 ? load : row, toldAtMs }
      const delayMs = peer === node ? 0 : this.#forNews.next() * this.#situation.newsDelayMsMax
      this.#clock.after(delayMs, () => {
        if ((peer.heard.get(node.id)?.toldAtMs ?? -1) > toldAtMs) return
        peer.heard.set(node.id, told)
        peer.sent.delete(node.id)
      })
    }
  }

  #checkUp(node: GainNode): void {
    const nowMs = this.#clock.nowMs()
    const others = this.nodes
      .filter((other) => other !== node)
      .map(({ id }) => ({ ...WELL, id, host: id, release: CONDITION.release }))
    node.checkup.observe(node.work.sampler.take(nowMs))
    const condition = { ...CONDITION, workers: node.workers.size }
    const { reports, probe } = node.checkup.round(others, condition, nowMs)
    if (probe !== undefined) node.checkup.probed(probe, 1, nowMs)
    for (const [to, report] of reports) this.#node(to).checkup.hear(node.id, report, nowMs)
  }

  #rebalanceLater(node: GainNode): void {
    const delayMs = placement.rebalanceIntervalMs * (0.8 + 0.4 * this.#forMoves.next())
    this.#clock.after(delayMs, () => {
      this.#rebalance(node)
      this.#rebalanceLater(node)
    })
  }

  /** Does the same as `Balancer`. */
  #rebalance(node: GainNode): void {
    const [own, ...others] = node.candidates()
    const self = { ...own!, load: node.own }
    const peers = others.map((peer) => ({ ...peer, isAvoided: node.doubts(peer.id) }))
    const all = () => node.movables().filter(({ id }) => !this.#workers.get(id)!.isMoving)
    const batches = node.rebalancer.round(
      { nowMs: this.#clock.nowMs(), self, peers, workers: { all, some: all } },
      { random: this.#forMoves, nMachines: this.nodes.length, hysteresis: placement.hysteresis },
    )
    for (const batch of batches) this.#moveInTurn(node, batch, 0)
  }

  #moveInTurn(from: GainNode, batch: Batch, index: number): void {
    const move = batch.moves[index]
    if (!move) return
    if (this.#clock.nowMs() > batch.untilMs || from.doubts(batch.to, index)) {
      from.rebalancer.giveUp(batch)
      return
    }
    const worker = this.#workers.get(move.worker)!
    const to = this.#node(batch.to)
    const ended = (): void => {
      const atMs = this.#clock.nowMs()
      if (worker.node === to) {
        to.rebalancer.coming(worker.name, from.id, atMs)
        from.rebalancer.arrived(move, atMs)
        this.moves.push({ atMs, worker: worker.name, from: from.id, to: to.id })
      } else from.rebalancer.skipped(move)
      this.#moveInTurn(from, batch, index + 1)
    }
    if (worker.hasLongEvent || !from.workers.has(worker.name)) ended()
    else worker.move(to, ended)
  }
}
