import t from 'tap'
import { seededRandom } from '../../src/base/world.ts'
import { heapLines } from '../../src/cli/check/heap.ts'
import type { Config } from '../../src/config/schema.ts'
import { MemoryWait } from '../../src/node/ownership/memory-wait.ts'
import { choose } from '../../src/placement/choose.ts'
import { WORKER_DEMAND } from '../../src/placement/cost.ts'
import { bytesToShed, isShort, tightestLimit } from '../../src/placement/memory-limits.ts'
import { candidate } from '../placement/loads.ts'

const of100 = (memoryBytes: number) => ({ memoryBytes, memoryBytesMax: 100 })

t.test('a node reports its heap when that is half full, and fuller than the machine', async (t) => {
  t.equal(tightestLimit(of100(10), of100(40), 'machine'), 'machine')
  t.equal(tightestLimit(of100(10), of100(60), 'machine'), 'heap')
  t.equal(tightestLimit(of100(80), of100(60), 'heap'), 'machine')
  for (const before of ['heap', 'machine'] as const) {
    t.equal(tightestLimit(of100(61), of100(60), before), before, 'a small change is none')
  }
})

t.test('workers do not sleep early because other programs use the memory', async (t) => {
  t.notOk(isShort(of100(85), 2))
  t.ok(isShort(of100(85), 40))
  t.notOk(isShort(of100(60), 50))
})

t.test(
  'workers leave the earlier, the faster they grow, but no node with ample room',
  async (t) => {
    const shed = (usedBytes: number, bytesPerSecond: number): number =>
      Math.round(bytesToShed(of100(usedBytes), usedBytes, bytesPerSecond))
    t.same([shed(75, 0), shed(75, 2), shed(85, 2)], [0, 0, 12])
    t.same([shed(75, 10), shed(75, 30)], [23, 30])
    t.equal(shed(65, 30), 0)
    t.equal(bytesToShed(of100(75), 5, 10), 0, 'other programs hold the memory')
  },
)

t.test('a large machine is full only when few bytes are left', async (t) => {
  const chosen = (freeMib: number) => {
    const load = { memoryBytesMax: 2 ** 36, memoryBytes: 2 ** 36 - freeMib * 2 ** 20 }
    const options = { random: seededRandom(1), sample: 2, nMachines: 2 }
    return choose([candidate('n1', load)], WORKER_DEMAND, options).chosen
  }
  t.equal(chosen(1_000), 'n1')
  t.equal(chosen(300), undefined)
})

t.test('new workers wait only at the beginning of a shortage', async (t) => {
  const wait = new MemoryWait()
  t.same(
    [0, 3_000, 5_000, 20_000, 90_000, 95_000].map((ms) => wait.onRefused(ms)),
    [true, true, false, false, true, false],
  )
  wait.onPlaced()
  t.ok(wait.onRefused(96_000))
})

t.test('aries check names the setting by which workers can use a large machine', async (t) => {
  const config = (host: object) =>
    ({ host: { processes: 1, ...host }, classes: new Map([['cart', {}]]) }) as unknown as Config
  t.match(heapLines(config({}), 16 * 2 ** 30), [/heap of 2048 MiB.*set host\.memoryMb to 11468/])
  t.same(heapLines(config({}), 4 * 2 ** 30), [])
  t.same(heapLines(config({ processes: 'auto' }), 16 * 2 ** 30), [])
  t.same(heapLines(config({ memoryMb: 1_000 }), 16 * 2 ** 30), [])
})
