/** A node shows the limits that its hosts and pools reach. */
import { execFileSync } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { needsLinux } from '../../helpers/platform.ts'
import { forever, Scripted } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const app = await ScriptedCluster.start(t, {
  workers: { small: Scripted, hungry: Scripted },
  tasks: ['waits'],
  config: {
    classes: { small: { stateBytesMax: 2_000 }, hungry: { isolation: 'process', memoryMb: 64 } },
    pool: { taskTimeoutMs: 500 },
  },
})

t.test('counts, logs and shows a limit of a worker', async (t) => {
  await app.worker('small').ask((self) => void self.state.set('text', 'x'.repeat(5_000)))
  await app.measures('aries_limit_reached_total', 'host.stateBytesMax', 1)
  await app.logged(/host\.stateBytesMax.*limit reached/)
  const { stdout } = await aries(['status', '--admin', app.cluster.adminAddress])
  t.match(stdout, /n1: limit host.stateBytesMax was reached 1 time,/)
})

t.test('counts a host that a full heap has ended', async () => {
  await app.worker('hungry').ask(() => {
    for (const kept = []; ;) kept.push(Array.from({ length: 1_000_000 }))
  })
  await app.measures('aries_limit_reached_total', 'host.memoryMb', 1)
})

t.test(
  'a node, its host and its pool go on without free descriptors',
  needsLinux('prlimit'),
  async (t) => {
    const worker = app.worker('small')
    const pidsNow = async () => [
      app.cluster.pid('n1'),
      await worker.run(() => process.pid),
      (await app.process('pool')).pid,
    ]
    const pids = await pidsNow()
    const prlimit = (pid: unknown, ...args: string[]): string =>
      execFileSync('prlimit', [`--pid=${pid}`, ...args], { encoding: 'utf8' }).trim()
    const before = prlimit(pids[0], '--nofile', '--output=SOFT', '--noheadings')
    for (const pid of pids) prlimit(pid, '--nofile=3:')
    // Each process reports its statistics at least once a second.
    await sleep(2_500)
    for (const pid of pids) prlimit(pid, `--nofile=${before}:`)
    t.same(await pidsNow(), pids)
  },
)

t.test('shows a limit of a task', async (t) => {
  t.match(await app.task('waits').ask(() => forever()), { status: 504 })
  await until('the status has the limit', async () =>
    JSON.stringify(await app.cluster.get('/api/status')).includes('"limit":"pool.taskTimeoutMs"'),
  )
})
