/** Running responses of workers and tasks finish through deploys, moves, drains and restarts. */
import t from 'tap'
import { Scripted, wait } from '../../helpers/scripted.ts'
import { eventually, type Remote, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'
import { begin, command, cutResponses, prints } from './answers.ts'

class Interleaving extends Scripted {
  static readonly interleaving = true
}

const WAITS = /waits for running work/

/** An event stream that ends with the counter of its worker, when the gate opens. */
function answerUrl(remote: Remote<unknown>, gate: string): string {
  return remote.url((self, name) => {
    async function* events() {
      yield Buffer.from('first,')
      await wait(name)
      yield Buffer.from(`last ${((self as Scripted).state?.get('n') as number | undefined) ?? ''}`)
    }
    const headers = { 'content-type': 'text/event-stream' }
    return new Response(ReadableStream.from(events()), { headers })
  }, gate)
}

function answerOf(remote: Remote<unknown>, gate: string, method?: string) {
  return begin(answerUrl(remote, gate), method)
}

t.test('with the default time limit', async (t) => {
  const app = await ScriptedCluster.start(t, {
    nodes: 2,
    workers: { chat: Scripted, gateway: Interleaving },
    tasks: ['export', 'feed'],
    config: { move: { concurrency: 1 } },
  })
  const { cluster } = app

  await t.test('a worker serves where it is until its earlier responses have ended', async (t) => {
    const chat = app.worker('chat')
    await chat.add()
    const early = await answerOf(chat, 'early')
    const events = await answerOf(chat, 'never', 'GET')
    await chat.shows('staysFor', 'response')
    const { node } = await chat.info()
    const idle = app.worker('chat')
    await idle.add()
    await idle.move(node)
    const deploy = command(cluster, 'deploy', '--node', node)
    await prints(deploy, /waits for running work: responses of chat\/.*at most \d+ s more/)
    await idle.shows('generation', 2)
    t.equal(await chat.add(), 2)
    const late = await answerOf(chat, 'late')
    t.equal((await chat.info()).generation, 1)
    app.open('early')
    t.equal(await early.ended, 'first,last 2')
    t.equal(await events.ended, 'first,', 'the client of a GET reconnects')
    t.match(await deploy.ended, { code: 0, stderr: /finishes 1 response with the old code/ })
    t.equal(await chat.add(), 3)
    app.open('late')
    t.equal(await late.ended, 'first,last 2', 'the old process finishes a later response')
  })

  await t.test('a long event keeps no other client waiting for a move', async (t) => {
    const gateway = app.worker('gateway')
    await gateway.add()
    const { node } = await gateway.info()
    const first = gateway.run(() => wait('first event'))
    await app.noted('first event')
    const moving = gateway.move()
    await until('the move waits', async () =>
      WAITS.test((await cluster.get('/api/status')).flatMap(({ notes }) => notes).join()),
    )
    const second = gateway.run(() => wait('second event'))
    await app.noted('second event')
    app.open('first event')
    await first
    for (let i = 0; i < 20; i++) t.equal(await gateway.run((self) => self.node), node)
    app.open('second event')
    await second
    t.not((await moving).to, node)
  })

  await t.test(
    'the client of a task decides whether the stream of a worker finishes',
    async (t) => {
      const chat = app.worker('chat')
      await chat.add()
      const { node } = await chat.info()
      const inner = new URL(answerUrl(chat, 'passed on'))
      const url = app
        .task('export')
        .url((ctx, { key, target }) => ctx.workers.get('chat', key).fetch(target), {
          key: chat.key,
          target: inner.pathname + inner.search,
        })
      const answer = await begin(url)
      const deploy = command(cluster, 'deploy', '--node', node)
      await prints(deploy, WAITS)
      app.open('passed on')
      t.equal(await answer.ended, 'first,last 1')
      t.equal((await deploy.ended).code, 0)
    },
  )

  await t.test('a deploy that waits can be stopped', async (t) => {
    const chat = app.worker('chat')
    await chat.add()
    const { node } = await chat.info()
    const answer = await answerOf(chat, 'stopped')
    const first = command(cluster, 'deploy', '--node', node)
    await prints(first, WAITS)
    const second = command(cluster, 'deploy', '--node', node)
    t.match(await first.ended, { code: 1, stdout: /another deploy has begun/ })
    await until('the second deploy waits', async () =>
      WAITS.test((await cluster.get('/api/status')).flatMap(({ notes }) => notes).join()),
    )
    t.match(await command(cluster, 'deploy', '--cancel').ended, {
      code: 0,
      stdout: /stays on the old code/,
    })
    t.match(await second.ended, { code: 1, stdout: /the deploy was cancelled/ })

    const drain = command(cluster, 'drain', node)
    await prints(drain, WAITS)
    await cluster.post(`/api/nodes/${node}/undrain`)
    t.match(await drain.ended, { code: 1, stdout: /is not drained/ }, 'and so can a drain')
    app.open('stopped')
    t.equal(await answer.ended, 'first,last 1')
    t.equal((await command(cluster, 'deploy').ended).code, 0)
  })

  await t.test('a drain ends when a stop would cut nothing', async (t) => {
    await cluster.post('/api/nodes/n2/drain')
    await until('the front knows of the drain', async () => {
      const { members } = await cluster.get('/api/cluster')
      return members.some(({ id, draining }) => id === 'n2' && draining)
    })
    // Its shards hear of it a moment later.
    await until('tasks run on n1', async () => {
      const nodes = Array.from({ length: 10 }, () => app.task('export').run((ctx) => ctx.node))
      return (await Promise.all(nodes)).every((node) => node === 'n1')
    })
    const download = await answerOf(app.task('export'), 'download')
    // One task shares its thread by now, and the other is new and runs alone.
    const feeds = ['export', 'feed'].map((task) => answerOf(app.task(task), 'never', 'GET'))
    await Promise.all(feeds)
    await cluster.post('/api/nodes/n2/undrain')
    await until('n1 knows that n2 is back', async () => {
      const response = await fetch(`${cluster.adminUrl('n1')}/api/cluster`)
      return !(await response.text()).includes('"draining":true')
    })
    const drain = command(cluster, 'drain', 'n1')
    await prints(drain, /n1 waits for running work: 1 response/)
    for (const feed of feeds) t.equal(await (await feed).ended, 'first,')
    app.open('download')
    t.equal(await download.ended, 'first,last ')
    t.match(await drain.ended, { code: 0, stdout: /its process can be stopped/ })
    t.equal(await cutResponses(cluster), 0)
  })

  await t.test('the last node serves until its responses have ended, then restarts', async (t) => {
    const chat = app.worker('chat')
    const answer = await answerOf(chat, 'restart')
    const restart = command(cluster, 'restart', 'n2')
    await prints(restart, WAITS)
    t.equal(await chat.add(), 1)
    app.open('restart')
    t.equal(await answer.ended, 'first,last 1')
    t.equal((await restart.ended).code, 0)
    t.equal(await cutResponses(cluster), 0)
  })

  await t.test('an urgent deploy waits for no response', async (t) => {
    const chat = app.worker('chat')
    const answer = await answerOf(chat, 'urgent')
    const { body } = await cluster.post('/api/nodes/n2/deploy', { generation: 99, isUrgent: true })
    t.match(body, { failure: null, left: 0 })
    await chat.shows('generation', 99)
    app.open('urgent')
    t.equal(await answer.ended, 'first,last ')
  })
})

t.test('at the limit, clients get an error, and the cut is counted', async (t) => {
  const app = await ScriptedCluster.start(t, {
    nodes: 2,
    workers: { chat: Scripted },
    tasks: ['export'],
    config: { finishTimeoutMs: '1s' },
  })
  const chat = app.worker('chat')
  const ofWorker = await answerOf(chat, 'never')
  const { node } = await chat.info()
  const drain = await command(app.cluster, 'drain', node).ended
  t.match(drain, { code: 1, stdout: new RegExp(`${node} has cut 1 running response;`) })
  t.equal(await ofWorker.ended, 'cut')
  await app.logged(/running responses were cut, because/)

  const ofTask = await answerOf(app.task('export'), 'never')
  t.equal((await command(app.cluster, 'deploy').ended).code, 0)
  t.equal(await ofTask.ended, 'cut')
  await until('the metric counts both', async () => (await cutResponses(app.cluster)) === 2)

  const atRestart = await answerOf(chat, 'never')
  const restart = await command(app.cluster, 'restart', (await chat.info()).node).ended
  t.match(restart, { code: 0, stderr: /warning: n\d has cut 1 running response;/ })
  t.equal(await atRestart.ended, 'cut')

  await t.test('also in a process that stalls at that moment', async (t) => {
    for (const id of app.cluster.nodeIds) await app.cluster.post(`/api/nodes/${id}/undrain`)
    const stalled = await answerOf(app.task('export'), 'never')
    const busy = await eventually('a node shows the task', async () => {
      for (const id of app.cluster.nodeIds) {
        const metrics = await (await fetch(`${app.cluster.adminUrl(id)}/metrics`)).text()
        if (/^aries_node_requests\{.*process="pool".*\} 1$/m.test(metrics)) return id
      }
      return undefined
    })
    const { pid } = await app.process('pool', busy)
    const before = await cutResponses(app.cluster)
    process.kill(pid, 'SIGSTOP')
    const drain = await command(app.cluster, 'drain', busy).ended
    process.kill(pid, 'SIGCONT')
    t.match(drain, { code: 1, stdout: /one of its processes does not answer/ })
    t.notMatch(drain.stdout, /can be stopped|has cut/)
    t.equal(await stalled.ended, 'cut')
    const isCounted = async () => (await cutResponses(app.cluster)) === before + 1
    await until('the metric counts it once', isCounted)
  })
})
