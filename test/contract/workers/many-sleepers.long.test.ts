import t from 'tap'
import { NEEDS_FREE_MEMORY } from '../../helpers/aries.ts'
import { Scripted } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const COUNT = 5_000
const BYTES_MAX = 25_000

t.test(
  'thousands of workers that sleep take little memory, and wake',
  NEEDS_FREE_MEMORY,
  async (t) => {
    const app = await ScriptedCluster.start(t, {
      workers: { counter: Scripted, meter: Scripted },
      tasks: ['maker'],
      config: {
        pool: { threads: 1 },
        classes: { counter: { sleepAfterMs: 1_000 }, meter: { sleepAfterMs: 0 } },
      },
    })
    const meter = app.worker('meter')
    const before = Number(await meter.run(() => process.memoryUsage.rss()))
    for (let from = 0; from < COUNT; from += 100) {
      await app.task('maker').run(async (self, from) => {
        const add = (_: unknown, i: number) =>
          self.workers.get<Scripted>('counter', `${from + i}`).call.add()
        await Promise.all(Array.from({ length: 100 }, add))
      }, from)
    }
    await app.measures('aries_node_workers', 'state="asleep"', COUNT)
    // A host collects its garbage when it has been idle for a while, so the node is asked and not the host.
    let bytes = Number.POSITIVE_INFINITY
    await until('the idle host has freed the garbage of the openings', async () => {
      const metrics = await (await fetch(`${app.cluster.adminUrl('n1')}/metrics`)).text()
      const [, used] = /^aries_node_memory_bytes\{process="host".*\} (\d+)$/m.exec(metrics)!
      bytes = (Number(used) - before) / COUNT
      return bytes < BYTES_MAX
    })
    t.ok(
      bytes < BYTES_MAX,
      `${Math.round(bytes)} bytes each, what opening them left behind included`,
    )
    t.equal(await app.worker('counter', '7').add(), 2)
    await app.measures('aries_node_wakes_total', '', 1)
  },
)
