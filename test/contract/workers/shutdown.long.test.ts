/** The end of the last node, with workers and tasks in the middle of their work. */
import { readFileSync } from 'node:fs'
import t from 'tap'
import { note, Scripted, wait } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const workers = {
  plain: Scripted,
  leaver: class extends Scripted {
    override stop(reason: string): void {
      this.state.set('stopped', reason)
    }
  },
  relaxed: class extends Scripted {
    static override readonly durability = 'relaxed'
  },
}
const app = await ScriptedCluster.start(t, {
  workers,
  tasks: ['task'],
  config: { pool: { threads: 2 } },
})
const { cluster } = app

t.test('a node that stops finishes turns, tasks and their work, and loses nothing', async (t) => {
  const [slow, working, blank] = [app.worker('plain'), app.worker('plain'), app.worker('plain')]
  const [alone, crowded, relaxed] = [
    app.worker('leaver'),
    app.worker('leaver'),
    app.worker('relaxed'),
  ]
  await Promise.all([blank.state(), alone.add(), crowded.connect()])
  await working.run((self) => {
    const { call } = self.workers.get<Scripted>('plain', self.key)
    self.waitUntil(wait('end').then(() => call.add('saved')))
  })
  await app.task('task').run((ctx) => ctx.waitUntil(wait('end').then(() => note('finished'))))
  const running = Promise.all([
    slow.run((self) => wait('end').then(() => self.add())),
    app.task('task').run(() => wait('end').then(() => 'waited')),
  ])
  await app.noted('end', 4)
  await Promise.all(Array.from({ length: 50 }, () => relaxed.add()))

  const exited = cluster.terminate('n1')
  await until('it waits', async () =>
    JSON.stringify(await cluster.get('/api/status')).includes('waits for running work'),
  )
  app.open('end')
  t.same([await running, await exited, app.notes('finished')], [[1, 'waited'], 0, ['finished']])

  cluster.startNode('n1')
  await cluster.readyNode('n1')
  await slow.stores('n', 1)
  t.same(await working.stored(), { saved: '1' })
  t.same(await relaxed.stored(), { n: '50' })
  for (const worker of [alone, crowded]) t.match(await worker.stored(), { stopped: 'closed' })
  await t.rejects(blank.stored(), /ARIES_E_WORKER_UNKNOWN/, 'nobody has written to it')
})

t.test('the processes of a node end with it, also if a task never does', async () => {
  await until('it serves', async () => (await app.worker('plain').add()) === 1)
  const processes = [await app.process('host'), await app.process('pool')]
  await app.task('task').run(() => {
    setTimeout(() => {
      for (note('loops'); ;);
    }, 20)
  })
  await app.noted('loops')
  await cluster.kill('n1')
  const runs = (pid: number): boolean => {
    try {
      // Nobody may be there to collect it.
      return !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'))
    } catch {
      return false
    }
  }
  await until('they have ended', () => !processes.some(({ pid }) => runs(pid)))
})
