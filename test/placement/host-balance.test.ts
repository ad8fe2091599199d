import t from 'tap'
import { type Random, seededRandom } from '../../src/base/world.ts'
import { roomForHosts } from '../../src/node/processes/host-room.ts'
import { choose } from '../../src/placement/choose.ts'
import { NO_DEMAND, withDemand, withLoops } from '../../src/placement/cost.ts'
import {
  cheapestHost,
  type HostLoad,
  loopDemands,
  neededHosts,
  proposeHostMoves,
} from '../../src/placement/host-balance.ts'
import { CONNECTIONS_PER_LOOP } from '../../src/placement/limits.ts'
import { candidate } from './loads.ts'

const SEEDS = Array.from({ length: 20 }, (_, seed) => seededRandom(seed))

interface Placed {
  host: number
  readonly loop: number
  readonly heap?: number
  readonly partner?: number
}

function loadsOf(workers: readonly Placed[], length: number): HostLoad[] {
  return Array.from({ length }, (_, id) => {
    const own = workers.filter(({ host }) => host === id)
    const sum = (figure: 'loop' | 'heap') =>
      own.reduce((total, one) => total + (one[figure] ?? 0), 0)
    return {
      id,
      loop: sum('loop'),
      awake: own.length,
      heap: { memoryBytes: sum('heap') * 1e9, memoryBytesMax: 1e9 },
    }
  })
}

/** Carries out the moves of ten rounds, and returns their number. */
function balance(workers: Placed[], hosts: number, random: Random): number {
  const workersOf = ({ id }: HostLoad) =>
    workers.flatMap(({ host, loop, heap = 0, partner }, i) => {
      const partners =
        partner === undefined
          ? []
          : [{ id: `a/${partner}`, host: workers[partner]!.host, messagesPerSecond: 5_000 * loop }]
      return host === id
        ? [{ id: `a/${i}`, loop, memoryBytes: heap * 1e9, stateBytes: 0, ageMs: 1e6, partners }]
        : []
    })
  let count = 0
  for (let round = 0; round < 10; round++) {
    const moves = proposeHostMoves(loadsOf(workers, hosts), workersOf, { random, hysteresis: 0.04 })
    for (const { worker, to } of moves) workers[Number(worker.slice(2))]!.host = to
    count += moves.length
  }
  return count
}

t.test('spreads unequal workers so that the hosts cope, and then rests', async (t) => {
  for (const random of SEEDS) {
    const weights = Array.from({ length: 64 }, () => random.next() ** 2)
    const total = weights.reduce((a, b) => a + b)
    const workers = weights.map((weight) => ({ host: 0, loop: (0.8 * 8 * weight) / total }))
    balance(workers, 8, random)
    const done = loadsOf(workers, 8).reduce((sum, { loop }) => sum + Math.min(1, loop), 0)
    t.ok(done > 0.95 * 0.8 * 8, `${done} loops of work are done`)
    t.ok(balance(workers, 8, random) < 4)
  }
})

t.test('leaves a worker that fills its thread alone', async (t) => {
  for (const random of SEEDS) {
    for (const others of [[], [{ host: 1, loop: 0.2 }]]) {
      const light = Array.from({ length: 200 }, () => ({ host: 0, loop: 0.000_1 }))
      const workers = [{ host: 0, loop: 0.98 }, ...light, ...others]
      balance(workers, 2, random)
      const loads = loadsOf(workers, 2)
      t.equal(loads[workers[0]!.host]!.awake, 1)
      t.not(cheapestHost(loads)!.id, workers[0]!.host)
    }
  }
})

t.test('brings partners together, and spreads them in pairs', async (t) => {
  for (const random of SEEDS) {
    for (const hostOf of [() => 0, (i: number) => i % 4]) {
      const workers = Array.from({ length: 16 }, (_, i) => ({
        host: hostOf(i),
        loop: 0.15,
        partner: i ^ 1,
      }))
      balance(workers, 4, random)
      t.ok(workers.every(({ host, partner }) => workers[partner]!.host === host))
      t.ok(loadsOf(workers, 4).every(({ loop }) => loop < 1))
    }
  }
})

t.test('adds a host for a heap that fills, and moves workers there', async (t) => {
  const workers = Array.from({ length: 70 }, () => ({ host: 0, loop: 0, heap: 0.01 }))
  t.equal(neededHosts(loadsOf(workers, 1)), 2)
  balance(workers, 2, SEEDS[0]!)
  t.ok(loadsOf(workers, 2).every(({ awake }) => awake > 10))
})

t.test(
  'counts waiting requests only on a full loop, and up to one loop for a worker',
  async (t) => {
    const waiting = { loopShare: 0.5, requestsPerSecond: 25, queued: 1_000 }
    t.same(loopDemands(1, [waiting, waiting]), [1, 1])
    t.same(loopDemands(0.5, [waiting, waiting]), [0.25, 0.25])
  },
)

t.test('a node with four times the cores gets four times the workers', async (t) => {
  const nodes = [16, 4].map((cores) => {
    const node = candidate(`${cores}`, {
      cpuCapacity: cores,
      connectionsMax: cores * CONNECTIONS_PER_LOOP,
    })
    return { ...node, load: withLoops(node.load) }
  })
  const demand = { ...NO_DEMAND, cpu: 0.05, loop: 0.05, workers: 1 }
  for (let i = 0; i < 200; i++) {
    const { chosen } = choose(nodes, demand, { random: SEEDS[0]!, sample: 2, nMachines: 2 })
    const node = nodes.find(({ id }) => id === chosen)!
    node.load = withDemand(node.load, demand)
  }
  t.same(
    nodes.map(({ load }) => load.workers),
    [160, 40],
  )
})

t.test('16 hosts fit into 32 ports, and more leave room for a deploy', async (t) => {
  const room = (hosts: number, running = hosts) =>
    roomForHosts(
      {
        memory: undefined,
        connections: undefined,
        ports: [7_400, 7_431],
        listening: { all: hosts + 2, shared: hosts },
      },
      running,
    )
  t.ok(room(15).hosts > 0)
  t.match(room(18), { hosts: 0, remedy: /7400-7431 .* widen `ports`/ })
  t.ok(room(18, 0).hosts >= 9)
})
