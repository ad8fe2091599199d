import { VirtualClock } from '../../base/virtual-clock.ts'
import { type Random, randomInt, seededRandom } from '../../base/world.ts'
import { placementSchema } from '../../config/schema/members.ts'
import type { LoadVector } from '../../gossip/types.ts'
import { expectedMoveMs } from '../../placement/plan.ts'
import { type Batch, Rebalancer } from '../../placement/rebalancer.ts'
import type { Movable, Peer } from '../../placement/types.ts'
import { Histogram } from './histogram.ts'
import { LoadBoards } from './load-boards.ts'
import { exponential, type ScalingInit, type ScalingResult } from './requests.ts'
import { Server } from './server.ts'

const CORES = 4
const SERVICE_MS = 5
const WORKERS_PER_NODE = 50
const STATE_BYTES = 100_000
/** The defaults of a node. */
const placement = placementSchema.parse({})
const ROUND_MS = placement.rebalanceIntervalMs
/** Boards fill and workers find their places. Then requests start, and after a warm-up they are measured. */
const SETTLE_MS = 40_000
const WARM_UP_MS = 3_000
const MEASURED_MS_MIN = 5_000

interface PlacedWorker {
  node: number
  sinceMs: number
  readonly cpu: number
}

/** Workers with very different request rates start on random nodes and find their places by the production core. */
export function runWorkers(init: ScalingInit): ScalingResult & { readonly moves: number } {
  const { nodes, load, requests } = init
  const clock = new VirtualClock()
  const random = seededRandom(init.seed)
  const servers = Array.from({ length: nodes }, () => new Server({ cores: CORES, loop: true }))
  const rates = Array.from({ length: nodes * WORKERS_PER_NODE }, () => exponential(random))
  const sum = rates.reduce((all, rate) => all + rate, 0)
  const workers = rates.map((rate): PlacedWorker => {
    const node = randomInt(random, nodes)
    const cpu = (rate / sum) * nodes * load
    servers[node]!.arrived(cpu)
    return { node, sinceMs: 0, cpu }
  })
  const byNode = Array.from({ length: nodes }, () => new Set<number>())
  for (const [id, { node }] of workers.entries()) byNode[node]!.add(id)
  const loadOf = (node: number): LoadVector => servers[node]!.measure(clock.nowMs())
  const boards = new LoadBoards({ clock, random }, { nodes, fronts: 0, loadOf })
  const arrivalsPerMs = (nodes * load) / SERVICE_MS
  const warmMs = SETTLE_MS + WARM_UP_MS
  const measuredMs = Math.max(MEASURED_MS_MIN, requests / arrivalsPerMs)
  const rebalancers = servers.map(() => new Rebalancer())
  const latencies = new Histogram()
  const ages = new Histogram()
  let moves = 0
  let refused = 0

  const move = (id: number, from: number, to: number): void => {
    const worker = workers[id]!
    byNode[from]!.delete(id)
    byNode[to]!.add(id)
    servers[from]!.workers--
    servers[to]!.arrived(worker.cpu)
    Object.assign(worker, { node: to, sinceMs: clock.nowMs() })
    moves++
  }
  /** Moves workers between two nodes one after another. */
  const moveInTurn = (from: number, batch: Batch, index: number): void => {
    const next = batch.moves[index]
    if (!next) return
    if (clock.nowMs() > batch.untilMs) {
      rebalancers[from]!.giveUp(batch)
      return
    }
    clock.after(expectedMoveMs(STATE_BYTES), () => {
      move(Number(next.worker), from, Number(next.to))
      rebalancers[from]!.arrived(next, clock.nowMs())
      moveInTurn(from, batch, index + 1)
    })
  }
  const movable = (id: number): Movable => {
    const { cpu, sinceMs } = workers[id]!
    const demand = { cpu, loop: cpu, memoryBytes: STATE_BYTES, requests: 0, connections: 0 }
    const ageMs = clock.nowMs() - sinceMs
    return { id: String(id), demand: { ...demand, workers: 1 }, stateBytes: STATE_BYTES, ageMs }
  }
  const rebalance = (node: number): void => {
    const peers: Peer[] = []
    for (let peer = 0; peer < nodes; peer++) {
      const peerLoad = boards.load(node, peer)
      if (peer === node || peerLoad === undefined) continue
      peers.push({ id: String(peer), load: peerLoad, loadAgeMs: boards.ageMs(node, peer) })
    }
    const self = { id: String(node), load: servers[node]!.localLoad, loadAgeMs: 0 }
    const all = (): Movable[] => Array.from(byNode[node]!, movable)
    const batches = rebalancers[node]!.round(
      { nowMs: clock.nowMs(), self, peers, workers: { all, some: all } },
      { random, nMachines: nodes, hysteresis: placement.hysteresis },
    )
    for (const batch of batches) {
      ages.add(boards.ageMs(node, Number(batch.to)))
      moveInTurn(node, batch, 0)
    }
    clock.after(ROUND_MS * (0.8 + 0.4 * random.next()), () => rebalance(node))
  }

  const drawWorker = drawByWeight(rates, random)
  const arrive = (): void => {
    const server = servers[workers[drawWorker()]!.node]!
    const beganMs = clock.nowMs()
    if (!server.isFull) {
      server.arrive(beganMs, () => {
        clock.after(SERVICE_MS * exponential(random), () => {
          server.done(clock.nowMs())
          if (clock.nowMs() >= warmMs) latencies.add(clock.nowMs() - beganMs)
        })
      })
    } else if (beganMs >= warmMs) refused++
    clock.after(exponential(random) / arrivalsPerMs, arrive)
  }

  for (let node = 0; node < nodes; node++) {
    clock.after(random.next() * ROUND_MS, () => rebalance(node))
  }
  clock.after(exponential(random) / arrivalsPerMs, arrive)
  clock.runUntil(warmMs + measuredMs)
  return {
    perNode: latencies.count / (measuredMs / 1_000) / nodes,
    p99Ms: latencies.quantile(0.99),
    refused,
    ageP50Ms: ages.quantile(0.5),
    ageP99Ms: ages.quantile(0.99),
    moves,
  }
}

/** Draws indexes in proportion to their weights. */
function drawByWeight(weights: readonly number[], random: Random): () => number {
  const sums = Float64Array.from(weights)
  for (let i = 1; i < sums.length; i++) sums[i]! += sums[i - 1]!
  return () => {
    const rank = random.next() * sums.at(-1)!
    let low = 0
    let high = sums.length - 1
    while (low < high) {
      const middle = (low + high) >> 1
      if (sums[middle]! < rank) low = middle + 1
      else high = middle
    }
    return low
  }
}
