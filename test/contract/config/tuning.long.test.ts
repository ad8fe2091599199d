/** Settings whose effect shows only under load or after hours: members run with them, and wrong values are refused. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { parse, stringify } from 'yaml'
import { aries } from '../../helpers/aries.ts'
import { ask } from '../../helpers/ask.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { serve } from '../../helpers/servers.ts'

const { url } = await serve(t, (_, response) => response.end())
const health = { jitter: 0.5, rise: 2, timeoutMs: 60_000 }
const outliers = {
  consecutiveGateway: 3,
  intervalMs: 5_000,
  ejectionMsMax: 600_000,
  ejectedMax: 0.5,
  upstreamsMin: 3,
  requestsMin: 50,
  deviations: 2.5,
  failureRate: 0.8,
  endedByCheck: true,
}
const route = { health, outliers, hedge: { quantile: 0.99 }, priority: 'high' }
const config = {
  encryption: 'required',
  front: { waitingMax: 500, handoverSpreadMs: 2_000 },
  balance: { candidates: 2, slowStartMs: 1_000, panicBelow: 0.2 },
  health: { ...health, idleIntervalMs: 60_000 },
  outliers,
  host: { memoryMb: 512 },
  move: { copyTimeoutMs: 120_000, concurrency: 2 },
  placement: { candidates: 2 },
  jobs: { keep: 10, keepHours: 1 },
}
const routes = [{ path: '/tuned', upstreams: [url], ...route }]
const cluster = await TestCluster.start({ nodes: 1, key: 'a key of the cluster', config, routes })
t.teardown(() => cluster.stop())

t.test('members serve with them', async (t) => {
  for (const path of ['/tuned', '/counter/a'])
    t.match(await ask(cluster.url, path), { status: 200 })
})

t.test('check names each of them that has a wrong value', async (t) => {
  const paths: string[] = []
  const wrong = (section: object, before: string): object =>
    Object.fromEntries(
      Object.entries(section).map(([key, value]) => {
        if (typeof value === 'object') return [key, wrong(value, `${before}${key}.`)]
        paths.push(before + key)
        return [key, -1]
      }),
    )
  const file = join(cluster.dir, 'wrong.yaml')
  const right = parse(readFileSync(cluster.configFile, 'utf8')) as object
  for (const change of [
    () => wrong(config, ''),
    () => ({ routes: [{ ...routes[0], ...wrong(route, 'routes[0].') }] }),
  ]) {
    writeFileSync(file, stringify({ ...right, ...change() }))
    const { code, stderr } = await aries(['check', '--config', file])
    t.equal(code, 78)
    for (const path of paths.splice(0)) t.match(stderr, ` ${path}: expected `)
  }
})
