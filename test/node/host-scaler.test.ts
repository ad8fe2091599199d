import t from 'tap'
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
