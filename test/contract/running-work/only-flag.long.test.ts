/** `--finish-timeout` in a cluster that has neither `finishTimeoutMs` nor an edition. */
import t from 'tap'
import { Scripted, wait } from '../../helpers/scripted.ts'
import { type Remote, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'
import { begin, command, prints } from './answers.ts'

const WAITS = /waits for running work.*--finish-timeout/

const app = await ScriptedCluster.start(t, {
  nodes: 2,
  workers: { chat: Scripted },
  tasks: ['feed'],
})
const { cluster } = app
const aries = (...args: string[]) => command(cluster, ...args)

/** An event stream that ends when the gate opens. */
function events(remote: Remote<unknown>, gate = 'never', method = 'POST') {
  const url = remote.url((_, name) => {
    async function* pieces() {
      yield Buffer.from('data: first\n\n')
      await wait(name)
      yield Buffer.from('data: last\n\n')
    }
    const headers = { 'content-type': 'text/event-stream' }
    return new Response(ReadableStream.from(pieces()), { headers })
  }, gate)
  return begin(url, method)
}

const chat = app.worker('chat')
await chat.add()
await chat.move('n1')
const name = `chat/${chat.key}`

await t.test('a move waits with the flag, and the next command does not', async (t) => {
  const answer = await events(chat, 'move')
  const move = aries('move', name, 'n2', '--finish-timeout', '1h')
  await prints(move, WAITS)
  app.open('move')
  t.match(await answer.ended, 'last')
  t.equal((await move.ended).code, 0)

  const next = await events(chat)
  t.equal((await aries('move', name, 'n1').ended).code, 0)
  t.equal(await next.ended, 'data: first\n\n', 'it ends in the regular way')
})

await t.test('a deploy waits, and the feeds of tasks follow the new code', async (t) => {
  const answer = await events(chat, 'deploy')
  const [feed, report] = [
    await events(app.task('feed'), 'never', 'GET'),
    await events(app.task('feed')),
  ]
  const deploy = aries('deploy', '--finish-timeout', '1h')
  await prints(deploy, WAITS)
  app.open('deploy')
  t.match(await answer.ended, 'last')
  t.equal((await deploy.ended).code, 0)
  let end: string | undefined
  void feed.ended.then((text) => {
    end = text
  })
  await until('the feed has ended', () => end !== undefined)
  t.equal(end, 'data: first\n\n')
  t.match((await aries('status').ended).stdout, /old pool \d+ \(1 response, 3\d{3} s left\)/)
  t.equal((await aries('deploy', '--cancel', '--finish-timeout', '0').ended).code, 0)
  t.equal(await report.ended, 'cut')
})

await t.test('with 0, a trial cuts the responses of workers and tasks', async (t) => {
  const answers = [await events(chat), await events(app.task('feed'))]
  t.equal((await aries('deploy', '--trial', '1s', '--finish-timeout', '0').ended).code, 0)
  t.notMatch((await aries('status').ended).stdout, /[1-9]\d s left/)
  for (const { ended } of answers) t.equal(await ended, 'cut')
})

await t.test('with 0, a drain cuts with an error, and a WebSocket moves', async (t) => {
  const answer = await events(chat)
  const guest = await chat.connect()
  const drain = await aries('drain', 'n1', '--finish-timeout', '0').ended
  t.match(drain, { code: 1, stdout: /has cut 1 running response/ })
  t.equal(await answer.ended, 'cut')
  guest.say((self, _, socket) => socket.send(self.node))
  t.same(await guest.hears(1), ['n2'])
})

await t.test('a turn that outlasts the deadline may still send its response', async (t) => {
  const url = chat.url(async () => {
    await wait('turn')
    async function* pieces() {
      yield Buffer.from('first,')
      await new Promise((done) => setTimeout(done, 250))
      yield Buffer.from('last')
    }
    return new Response(ReadableStream.from(pieces()))
  }, undefined)
  const answer = begin(url)
  await app.noted('turn')
  const restart = aries('restart', 'n2', '--finish-timeout', '0')
  await prints(restart, /waits for running work/)
  for (let i = 0; i < 3; i++) await aries('status').ended
  app.open('turn')
  t.equal(await (await answer).ended, 'first,last')
  t.equal((await restart.ended).code, 0)
})
