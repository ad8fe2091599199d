/** What a host tells its node about the turns of its workers. The node compares that with its peers to learn whether it is sick. */
import t, { type Test } from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import type { HostSamples, HostStats } from '../../src/host/control/child-ipc.ts'
import { HostWork, WorkerMeter } from '../../src/host/worker/turns/meter.ts'
import { LATE_MS_MIN } from '../../src/sickness/figures.ts'
import { COMMITS, type Outcome } from '../../src/sickness/sampler.ts'
import { FakeTarget } from '../helpers/fake-target.ts'
import { SpoiledHost } from '../helpers/host-in-process.ts'
import { Outside } from '../helpers/outside.ts'
import { until } from '../helpers/until.ts'
import { config } from './worker-deps.ts'

const REPORT_MS = 500
const idOf = (key: string) => ({ class: 'probe', key })
const a = idOf('a')

interface Report {
  readonly stats: HostStats
  readonly samples: HostSamples
}

/** Its clock moves only with the test, so a worker's first second lasts on a slow machine, too. */
async function hostOf(t: Test): Promise<SpoiledHost> {
  const host = await SpoiledHost.start(t)
  host.standsMs = performance.now()
  await host.open(a)
  return host
}

/** Lets the host report now. Returns its reports since the last call. */
function reportsOf(host: SpoiledHost): Report[] {
  host.ring(REPORT_MS)
  return host.sent.splice(0).filter(({ type }) => type === 'stats') as unknown as Report[]
}

/** The requests that the host has reported since the last call. */
function requestsOf(host: SpoiledHost): Outcome[] {
  return reportsOf(host)
    .flatMap(({ samples }) => samples.outcomes)
    .filter(({ kind, isIncidental }) => kind !== COMMITS && !isIncidental)
}

/** Moves the worker to a host of that node. Resolves with whether that host would leave its turns out. */
async function isExcusedOn(t: Test, host: SpoiledHost, node: string): Promise<boolean> {
  const meter = new WorkerMeter({ clock: new VirtualClock(), work: new HostWork() })
  const target = FakeTarget.ready(t, (message, it, socket) => {
    if (message.type !== 'fence') return
    meter.onArrived(message.past!)
    it.say(socket, { type: 'committed', epoch: 2, commitMs: 0 })
  })
  await host.move(a, await target.start(node))
  return meter.hasBroughtTrouble
}

t.test('a first turn has failed if its status is 500 or above', async (t) => {
  const host = await hostOf(t)
  for (const status of [200, 499, 500, 503])
    await host.request(a, { path: `/?do=respond&status=${status}` })
  t.same(
    requestsOf(host).map(({ result }) => result),
    ['done', 'done', 'failed', 'failed'],
  )
})

t.test('a first turn that hangs has failed when it reaches its time limit', async (t) => {
  const [host, outside] = [await hostOf(t), await Outside.start(t)]
  const answer = host.request(a, { path: `/?do=hold&at=${outside.at('never')}` })
  await until('the turn runs', () => outside.awaits('never'))
  host.aheadMs += config.requestTimeoutMs - 1
  t.same(requestsOf(host), [], 'until then, it may only be slow')
  host.aheadMs += 2
  t.equal((await answer).status, 504)
  t.same(
    requestsOf(host).map(({ result }) => result),
    ['failed'],
  )
})

t.test('the first turns of new workers are compared only with each other', async (t) => {
  const host = await hostOf(t)
  const kindOfTurn = async (key: string): Promise<string> => {
    await host.request(idOf(key), { path: '/?do=set&name=seen' })
    return requestsOf(host)[0]!.kind
  }
  const ofNew = await kindOfTurn('a')
  host.aheadMs += config.sleepAfterMs / 2
  await host.ipc.call('sleep-early', { classBytesMin: 0 })
  await until('the worker sleeps', () => reportsOf(host).at(-1)!.stats.asleep === 1)
  // The peers of a node that has just joined have many of these, and they would hide that new workers fail there, too.
  t.not(await kindOfTurn('a'), ofNew, 'a worker that has woken')
  await host.open(idOf('b'))
  t.equal(await kindOfTurn('b'), ofNew, 'another new worker')
  await host.open(idOf('b'), 1)
  t.not(await kindOfTurn('b'), ofNew, 'a worker that has had an owner before')
})

t.test('a failing worker still counts against its node after a deploy', async (t) => {
  const isExcusedAfterFailures = async (t: Test, node: string): Promise<boolean> => {
    const host = await hostOf(t)
    await host.request(a, { path: '/?do=set&name=seen' })
    for (let i = 0; i < 5; i++) await host.request(a, { path: '/?do=throw' })
    return isExcusedOn(t, host, node)
  }
  await t.test('in another host of the node', async (t) => {
    t.equal(await isExcusedAfterFailures(t, 'n1'), false)
  })
  await t.test('but not against another node', async (t) => {
    t.equal(await isExcusedAfterFailures(t, 'n2'), true)
  })
})

t.test('a worker that is only slow counts against its next node', async (t) => {
  const [host, outside] = [await hostOf(t), await Outside.start(t)]
  for (let i = 0; i < 5; i++) {
    const answer = host.request(a, { path: `/?do=hold&at=${outside.at('slow')}` })
    await until('the turn runs', () => outside.awaits('slow'))
    host.aheadMs += 2 * LATE_MS_MIN
    outside.answer('slow')
    await answer
  }
  t.equal(await isExcusedOn(t, host, 'n2'), false)
})
