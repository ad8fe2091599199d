import t, { type Test } from 'tap'
import { realWorld } from '../../src/base/world.ts'
import { healthSchema } from '../../src/config/schema/health.ts'
import { HealthChecks } from '../../src/front/health/health.ts'
import { freePorts } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'

/** The first two pauses between the checks of a server that refuses connections, and two after half a minute. */
async function pauses(t: Test, settings: object): Promise<unknown[]> {
  const [port = 0] = await freePorts(1)
  const pausesMs: number[] = []
  const clock = {
    ...realWorld.clock,
    after(ms: number, fire: () => void) {
      pausesMs.push(ms)
      return realWorld.clock.after(0, fire)
    },
  }
  const world = { ...realWorld, clock }
  const checks = new HealthChecks({ world, onChange() {}, onPassed() {}, hadTraffic: () => true })
  t.teardown(() => checks.stop())
  const address = {
    url: `http://127.0.0.1:${port}`,
    scheme: 'http',
    host: '127.0.0.1',
    port,
  } as const
  checks.set([address], healthSchema.parse({ ...settings, jitter: 0, timeoutMs: 10_000 }))
  await until('it was checked for long', () => pausesMs.length > 150)
  return [pausesMs[0], pausesMs[1], pausesMs[149], pausesMs[150]]
}

t.test('a server that refuses connections is checked more often for a while', async (t) => {
  t.same(await pauses(t, {}), [1_000, 200, 200, 1_000])
  t.same(await pauses(t, { intervalMs: 1_000 }), [1_000, 1_000, 1_000, 1_000], 'unless it is set')
})
