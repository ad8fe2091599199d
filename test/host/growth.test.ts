import t from 'tap'
import { Growth } from '../../src/host/control/growth.ts'

interface Heap {
  readonly live: (second: number) => number
  /** Garbage per second that only a full collection frees. */
  readonly garbage?: number
  /** The seconds of the full collections. */
  readonly collections: readonly number[]
}

/** The growth that a host reports in this second. It samples twice a second. */
function growthAt(untilSecond: number, { live, garbage = 0, collections }: Heap): number {
  const growth = new Growth(live(0), 0)
  let collectedSecond = 0
  let bytesPerSecond = 0
  for (let second = 0.5; second <= untilSecond; second += 0.5) {
    if (collections.includes(second)) {
      collectedSecond = second
      growth.onCollected(live(second), 1_000 * second)
    }
    const usedBytes = live(second) + garbage * (second - collectedSecond)
    bytesPerSecond = growth.sample(usedBytes, 1_000 * second)
  }
  return bytesPerSecond
}

t.test('growth counts from the first collection that confirms it', async (t) => {
  const heap = {
    live: (second: number) => 100 + 30 * Math.max(0, second - 600),
    collections: [603],
  }
  t.equal(growthAt(602.5, heap), 0)
  t.equal(growthAt(603, heap), 30, 'however long the heap was calm before')
  t.equal(growthAt(605, heap), 30)
})

t.test('garbage is no growth', async (t) => {
  t.equal(growthAt(9, { live: () => 100, garbage: 30, collections: [3, 6] }), 0)
})

t.test('growth that has ended does not count', async (t) => {
  const burst = { live: (second: number) => 30 * Math.min(second, 4), collections: [2, 4] }
  t.same([growthAt(4, burst), growthAt(5, burst)], [30, 0])
  const load = { live: (second: number) => (second < 5 ? 20 : 150), collections: [5] }
  for (const second of [5, 5.5, 6, 6.5, 7]) t.equal(growthAt(second, load), 0)
})
