import t from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import type { KnownMember, Release } from '../../src/gossip/types.ts'
import { ReleaseDifferences } from '../../src/member/release-differences.ts'

/** Whether the nodes are said to run different code at once, and after three seconds. */
function verdictsOf(...releases: Omit<Release, 'config'>[]): boolean[] {
  const members = releases.map((release, i) => {
    return { id: `n${i}`, role: 'node', state: 'alive', meta: { release } } as KnownMember
  })
  const clock = new VirtualClock()
  const differences = new ReleaseDifferences({ membership: { members: () => members }, clock })
  const atOnce = differences.lasting.code
  clock.runUntil(3_000)
  return [atOnce, differences.lasting.code]
}

t.test('different code is named at once only if one deploy has ended on all nodes', async (t) => {
  t.same(verdictsOf({ code: 1, deployed: 3 }, { code: 2, deployed: 3 }), [true, true])
  t.same(verdictsOf({ code: 1, deployed: 2 }, { code: 2, deployed: 3 }), [false, true])
  t.same(verdictsOf({ code: 1 }, { code: 2 }), [false, true])
  t.same(verdictsOf({ code: 2, deployed: 3 }, { code: 2, deployed: 3 }), [false, false])
  t.same(verdictsOf({ code: 1, deploying: 'tasks' }, { code: 2, deployed: 3 }), [false, false])
})
