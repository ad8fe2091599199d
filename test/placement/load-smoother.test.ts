import t from 'tap'
import { LoadSmoother } from '../../src/placement/load-smoother.ts'

const cpu = (value: number) => ({ cpu: value, loop: 0, requests: 0, ioBytesPerSecond: 0 })

t.test('the load rises fast and falls slowly', async (t) => {
  const load = new LoadSmoother()
  load.sample(cpu(1), 250)
  const risen = load.sample(cpu(3), 250)
  t.match([risen.reported.cpu, risen.local.cpu], [2, 2])
  const fallen = load.sample(cpu(1), 250)
  t.match([fallen.reported.cpu, fallen.local.cpu], [1.75, 1.75])
})

t.test('adds newly arrived load for a while', async (t) => {
  const load = new LoadSmoother()
  load.workerArrived(0.5)
  const { reported, local } = load.sample(cpu(1), 0)
  t.match([reported.cpu, local.cpu], [1.5, 1])
  const later = load.sample(cpu(1), 20_000).reported.cpu
  t.ok(later > 1 && later < 1.001, `${later}`)
})
