import t from 'tap'
import { CollectionSchedule, type MemoryUse } from '../../src/front/shards/idle-memory.ts'

const MIB = 1024 * 1024
const IDLE: MemoryUse = { connections: 0, heapBytes: 20 * MIB, utilization: 0 }

/** The seconds of two minutes in which a collection is due. */
function dueSeconds(peak: Partial<MemoryUse>, after: Partial<MemoryUse>): number[] {
  const schedule = new CollectionSchedule()
  schedule.isDue(IDLE)
  schedule.isDue({ ...IDLE, ...peak, utilization: 1 })
  const seconds = Array.from({ length: 120 }, (_, i) => i + 1)
  return seconds.filter(() => schedule.isDue({ ...IDLE, ...after }))
}

t.test('a quiet shard collects once for each peak', async (t) => {
  t.same(dueSeconds({ connections: 5_000 }, { connections: 100 }), [30, 31, 32])
  t.same(dueSeconds({}, { heapBytes: 60 * MIB }), [30, 31, 32], 'also if the heap does not shrink')
})

t.test('a shard is not paused while it is busy, or for little gain', async (t) => {
  t.same(dueSeconds({ connections: 5_000 }, { heapBytes: 60 * MIB, utilization: 0.5 }), [])
  t.same(dueSeconds({ connections: 5_000 }, { connections: 4_000 }), [])
  t.same(dueSeconds({ connections: 100 }, { heapBytes: 30 * MIB }), [])
})
