/** Copies with a `count` on two nodes in cgroups, of which one runs short of CPU and of memory. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { parse, stringify } from 'yaml'
import { aries } from '../../helpers/aries.ts'
import { Cgroup, mayMakeCgroups } from '../../helpers/cgroups.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const MIB = 2 ** 20
const HOG = fileURLToPath(new URL('../cluster/fixtures/hog.ts', import.meta.url))
const SPIN = 'for (;;);'
const HELD_BYTES = 150 * MIB
const HOLD = `globalThis.kept = Buffer.alloc(${HELD_BYTES}, 1); setInterval(() => {}, 1000)`

const skip = !mayMakeCgroups() && 'no cgroup may be made here'

await t.test('copies leave a node that is short', { skip, timeout: 300_000 }, async (t) => {
  const groups = ['n1', 'n2'].map((id) => new Cgroup(id))
  t.teardown(() => {
    for (const each of groups) each.remove()
  })
  const [small, large] = groups as [Cgroup, Cgroup]
  large.limitCores(1)
  large.limitMemory(2_048 * MIB)
  const cluster = await TestCluster.start({
    nodes: 2,
    heuristics: 'rebalancing',
    // Single copies end with the lease, and their node gets little CPU.
    config: { host: { leaseMs: 10_000 } },
    on: (i) => groups[i]!.on,
  })
  t.teardown(() => cluster.stop())
  const explain = (name: string) =>
    aries(['explain', '--command', name, '--admin', cluster.adminAddress])
  const copiesOn = async (node: string) =>
    (await cluster.get('/api/status')).find(({ id }) => id === node)!.copies ?? []
  const readyOn = async (node: string): Promise<string> => {
    const copies = await copiesOn(node)
    const names = copies.flatMap(({ command, state }) => (state === 'ready' ? command : []))
    return names.sort().join()
  }

  await cluster.post('/api/nodes/n2/cordon')
  const commands = {
    cache: [process.execPath, '-e', HOLD],
    clock: [process.execPath, '-e', SPIN],
    mailer: { command: [process.execPath, '-e', SPIN], lifecycle: 'start-first' },
  }
  small.limitCores(0.3)
  const config = parse(readFileSync(cluster.configFile, 'utf8'))
  writeFileSync(cluster.configFile, stringify({ ...config, commands }))
  const runs = (node: string, names: string) =>
    until(`${node} runs ${names}`, async () => (await readyOn(node)) === names, 120_000)
  await runs('n1', 'cache,clock,mailer')
  await cluster.post('/api/nodes/n2/undrain')

  await t.test('a single copy moves before the memory runs out', async (t) => {
    const isFilled = async () =>
      (await copiesOn('n1')).some(({ memoryBytes = 0 }) => memoryBytes > HELD_BYTES)
    await until('the cache is filled', isFilled, 60_000)
    const limit = small.memoryBytes + 200 * MIB
    small.limitMemory(limit)
    const [command, ...args] = [...small.on, process.execPath, HOG, small.memoryFile]
    const hog = spawn(command!, [...args, String(limit), '0.92'], { stdio: 'ignore' })
    t.teardown(() => hog.kill('SIGKILL') && once(hog, 'exit'))
    await until('n1 lacks memory', () => small.memoryBytes > 0.915 * limit, 60_000)
    // It would take the room of the cache, and drive the next copy away.
    hog.kill('SIGSTOP')
    await runs('n2', 'cache')
    t.equal(small.killed, 0)
    t.match((await explain('cache')).stdout, /on n2 .*\n.*came here because n1 lacked memory/)
  })

  await t.test('a busy copy moves to free CPU, and a single one stays', async (t) => {
    await runs('n2', 'cache,mailer')
    large.limitCores(0.3)
    await runs('n1', 'clock')
    t.match((await explain('mailer')).stdout, /n1 lacked CPU\n +its cost was .* on n1, .* on n2/)
    t.match((await explain('clock')).stdout, /on n1 .*it wants \d.*it must run only once/s)
    t.match(await explain('mail'), { code: 2, stderr: /no node runs a command "mail"/ })
  })
})
