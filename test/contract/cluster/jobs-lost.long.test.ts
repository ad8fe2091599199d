import t from 'tap'
import { isAlive } from '../../helpers/exit.ts'
import { until } from '../../helpers/until.ts'
import { JobCluster } from './job-cluster.ts'

t.test('a job on a node that stops', async (t) => {
  const c = await JobCluster.start(
    t,
    { cpu: 4, drainMs: 500 },
    { times: 'production', key: 'a key of the cluster' },
  )
  const { cluster } = c
  await t.test('refuses to list or run jobs without the key', async (t) => {
    const answer = await fetch(`http://${cluster.adminAddress}/api/jobs`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ module: 'echo.ts' }),
    })
    t.equal(answer.status, 401)
    t.match(await answer.json(), { error: { code: 'ARIES_E_UNAUTHORIZED' } })
    const { code, stderr } = await c.start(['jobs'], undefined, 'another key, as long').ended
    t.equal(code, 1)
    t.match(stderr, /set ARIES_CLUSTER_KEY/)
    t.equal((await c.aries('run', 'echo.ts', '4')).code, 4)
  })

  await t.test('a killed node: its jobs end, and are lost or run again elsewhere', async (t) => {
    const once = await c.detach('stay.ts')
    const victim = (await c.untilState(once, 'running')).node!
    const other = victim === 'n1' ? 'n2' : 'n1'
    await cluster.post(`/api/nodes/${other}/cordon`)
    const again = await c.detach('stay.ts', ['deaf'], { restart: true })
    t.equal((await c.untilState(again, 'running')).node, victim)
    await cluster.post(`/api/nodes/${other}/undrain`)
    const pids = [...(await c.pids(once)), ...(await c.pids(again))]
    const follower = c.start(['logs', once, '--follow'])
    await until('its output is followed', () => /pids/.test(follower.stdout()))
    await cluster.kill(victim)
    await until('nothing of its jobs is left', () => !pids.some(isAlive))
    const lost = await c.untilState(once, 'lost')
    t.match(lost, { exitCode: null, node: victim, why: /ended or was cut off/ })
    t.equal((await follower.ended).code, 0)
    await until('the other job runs again', async () => (await c.job(again)).runs > 1)
    t.match(await c.job(again), { state: 'running', node: other, runs: 2 })
    const [pid] = await c.pids(again)
    cluster.startNode(victim)
    await cluster.readyNode(victim)

    await t.test('a drain moves jobs that can restart, and names the others', async (t) => {
      const stays = await c.detach('stay.ts')
      const at = (await c.untilState(stays, 'running')).node!
      await cluster.post(`/api/nodes/${at === 'n1' ? 'n2' : 'n1'}/undrain`)
      const { code, stdout } = await c.aries('drain', at)
      t.equal(code, 1)
      t.match(stdout, `job ${stays} still runs there`)
      if (at === other) {
        await until('it runs on another node', async () => (await c.job(again)).node === victim)
        t.notOk(isAlive(pid!), 'and here no more')
      }
      t.equal((await c.aries('kill', stays)).code, 0)
      await c.untilState(stays, 'ended')
      await cluster.post(`/api/nodes/${at}/undrain`)
    })
  })

  await t.test('a stopped node ends its jobs and tells the reason', async (t) => {
    const id = await c.detach('stay.ts', ['deaf'])
    const { node } = await c.untilState(id, 'running')
    const pids = await c.pids(id)
    t.equal(await cluster.terminate(node!), 0)
    t.notOk(pids.some(isAlive), 'nothing of it is left')
    t.match(await c.untilState(id, 'ended'), { signal: 'SIGKILL', why: /was stopped/ })
  })

  if (!t.passing()) t.comment(cluster.logs(60))
})
