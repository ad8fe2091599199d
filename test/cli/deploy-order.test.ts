/** What `aries deploy` and `aries rollback` ask of the nodes, and in which order. */
import { setImmediate } from 'node:timers/promises'
import t from 'tap'
import type { AdminClient } from '../../src/cli/admin/client.ts'
import { rollOut } from '../../src/cli/deploy/deploy.ts'
import { rollBack } from '../../src/cli/deploy/push.ts'

/** Three nodes whose code has not changed. `events` gets the begin and the end of each change of tasks. */
function clientOf(events: string[], unreachable?: string): AdminClient {
  const members = ['n1', 'n2', 'n3'].map((id) => ({ id, role: 'node', state: 'alive' }))
  const call = async (name: string, { id = '', holdsTasks = false } = {}): Promise<unknown> => {
    if (name === 'cluster') return { members }
    if (name === 'status') return []
    if (id === unreachable) throw new Error(`${id} does not answer`)
    if (name === 'deploy')
      return { node: id, failure: null, fingerprint: 1, oldFingerprint: 1, holdsTasks }
    events.push(`${id} begins`)
    await setImmediate()
    events.push(`${id} is warm`)
    return {}
  }
  return { call } as unknown as AdminClient
}

t.test('a node changes its tasks when those of the node before are warm', async (t) => {
  const events: string[] = []
  for await (const { failure } of rollOut(clientOf(events), undefined)) t.equal(failure, null)
  t.same(
    events,
    ['n3', 'n1', 'n2'].flatMap((id) => [`${id} begins`, `${id} is warm`]),
  )
})

t.test('the nodes before an unreachable node are reported', async (t) => {
  const reported: string[] = []
  await t.rejects(async () => {
    for await (const { node } of rollOut(clientOf([], 'n3'), undefined)) reported.push(node)
  }, /n3 does not answer/)
  t.same(reported, ['n1', 'n2'])
})

t.test('a rollback takes no further step after Ctrl-C', async (t) => {
  const steps = ['status', 'start', 'start', 'tasks', 'tasks', 'workers', 'workers']
  for (const stepsBefore of [3, 4, 5]) {
    const cancelling = new AbortController()
    const taken: string[] = []
    const call = async (name: string, { id = '', holdsWorkers = false } = {}): Promise<unknown> => {
      const step = { deploy: holdsWorkers ? 'start' : 'workers', deploytasks: 'tasks' }[name]
      if (taken.push(step ?? name) === stepsBefore) cancelling.abort()
      return name === 'status' ? [] : { node: id, failure: null, holdsWorkers }
    }
    const client = { call } as unknown as AdminClient
    await t.rejects(rollBack(client, ['n1', 'n2'], cancelling.signal).next())
    t.same(taken, steps.slice(0, stepsBefore))
  }
})
