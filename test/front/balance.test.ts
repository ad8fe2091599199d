import t from 'tap'
import { AriesError } from '../../src/base/errors.ts'
import { realWorld, seededRandom } from '../../src/base/world.ts'
import { balanceSchema } from '../../src/config/schema/balance.ts'
import { Balancing } from '../../src/front/balance/balancing.ts'
import { Board, BoardWriter } from '../../src/front/balance/board.ts'
import { Nodes } from '../../src/front/balance/nodes.ts'
import { TaskPicker, TaskTargets } from '../../src/front/balance/task.ts'
import { WorkerPicker } from '../../src/front/balance/worker.ts'
import { Meters, RouteMeter } from '../../src/front/metrics/meters.ts'
import { emptyStats } from '../../src/front/metrics/metrics.ts'
import type { AttemptFailure } from '../../src/front/plan/plan.ts'
import type { Target } from '../../src/front/plan/target.ts'
import { RouteHistory } from '../../src/placement/request-chooser.ts'
import { Owners } from '../../src/wire/owners.ts'
import { until } from '../helpers/until.ts'
import { log, node, requestHead } from './stubs.ts'

const random = seededRandom(11)

function failure(target: Target, phase: AttemptFailure['phase'] = 'connect'): AttemptFailure {
  return { target, phase, error: new AriesError('ARIES_E_NODE_UNREACHABLE', target.id) }
}

/** A target that was named at once. */
function atOnce(picked: Target | Promise<Target>): Target {
  if (picked instanceof Promise) throw new Error('it waits')
  return picked
}

function tasks(ids: string[]) {
  const board = new Board()
  const writer = new BoardWriter({ board, log })
  const members = ids.map((id, i) => node(id, {}, { poolPort: 7_000 + i }))
  writer.refresh(members, 0)
  /** From now on these nodes have a pool, and others are expected to get one. */
  const setPools = (...open: readonly string[]): void => {
    const now = members.map((member) => {
      const poolPort = open.includes(member.id) ? member.meta.poolPort : 0
      return { ...member, meta: { ...member.meta, poolPort } }
    })
    writer.refresh(now, 0, 1_000)
  }
  const nodes = new Nodes({ board, random })
  nodes.set(writer.views(members))
  const failed: string[] = []
  const found = (id: string): void => void failed.push(id)
  const stats = emptyStats()
  const deps = { log, random, board, nodes, stats, meters: new Meters() }
  const made = new Balancing(
    { ...deps, onPoolFailed: found, onUpstreamFailed: found },
    balanceSchema.parse({}),
  )
  const { chooser } = made.taskBalance
  const { inFlight } = chooser.loads
  const history = new RouteHistory()
  const picker = (): TaskPicker =>
    new TaskPicker(
      made.taskBalance,
      { queue: made.taskQueues.normal, meter: new RouteMeter(), history },
      new TaskTargets(made.taskBalance, { isProject: false, task: 't', token: 'tok' }),
      '/',
    )
  /** The ports that the shard knows, which may be older than the board. */
  const setPorts = (areKnown: boolean): void => {
    nodes.set(writer.views(members).map((view) => (areKnown ? view : { ...view, poolPort: 0 })))
  }
  return { chooser, inFlight, failed, stats, picker, setPools, setPorts }
}

t.test('a task waits until the port of a new pool is known', async (t) => {
  const { picker, setPorts } = tasks(['n1'])
  setPorts(false)
  let target: Target | undefined
  void Promise.resolve(picker().pick()).then((picked) => {
    target = picked
  })
  await new Promise(setImmediate)
  t.equal(target, undefined)
  setPorts(true)
  await until('it is sent', () => target !== undefined)
  t.match(target, { id: 'n1', port: 7_000 })
})

t.test('a task whose client has left while it waited for a pool loads none', async (t) => {
  const { inFlight, picker, setPorts } = tasks(['n1'])
  setPorts(false)
  const one = picker()
  let isSettled = false
  void Promise.allSettled([one.pick()]).then(() => {
    isSettled = true
  })
  one.done(undefined, 1, 0)
  setPorts(true)
  await until('the wait is over', () => isSettled)
  t.equal(inFlight[0], 0)
})

t.test('a task is tried at every node once, then its last error is the answer', async (t) => {
  const { inFlight, failed, stats, picker } = tasks(['n1', 'n2', 'n3', 'n4'])
  const one = picker()
  let target = atOnce(one.pick())
  t.equal(target.lines, 'aries-task: t\r\n')
  t.equal(target.token, 'tok')
  const tried = [target.id]
  for (let i = 0; i < 3; i++) {
    target = atOnce(one.pick(failure(target, i === 0 ? 'waiting' : 'connect')))
    tried.push(target.id)
  }
  t.same(tried.toSorted(), ['n1', 'n2', 'n3', 'n4'])
  t.throws(() => one.pick(failure(target)), { code: 'ARIES_E_NODE_UNREACHABLE' })
  t.same(failed, tried.slice(1), 'only a failed connection repels')
  one.done(undefined, 1, 503)
  t.same(Array.from(inFlight.subarray(0, 4)), [0, 0, 0, 0])
  t.equal(stats.requests.task['5xx'], 1)
})

t.test('a task waits for the next pool if the last one ended without its fault', async (t) => {
  const { inFlight, picker, setPools } = tasks(['n1', 'n2'])
  const lost: Partial<AttemptFailure>[] = [{ phase: 'connect' }, { blameless: true }]
  for (const how of lost) {
    const one = picker()
    const target = atOnce(one.pick())
    setPools()
    let next: Target | undefined
    void Promise.resolve(one.pick({ ...failure(target, 'waiting'), ...how })).then((found) => {
      next = found
    })
    t.same(Array.from(inFlight.subarray(0, 2)), [0, 0])
    setPools(target.id)
    await until('it goes on', () => next !== undefined)
    t.equal(next?.id, target.id, 'the new pool may be on the same node')
    one.done(undefined, 1, 200)
    setPools('n1', 'n2')
  }
  const killer = picker()
  const target = atOnce(killer.pick())
  setPools()
  t.throws(() => killer.pick(failure(target, 'waiting')), 'a task that may have killed it does not')
})

t.test('a load that a pool repeats counts each time', (t) => {
  const { chooser, picker } = tasks(['n1'])
  for (const load of ['3/4', '3/4', 'strange', '3/4']) {
    const one = picker()
    const target = atOnce(one.pick())
    chooser.renew(0)
    one.answered({ target, status: 200, waitedMs: 1, load })
    one.done(undefined, 1, 200)
    t.equal(chooser.loads.threads[0], load === 'strange' ? 0 : 4)
  }
  t.end()
})

t.test('a host that has refused an upload as not its own does not get the next one', async (t) => {
  const [former, owner] = [7_001, 7_002].map((port) => ({ node: 'n1', host: 'h', port, epoch: 1 }))
  const settings = { waitingMax: 'front.waitingMax', timeoutMs: 'front.ownerTimeoutMs' }
  const owners = new Owners(
    { world: realWorld, resolve: async () => owner! },
    { waitingMax: 1, timeoutMs: 60_000, settings },
  )
  const newWorkers = { begin: () => undefined }
  const balance = { owners, newWorkers, stats: emptyStats(), meters: new Meters(), token: '' }
  const picker = (): WorkerPicker =>
    new WorkerPicker(balance as never, { class: 'room', key: 'a' }, requestHead('/'))
  owners.learn('room/a', former!)
  const upload = picker()
  const target = await upload.pick()
  t.equal(target.port, former!.port)
  // Its body is gone, so there is no second attempt that would look for the owner.
  upload.done(failure(target, 'not-owner'), 1, 503)
  t.equal((await picker().pick()).port, owner!.port)
})
