/** The order of a run without a trial, as the steps that three nodes take. */
import t from 'tap'
import { Course } from '../../src/node/deploy/course.ts'
import { fromOldNode } from '../../src/node/deploy/old-nodes.ts'
import { heldNodes } from '../../src/node/deploy/plan.ts'
import {
  EMPTY_REPORT,
  type NodeReport,
  noTurns,
  type Plan,
  type ReleaseFacts,
  type Stage,
  type TrialInfo,
} from '../../src/wire/trial.ts'

const nodes = ['n1', 'n2', 'n3']
const NOTHING = {
  classes: [],
  tasks: [],
  commands: [],
  oneWay: [],
  migrated: [],
  added: [],
  applications: [],
}
const ROOMS = { ...NOTHING, classes: ['room'], tasks: ['page'] }

type Script = (node: string, stage: Stage) => Partial<NodeReport> | false

/** Each step is a stage with the nodes that enter it in one round. */
function run(plan: Partial<Plan>, release: ReleaseFacts, script: Script = () => false) {
  const course = new Course({
    nodes,
    lostNodes: [],
    durationMs: 0,
    stage: 'starting',
    migrated: [],
    ...plan,
  } as never)
  const steps: string[] = []
  const last = new Map<string, NodeReport>()
  const entered = new Set<string>()
  let info: TrialInfo | undefined
  for (let nowMs = 0; !info?.isOver && nowMs < 60_000; nowMs += 50) {
    const order = course.round([...last.values()], [], nowMs)
    info = order.info
    const { stage } = info
    const going = nodes.filter(
      (node) => !order.heldNodes?.includes(node) && !entered.has(node + stage),
    )
    if (going.length > 0)
      steps.push(going.length === nodes.length ? stage : `${stage} ${going.join(' ')}`)
    for (const node of going) {
      entered.add(node + stage)
      last.set(node, {
        ...EMPTY_REPORT,
        node,
        follows: info,
        reached: stage,
        release,
        ...script(node, stage),
      })
    }
  }
  return { ...info, steps: steps.join(', ') }
}

const failsAt =
  (where: string, when: Stage, more = {}): Script =>
  (node, stage) =>
    where.includes(node) &&
    stage === when && { reached: undefined as never, failure: `${node} fails`, ...more }

t.test('workers get newer code before tasks, and older code after them', async (t) => {
  t.equal(run({}, ROOMS).steps, 'starting, share n1, share n2, share n3, workers, tasks, accepted')
  t.equal(
    run({ pace: 'urgent', goesBack: true }, ROOMS).steps,
    'starting, tasks-first, share, workers, accepted',
  )
  t.match(run({}, { ...ROOMS, hasHeavyTasks: true }).steps, 'tasks n1, tasks n2, tasks n3')
})

t.test('workers that do not start stop the run at the first node', async (t) => {
  t.equal(run({}, ROOMS, failsAt('n1', 'share')).steps, 'starting, share n1, undoing, undone')
})

t.test(
  'a command that stops first is replaced on one of its nodes before the others',
  async (t) => {
    const withCopies = (copies: number) => ({
      ...NOTHING,
      commands: [{ name: 'web', copies, isAdded: false, stopsFirst: true }],
    })
    t.match(run({}, withCopies(1)).steps, 'tasks n1, tasks n2 n3, accepted')
    t.match(
      run({}, withCopies(1), failsAt('n1', 'tasks')).steps,
      /tasks n1, undoing-tasks, undoing, undone$/,
    )
    const pinned: Script = (node) => node === 'n1' && { release: withCopies(0) }
    t.match(run({}, withCopies(1), pinned).steps, 'tasks n2, tasks n1 n3')
    // The new copy would otherwise wait for ever for the end of the old one.
    const left = { ...NOTHING, commands: [{ ...withCopies(0).commands[0]!, hasMovedAway: true }] }
    const moved: Script = (node) => node === 'n3' && { release: left }
    t.match(run({}, withCopies(1), moved).steps, 'tasks n1 n3, tasks n2')
  },
)

t.test('a command that stops first has to start before a state is migrated', async (t) => {
  const commands = [{ name: 'web', copies: 1, isAdded: false, stopsFirst: true }]
  const release = { ...ROOMS, commands, oneWay: ['room'] }
  for (const durationMs of [0, 1_000]) {
    t.match(run({ durationMs }, release).steps, 'copies-first n1, copies-first n2 n3, share')
    t.match(
      run({ durationMs }, release, failsAt('n1', 'copies-first')).steps,
      'copies-first n1, undoing',
    )
  }
})

t.test('a new leader lets no node go on before all have reported', async (t) => {
  t.same(
    heldNodes({ nodes, lostNodes: [], durationMs: 0, stage: 'tasks' } as never, new Map()),
    nodes,
  )
})

t.test('a trial goes on when the node is lost that has tried all stored states', async (t) => {
  const info = { nodes, lostNodes: [], durationMs: 1_000, stage: 'share', migrated: [] }
  t.ok(new Course(info as never).round([], ['n1'], 0).isChecked)
})

t.test('no worker moves before a node has tried all stored states', async (t) => {
  t.equal(run({}, { ...ROOMS, ownStatesOnly: true }).steps, 'starting')
})

t.test('a forced run leaves a node behind that fails or lags, but not all nodes', async (t) => {
  const forced = (script: Script) => run({ pace: 'urgent', isForced: true }, ROOMS, script)
  t.match(forced(failsAt('n2', 'starting')), {
    stage: 'accepted',
    leftBehind: [{ id: 'n2', why: 'n2 fails' }],
  })
  t.match(forced(failsAt('n2', 'workers', { failure: undefined })), {
    stage: 'accepted',
    leftBehind: [{ id: 'n2', why: /longer/ }],
  })
  t.match(forced(failsAt('n1 n2 n3', 'starting')), { stage: 'undone' })
  t.match(forced(failsAt('n2', 'starting', { isOfStates: true })), { stage: 'undone' })
})

t.test('the report of a node of 0.9.0 has its commands as tasks', async (t) => {
  const url = 'command:web'
  const release = { ...ROOMS, commands: undefined, tasks: ['page', url], stoppingFirst: [url] }
  const tallies = { old: [], new: [{ ...noTurns(), name: url, kind: 'task' }] }
  t.has(fromOldNode({ release, tallies } as never, 'tasks-first'), {
    reached: 'tasks-first',
    release: { tasks: ['page'], commands: [{ name: 'web', stopsFirst: true }] },
    tallies: { new: [{ name: 'web', kind: 'command' }] },
  })
})
