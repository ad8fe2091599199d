import { join } from 'node:path'
import t from 'tap'
import { TestCluster } from '../../helpers/cluster.ts'
import { Client } from '../../helpers/load.ts'
import { until } from '../../helpers/until.ts'

t.test('new workers open elsewhere while the host process of a node is paused', async (t) => {
  const cluster = await TestCluster.start({ times: 'production', nodes: 2 })
  t.teardown(() => cluster.stop())
  const client = new Client(cluster.url)
  t.teardown(() => client.close())
  const n1 = (await cluster.get('/api/status')).find(({ id }) => id === 'n1')
  const { pid } = n1!.processes.find(({ role }) => role === 'host')!
  // What it has told of a class is not asked again: then the worker is claimed for it at once.
  let opened = 0
  await until('it has opened one', async () => {
    return (await client.send('POST', `/counter/before${opened++}`)).node === 'n1'
  })
  process.kill(pid, 'SIGSTOP')
  t.teardown(() => process.kill(pid, 'SIGCONT'))

  // Nobody knows it yet: some are given to that process, and taken back.
  const keys = Array.from({ length: 20 }, (_, i) => `k${i}`)
  const answers = await Promise.all(keys.map((key) => client.send('POST', `/counter/${key}`)))
  t.same(new Set(answers.map(({ status, node }) => `${status} ${node}`)), new Set(['200 n2']))

  process.kill(pid, 'SIGCONT')
  for (const key of keys) {
    const { body } = await client.send('POST', `/counter/${key}`)
    t.match(JSON.parse(body), { value: 2 }, 'nor does it take them back when it goes on')
  }
  if (!t.passing()) t.comment(cluster.logs())
})

t.test('no worker is blamed for a process that is stopped soon after a crash', async (t) => {
  const folder = t.testdir({
    'idle.js': `import { Worker } from 'aries'
export default class Idle extends Worker {
  fetch(request) {
    if (request.method === 'POST') process.kill(process.pid, 'SIGSTOP')
    return new Response(String(process.pid))
  }
}`,
  })
  const cluster = await TestCluster.start({
    times: 'production',
    nodes: 1,
    routes: [{ path: '/idle/:key', worker: join(folder, 'idle.js') }],
    config: { host: { requestTimeoutMs: 2_000 } },
  })
  t.teardown(() => cluster.stop())
  const url = `${cluster.url}/idle/a`
  let pid = 0
  const inAnotherProcess = (): Promise<void> =>
    until('the worker is in another process', async () => {
      const now = Number(await (await fetch(url)).text())
      const isOther = now > 0 && now !== pid
      if (isOther) pid = now
      return isOther
    })
  await inAnotherProcess()
  process.kill(pid, 'SIGABRT')
  await inAnotherProcess()
  // The signal arrives during a turn, as it would in a busy process.
  await fetch(url, { method: 'POST' })
  await inAnotherProcess()
  t.match(cluster.logs(), 'the system does not run the host process')
  t.notMatch(cluster.logs(), 'ARIES_E_QUARANTINED')
})
