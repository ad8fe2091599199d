import t from 'tap'
import { Scripted } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'

t.test('a request waits for the only node with newer code while that is paused', async (t) => {
  const workers = {
    versioned: class extends Scripted {
      static override readonly version = process.env['MEMBER'] === 'n2' ? 2 : 1
      static override migrate(): void {}
    },
  }
  const app = await ScriptedCluster.start(t, {
    nodes: 2,
    workers,
    env: (id) => ({ MEMBER: id }),
    config: { front: { ownerTimeoutMs: 240_000 } },
  })
  const worker = app.worker('versioned')
  await worker.add()
  if ((await worker.info()).node === 'n1') await worker.move('n2')
  await worker.add()

  const host = await app.process('host', 'n2')
  const node = app.cluster.pid('n2')
  process.kill(node, 'SIGSTOP')
  process.kill(host.pid, 'SIGKILL')
  const asking = worker.ask((self) => self.add(), { headers: { 'idempotency-key': 'k' } })
  try {
    await app.logged(/evicted/)
    // A command looks for the owner only once, so its end shows that n1 has tried the worker.
    await t.rejects(worker.command('thaw'), /ARIES_E_NO_TARGET.*newer version/)
  } finally {
    process.kill(node, 'SIGCONT')
  }
  t.match(await asking, { status: 200, body: '3' })
})
