import t from 'tap'
import { seededRandom } from '../../src/base/world.ts'
import { proposeMoves } from '../../src/placement/rebalance.ts'
import type { Candidate, Movable, MoveProposal } from '../../src/placement/types.ts'
import { placementArea } from '../simulator/placement-area.ts'
import { candidate, movable, movables } from './loads.ts'

const options = {
  random: seededRandom(1),
  nMachines: 4,
  hysteresis: 0.1,
  movesMax: 64,
  residencyMsMin: 1_000,
}

function propose(
  workers: readonly Movable[],
  peers: readonly Candidate[],
  given: Partial<typeof options> = {},
): MoveProposal[] {
  const self = candidate('self', { workers: workers.length, cpu: 1 })
  return proposeMoves(self, peers, workers, { ...options, ...given })
}

t.test(
  'loads are evened out in clusters of every size, also where the counts are equal',
  async (t) => {
    const workers = movables(100, { cpu: 0.02, loop: 0.01 })
    const self = candidate('self', { workers: 100, cpu: 2, loop: 0.7 })
    const to = (loop: number, nMachines: number): MoveProposal[] =>
      Array.from({ length: 40 }, () => {
        const peer = candidate('b', { workers: 100, cpu: 2 * (loop / 0.7), loop })
        return proposeMoves(self, [peer], workers, { ...options, hysteresis: 0.05, nMachines })
      }).flat()
    for (const nMachines of [4, 32, 256, 1_024]) {
      t.ok(to(0.4, nMachines).length > 0, `${nMachines} machines`)
      t.same(to(0.66, nMachines), [], `a difference of little, ${nMachines} machines`)
    }
  },
)

t.test('leaves workers that are new, fixed or large', async (t) => {
  const young = movables(100).map((worker) => ({ ...worker, ageMs: 900 }))
  t.same(propose(young, [candidate('b')]), [])
  const held = movables(100).map((worker) => ({ ...worker, cannotMove: 'pinned' }))
  t.same(propose(held, [candidate('b')]), [])
  const large = Array.from({ length: 100 }, (_, i) => ({
    ...movable(`room/${i}`),
    stateBytes: 500_000_000,
    ageMs: 4_000,
  }))
  t.same(propose(large, [candidate('b')]), [], 'a move of five seconds after four')
})

/** What is proposed in forty rounds, each as if nothing had moved yet. */
function rounds(workers: readonly Movable[], peers: readonly Candidate[]): MoveProposal[] {
  return Array.from({ length: 40 }, () => propose(workers, peers)).flat()
}

t.test('moves a worker that stays only as the operator has said', async (t) => {
  const stays = movables(100).map((worker) => ({ ...worker, stays: true }))
  t.same(rounds(stays, [candidate('b')]), [])
  const whyNot = (node: string): string | undefined => (node === 'b' ? undefined : 'pinned to b')
  const pinned = stays.slice(0, 1).map((worker) => ({ ...worker, affinity: { whyNot } }))
  const peers = [candidate('b', { workers: 50, cpu: 3 }), candidate('c')]
  const moves = rounds(pinned, peers)
  t.ok(moves.length > 0 && moves.every(({ to }) => to === 'b'))
  const { costs } = moves[0]!
  t.strictSame(costs[0]!.id, 'self')
  t.match(costs.find(({ id }) => id === 'c')!, { excluded: 'pinned to b' })
})

t.test('moves a worker to its traffic, if there is enough', async (t) => {
  const peers = Array.from({ length: 30 }, (_, i) => candidate(`p${i}`, { workers: 1, cpu: 1 }))
  const talk = (messagesPerSecond: number): Movable => ({
    ...movable('room/a'),
    affinity: { traffic: [{ nodes: ['p17'], messagesPerSecond, bytesPerSecond: 1_000 }] },
  })
  const moves = rounds([talk(500)], peers)
  t.ok(moves.length > 0, 'though chance looks at few of them')
  t.ok(moves.every(({ to }) => to === 'p17'))
  t.same(rounds([talk(0.5)], peers), [])
  const here = { nodes: ['self'], messagesPerSecond: 800, bytesPerSecond: 0 }
  const torn = talk(500)
  const both = { ...torn, affinity: { traffic: [...torn.affinity!.traffic!, here] } }
  t.same(rounds([both], peers), [], 'more of it is here')
})

t.test('spreads workers of a class one by one', async (t) => {
  const counts = new Map([['self', 4]])
  const workers = movables(5).map((worker) => ({
    ...worker,
    affinity: { others: (node: string) => counts.get(node) ?? 0 },
  }))
  for (let round = 0; round < 20; round++) {
    const moves = propose(workers, [candidate('b', { workers: 5, cpu: 1 })])
    t.ok(moves.length <= 1)
  }
  t.ok(rounds(workers, [candidate('b', { workers: 5, cpu: 1 })]).length > 0)
  counts.set('b', 4)
  t.same(rounds(workers, [candidate('b', { workers: 5, cpu: 1 })]), [], 'even')
})

t.test('a node that owes a part of a worker sends one only now and then', async (t) => {
  const full = { workers: 3, cpu: 0.6, loop: 0.6 }
  const peers = Array.from('abcdefgh', (id) => candidate(id, full))
  const workers = movables(3, { cpu: 0.2, loop: 0.2 })
  const sent = Array.from({ length: 200 }, () =>
    proposeMoves(candidate('self', full), [...peers, candidate('new')], workers, options),
  ).flat()
  t.ok(sent.length > 15 && sent.length < 90, `${sent.length} in 200 rounds, for 0.3 of a worker`)
})

t.test('a new node is not flooded with workers that hardly work', async (t) => {
  t.same(placementArea.runSeed(270, { quick: false }).violations, [])
})

t.test('the simulated cluster meets its goals in every scene', async (t) => {
  // Many more by `npm run sim -- --area placement`.
  for (let seed = 1; seed <= 20; seed++) {
    const { violations } = placementArea.runSeed(seed, { quick: true })
    t.same(violations, [], `seed ${seed}`)
  }
  const run = (): string => placementArea.runSeed(7, { quick: true }).traceHash
  t.equal(run(), run(), 'a run is a function of its seed')
  t.not(run(), placementArea.runSeed(8, { quick: true }).traceHash)
})
