import { VirtualClock } from '../../base/virtual-clock.ts'
import { type Random, seededRandom } from '../../base/world.ts'
import type { LoadVector } from '../../gossip/types.ts'
import { type SentRequest, SimulatedFront } from './front.ts'
import { Histogram } from './histogram.ts'
import { LoadBoards } from './load-boards.ts'
import { Server } from './server.ts'

const CORES = 4
const SERVICE_MS = 20
const NODES_PER_FRONT = 32
/** Interval at which a front updates its prices. Production fronts do so five times as often. */
const REFRESH_MS = 250
/** Time for each node until all boards are full, followed by the time until queues reach their steady length. */
const GOSSIP_MS_PER_NODE = 12
const GOSSIP_MS_MIN = 2_000
const QUEUES_MS = 5_000
const MEASURED_MS_MIN = 6_000

export interface ScalingInit {
  readonly nodes: number
  readonly seed: number
  /** Offered load as a part of each node's capacity. */
  readonly load: number
  /** Minimum number of measured requests. */
  readonly requests: number
}

export interface ScalingResult {
  /** Requests answered per second and node. */
  readonly perNode: number
  readonly p99Ms: number
  readonly refused: number
  /** Ages of the loads on which choices were based. */
  readonly ageP50Ms: number
  readonly ageP99Ms: number
}

/** Draws from the exponential distribution with a mean of 1. */
export function exponential(random: Random): number {
  return -Math.log(1 - random.next())
}

/** Simulates requests at a fixed load per node. Fronts place them with the production boards and chooser. */
export function runRequests({ nodes, seed, load, requests }: ScalingInit): ScalingResult {
  const clock = new VirtualClock()
  const random = seededRandom(seed)
  const servers = Array.from({ length: nodes }, () => new Server({ cores: CORES, loop: false }))
  const frontCount = Math.ceil(nodes / NODES_PER_FRONT)
  const loadOf = (node: number): LoadVector => servers[node]!.measure(clock.nowMs())
  const boards = new LoadBoards({ clock, random }, { nodes, fronts: frontCount, loadOf })
  const fronts = Array.from({ length: frontCount }, (_, at) => {
    return new SimulatedFront({ boards, random }, { member: nodes + at, nodes })
  })
  const arrivalsPerMs = (nodes * CORES * load) / SERVICE_MS
  const warmMs = Math.max(GOSSIP_MS_MIN, GOSSIP_MS_PER_NODE * nodes) + QUEUES_MS
  const endMs = warmMs + Math.max(MEASURED_MS_MIN, requests / arrivalsPerMs)
  const latencies = new Histogram()
  let refused = 0

  const serve = (front: SimulatedFront, sent: SentRequest, beganMs: number): void => {
    const server = servers[sent.node]!
    clock.after(SERVICE_MS * exponential(random), () => {
      const nowMs = clock.nowMs()
      server.done(nowMs)
      front.answered(sent, nowMs, { requests: server.requests, threads: server.threads })
      if (nowMs >= warmMs) latencies.add(nowMs - beganMs)
      sendQueued(front)
    })
  }
  /** Sends requests from the front's queue while a node has room. */
  const sendQueued = (front: SimulatedFront): void => {
    while (front.queue.length > 0) {
      const nowMs = clock.nowMs()
      const sent = front.send(nowMs)
      if (sent === undefined) return
      const beganMs = front.queue.shift()!
      const server = servers[sent.node]!
      if (server.isFull) {
        front.refused(sent, nowMs)
        if (beganMs >= warmMs) refused++
      } else server.arrive(nowMs, () => serve(front, sent, beganMs))
    }
  }
  const arrive = (): void => {
    const front = fronts[Math.floor(random.next() * frontCount)]!
    front.queue.push(clock.nowMs())
    sendQueued(front)
    clock.after(exponential(random) / arrivalsPerMs, arrive)
  }
  const refresh = (front: SimulatedFront): void => {
    front.refresh()
    clock.after(REFRESH_MS, () => refresh(front))
  }

  for (const [at, front] of fronts.entries()) {
    const phaseMs = (REFRESH_MS * at) / frontCount
    clock.after(warmMs - QUEUES_MS - phaseMs, () => refresh(front))
  }
  clock.after(warmMs - QUEUES_MS, arrive)
  clock.runUntil(endMs)
  const ages = new Histogram()
  for (let front = nodes; front < nodes + frontCount; front++) {
    for (let node = 0; node < nodes; node++) ages.add(boards.ageMs(front, node))
  }
  return {
    perNode: latencies.count / ((endMs - warmMs) / 1_000) / nodes,
    p99Ms: latencies.quantile(0.99),
    refused,
    ageP50Ms: ages.quantile(0.5),
    ageP99Ms: ages.quantile(0.99),
  }
}
