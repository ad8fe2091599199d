/** Where a worker goes when it is new, and when memory runs out. */
import t from 'tap'
import { rendezvous } from '../../src/base/rendezvous.ts'
import { seededRandom } from '../../src/base/world.ts'
import { Decisions } from '../../src/node/placement/placer.ts'
import { choose } from '../../src/placement/choose.ts'
import { price, WORKER_DEMAND } from '../../src/placement/cost.ts'
import { proposeRound } from '../../src/placement/round.ts'
import type { Decision } from '../../src/placement/types.ts'
import { proposeUsher } from '../../src/placement/usher.ts'
import { candidate, movable } from './loads.ts'

const options = { random: seededRandom(1), sample: 3, nMachines: 3 }
const three = [candidate('a', { cpu: 3 }), candidate('b', { cpu: 1 }), candidate('c', { cpu: 2 })]

t.test('chooses none if there is no candidate, or all are excluded', async (t) => {
  t.same(choose([], WORKER_DEMAND, options), { chosen: undefined, costs: [] })
  const { chosen, costs } = choose(three, WORKER_DEMAND, {
    ...options,
    refused: new Map([['b', 'it drains']]),
    excluded: (id) => (id === 'b' ? 'cordoned' : 'draining'),
  })
  t.equal(chosen, undefined)
  t.same(
    costs.map(({ id, excluded }) => [id, excluded]),
    [
      ['a', 'draining'],
      ['b', 'refused: it drains'],
      ['c', 'draining'],
    ],
  )
})

t.test('prefers the local node if none is cheaper', async (t) => {
  const many = Array.from({ length: 50 }, (_, i) => candidate(`n${i}`))
  for (let i = 0; i < 20; i++) {
    t.equal(choose(many, WORKER_DEMAND, { ...options, local: 'n7' }).chosen, 'n7')
  }
  const busy = many.map((other) => (other.id === 'n7' ? candidate('n7', { cpu: 1 }) : other))
  t.not(choose(busy, WORKER_DEMAND, { ...options, local: 'n7' }).chosen, 'n7')
})

t.test('prefers a near node, up to the cost of half a machine', async (t) => {
  const many = Array.from({ length: 40 }, (_, i) => candidate(`m${i}`, { cpu: 1 }))
  const near = (cpu: number) =>
    choose([...many, candidate('near', { cpu })], WORKER_DEMAND, {
      ...options,
      nMachines: 41,
      affinity: { near: ['near'] },
    })
  const { chosen, costs } = near(3)
  t.equal(chosen, 'near', 'chance alone would seldom have looked at it')
  t.ok(costs.find(({ id }) => id !== 'near')!.place! > 5, 'what it costs to be far is told')
  const dear = { ...WORKER_DEMAND, cpu: 1 }
  const full = [...many, candidate('near', { cpu: 4, memoryBytes: 9e8 })]
  const affinity = { near: ['near'] }
  t.not(choose(full, dear, { ...options, nMachines: 41, affinity }).chosen, 'near')
})

t.test('spreads workers of a class, and obeys placement rules', async (t) => {
  const others = (id: string): number => (id === 'b' ? 2 : id === 'c' ? 1 : 3)
  t.equal(choose(three, WORKER_DEMAND, { ...options, affinity: { others } }).chosen, 'c')
  const whyNot = (id: string): string | undefined => (id === 'a' ? undefined : 'pinned to a')
  const { chosen, costs } = choose(three, WORKER_DEMAND, { ...options, affinity: { whyNot } })
  t.equal(chosen, 'a')
  t.equal(costs.find(({ id }) => id === 'b')!.excluded, 'pinned to a')
})

t.test('avoids nodes that are short of memory, unless all are', async (t) => {
  const memory = (a: number, b: number, c: number) =>
    choose(
      [
        candidate('a', { memoryBytes: a * 1e9 }),
        candidate('b', { memoryBytes: b * 1e9, cpu: 3.9 }),
        candidate('c', { memoryBytes: c * 1e9 }),
      ],
      { ...WORKER_DEMAND, memoryBytes: 1e7 },
      options,
    )
  const { chosen, costs } = memory(0.85, 0.5, 0.94)
  t.equal(chosen, 'b', 'however busy it is')
  t.match(costs.slice(1), [{ excluded: 'no memory' }, { excluded: 'no memory' }])
  t.equal(memory(0.85, 0.95, 0.94).chosen, 'a', 'the one that it leaves most')
  t.equal(memory(0.95, 0.97, 0.96).chosen, undefined)
  const sent = { ...candidate('a', { memoryBytes: 7e8 }), sentSince: 10 }
  const demand = { ...WORKER_DEMAND, memoryBytes: 1e7 }
  const both = [sent, candidate('b', { memoryBytes: 7e8, cpu: 3 })]
  t.equal(choose(both, demand, options).chosen, 'b', 'what was sent there takes room')
})

t.test('the price is finite and never falls', async (t) => {
  let before = 0
  for (const used of [-5, 0, 1, 4, 31, 32, 33, 100, 1e6, 1e12, 1e300, Number.POSITIVE_INFINITY]) {
    const cost = price(1_000, used, 4)
    t.ok(Number.isFinite(cost) && cost >= before, `${used} costs ${cost}`)
    before = cost
  }
  t.ok(Number.isFinite(price(3, 1, 0)), 'no capacity')
  t.ok(price(3, 1, 0) > 1e6, 'no capacity costs as overload')
  t.ok(Number.isFinite(price(3, Number.NaN, 4)))
})

const NODES = ['n1', 'n2', 'n3', 'n4', 'n5']
const names = Array.from({ length: 5_000 }, (_, i) => `counter/${i}`)
const pick = (name: string, nodes: readonly string[]) => rendezvous(name, nodes, (node) => node)

t.test('the choice does not depend on the order of candidates', async (t) => {
  const reversed = NODES.toReversed()
  t.same(
    names.filter((name) => pick(name, NODES) !== pick(name, reversed)),
    [],
  )
  t.equal(pick('counter/1', []), undefined)
})

t.test('distributes names evenly', async (t) => {
  const counts = new Map<string, number>()
  for (const name of names) {
    const node = pick(name, NODES)!
    counts.set(node, (counts.get(node) ?? 0) + 1)
  }
  const share = names.length / NODES.length
  for (const node of NODES) {
    // Five standard deviations of a binomial distribution.
    const spread = 5 * Math.sqrt(share * (1 - 1 / NODES.length))
    t.ok(Math.abs(counts.get(node)! - share) < spread, `${node} has ${counts.get(node)}`)
  }
})

t.test('a lost candidate moves only its own names', async (t) => {
  const rest = NODES.filter((node) => node !== 'n3')
  const moved = names.filter(
    (name) => pick(name, NODES) !== 'n3' && pick(name, NODES) !== pick(name, rest),
  )
  t.same(moved, [])
})

const usherOptions = { above: 0.9, below: 0.8, movesMax: 10 }
const MB = 1e6

t.test('usher: moves several workers if one is not enough, and fills no target', async (t) => {
  const workers = [100, 90, 80].map((mb) => movable(`room/${mb}`, { memoryBytes: mb * MB }))
  const peers = [
    candidate('b', { memoryBytes: 650 * MB }),
    candidate('c', { memoryBytes: 700 * MB }),
  ]
  const moves = proposeUsher(
    candidate('self', { memoryBytes: 1_000 * MB }),
    peers,
    workers,
    usherOptions,
  )
  t.same(
    moves.map(({ worker, to }) => [worker, to]),
    [
      ['room/100', 'c'],
      ['room/90', 'b'],
    ],
  )
  const held = workers.map((worker) => ({ ...worker, cannotMove: 'pinned' }))
  t.same(
    proposeUsher(candidate('self', { memoryBytes: 1_000 * MB }), peers, held, usherOptions),
    [],
  )
  const one = { ...usherOptions, movesMax: 1 }
  t.equal(
    proposeUsher(candidate('self', { memoryBytes: 1_000 * MB }), peers, workers, one).length,
    1,
  )
})

t.test('usher: a node that fills fast sends large workers to nodes with ample room', async (t) => {
  const workers = [60, 50, 40, 1].map((mb) => movable(`room/${mb}`, { memoryBytes: mb * MB }))
  const moved = (memoryBytesAim: number | undefined, peerMb: number): string[] => {
    const self = { ...candidate('self', { memoryBytes: 750 * MB }), memoryBytesAim }
    const peers = [candidate('b', { memoryBytes: peerMb * MB })]
    const own = { all: () => workers, some: () => [] }
    const options = { random: seededRandom(1), nMachines: 2, hysteresis: 0.1 }
    return proposeRound(self, peers, own, options).proposals.map(({ worker }) => worker)
  }
  t.same(moved(undefined, 100), [])
  t.same(moved(660 * MB, 100), ['room/60', 'room/40'])
  t.same(moved(660 * MB, 680), [], 'the peer would be short of memory, and send them back')
})

t.test('usher: moves pinned workers only where they may go', async (t) => {
  const whyNot = (node: string): string | undefined => (node === 'c' ? undefined : 'pinned to c')
  const worker = { ...movable('room/a', { memoryBytes: 200 * MB }), stays: true }
  const pinned = { ...worker, affinity: { whyNot } }
  const self = candidate('self', { memoryBytes: 950 * MB })
  const peers = [candidate('b', { memoryBytes: 500 * MB }), candidate('c')]
  t.match(proposeUsher(self, peers, [worker], usherOptions), [{ to: 'b' }])
  const [move] = proposeUsher(self, peers, [pinned], usherOptions)
  t.match(move, {
    to: 'c',
    costs: [{ id: 'self' }, { id: 'c' }, { id: 'b', excluded: 'pinned to c' }],
  })
  t.same(proposeUsher(self, [peers[0]!], [pinned], usherOptions), [])
})

function decision(subject: string, atMs: number, why: Decision['why'] = 'create'): Decision {
  return { atMs, subject, why, by: 'n1', candidates: [], chosen: 'n1' }
}

t.test('decisions: the last of each worker, the oldest forgotten beyond the bound', async (t) => {
  const decisions = new Decisions({ workersMax: 2, perWorkerMax: 2 })
  decisions.record(decision('counter/a', 1))
  decisions.record(decision('counter/b', 2))
  decisions.record(decision('counter/a', 3, 'rebalance'))
  decisions.record(decision('counter/c', 4))
  t.equal(decisions.last('counter/a')[0]?.atMs, 3)
  t.strictSame(decisions.last('counter/b'), [])
  t.equal(decisions.last('counter/c')[0]?.atMs, 4)
})
