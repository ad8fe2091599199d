import t from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { HostScaler } from '../../src/node/placement/host-scaler.ts'
import { candidate } from '../placement/loads.ts'

function noteAfter(rounds: number, host: object, cpu: number): string | undefined {
  const { load } = candidate('n1', { cpu, cpuCapacity: 4, requestsMax: 128 })
  const deps = { hosts: { max: 1, siblings: () => [host] } }
  const scaler = new HostScaler(deps as never, { isAuto: false, load: () => load } as never)
  for (let round = 0; round < rounds; round++) scaler.round()
  return scaler.note
}

t.test('suggests `auto` only where it would help', async (t) => {
  const full = { loop: 1, awake: 9 }
  t.match(noteAfter(10, full, 1), /host\.processes: auto/)
  t.equal(noteAfter(3, full, 1), undefined, 'a burst')
  t.equal(noteAfter(10, full, 4), undefined, 'no idle core')
  t.equal(noteAfter(10, { ...full, awake: 1 }, 1), undefined, 'a single worker')
})

/** The hosts that `auto` starts for one that waits for a core in this share of the time. */
async function addedHosts(host: object, waitShare: number): Promise<number> {
  let added = 0
  const current = { awake: 9, heap: { memoryBytes: 0, memoryBytesMax: 1 }, generation: 1, ...host }
  const addSibling = async (): Promise<number> => added++
  const hosts = {
    max: 4,
    generation: 1,
    current,
    siblings: () => [current],
    comingSiblings: 0,
    addSibling,
  }
  const deps = {
    hosts,
    cpuWait: { waitShareOf: () => waitShare },
    world: { clock: new VirtualClock() },
  }
  const resources = async () => ({ listening: { all: 2, shared: 1 } })
  const scaler = new HostScaler(
    deps as never,
    { isAuto: true, isPaused: () => false, resources } as never,
  )
  for (let round = 0; round < 5; round++) scaler.round()
  await scaler.fill()
  return added
}

t.test('`auto` adds no host for a loop that only waits for a core', async (t) => {
  t.equal(await addedHosts({ loop: 0.8 }, 0.05), 1)
  t.equal(await addedHosts({ loop: 0.8 }, 0.7), 0)
  t.equal(
    await addedHosts({ loop: 0.8, heap: { memoryBytes: 7, memoryBytesMax: 10 } }, 0.7),
    1,
    'a full heap',
  )
})
