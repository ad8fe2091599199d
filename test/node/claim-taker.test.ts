/** Nodes that read the claims in turns, each twice a second. */
import t from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { seededRandom } from '../../src/base/world.ts'
import { Taker } from '../../src/node/commands/claim-taker.ts'
import type { Claim } from '../../src/node/commands/claims.ts'
import { candidate } from '../placement/loads.ts'

const NODES = ['n1', 'n2', 'n3']
const TURN_MS = 500

/** Returns how many copies of 24 commands each node gets. Only `readers` take any. They are new, or leave `drained`. */
function shares(readers: readonly string[], drained?: string): number[] {
  const clock = new VirtualClock()
  const deps = {
    candidates: () => NODES.map((id) => candidate(id, { cpuCapacity: 4, memoryBytesMax: 2 ** 36 })),
    machineOf: String,
    world: { clock, random: seededRandom(1) },
  }
  const takers = readers.map((node) => ({ node, taker: new Taker(deps) }))
  const wishes = Array.from({ length: 24 }, (_, i) => {
    return { command: `p${i}`, count: 1, pin: undefined, isSingle: false, busy: [], ready: [] }
  })
  let claims: readonly Claim[] = wishes.flatMap(({ command }) =>
    drained ? { command, index: 0, node: drained, sinceMs: 0, isLeaving: true as const } : [],
  )
  for (let wallMs = 0; wallMs < 5_000; wallMs += TURN_MS) {
    clock.runUntil(wallMs)
    for (const { node, taker } of takers) {
      const self = {
        node,
        life: node,
        wallMs,
        isLeaving: false,
        isYoung: false,
        isGone: () => false,
      }
      claims = taker.take({ token: 0, claims }, wishes, self, false)
    }
  }
  return NODES.map((id) => claims.filter(({ node, next }) => (next ?? node) === id).length)
}

await t.test('equal nodes share the copies of many new commands', async (t) => {
  t.same(shares(NODES), [8, 8, 8])
})

await t.test('the others share the part of a node that takes nothing', async (t) => {
  t.same(shares(['n1', 'n2']), [12, 12, 0])
})

await t.test('equal nodes share the copies of a drained node', async (t) => {
  t.same(shares(NODES, 'n4'), [8, 8, 8])
})
