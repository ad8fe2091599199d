import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { DevChild } from '../../src/cli/dev/child.ts'
import { ProcessRun } from '../../src/cli/dev/process-run.ts'
import { unreadiness } from '../../src/cli/dev/readiness.ts'
import { loadConfig } from '../../src/config/load.ts'
import { freePort } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'

const MEMBER = fileURLToPath(new URL('../../src/cli/dev/member-main.ts', import.meta.url))
/** What a test runner put there for itself is not for a member. */
delete process.env['NODE_OPTIONS']

t.test('a member of aries dev takes the configuration that it is given', async (t) => {
  const [http, gossip, admin] = [await freePort(), await freePort(), await freePort()]
  const file = join(t.testdir(), 'aries.yaml')
  const map = { cluster: 'given', epoch: 1, nodes: [], fronts: [] as object[] }
  map.fronts.push({ id: 'f1', host: '127.0.0.1', gossip, admin })
  writeFileSync(join(t.testdirName, 'cluster.yaml'), JSON.stringify(map))
  const key = 'a key that is long enough for a test'
  const listeners = [{ http: `127.0.0.1:${http}` }]
  const routes = [{ path: '/*', upstreams: ['http://127.0.0.1:1'] }]
  // Nobody is to say that the upstream is down.
  const health = { intervalMs: 60_000 }
  writeFileSync(
    file,
    JSON.stringify({ key, listeners, routes, admin: { open: [], loopback: false }, health }),
  )
  const fingerprints = new Map<string, string>()
  const config = await loadConfig(file, { fingerprints })
  writeFileSync(file, 'listeners: nonsense')

  const told: string[] = []
  const logFile = join(t.testdirName, 'f1.log')
  const args = [MEMBER, 'front', '--id', 'f1', '--config', file]
  const child = new DevChild(
    {
      tell: (_child, line) => told.push(line),
      ended: (_child, how) => told.push(how),
      restarted: () => undefined,
      mayRestart: () => false,
    },
    {
      id: 'f1',
      logFile,
      run: () => new ProcessRun({ args, logFile, config: { config, fingerprints } }),
    },
  )
  t.teardown(() => child.stop())
  const address = { host: '127.0.0.1', port: admin }
  t.equal(await unreadiness(address, [key]), 'its admin API does not answer')
  child.start()
  await until('it is ready', async () => (await unreadiness(address, [key])) === undefined)
  await until('it has looked at the changed file', () =>
    readFileSync(logFile, 'utf8').includes('the changed configuration is refused'),
  )
  await child.stop()
  t.strictSame(told, [], 'it runs, and leaves the report to `aries dev`')
})
