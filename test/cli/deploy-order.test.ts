/** What `aries deploy` and `aries rollback` ask of the nodes, and in which order. */
import { setImmediate } from 'node:timers/promises'
import t from 'tap'
import type { AdminClient } from '../../src/cli/admin/client.ts'
import { rollOut } from '../../src/cli/deploy/deploy.ts'
import {
  type CodeSwitch,
  type DeployOrder,
  switchCode,
} from '../../src/releases/command/switch-code.ts'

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

t.test('the next node tries all stored states if the first node has stopped', async (t) => {
  const triesAll: string[] = []
  const { call } = clientOf([], 'n1')
  const noting = (name: 'deploy', order: { id: string; ownStatesOnly?: boolean }) => {
    if (name === 'deploy' && !order.ownStatesOnly) triesAll.push(order.id)
    return call(name, order)
  }
  const options = { goesOnWithout: async () => true }
  for await (const { failure } of rollOut({ call: noting } as never, undefined, options))
    t.equal(failure, null)
  t.same(triesAll.splice(0), ['n1', 'n2'], 'one node after another')

  const nodes = ['n1', 'n2', 'n3'].map((id) => ({ id }))
  const some = async (asked: typeof nodes, ask: (node: object) => Promise<unknown>) => {
    const answers = await Promise.all(asked.map(async (node) => [node, await ask(node)] as const))
    return new Map(answers.filter(([{ id }]) => id !== 'n1'))
  }
  const deploy = async ({ id }: { id: string }, { ownStatesOnly }: DeployOrder) => {
    if (ownStatesOnly === false) triesAll.push(id)
    return { failure: null }
  }
  const admin = { nextGeneration: async () => 2, deploy, onDeployed() {} }
  await switchCode({ cluster: { some }, nodes, admin, goesBack: false, isUrgent: false } as never)
  t.same(triesAll, ['n1', 'n2'], 'all nodes at once')
})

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

/** Switches the code of two nodes, and returns the steps that were taken until the end or until Ctrl-C. */
async function stepsOfSwitch(goesBack: boolean, stepsBefore?: number): Promise<string[]> {
  const cancelling = new AbortController()
  const taken: string[] = []
  const take = async (step: string): Promise<void> => {
    if (taken.push(step) === stepsBefore) cancelling.abort()
  }
  const plan = {
    cluster: {
      some: async (nodes: object[], ask: (node: object) => Promise<unknown>) =>
        new Map(await Promise.all(nodes.map(async (node) => [node, await ask(node)] as const))),
    },
    nodes: [{ id: 'n1' }, { id: 'n2' }],
    admin: {
      nextGeneration: () => take('status'),
      deploy: async (_: object, { holdsWorkers = false }) => {
        await take(holdsWorkers ? 'start' : 'workers')
        return { failure: null, holdsWorkers, holdsTasks: !holdsWorkers && !goesBack }
      },
      deployTasks: () => take('tasks'),
      onDeployed() {},
    },
    goesBack,
    signal: cancelling.signal,
  }
  await switchCode(plan as unknown as CodeSwitch).catch(() => taken.push('stopped'))
  return taken
}

t.test('a rollback takes no further step after Ctrl-C', async (t) => {
  const steps = ['status', 'start', 'start', 'tasks', 'tasks', 'workers', 'workers']
  t.same(await stepsOfSwitch(true), steps)
  for (const stepsBefore of [3, 4, 5]) {
    const taken = await stepsOfSwitch(true, stepsBefore)
    t.equal(taken.pop(), 'stopped')
    t.same(taken, steps.slice(0, stepsBefore))
  }
})

t.test('a forced push gives the workers of all nodes their code before any task', async (t) => {
  const steps = ['status', 'start', 'start', 'workers', 'workers', 'tasks', 'tasks']
  t.same(await stepsOfSwitch(false), steps)
})
