import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { parse, stringify } from 'yaml'
import { createLogger } from '../../src/base/log.ts'
import { openStore } from '../../src/store/drivers/open.ts'
import { decodeValue } from '../../src/worker/section.ts'
import { ariesHere } from '../cli/aries.ts'
import { TestCluster } from '../helpers/cluster.ts'
import { until } from '../helpers/until.ts'

const worker = fileURLToPath(new URL('../host/fixtures/agenda.ts', import.meta.url))
const ID = { class: 'agenda', key: 'all' }

type Rang = readonly [at: number, name: string, payload: unknown]

t.test('the configuration wakes a worker that nobody has requested', async (t) => {
  const yearly = { worker, key: 'all', cron: '0 0 1 1 *', timeZone: 'Europe/Berlin' }
  const tick = { worker, key: 'all', everyMs: '1s', payload: { full: true } }
  const cluster = await TestCluster.start({
    nodes: 2,
    routes: [{ path: '/agenda/:key', worker }],
    config: { host: { sleepAfterMs: 100 }, schedules: { tick, yearly } },
  })
  t.teardown(() => cluster.stop())
  const log = createLogger({ role: 'cli', id: 'test' }, 'silent')
  const store = await openStore({ log }, `sqlite:${join(cluster.dir, 'aries.db')}`)
  t.teardown(() => store.close())
  const rang = async (): Promise<readonly Rang[]> => {
    const section = (await store.load(ID))?.sections.find(({ name }) => name === 'rang')
    return section ? (decodeValue(section.value) as Rang[]) : []
  }
  const next = async (): Promise<number | undefined> => {
    return (await store.dueAlarms(0, Number.MAX_SAFE_INTEGER, 9))[0]?.dueMs
  }
  const configure = (schedules: object): void => {
    const config = parse(readFileSync(cluster.configFile, 'utf8')) as object
    writeFileSync(cluster.configFile, stringify({ ...config, schedules }))
  }
  const admin = ['--admin', cluster.adminAddress]

  await until('it has rung', async () => (await rang()).length > 1)
  const { stdout } = await ariesHere(['schedules', ...admin])
  t.match(stdout, /^tick +agenda\/all +every 1s +20\d\d-/m)
  t.match(stdout, /^yearly +agenda\/all +0 0 1 1 \* Europe\/Berlin +20\d\d-12-31T23:00:00/m)

  process.kill(cluster.pid((await store.owner(ID))!.node), 'SIGKILL')
  const before = (await rang()).length
  await until('it rings on the other node', async () => (await rang()).length > before + 1)
  const times = (await rang()).map(([at]) => at)
  t.equal(new Set(times).size, times.length, 'each time once')
  t.strictSame((await rang()).at(-1)!.slice(1), ['tick', { full: true }])

  t.equal((await ariesHere(['delete', 'agenda/all', '--yes', ...admin])).code, 0)
  t.ok((await rang()).length < times.length, 'its state is gone')
  await until('its schedule is not', async () => (await rang()).length > 0)

  const file = join(cluster.dir, 'unscheduled.checkpoint')
  await (await fetch(`${cluster.url}/agenda/unscheduled?set=[1]`)).text()
  t.match(await ariesHere(['checkpoint', 'agenda/unscheduled', '--output', file, ...admin]), {
    code: 0,
  })
  t.match(await ariesHere(['recover', file, '--as', 'agenda/all', '--replace', ...admin]), {
    code: 0,
  })
  await until(
    'it rings after a checkpoint without it',
    async () => (await rang()).at(-1)?.[1] === 'tick',
  )
  await ariesHere(['delete', 'agenda/unscheduled', '--yes', ...admin])

  configure({ yearly })
  await until('the schedule ends', async () => (await next())! > Date.now() + 60_000)
  configure({})
  await until(
    'the last one ends, though the worker sleeps',
    async () => (await next()) === undefined,
  )
  t.match(await ariesHere(['schedules', ...admin]), { stdout: /no schedules/ })
})
