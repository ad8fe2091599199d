/** Callers remember the port of a worker's host, which a pool may get after a deploy or a restart. */
import { once } from 'node:events'
import { createServer, type Server } from 'node:net'
import t from 'tap'
import { Scripted } from '../../helpers/scripted.ts'
import { eventually, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const app = await ScriptedCluster.start(t, {
  nodes: 2,
  // The system gives other tests lower ports.
  ports: { n1: '61200-61231' },
  workers: { caller: Scripted, callee: Scripted },
  config: { classes: { caller: { pin: 'n2' }, callee: { pin: 'n1' } } },
})

/** Kills a process of n1, and holds its port, so that the next process takes the lowest other port. */
async function displace(role: 'host' | 'pool'): Promise<Server> {
  const { pid, port } = await app.process(role)
  process.kill(app.cluster.pid('n1'), 'SIGSTOP')
  process.kill(pid, 'SIGKILL')
  const holder = await eventually('the port is free', async () => {
    const server = createServer((socket) => socket.destroy()).listen(port, '127.0.0.1')
    await once(server, 'listening')
    return server.unref()
  }).finally(() => process.kill(app.cluster.pid('n1'), 'SIGCONT'))
  await until(`another ${role} runs`, async () => (await app.process(role)).pid !== pid)
  return holder
}

t.test('requests and calls find a worker whose former port belongs to a pool', async (t) => {
  const [caller, callee] = [app.worker('caller'), app.worker('callee')]
  const call = () =>
    caller.run((self, key) => self.workers.get<Scripted>('callee', key).call.add(), callee.key)
  t.same([await callee.add(), await call()], [1, 2])
  const { port } = await app.process('host')
  const holder = await displace('host')
  holder.close()
  await displace('pool')
  t.equal((await app.process('pool')).port, port)
  t.same([await call().catch(String), await callee.add().catch(String)], [3, 4])
})

t.test('a host tells a front that takes it for a pool to try another node', async (t) => {
  const { port } = await app.process('host')
  const init = { method: 'POST', body: 'text', headers: { 'aries-task': 'hello' } }
  const { status, headers } = await fetch(`http://127.0.0.1:${port}/`, init)
  t.same([status, headers.get('aries-load')], [404, 'lacks-task'])
})
