import t from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { MemoryReclaimer } from '../../src/host/control/memory.ts'

t.test('collects once, when many have fallen asleep and nothing happens any more', async (t) => {
  let collected = 0
  let heapBytes = 1
  let allBytes = 1
  const tidy = new MemoryReclaimer({
    collect: () => {
      collected += 1
      allBytes = Math.min(allBytes, 50_000_000)
    },
    heapBytes: () => heapBytes,
    allBytes: () => allBytes,
  })
  const look = (asleep: number, more: { requests?: number; cpu?: number } = {}, times = 1) => {
    for (let i = 0; i < times; i++) tidy.onReport({ asleep, requests: 0, cpu: 0, ...more })
  }
  look(900, {}, 20)
  t.equal(collected, 0, 'not for a few')
  look(1_000, { cpu: 0.5 }, 20)
  look(1_000, { requests: 1 }, 20)
  t.equal(collected, 0, 'not while it works')
  look(1_000, {}, 3)
  look(999)
  look(999, {}, 3)
  t.equal(collected, 0, 'not before it has been at rest for a while')
  look(999)
  t.equal(collected, 1)
  look(999, {}, 20)
  t.equal(collected, 1, 'once')
  allBytes = 600_000_000
  look(999, { requests: 1 })
  look(999, {}, 20)
  t.equal(collected, 2, 'after uploads, too')
  look(0)
  look(2_000)
  heapBytes = 1e9
  look(2_000, {}, 20)
  t.equal(collected, 2, 'a large heap is left alone')
})

t.test('a full host looks for dropped objects, in a small part of its time', async (t) => {
  const collections = (isFull: boolean, isAwaited: boolean): number => {
    const clock = new VirtualClock()
    let count = 0
    const collect = (): void => {
      count++
      clock.runUntil(clock.nowMs() + 250)
    }
    const tidy = new MemoryReclaimer({ collect, heapBytes: () => 1, allBytes: () => 1 })
    for (; clock.nowMs() < 60_000; clock.runUntil(clock.nowMs() + 250))
      tidy.relieve(clock, { isFull, isAwaited })
    return count
  }
  t.equal(collections(false, true), 0)
  t.equal(collections(true, false), 3)
  t.equal(collections(true, true), 24, 'more often for a worker that waits')
})
