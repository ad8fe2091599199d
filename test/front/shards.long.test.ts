import t from 'tap'
import { NO_TOKENS } from '../../src/base/keys.ts'
import { realWorld } from '../../src/base/world.ts'
import { Board } from '../../src/front/balance/board.ts'
import { parseListener } from '../../src/front/listeners/listen.ts'
import { FrontGates } from '../../src/front/overload/front-gates.ts'
import type { ShardConfig, TrafficReports } from '../../src/front/shards/shard-ipc.ts'
import { Shards } from '../../src/front/shards/shards.ts'
import { RateTable } from '../../src/route/rate-table.ts'
import { freePort } from '../helpers/ports.ts'
import { dial } from '../helpers/raw-socket.ts'
import { until } from '../helpers/until.ts'
import { log, testConfig } from './stubs.ts'

const port = await freePort()
const limit = { bytesMax: 1_000, setting: 'front.bodyBytesMax' }
const config: ShardConfig = {
  ...testConfig({ routes: [{ path: '/', respond: {} }] }),
  listeners: [parseListener({ http: `127.0.0.1:${port}` })],
  upstreamTls: new Map(),
  bodyLimits: { task: limit, worker: limit },
  accessLog: undefined,
  messageBytesMax: 1_000,
  placementCandidates: 3,
  tokens: NO_TOKENS,
  logLevel: 'silent',
}
/** Its route has no key. */
const refused = { ...config, routes: [{ path: '/x', worker: '/w/x.ts' }] }

function twoShards(config: ShardConfig): Shards {
  const shared = { board: new Board().buffer, rates: new RateTable().buffer, counts: undefined }
  const known = {
    nodes: [],
    names: new Map(),
    unhealthy: [],
    down: [],
    checked: [],
    challenges: [],
    draining: [],
  }
  return new Shards(
    {
      log,
      world: realWorld,
      reports: {} as TrafficReports,
      gates: new FrontGates(realWorld.clock, 2),
      onRestart: () => {},
    },
    { count: 2, inherited: [], setup: () => ({ front: 'f1', ...shared, ...known, config }) },
  )
}

t.test('stops all shards if one cannot start', async (t) => {
  const shards = twoShards(refused)
  await t.rejects(shards.start(), { code: 'ARIES_E_CONFIG' })
  t.equal(shards.stats().shards, 0)
})

t.test('shards refuse a change together, and keep their counters through a crash', async (t) => {
  const shards = twoShards(config)
  await shards.start()
  t.teardown(() => shards.stop({ graceMs: 0 }))
  await t.rejects(shards.configure(refused, config), { code: 'ARIES_E_CONFIG' })
  for (let i = 0; i < 5; i++) t.match(await (await dial(t, port)).get('/'), { status: 200 })
  await until('it is reported', () => shards.stats().requests.none['2xx'] === 5)
  // A message that no main thread sends: whatever throws in a shard ends it.
  shards.tellAll('nodes', { nodes: null as never })
  await until('both are back', () => shards.stats().restarts === 2 && shards.stats().shards === 2)
  t.equal(shards.stats().requests.none['2xx'], 5)
  t.equal(shards.stats().connections, 0, 'clients of a dead shard are gone')
  await until('they serve', async () => (await (await dial(t, port)).get('/')).status === 200)
})
