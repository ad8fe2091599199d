import t from 'tap'
import { FINISH_TIMEOUT_MS, FinishTime } from '../../src/base/finish-time.ts'
import { OldProcesses } from '../../src/node/running-work/old-processes.ts'

/** A node whose old pools have these sizes, from the oldest generation on. */
function nodeWith(sizes: readonly number[]) {
  const node = { nowMs: 0, isMemoryShort: false, ended: [] as number[] }
  const pools = {
    all: sizes.map((memoryBytes, generation) => ({
      generation,
      retiring: true,
      stats: { memoryBytes },
      responses: async () => 0,
      cutOff: async () => {
        node.ended.push(generation)
        pools.all = pools.all.filter((pool) => pool.generation !== generation)
      },
    })),
  }
  const clock = { nowMs: () => node.nowMs }
  const old = new OldProcesses({
    hosts: { all: [] },
    pools,
    clock,
    finishTime: new FinishTime(clock, () => FINISH_TIMEOUT_MS),
    isMemoryShort: () => node.isMemoryShort,
  } as never)
  const runUntil = (ms: number): number[] => {
    for (; node.nowMs <= ms; node.nowMs += 500) old.round()
    return node.ended
  }
  return Object.assign(node, { runUntil })
}

t.test('a node keeps the processes of eight deploys', async (t) => {
  const node = nodeWith(Array(10).fill(1))
  t.same(node.runUntil(29_000), [])
  t.same(node.runUntil(200_000), [0, 1])
})

t.test('short memory ends the largest old process, and only as many as needed', async (t) => {
  const node = nodeWith([1, 3, 2])
  node.isMemoryShort = true
  t.same(node.runUntil(29_000), [])
  t.same(node.runUntil(31_000), [1])
  node.isMemoryShort = false
  t.same(node.runUntil(200_000), [1])
})
