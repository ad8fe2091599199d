import t from 'tap'
import { median } from '../../src/sickness/figures.ts'
import {
  healthyArea,
  hoursArea,
  runBadPath,
  runLastingFault,
  runLossyOrders,
  runQuietSite,
  runRepair,
  runSecondFault,
  runSmallSite,
  runStoreFailover,
  runStoreFault,
  sicknessArea,
} from '../simulator/sickness-area.ts'

t.test('no member of a healthy cluster leaves', async (t) => {
  for (let seed = 1; seed <= 8; seed++) {
    const { violations } = healthyArea.runSeed(seed)
    t.same(violations, [], `npm run sim -- --area healthy --seeds 1 --from ${seed}`)
  }
})

t.test('no member of a quiet cluster leaves in an hour', async (t) => {
  t.same(hoursArea.runSeed(1).violations, [], 'npm run sim -- --area hours --seeds 1 --from 1')
})

t.test('a quiet node that fails everything leaves within two minutes', async (t) => {
  for (let seed = 1; seed <= 5; seed++) {
    const seconds = runQuietSite(seed, 1.5)
    t.ok(seconds <= 120, `after ${seconds.toFixed(0)} s`)
  }
})

t.test('sick members leave, never more than half, and return after the repair', async (t) => {
  let left = 0
  for (let seed = 1; seed <= 6; seed++) {
    const { violations, stats } = sicknessArea.runSeed(seed)
    t.same(violations, [], `npm run sim -- --area sickness --seeds 1 --from ${seed}`)
    left += stats['left']!
  }
  t.ok(left > 0, `members left ${left} times`)
})

t.test('one sick machine of three is soon named', async (t) => {
  const sizes = { disk: 1, delay: 200, flap: 2_000, loss: 20, 'store-delay': 500 }
  for (const [kind, size] of Object.entries(sizes)) {
    const { named } = runSmallSite(1, kind as keyof typeof sizes, size)
    t.ok(named! <= 10, `${kind}: after ${named!.toFixed(1)} s`)
  }
  // Only every tenth request is large, so the evidence takes longer.
  t.ok(runSmallSite(1, 'mtu', 1)['named']! <= 20, 'mtu')
})

t.test('a bad path between two nodes is named, but no path of a sick node', async (t) => {
  for (const link of [{ dropsLarge: true }, { delayMs: 200 }, { loss: 0.3 }]) {
    t.same([...runBadPath(1, link, 1).keys()], ['n1 n2'], JSON.stringify(link))
  }
  t.same([...runBadPath(1, { delayMs: 400 }).keys()], [])
})

t.test('no other node is blamed for the bad link of the machine of the store', async (t) => {
  for (const kind of ['loss', 'mtu'] as const) {
    for (let seed = 1; seed <= 5; seed++)
      t.notOk(runStoreFault(seed, kind).isNamed, `${kind} ${seed}`)
  }
})

t.test('the node of that machine leaves soon after the store has failed over', async (t) => {
  for (const kind of ['loss', 'delay', 'mtu', 'flap'] as const) {
    const seconds = [1, 2, 3, 4, 5].map((seed) => runStoreFailover(seed, kind))
    t.ok(median(seconds) <= 25, `${kind}: after ${seconds.join(', ')} s`)
  }
})

t.test('a node that is out does not excuse the late commits of another node', async (t) => {
  const seconds = runSecondFault(1)
  t.ok(seconds <= 15, `after ${seconds} s`)
})

t.test('a node that is repaired and undrained does not get sick from its old probes', async (t) => {
  t.same([1, 2, 3, 4, 5].filter(runRepair), [])
})

t.test('members whose link loses packets stay out until its repair', async (t) => {
  for (const [kind, size] of [
    ['mtu', 1],
    ['flap', 2_000],
  ] as const) {
    const { probations, reason, returnSeconds } = runLastingFault(1, kind, size)
    t.equal(probations, 0, kind)
    t.match(reason, /; it stays out, because its probes to other machines are lost/, kind)
    t.ok(returnSeconds <= 60, `${kind}: back after ${returnSeconds} s`)
  }
})

t.test('members whose probes are equally slow may be far away, and get their tries', async (t) => {
  t.equal(runLastingFault(1, 'delay', 200).probations, 6, 'three for the node and for the front')
})

t.test('a quiet node leaves at the second flap of its link, or soon after', async (t) => {
  const seconds = [1, 2, 3, 4, 5].map((seed) => runStoreFailover(seed, 'flap', 6))
  t.ok(median(seconds) <= 15, `after ${seconds.join(', ')} s`)
})

t.test('a node that loses a fifth of its packets leaves, if each order has a worker', async (t) => {
  for (let seed = 1; seed <= 5; seed++) {
    const seconds = runLossyOrders(seed, 3)
    t.ok(seconds <= 40, `after ${seconds.toFixed(0)} s`)
  }
  // Real TCP repairs many losses sooner than the model does, so that most probes are quick.
  const seconds = [1, 2, 3, 4, 5].map((seed) => runLossyOrders(seed, 3, 12))
  t.ok(median(seconds) <= 30, `with fewer losses, after ${seconds.map(Math.round).join(', ')} s`)
})
