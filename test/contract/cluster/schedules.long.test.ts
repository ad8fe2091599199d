import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { parse, stringify } from 'yaml'
import { askAdmin } from '../../helpers/admin.ts'
import { aries } from '../../helpers/aries.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const worker = fileURLToPath(new URL('../../host/fixtures/agenda.ts', import.meta.url))

type Stored = { alarmMs?: number | null; entries?: { name: string; text: string }[] }
type Rang = readonly [at: number, name: string, payload: unknown]

t.test('the configuration wakes a worker that nobody has requested', async (t) => {
  const yearly = { worker, key: 'all', cron: '0 0 1 1 *', timeZone: 'Europe/Berlin' }
  const tick = { worker, key: 'all', everyMs: '1s', payload: { full: true } }
  const cluster = await TestCluster.start({
    times: 'production',
    nodes: 2,
    routes: [{ path: '/agenda/:key', worker }],
    config: { host: { sleepAfterMs: 100 }, schedules: { tick, yearly } },
  })
  t.teardown(() => cluster.stop())
  // This does not open the worker.
  const stored = async (): Promise<Stored> =>
    (await askAdmin(`http://${cluster.adminAddress}/api/workers/agenda/all/state`)).body as Stored
  const rang = async (): Promise<readonly Rang[]> => {
    const text = (await stored()).entries?.find(({ name }) => name === 'rang')?.text ?? '[]'
    return JSON.parse(text.replaceAll('undefined', 'null')) as Rang[]
  }
  const next = async (): Promise<number | null | undefined> => (await stored()).alarmMs
  const configure = (schedules: object): void => {
    const config = parse(readFileSync(cluster.configFile, 'utf8')) as object
    writeFileSync(cluster.configFile, stringify({ ...config, schedules }))
  }
  const admin = ['--admin', cluster.adminAddress]

  await until('it has rung', async () => (await rang()).length > 1)
  const { stdout } = await aries(['schedules', ...admin])
  t.match(stdout, /^tick +agenda\/all +every 1s +20\d\d-/m)
  t.match(stdout, /^yearly +agenda\/all +0 0 1 1 \* Europe\/Berlin +20\d\d-12-31T23:00:00/m)

  const { workers } = (await cluster.get('/api/stored-workers')) as { workers: { node: string }[] }
  await cluster.kill(workers[0]!.node)
  await until('the other node answers', async () => (await rang()).length > 0)
  const before = (await rang()).length
  await until('it rings on the other node', async () => (await rang()).length > before + 1)
  const times = (await rang()).map(([at]) => at)
  t.equal(new Set(times).size, times.length, 'each time once')
  t.strictSame((await rang()).at(-1)!.slice(1), ['tick', { full: true }])

  t.equal((await aries(['delete', 'agenda/all', '--yes', ...admin])).code, 0)
  t.not((await rang())[0]?.[0], times[0], 'its state is gone')
  await until('its schedule is not', async () => (await rang()).length > 0)

  const file = join(cluster.dir, 'unscheduled.checkpoint')
  await (await fetch(`${cluster.url}/agenda/unscheduled?set=[1]`)).text()
  t.match(await aries(['checkpoint', 'agenda/unscheduled', '--output', file, ...admin]), {
    code: 0,
  })
  t.match(await aries(['recover', file, '--as', 'agenda/all', '--replace', ...admin]), {
    code: 0,
  })
  await until(
    'it rings after a checkpoint without it',
    async () => (await rang()).at(-1)?.[1] === 'tick',
  )
  await aries(['delete', 'agenda/unscheduled', '--yes', ...admin])

  configure({ yearly })
  await until('the schedule ends', async () => (await next())! > Date.now() + 60_000)
  configure({})
  await until('the last one ends, though the worker sleeps', async () => (await next()) === null)
  t.match(await aries(['schedules', ...admin]), { stdout: /no schedules/ })
})
