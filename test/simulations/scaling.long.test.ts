import t from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { seededRandom } from '../../src/base/world.ts'
import { PRESETS } from '../../src/gossip/presets.ts'
import { LoadBoards, PUBLISH_MS } from '../../src/simulations/scaling/load-boards.ts'
import { runRequests } from '../../src/simulations/scaling/requests.ts'
import { Server } from '../../src/simulations/scaling/server.ts'
import { runWorkers } from '../../src/simulations/scaling/workers.ts'

const init = { seed: 1, requests: 40_000 }

t.test('one node behaves like an M/M/4 queue', async (t) => {
  // Erlang C at 80 %: 0.596 wait. P(T > t) = 2.98 exp(-40 t) - 1.98 exp(-50 t), 1 % at 137.9 ms.
  const { p99Ms, perNode, refused } = runRequests({
    ...init,
    nodes: 1,
    load: 0.8,
    requests: 400_000,
  })
  t.ok(Math.abs(perNode / 160 - 1) < 0.01, `${perNode} a second`)
  t.ok(Math.abs(p99Ms / 137.9 - 1) < 0.05, `p99 ${p99Ms}`)
  t.equal(refused, 0)
})

t.test('sixteen nodes do sixteen times the work of one, requests and workers', async (t) => {
  for (const [run, load] of [
    [runRequests, 0.9],
    [runWorkers, 0.5],
  ] as const) {
    const one = run({ ...init, nodes: 1, load })
    const many = run({ ...init, nodes: 16, load })
    t.ok(many.perNode / one.perNode > 0.97, `${many.perNode / one.perNode}`)
    t.ok(many.p99Ms < one.p99Ms * 1.2, `p99 ${many.p99Ms} to ${one.p99Ms}`)
    t.strictSame(run({ ...init, nodes: 16, load }), many, 'a run is a function of its seed')
  }
})

t.test('workers thrown anywhere find their places', async (t) => {
  const { moves, refused } = runWorkers({ ...init, nodes: 32, load: 0.5 })
  t.ok(moves > 32 && moves < 32 * 50, `${moves} moves`)
  t.equal(refused, 0)
})

/**
 * Mean age in steps of entries heard of, `n` members, windows of `w` rows: Amar, Barak, Drezner, Okun,
 * CCPE 21, 2009, as coded in their gossip library.
 */
function closedForm(n: number, w: number): number {
  const horizon = ((n - 1) / n) * Math.log((w * (n - 1)) / (n - w))
  const grown = Math.exp((n * horizon) / (n - 1))
  const entries = (n * grown) / (n - 1 + grown)
  const inWindow = horizon - ((n - 1) / entries) * (Math.log(n - 1 + grown) - Math.log(n))
  return 1 / (1 - (1 - 1 / (n - 1)) ** entries) + inWindow
}

function meanAge(nodes: number): { ageMs: number; rows: number } {
  const clock = new VirtualClock()
  const server = new Server({ cores: 4, loop: false })
  const boards = new LoadBoards(
    { clock, random: seededRandom(1) },
    { nodes, fronts: 0, loadOf: () => server.measure(clock.nowMs()) },
  )
  let sum = 0
  let count = 0
  for (let atMs = 20_000; atMs <= 30_000; atMs += 1_000) {
    clock.runUntil(atMs)
    for (let member = 0; member < nodes; member++) {
      for (let node = 0; node < nodes; node++) {
        if (node === member) continue
        sum += boards.ageMs(member, node)
        count++
      }
    }
  }
  return { ageMs: sum / count, rows: boards.rowsPerPacket }
}

t.test('the age of load boards matches the closed form', async (t) => {
  const { gossipIntervalMs, gossipFanout } = PRESETS.lan
  for (const nodes of [64, 128, 256]) {
    const { ageMs, rows } = meanAge(nodes)
    t.ok(rows > 10 && rows < 64, `${rows} rows in a datagram`)
    // A load is half of the time between two old when it leaves its own node.
    const stepMs = gossipIntervalMs / gossipFanout
    const expectedMs = closedForm(nodes, rows) * stepMs + PUBLISH_MS / 2
    const off = ageMs / expectedMs - 1
    t.ok(Math.abs(off) < 0.2, `${nodes}: ${ageMs.toFixed(0)} ms, off by ${off.toFixed(3)}`)
  }
})
