/** Moves for balance leave workers with running work alone. */
import t from 'tap'
import { Scripted, wait } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'

class Interleaving extends Scripted {
  static readonly interleaving = true
}

t.test('a node that returns gets the workers whose work is short', async (t) => {
  const app = await ScriptedCluster.start(t, {
    nodes: 2,
    workers: { chat: Scripted, room: Interleaving },
    heuristics: 'rebalancing',
    // All workers prefer n2, so their moves do not depend on the load of this machine.
    config: { classes: { chat: { near: { node: 'n2' } }, room: { near: { node: 'n2' } } } },
  })
  const { cluster } = app
  await cluster.post('/api/nodes/n2/drain')
  const held = [app.worker('room'), app.worker('chat'), app.worker('chat')] as const
  const work = Promise.all([
    held[0].run(() => wait('work')),
    held[1].run(() => wait('work')),
    held[2].run((self) => self.waitUntil(wait('work')) ?? 0),
  ])
  for (const worker of held) await worker.shows('staysFor', 'event')
  const busy = app.worker('room')
  let isBusy = true
  const clients = Array.from({ length: 4 }, async () => {
    while (isBusy) await busy.run(() => new Promise((done) => setTimeout(done, 20, 0)))
  })

  await cluster.post('/api/nodes/n2/undrain')
  await busy.shows('node', 'n2')
  isBusy = false
  await Promise.all(clients)
  for (const worker of held) t.match(await worker.info(), { node: 'n1', staysFor: 'event' })
  t.equal(await held[0].add(), 1)

  app.open('work')
  await work
  for (const worker of held) await worker.shows('node', 'n2')
  t.notMatch(cluster.logs(10_000), /"move failed"/)
})
