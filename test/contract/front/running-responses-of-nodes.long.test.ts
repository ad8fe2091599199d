/** A front lets the responses of tasks and workers run on while it or their node changes. */
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { Scripted, wait } from '../../helpers/scripted.ts'
import { type Remote, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const app = await ScriptedCluster.start(t, {
  workers: { room: Scripted },
  tasks: ['job'],
  config: { front: { drainTimeoutMs: 200, handoverTimeoutMs: 200 } },
})
const { cluster } = app
const env = { ARIES_ADMIN: cluster.adminAddress }

/** Begins an event stream that ends when the gate opens. */
function stream(remote: Remote<unknown>, gate: string): Promise<Response> {
  const url = remote.url((_, name) => {
    const body = ReadableStream.from(
      (async function* () {
        yield Buffer.from('begin')
        await wait(name)
        yield Buffer.from(', end')
      })(),
    )
    return new Response(body, { headers: { 'content-type': 'text/event-stream' } })
  }, gate)
  return fetch(url, { method: 'POST' })
}

t.test('the response of a task outlasts the announcement of its pool', async (t) => {
  const running = await stream(app.task('job'), 'deployed')
  const poolPid = () => app.task('job').run(() => process.pid)
  const before = await poolPid()
  const deployed = aries(['deploy'], { env })
  await until('another pool serves', async () => (await poolPid()) !== before)
  app.open('deployed')
  t.equal(await running.text(), 'begin, end')
  t.match(await deployed, { code: 0 })
})

t.test('responses of tasks and workers outlast the restart and the stop of a front', async (t) => {
  const begin = () =>
    Promise.all([app.task('job'), app.worker('room')].map((each) => stream(each, 'stopped')))
  const inOldProcess = await begin()
  t.match(await aries(['restart', 'f1'], { env }), { code: 0 })
  const inNewProcess = await begin()
  const endless = await fetch(
    app.task('job').url(() => {
      const body = new ReadableStream({ start: (own) => own.enqueue(Buffer.from('begin')) })
      return new Response(body, { headers: { 'content-type': 'text/event-stream' } })
    }),
  )
  const stopped = cluster.terminate('f1')
  await t.rejects(endless.text(), 'the short limits are over')
  app.open('stopped')
  const bodies = await Promise.all([...inOldProcess, ...inNewProcess].map((each) => each.text()))
  t.same(bodies, Array(4).fill('begin, end'))
  t.equal(await stopped, 0)
})
