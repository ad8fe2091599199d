/** No client holds up other workers, and the operator can end each wait of a node. */
import { readFileSync, writeFileSync } from 'node:fs'
import t from 'tap'
import { Scripted, wait } from '../../helpers/scripted.ts'
import { type Remote, type RemoteWorker, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'
import { begin, command, prints } from './answers.ts'

class Interleaving extends Scripted {
  static readonly interleaving = true
}

class Broken extends Scripted {
  override async start(): Promise<void> {
    throw new Error('no start')
  }
}

const WAITS = /waits for running work.*--finish-timeout/

/** A download that ends when the gate opens. */
function download(remote: Remote<unknown>, gate = 'never') {
  const url = remote.url((_, name) => {
    async function* pieces() {
      yield Buffer.from('first,')
      await wait(name)
      yield Buffer.from('last')
    }
    return new Response(ReadableStream.from(pieces()))
  }, gate)
  return begin(url)
}

async function workerOn(app: ScriptedCluster, name: string, node: string): Promise<RemoteWorker> {
  const worker = app.worker(name)
  await worker.add()
  await worker.move(node)
  return worker
}

t.test('with a setting that no test outlasts', async (t) => {
  const app = await ScriptedCluster.start(t, {
    nodes: 2,
    workers: { chat: Scripted, room: Interleaving, solo: Scripted },
    tasks: ['export'],
    config: { finishTimeoutMs: '1h' },
  })
  const { cluster } = app
  const aries = (...args: string[]) => command(cluster, ...args)
  const undrain = async (node: string): Promise<void> => {
    await cluster.post(`/api/nodes/${node}/undrain`)
    for (const id of cluster.nodeIds) {
      await until(`${id} knows that ${node} is back`, async () => {
        const response = await fetch(`${cluster.adminUrl(id)}/api/cluster`)
        return !/"(draining|cordoned)":true/.test(await response.text())
      })
    }
  }
  const solo = await workerOn(app, 'solo', 'n1')
  const others = [await workerOn(app, 'chat', 'n1'), await workerOn(app, 'chat', 'n2')]
  // Without a worker besides the canary, no test would be put off.
  others.push(await workerOn(app, 'chat', 'n1'))

  await t.test('no worker waits for the response of another class or node', async (t) => {
    const answer = await download(solo, 'alone')
    await solo.shows('staysFor', 'response')
    const deploy = aries('deploy', '--node', 'n1', 'n2')
    await prints(deploy, WAITS)
    for (const other of others) await other.shows('generation', 2)
    t.equal((await solo.info()).generation, 1)
    app.open('alone')
    t.equal(await answer.ended, 'first,last')
    t.match(await deploy.ended, { code: 0, stdout: /n1 runs the new code.*3 workers.*\nn2 runs/ })
    await solo.shows('generation', 2)
    await (await workerOn(app, 'room', 'n1')).shows('generation', 2)
  })

  await t.test('a class that is tested late still stops the deploy', async (t) => {
    await cluster.post('/api/nodes/n2/cordon')
    const answer = await download(solo, 'broken')
    await solo.shows('staysFor', 'response')
    app.write('solo', Broken)
    const deploy = aries('deploy', '--node', 'n1')
    for (const chat of [others[0]!, others[2]!]) await chat.shows('generation', 3)
    const newcomer = app.worker('solo')
    t.equal(await newcomer.add(), 1, 'a new worker gets no untested code')
    await undrain('n2')
    app.open('broken')
    t.equal(await answer.ended, 'first,last')
    t.match(await deploy.ended, { code: 1, stdout: /no worker of class solo starts/ })
    t.equal(await solo.add(), 2)
    app.write('solo', Scripted)
    await newcomer.move('n2')
  })

  await t.test('nor does a worker wait for such a response in a trial', async (t) => {
    const answer = await download(solo, 'trial')
    await solo.shows('staysFor', 'response')
    const deploy = aries('deploy', '--trial', '1s')
    await prints(deploy, /waiting for running responses.*--finish-timeout/)
    for (const other of others) await other.shows('generation', 4)
    app.open('trial')
    t.equal(await answer.ended, 'first,last')
    t.equal((await deploy.ended).code, 0)
    await solo.shows('generation', 4)
  })

  await t.test('long polls that overlap do not keep their worker', async (t) => {
    const room = await workerOn(app, 'room', 'n1')
    let [polls, isPolling] = [0, true]
    const poll = async (ms: number): Promise<void> => {
      for (; isPolling; polls++)
        await room.run((_, forMs) => new Promise((done) => setTimeout(done, forMs, 0)), ms)
    }
    const clients = Promise.all([poll(1_700), poll(2_300)])
    await until('the polls repeat', () => polls > 0)
    t.match(await aries('move', `room/${room.key}`, 'n2').ended, { code: 0, stdout: /n2/ })
    isPolling = false
    await t.resolves(clients, 'no poll fails')
  })

  await t.test('a deadline for one worker ends the wait of an earlier command', async (t) => {
    const [first, second] = [others[0]!, solo]
    const [cut, whole] = [await download(first), await download(second, 'other worker')]
    const guest = await first.connect()
    const drain = aries('drain', 'n1')
    await prints(drain, WAITS)
    await aries('move', `chat/${first.key}`, 'n2', '--finish-timeout', '0').ended
    await first.shows('node', 'n2')
    t.equal(await cut.ended, 'cut')
    guest.say((self, _, socket) => socket.send(self.node))
    t.same(await guest.hears(1), ['n2'], 'its WebSocket has moved with it')
    app.open('other worker')
    t.equal(await whole.ended, 'first,last')
    t.match(await drain.ended, { code: 1, stdout: /has cut 1 running response/ })
    await undrain('n1')
  })

  await t.test('the status lists an old process, and a command ends it', async (t) => {
    const answer = await download(app.task('export'))
    const { stderr } = await aries('deploy').ended
    t.match(stderr, /finishes 1 response with the old code, whose timers also go on/)
    t.match((await aries('status').ended).stdout, /old pool \d+ \(1 response, 3\d{3} s left\)/)
    const [, advice] = /`aries (.*--finish-timeout 0)`/.exec(stderr)!
    t.equal((await aries(...advice!.split(' ')).ended).code, 0)
    t.equal(await answer.ended, 'cut')
    await until('it is gone', async () => !/old pool/.test((await aries('status').ended).stdout))
  })

  await t.test('the deadline aborts no turn, also on the last node', async (t) => {
    await cluster.post('/api/nodes/n1/drain')
    const answer = await download(solo)
    const turn = others[1]!.run(async () => {
      await wait('turn')
      return 'done'
    })
    await app.noted('turn')
    const restart = aries('restart', 'n2')
    await prints(restart, WAITS)
    t.match((await aries('status').ended).stdout, /n2: it is stopping/)
    await cluster.post('/api/nodes/n2/deadline', { command: 'test', leftMs: 0 })
    await prints(restart, /waits for running work: 2 responses\n/)
    await aries('status').ended
    await aries('status').ended
    app.open('turn')
    t.equal(await turn, 'done')
    t.equal(await answer.ended, 'cut')
    t.equal((await restart.ended).code, 0)
    await undrain('n1')
  })

  await t.test('a turn that outlasts the deadline may still send its response', async (t) => {
    const url = (await workerOn(app, 'chat', 'n2')).url(async () => {
      await wait('late turn')
      async function* pieces() {
        yield Buffer.from('first,')
        await new Promise((done) => setTimeout(done, 250))
        yield Buffer.from('last')
      }
      return new Response(ReadableStream.from(pieces()))
    }, undefined)
    await cluster.post('/api/nodes/n1/drain')
    const answer = begin(url)
    await app.noted('late turn')
    const restart = aries('restart', 'n2', '--finish-timeout', '0')
    await prints(restart, /waits for running work/)
    for (let i = 0; i < 3; i++) await aries('status').ended
    app.open('late turn')
    t.equal(await (await answer).ended, 'first,last')
    t.equal((await restart.ended).code, 0)
    await undrain('n1')
  })

  await t.test(
    'with a deadline of 0, a trial cuts the responses of workers and tasks',
    async (t) => {
      const answers = [await download(solo), await download(app.task('export'))]
      t.equal((await aries('deploy', '--trial', '1s', '--finish-timeout', '0').ended).code, 0)
      t.notMatch((await aries('status').ended).stdout, /[1-9]\d s left/)
      for (const { ended } of answers) t.equal(await ended, 'cut')
    },
  )

  await t.test('a lowered setting binds the waits that run', async (t) => {
    const ofTask = await download(app.task('export'))
    t.equal((await aries('deploy').ended).code, 0)
    const chat = await workerOn(app, 'chat', 'n1')
    const ofWorker = await download(chat)
    const move = aries('move', `chat/${chat.key}`, 'n2')
    await prints(move, WAITS)
    const text = readFileSync(cluster.configFile, 'utf8')
    writeFileSync(cluster.configFile, text.replace('finishTimeoutMs: 1h', 'finishTimeoutMs: 1s'))
    t.equal((await move.ended).code, 0)
    t.same([await ofWorker.ended, await ofTask.ended], ['cut', 'cut'])
  })

  await t.test('the flag also gives more time than the setting', async (t) => {
    const chat = await workerOn(app, 'chat', 'n1')
    const answer = await download(chat, 'longer')
    const drain = aries('drain', 'n1', '--finish-timeout', '1h')
    await prints(drain, /at most 3590 s more/)
    app.open('longer')
    t.equal(await answer.ended, 'first,last')
    t.equal((await drain.ended).code, 0)
  })

  await t.test('a bad deadline is refused', async (t) => {
    const noUnit = await aries('drain', 'n1', '--finish-timeout', '30').ended
    t.match(noUnit, { code: 2, stderr: /needs a unit/ })
    const good = { command: 'test', leftMs: 0 }
    for (const bad of [{ command: '' }, { leftMs: -1 }, { leftMs: 1e12 }, { worker: 7 }]) {
      const { status } = await cluster.post('/api/nodes/n1/deadline', { ...good, ...bad })
      t.equal(status, 400, JSON.stringify(bad))
    }
  })
})
