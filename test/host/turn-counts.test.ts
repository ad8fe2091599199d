/** What hosts and pools count as a failed turn. */
import t, { type Test } from 'tap'
import { AriesError } from '../../src/base/errors.ts'
import { TurnCounts } from '../../src/host/authors/turn-counts.ts'
import { TaskRuns } from '../../src/host/tasks/task-run.ts'
import { failuresOf, successesOf, unservedOf } from '../../src/node/trial/measures.ts'
import { HEADER } from '../../src/wire/headers.ts'
import { addTurns, noTurns, type Tally, type TurnTotals } from '../../src/wire/trial.ts'
import { SpoiledHost, setupOf } from '../helpers/host-in-process.ts'
import { serveProcess } from '../helpers/member-ports.ts'
import { until } from '../helpers/until.ts'
import { respond, waiting } from './fixtures/streamer.ts'

function totalOf(tallies: readonly Tally[]): TurnTotals {
  const total = noTurns()
  for (const tally of tallies) addTurns(total, tally)
  return total
}

/** Sends five requests. Two of the responses break off by the fault of the code, and two clients leave. */
async function sendRequests(
  t: Test,
  port: number,
  headers: Record<string, string> = {},
): Promise<void> {
  const begin = async (path: string) => {
    const client = new AbortController()
    const response = fetch(`http://127.0.0.1:${port}${path}`, { headers, signal: client.signal })
    response.catch(() => undefined)
    await until(`${path} waits`, () => waiting.length > 0)
    return { client, response, release: waiting.pop()! }
  }
  for (const path of ['/polls', '/streams']) (await begin(path)).client.abort()
  for (const path of ['/streams', '/short', '/throws']) {
    const { response, release } = await begin(path)
    const text = (await response).text().catch(() => 'broken off')
    release()
    t.equal(await text, path === '/streams' ? 'head' : 'broken off')
  }
}

t.test('a task whose response breaks off has failed, unless its client has left', async (t) => {
  const counts = new TurnCounts()
  const unused = (): never => {
    throw new Error('the task calls no worker')
  }
  const runs = new TaskRuns(
    {
      node: 'n1',
      calls: { call: unused, list: unused, connect: unused },
      events: { over: () => undefined },
      lines: () => '',
      note: () => undefined,
      isObserved: () => true,
      count: (run) => counts.add(run),
    },
    setupOf('n1', 1).pool,
  )
  const { port } = await serveProcess(t, {
    request: (http) => runs.run(http, { name: 'page', file: '', number: 0 }, respond, undefined),
  })
  await sendRequests(t, port)
  await until('all runs are over', () => runs.count === 0)
  t.match(failuresOf(totalOf(counts.take())), { bad: 2, all: 5 })
})

t.test('so has a turn of a worker, also outside of a trial', async (t) => {
  const host = await SpoiledHost.start(t)
  const tallies: Tally[] = []
  host.ipc.serve({ turns: (report: { tallies: Tally[] }) => void tallies.push(...report.tallies) })
  await host.open({ class: 'streamer', key: 'a' })
  await sendRequests(t, host.port, { [HEADER.worker]: 'streamer/a' })
  await until('the host reports the failures', () => totalOf(tallies).failed >= 2)
  t.equal(totalOf(tallies).failed, 2)
  t.match(tallies[0], { name: 'streamer', kind: 'request', error: /content-length/ })
})

t.test('an overdue turn is unserved until it ends, and then counts once', async (t) => {
  const counts = new TurnCounts()
  const turn = { name: 'page', kind: 'task', ms: 1_500 } as const
  const [slow, timedOut, hung] = [{}, {}, {}]
  for (const work of [slow, timedOut, hung]) counts.add({ ...turn, work, phase: 'overdue' })
  counts.add({ ...turn, work: slow })
  counts.add({ ...turn, work: timedOut, error: new AriesError('ARIES_E_TIMEOUT', 'too late') })
  const total = totalOf(counts.take())
  t.match(failuresOf(total), { bad: 1, all: 3 })
  t.match(unservedOf(total), { bad: 2, all: 3 })
})

t.test('only successful turns tell the speed', async (t) => {
  const counts = new TurnCounts()
  counts.add({ name: 'page', kind: 'task', ms: 1 })
  counts.add({ name: 'page', kind: 'task', ms: 10, status: 500 })
  const { failedDurations: _, ...untimed } = counts.take().map((tally) => {
    t.same(successesOf(tally), { turns: 1, durations: [1, 0] })
    return tally
  })[0]!
  t.same(
    successesOf(untimed),
    { turns: 1, durations: [0, 1] },
    'failures without a duration count as the quickest',
  )
})
