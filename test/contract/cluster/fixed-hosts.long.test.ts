/** Several host processes on a node: `host.processes` with a number. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { startAries } from '../../helpers/aries.ts'
import { administer, startPostgres } from '../../helpers/postgres.ts'
import { Scripted } from '../../helpers/scripted.ts'
import { type RemoteWorker, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'
import { PATIENCE_MS, pidOf, pidsOf, runsHosts, statusOf } from './hosts.ts'

/** Makes workers until so many processes have one. */
async function spread(app: ScriptedCluster, processes: number): Promise<RemoteWorker[]> {
  const byPid = new Map<unknown, RemoteWorker>()
  await until(`${processes} processes have workers`, async () => {
    const worker = app.worker('game')
    await worker.add()
    return byPid.set(await pidOf(worker), worker).size >= processes
  })
  return [...byPid.values()]
}

t.test('a number of hosts', async (t) => {
  const app = await ScriptedCluster.start(t, {
    workers: { game: Scripted, seat: Scripted },
    config: { host: { processes: 3, sleepAfterMs: 0 }, classes: { seat: { perNodeMax: 3 } } },
  })
  const { cluster } = app
  await runsHosts(app, 3)
  const workers = await spread(app, 3)

  await t.test('are shown by `ps`, `top` and the page', async (t) => {
    const aries = (...args: string[]) =>
      startAries([...args, '--admin', cluster.adminAddress]).ended
    t.match((await aries('ps')).stdout, /SESSIONS +HOST +NOTE/)
    const { stdout } = await aries('top', '--once')
    const page = await (await fetch(`http://${cluster.adminAddress}/`)).text()
    for (const pid of await pidsOf(workers)) {
      t.match(stdout, new RegExp(`^n1 +\\d +${pid} `, 'm'))
      t.match(page, `>${pid}<`)
    }
  })

  await t.test('all stay after a broken deploy, and are replaced by a good one', async (t) => {
    const guests = await Promise.all(workers.map((worker) => worker.connect()))
    const before = await pidsOf(workers)
    app.write('game', 'export default class extends Scripted { start() { broken() } }')
    t.match((await cluster.post('/api/nodes/n1/deploy')).body, { failure: /broken/ })
    await runsHosts(app, 3)
    t.same(await pidsOf(workers), before)
    app.write('game', Scripted)
    t.has((await cluster.post('/api/nodes/n1/deploy')).body, { failure: null })
    await runsHosts(app, 3)
    t.equal(new Set([...before, ...(await pidsOf(workers))]).size, 6)
    for (const guest of guests) {
      guest.say('hello')
      t.same(await guest.hears(1), ['1:hello'])
    }
  })

  await t.test('a worker that crashes again and again ends none of the others', async (t) => {
    const [crashing, ...others] = workers
    const before = await pidsOf(others)
    for (let i = 0; i < 2; i++) {
      await crashing!.ask(() => process.kill(process.pid, 'SIGSEGV'))
      await until('it is back', async () => (await crashing!.ask(() => 0)).status === 200)
    }
    await crashing!.shows('quarantined', true)
    t.same(await pidsOf(others), before)
    t.equal(await crashing!.add(), 2)
    await runsHosts(app, 3 + 1)
  })

  await t.test(
    'an endless turn leaves the node ready, and new workers open elsewhere',
    async (t) => {
      const pid = await pidOf(workers[1]!)
      const endless = workers[1]!.ask(() =>
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0),
      )
      await until('it is noticed', async () =>
        /a worker blocks/.test((await statusOf(app)).notes.join()),
      )
      t.ok((await statusOf(app)).ready)
      t.equal(await workers[2]!.add(), 2)
      t.notOk((await pidsOf(Array.from({ length: 8 }, () => app.worker('game')))).includes(pid))
      process.kill(Number(pid), 'SIGKILL')
      await endless
    },
  )

  await t.test('share the places of `perNodeMax`, also in a burst', async (t) => {
    const seats = Array.from({ length: 12 }, () => app.worker('seat'))
    const answers = await Promise.all(seats.map((seat) => seat.ask((self) => self.add())))
    t.equal(answers.filter(({ status }) => status === 200).length, 3)
    t.equal(answers.filter(({ code }) => code === 'ARIES_E_NO_NODE').length, 9)
  })

  await t.test('a wrong value is refused with its line', async (t) => {
    const file = join(cluster.dir, 'wrong.yaml')
    for (const value of ['0', 'many', '1.5']) {
      writeFileSync(
        file,
        readFileSync(cluster.configFile, 'utf8').replace('processes: 3', `processes: ${value}`),
      )
      const { stderr } = await startAries(['check', '--config', file]).ended
      t.match(stderr, /wrong\.yaml:\d+.*host\.processes/, stderr)
    }
  })
})

t.test('stops adding hosts before PostgreSQL has no connections left', async (t) => {
  const postgres = await startPostgres()
  t.teardown(() => postgres.stop())
  await administer(postgres, 'ALTER SYSTEM SET max_connections = 18')
  await postgres.restart()
  const app = await ScriptedCluster.start(t, {
    store: postgres.url,
    workers: { game: Scripted },
    config: { host: { processes: 16 } },
  })
  const note = /it runs \d of 16 host processes: .* raise its `max_connections`/
  await until(
    'the status says so',
    async () => note.test((await statusOf(app)).notes.join()),
    PATIENCE_MS,
  )
  const workers = await spread(app, 2)
  await workers[0]!.run((self) => self.fill(5 * 2 ** 20))
  t.has((await app.cluster.post('/api/nodes/n1/deploy')).body, { failure: null })
  process.kill(Number(await pidOf(workers[0]!)), 'SIGKILL')
  for (const worker of workers)
    t.has(await worker.ask((self) => self.state.get('n'), { method: 'GET' }), { body: '1' })
})
