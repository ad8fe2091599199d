import t from 'tap'
import { seededRandom } from '../../src/base/world.ts'
import type { LoadVector } from '../../src/gossip/types.ts'
import { REQUESTS_PER_CORE } from '../../src/placement/limits.ts'
import { type Batch, Rebalancer } from '../../src/placement/rebalancer.ts'
import type { Affinity, Movable, MoveProposal } from '../../src/placement/types.ts'
import { candidate, movables } from './loads.ts'

type Loads = Record<string, Partial<LoadVector>>

/** A node whose rounds are a second apart. Its workers stay in its list, and the reports say what the test says. */
class Rounds {
  readonly rebalancer = new Rebalancer()
  nowMs = 0
  workers: readonly Movable[] = movables(100, { cpu: 0.006, loop: 0.006 })
  random = seededRandom(1)

  begin({ self, ...others }: Loads): Batch[] {
    this.nowMs += 1_000
    const peers = Object.entries(others).map(([id, load]) => ({
      ...candidate(id, load),
      isAvoided: id === 'avoided',
    }))
    const all = (): readonly Movable[] => this.workers
    return this.rebalancer.round(
      { nowMs: this.nowMs, self: candidate('self', self), peers, workers: { all, some: all } },
      { random: this.random, nMachines: peers.length + 1, hysteresis: 0.04 },
    )
  }

  /** Returns the moves of these rounds, which all arrive at once. */
  run(loads: Loads, rounds = 1): MoveProposal[] {
    return Array.from({ length: rounds }, () => {
      const moves = this.begin(loads).flatMap((batch) => batch.moves)
      for (const move of moves) this.rebalancer.arrived(move, this.nowMs)
      return moves
    }).flat()
  }
}

const busy = (loop: number): Partial<LoadVector> => ({ cpu: loop, loop, workers: 100 })
const workOf = (moves: readonly MoveProposal[]): number =>
  moves.reduce((sum, { demand }) => sum + demand.loop!, 0)

t.test(
  'gives a new node a share of the work, also where a few workers do most of it',
  async (t) => {
    const node = new Rounds()
    node.workers = movables(100).map((worker, i) => {
      const cpu = i < 10 ? 0.06 : 0
      return { ...worker, demand: { ...worker.demand, cpu, loop: cpu } }
    })
    const moves = node.run({ self: busy(0.6), other: busy(0.6), fresh: {} })
    t.ok(workOf(moves) > 0.17 && workOf(moves) < 0.25, `${workOf(moves)} of 0.6`)
    t.ok(moves.length > 30 && moves.length < 36, `${moves.length} of 100 workers`)
  },
)

t.test('counts its moves until the reports can show them, unless they are given up', async (t) => {
  const loads = { self: busy(0.6), other: busy(0.2) }
  const node = new Rounds()
  const [batch] = node.begin(loads)
  t.strictSame(node.begin(loads), [])
  node.rebalancer.giveUp(batch!)
  t.ok(node.run(loads, 3).length > 0)
  const other = new Rounds()
  other.run(loads)
  other.nowMs -= 500
  t.ok(workOf(other.run(loads)) < 0.05)
})

t.test('gives a new node the same share, whatever CPU load its start shows', async (t) => {
  for (const cpu of [0, 12]) {
    const shared = { ...busy(0.6), cpu: 3 }
    const node = new Rounds()
    node.run({ self: shared, other: shared }, 5)
    const work = workOf(node.run({ self: shared, other: shared, fresh: { cpu, loop: 0.7 } }))
    t.ok(work > 0.18 && work < 0.22, `${work} of 0.6, at a load of ${cpu}`)
  }
})

t.test('sends workers elsewhere that wait behind a move that hangs', async (t) => {
  const node = new Rounds()
  const [batch] = node.begin({ self: busy(0.6), other: busy(0.2) })
  t.equal(node.rebalancer.leaving.size, batch!.moves.length)
  node.run({ self: busy(0.6), other: busy(0.2) }, 3)
  t.strictSame([...node.rebalancer.leaving], [batch!.moves[0]!.worker])
})

t.test('leaves idle workers where they are while the nodes are saturated', async (t) => {
  const moves = (cpu: number): number => {
    const node = new Rounds()
    node.workers = movables(100)
    return node.run({ self: { cpu, workers: 100 }, other: { cpu, workers: 60 } }).length
  }
  t.equal(moves(8), 0)
  t.ok(moves(3) > 0)
})

t.test('fills a node again that gave its workers away, although they do little', async (t) => {
  const node = new Rounds()
  const own = { cpu: 0.07, loop: 0.07, workers: 20 }
  node.workers = movables(20, { cpu: 0.0035, loop: 0.0035 })
  node.run({ self: own, other: own }, 20)
  node.rebalancer.coming('counter/0', 'other', node.nowMs)
  t.ok(node.run({ self: own, other: { cpu: 0.01, loop: 0.01, workers: 2 } }, 25).length >= 7)
})

t.test('takes no smaller machine for one that gave its workers away', async (t) => {
  const node = new Rounds()
  node.workers = movables(100, { cpu: 0.006, loop: 0.003 })
  const self = { cpu: 0.6, cpuCapacity: 4, loop: 0.3, workers: 100 }
  const other = { cpu: 0.3, cpuCapacity: 3, loop: 0.15, workers: 60 }
  t.strictSame(node.run({ self, other }, 20), [])
})

t.test('does not fill a node again while another program fills its machine', async (t) => {
  const node = new Rounds()
  const self = { cpu: 0.6, cpuCapacity: 8, loop: 0.6, workers: 100 }
  const other = { cpu: 10, cpuCapacity: 8, loop: 0.4, workers: 60 }
  t.strictSame(node.run({ self, other }, 20), [])
})

/** The capacity of four cores of that speed. */
const atSpeed = (speed: number) => ({ cpuCapacity: 4 * speed, requestsMax: 4 * REQUESTS_PER_CORE })

t.test('gives work to an equally busy node only if its cores are clearly faster', async (t) => {
  const work = (speed: number): number => {
    const self = { ...busy(0.6), ...atSpeed(2), cpu: 0 }
    const node = new Rounds()
    node.workers = movables(100, { loop: 0.006 })
    return workOf(node.run({ self, other: { ...self, ...atSpeed(speed) } }, 5))
  }
  t.ok(work(4) > 0.1)
  t.equal(work(2.4), 0)
})

t.test('a full node gives work to an idle one, however slow that is', async (t) => {
  const node = new Rounds()
  node.workers = movables(100, { loop: 0.009 })
  const self = { loop: 0.9, workers: 100, ...atSpeed(2) }
  t.ok(workOf(node.run({ self, other: { workers: 100, ...atSpeed(0.5) } }, 3)) > 0.03)
})

t.test('takes a node for equally fast until it can have measured its speed', async (t) => {
  const self = { ...busy(0.6), ...atSpeed(0.5), cpu: 0 }
  const loads = { self, other: { ...self, ...atSpeed(1) } }
  const node = new Rounds()
  node.workers = movables(100, { loop: 0.006 })
  t.strictSame(node.run(loads, 6), [])
  t.ok(node.run(loads, 20).length > 0)
})

t.test('a worker that waits for the CPU leaves a starved node', async (t) => {
  const node = new Rounds()
  node.workers = movables(1, { cpu: 1, loop: 1 })
  const self = { cpu: 2, cpuCapacity: 0.5, loop: 1, workers: 1 }
  const other = { cpu: 0.15, cpuCapacity: 0.5, loop: 0.15, workers: 4 }
  t.ok(node.run({ self, other }, 15).length > 0)
})

t.test('a starved node, whose figures gossip cuts now and then', async (t) => {
  const half = (cpu: number, loop: number, workers: number) => ({
    cpu,
    cpuCapacity: 0.5,
    loop,
    workers,
  })
  const nodes = (workers: readonly Movable[]): Rounds[] =>
    Array.from({ length: 50 }, (_, seed) =>
      Object.assign(new Rounds(), { workers, random: seededRandom(seed) }),
    )
  for (const cpu of [0.3, 0.8]) {
    const late = nodes(movables(1, { cpu: 1, loop: 0.15 })).filter((node) => {
      const other = half(cpu, 0.4, 4)
      node.run({ self: half(0.3, 0.25, 1), other }, 10)
      return node.run({ self: half(4, 1, 1), other }, 10).length === 0
    })
    t.equal(late.length, 0, `gives its only worker to a node with a load of ${cpu}`)
  }
  const returned = nodes(movables(5, { cpu: 0.2, loop: 0.1 })).flatMap((node) => {
    node.run({ self: half(0.3, 0.25, 4), other: half(4, 1, 4) }, 10)
    return Array.from({ length: 30 }, () => {
      const other = half(node.random.next() < 0.3 ? 1.275 / 2 : 4, 0, 0)
      return node.run({ self: half(1.4, 1, 5), other })
    }).flat()
  })
  t.equal(returned.length, 0, 'gets none from a node that works off the backlog')
})

t.test('takes no burst for a lasting load', async (t) => {
  for (const [loop, rounds] of [
    [0.9, 2],
    [0.8, 15],
  ] as const) {
    const node = new Rounds()
    node.run({ self: busy(0.3), other: busy(0.3) }, 10)
    t.strictSame(node.run({ self: busy(loop), other: busy(0.3) }, rounds), [])
    t.ok(node.run({ self: busy(loop), other: busy(0.3) }, 2).length > 0)
  }
})

t.test(
  'does not compare the CPU of saturated nodes, whose figures gossip may have cut',
  async (t) => {
    const self = { ...busy(0.6), cpu: 8 }
    t.strictSame(new Rounds().run({ self, other: { ...self, cpu: 5.1 } }, 10), [])
    const stuck = { self: { ...self, loop: 1 }, other: { ...self, loop: 0.1 } }
    t.equal(new Rounds().run(stuck).length, 3, 'a full event loop is relieved, a little at a time')
  },
)

t.test('a worker that has moved stays, unless a node is far ahead, new or was away', async (t) => {
  const received = (): Rounds => {
    const node = new Rounds()
    for (const { id } of node.workers) node.rebalancer.coming(id, 'other', 0)
    return node
  }
  const loads = { self: busy(0.6), other: busy(0.3) }
  const node = received()
  t.strictSame(node.run(loads, 50), [])
  t.ok(node.run(loads, 30).length > 0, 'after a minute')
  t.ok(received().run({ self: busy(0.9), other: busy(0) }).length > 0)
  t.strictSame(received().run({ ...loads, third: busy(0.3) }, 10), [], 'nor does it move on')
  const joined = received()
  joined.run(loads)
  t.ok(joined.run({ ...loads, fresh: { cpu: 0.3, loop: 0.3, workers: 10 } }).length > 0)
  const drained = received()
  drained.run({ self: loads.self })
  t.ok(drained.run(loads).length > 0)
})

t.test('an idle node that is avoided gets no workers, and sends none to a full node', async (t) => {
  const node = new Rounds()
  const loads = { self: { ...busy(0.6), cpu: 12 }, other: { ...busy(0.9), cpu: 4.2 } }
  t.strictSame(node.run({ ...loads, avoided: busy(0) }, 30), [])
})

t.test('a saturated node with a small quota gets work, but no more than it can do', async (t) => {
  const throttled = (cores: number, loop: number): Partial<LoadVector> => ({
    ...busy(loop),
    cpu: 2 * cores,
    cpuCapacity: cores,
    requestsMax: cores * REQUESTS_PER_CORE,
  })
  const given = (workers: number, rounds: number): number => {
    const node = new Rounds()
    node.workers = movables(workers, { cpu: 0.6 / workers, loop: 1 / workers })
    return workOf(node.run({ self: throttled(0.6, 1), other: throttled(0.15, 0.2) }, rounds))
  }
  t.equal(given(3, 20), 0, 'one of three workers would need more than its quota')
  const work = given(10, 1)
  t.ok(work > 0 && work < 0.21, `${work} of the work, where a fifth fills it`)
})

const EVEN = { self: busy(0.3), other: busy(0.3) }

/** A node that has been as busy as its peer for a while. */
function settled(loads: Loads = EVEN): Rounds {
  const node = new Rounds()
  node.run(loads, 20)
  return node
}

t.test('a difference that comes and goes never adds up', async (t) => {
  const node = settled()
  const moves = Array.from({ length: 10 }, () => [
    ...node.run({ ...EVEN, self: busy(0.7) }, 8),
    ...node.run(EVEN, 8),
  ])
  t.strictSame(moves.flat(), [])
})

t.test('a node that other programs fill waits for longer than a short job takes', async (t) => {
  const crowded = { ...EVEN, self: { ...busy(1), cpu: 8 } }
  const brief = settled()
  t.strictSame(brief.run(crowded, 6), [])
  t.strictSame(brief.run({ ...EVEN, self: busy(1) }, 5), [], 'and for the backlog of that job')
  t.ok(settled().run(crowded, 9).length > 0)
})

t.test('a node whose own workers fill its CPU does not wait', async (t) => {
  const using = (cpu: number) => [{ name: 'counter', workers: 100, cpu: cpu / 100, stateBytes: 0 }]
  const node = settled({ ...EVEN, self: { ...busy(0.3), classes: using(0.3) } })
  t.ok(node.run({ ...EVEN, self: { ...busy(1), cpu: 8, classes: using(0.9) } }, 4).length > 0)
})

t.test('a full event loop counts, however noisy its figure has been', async (t) => {
  const node = new Rounds()
  for (let i = 0; i < 60; i++) node.run({ self: busy(i % 2 ? 0.8 : 0.4), other: busy(0.6) })
  t.ok(node.run({ self: busy(1), other: busy(0.6) }, 4).length > 0)
})

t.test('work stays on a node where hardly a request waits', async (t) => {
  const node = new Rounds()
  node.workers = movables(100, { cpu: 0.002, loop: 0.002 })
  t.strictSame(node.run({ self: busy(0.2), other: busy(0.02) }, 30), [])
})

t.test('two nodes where hardly a request waits even out their numbers at once', async (t) => {
  /** The other node is as busy, but has 60 workers against 100. */
  const moves = (loop: number): number => {
    const node = new Rounds()
    node.workers = movables(100, { cpu: loop / 100, loop: loop / 100 })
    return node.run({ self: busy(loop), other: { ...busy(loop), workers: 60 } }).length
  }
  t.ok(moves(0.15) >= 10, `${moves(0.15)} moves in the first round`)
  t.equal(moves(0.5), 0, 'where requests wait, a number sends no work to a node that is as busy')
})

t.test('a large machine gets no work while its event loop is the busier one', async (t) => {
  const self = { ...busy(0.5), cpuCapacity: 1, requestsMax: REQUESTS_PER_CORE }
  const other = { ...busy(0.6), cpuCapacity: 8, requestsMax: 8 * REQUESTS_PER_CORE }
  t.strictSame(new Rounds().run({ self, other }, 30), [])
})

t.test('idle workers do not go to a node whose event loop one worker blocks', async (t) => {
  const moves = (loop: number): number => {
    const node = new Rounds()
    node.workers = movables(100)
    return node.run({ self: { workers: 100 }, other: { workers: 60, loop } }, 30).length
  }
  t.equal(moves(0.6), 0)
  t.ok(moves(0) > 0)
})

t.test('workers that live for seconds go only to a node that has joined', async (t) => {
  const withYoung = (count: number): Rounds => {
    const node = new Rounds()
    node.workers = node.workers.map((one, i) => (i < count ? { ...one, ageMs: 5_000 } : one))
    return node
  }
  const loads = { self: busy(0.9), other: busy(0.2) }
  const moved = withYoung(40).run(loads)
  t.ok(moved.length > 0 && moved.every(({ worker }) => Number(worker.split('/')[1]) >= 40))
  t.strictSame(withYoung(60).run(loads, 30), [], 'where they do most of the work, all stay')
  t.ok(withYoung(100).run({ self: loads.self, fresh: {} }).length > 0)
})

t.test('a worker that has moved follows a rule at once, and its traffic later', async (t) => {
  const received = (affinity: Affinity): Rounds => {
    const node = new Rounds()
    node.workers = [{ ...node.workers[0]!, affinity, ageMs: 10_000 }]
    node.rebalancer.coming('counter/0', 'other', 0)
    return node
  }
  const node = received({
    traffic: [{ nodes: ['other'], messagesPerSecond: 99, bytesPerSecond: 0 }],
  })
  t.strictSame(node.run(EVEN, 10), [])
  node.workers = node.workers.map((worker) => ({ ...worker, ageMs: 20_000 }))
  t.ok(node.run(EVEN, 15).length > 0)
  t.ok(received({ near: ['other'] }).run(EVEN, 10).length > 0)
})

t.test('a short job does not tip a slight preference', async (t) => {
  const node = settled()
  const traffic = [{ nodes: ['other'], messagesPerSecond: 1, bytesPerSecond: 0 }]
  node.workers = node.workers.map((worker) => ({ ...worker, affinity: { traffic } }))
  t.strictSame(node.run({ ...EVEN, self: { ...busy(0.3), cpu: 8 } }, 5), [])
})

t.test('a batch goes on when one of its moves gives way', async (t) => {
  const loads = { self: busy(0.9), other: busy(0.2) }
  const node = new Rounds()
  const [first, ...rest] = node.begin(loads)[0]!.moves
  node.rebalancer.skipped(first!)
  t.equal(node.rebalancer.leaving.size, rest.length)
  t.strictSame(node.begin(loads), [])
  for (const move of rest) node.rebalancer.skipped(move)
  t.ok(node.run(loads, 5).length > 0, 'and ends with its last')
})
