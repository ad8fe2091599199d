import t from 'tap'
import { GossipBench } from '../simulator/gossip-bench.ts'
import type { SimMember } from '../simulator/gossip-cluster.ts'

type Fault = (bench: GossipBench, member: SimMember) => void

/** For ten seeds, the time until n1 finds the last member unreachable. The fault hits the last two, as on one machine. */
function verdictsMs(
  members: number,
  fault: Fault,
  prepare?: (bench: GossipBench) => void,
): number[] {
  return Array.from({ length: 10 }, (_, seed) => {
    const bench = new GossipBench({ members, preset: 'lan', seed })
    prepare?.(bench)
    bench.startWarm()
    bench.wait(6_000)
    const startMs = bench.clock.nowMs()
    for (const i of [members - 1, members]) fault(bench, bench.member(i))
    bench.waitUntil(() => bench.sees(bench.member(1), `n${members}`) === 'unreachable', 50)
    return bench.clock.nowMs() - startMs
  })
}

const cutPower: Fault = ({ cluster }, member) => cluster.crash(member)

t.test('the members of a dead machine get a short suspicion', async (t) => {
  for (const members of [4, 6]) {
    const longestMs = Math.max(...verdictsMs(members, cutPower))
    t.ok(longestMs < 5_000, `${longestMs} ms with ${members} members`)
  }
})

t.test(
  'paused processes get the whole suspicion, because their kernel accepts connections',
  async (t) => {
    const shortestMs = Math.min(...verdictsMs(6, ({ cluster }, member) => cluster.pause(member)))
    t.ok(shortestMs > 5_000, `${shortestMs} ms`)
  },
)

t.test('so do members behind a firewall that drops TCP', async (t) => {
  const dropTcp = ({ cluster }: GossipBench): void => {
    cluster.network.exchange = () => 'lost'
  }
  const shortestMs = Math.min(...verdictsMs(6, cutPower, dropTcp))
  t.ok(shortestMs > 5_000, `${shortestMs} ms`)
})
