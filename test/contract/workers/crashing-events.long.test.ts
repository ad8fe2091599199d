/** Events that Aries repeats by itself come to an end or slow down, although each attempt kills the host. */
import { rmSync } from 'node:fs'
import { connect } from 'aries/client'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { writeProject } from '../../helpers/project-cluster.ts'
import { isOpen, note, Scripted } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const PATIENCE_MS = 400_000

const workers = {
  deadly: class extends Scripted {
    static readonly sessions = 'durable'
    crash(event: string): void {
      if (event !== this.key) return
      note(event)
      process.kill(process.pid, 'SIGKILL')
    }
    override alarm(): void {
      this.crash('alarm')
    }
    override webSocketMessage(): void {
      this.crash('message')
    }
    override webSocketClose(): void {
      this.crash('close')
    }
  },
}
const consumer = { max_batch_size: 1, max_retries: 0 }
const project = writeProject({
  wrangler: {
    queues: {
      producers: [{ binding: 'QUEUE', queue: 'work' }],
      consumers: [
        { ...consumer, queue: 'work', dead_letter_queue: 'dead' },
        { ...consumer, queue: 'dead' },
      ],
    },
    compatibility_flags: ['nodejs_compat'],
  },
  files: {
    'index.ts': `import { appendFileSync } from 'node:fs'
      export default {
        fetch: async (request, { QUEUE }) => new Response(await QUEUE.send(await request.text(), { delaySeconds: 1 })),
        queue({ queue, messages: [{ body }] }) {
          appendFileSync(body, 'queue ' + queue + '\\n')
          if (queue === 'work') process.kill(process.pid, 'SIGKILL')
        },
      }`,
  },
})
const config = { cloudflare: project, classes: { deadly: { isolation: 'process' } } }
const app = await ScriptedCluster.start(t, { workers, config })
t.teardown(() => rmSync(project, { recursive: true }))
t.jobs = 4

t.test('an alarm is kept, tried slowly, and shown', async (t) => {
  const worker = app.worker('deadly', 'alarm')
  await worker.ask((self) => self.setAlarm(Date.now() + 3_000))
  await until(
    'its quick retries are over',
    () => app.cluster.logs(10_000).includes('alarm keeps failing'),
    PATIENCE_MS,
  )
  t.ok(app.notes('alarm').length >= 11, 'after all its retries')
  await until(
    'the worker has its alarm',
    async () => !!(await worker.run((self) => self.getAlarm())),
  )
  const shown = /the alarm of deadly\/alarm keeps failing, and is tried every 10 minutes/
  const status = () => aries(['status', '--admin', app.cluster.adminAddress])
  await until('the status shows it', async () => shown.test((await status()).stdout))
})

t.test('an alarm outlasts a start that crashes, which leaves the shared host', async (t) => {
  class Unstartable extends Scripted {
    override start(): void {
      if (!isOpen('broken') || isOpen('fixed')) return
      note('start')
      process.kill(process.pid, 'SIGABRT')
    }
    override alarm(): void {
      if (isOpen('fixed')) note('fired')
      else this.setAlarm(Date.now() + 500)
    }
  }
  const own = await ScriptedCluster.start(t, { workers: { unstartable: Unstartable } })
  await own.worker('unstartable').run((self) => self.setAlarm(1))
  own.open('broken')
  await own.crash()
  await own.logged(/worker in quarantine/)
  await own.noted('start', own.notes('start').length + 1)
  const { pid } = await own.process('host')
  await own.noted('start', own.notes('start').length + 1)
  own.open('fixed')
  await own.noted('fired')
  t.equal((await own.process('host')).pid, pid)
})

t.test('a queue message goes to the dead letters', async (t) => {
  await fetch(`${app.cluster.url}/send`, { method: 'POST', body: `${app.folder}/notes` })
  await until('it is delivered again', () => app.notes('queue').length > 1, PATIENCE_MS)
  t.same(app.notes('queue'), ['queue work', 'queue dead'])
  await app.logged(/limit reached: queues.consumers\[\].max_retries/)
})

t.test('a client that resumes its session is closed for good', async (t) => {
  let code: number | undefined
  const client = connect(`${app.cluster.url.replace('http', 'ws')}/deadly/message`, {
    onClose: (closing) => (code = closing),
  })
  t.teardown(() => client.close())
  client.send('hello')
  await until('it ends', () => code !== undefined || app.notes('message').length > 4, PATIENCE_MS)
  t.equal(code, 1011)
})

t.test('a durable session ends without its close handler', async (t) => {
  const worker = app.worker('deadly', 'close')
  const guest = await worker.connect()
  guest.socket.close()
  await app.noted('close')
  // Each request opens the worker again after a crash.
  await until(
    'the handler is left out',
    async () => {
      await worker.state()
      return (
        app.notes('close').length > 3 || /without its close handler/.test(app.cluster.logs(10_000))
      )
    },
    PATIENCE_MS,
  )
  t.equal(app.notes('close').length, 3)
  t.equal(await worker.run((self) => self.webSockets.size), 0)
})
