import t from 'tap'
import { StoreMonitor } from '../../src/store/monitor.ts'
import type { CommitResult, OwnerRecord } from '../../src/store/store.ts'
import { turn, worker } from './helpers.ts'

t.test('notices the loss of a commit that has overtaken the last confirmed one', async (t) => {
  const [large, small] = [worker(), worker()]
  const monitor = new StoreMonitor({
    owner: async (id) => ({ epoch: 1, seq: id === large ? 1 : 0 }) as OwnerRecord,
    notes: async () => new Map(),
  })
  const troubles: string[] = []
  monitor.start((trouble) => troubles.push(trouble))
  t.teardown(() => monitor.stop())
  const lateAnswer = Promise.withResolvers<CommitResult[]>()
  const first = monitor.committed([turn(large, 1, 1)], lateAnswer.promise)
  await monitor.committed([turn(small, 1, 1)], Promise.resolve(['ok']))
  lateAnswer.resolve(['ok'])
  await first
  monitor.check()
  await new Promise(setImmediate)
  t.strictSame(troubles, ['went-back'])
})
