/** `aries drain --force` takes the workers of a node without its help. */
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { startPostgres } from '../../helpers/postgres.ts'
import { Scripted } from '../../helpers/scripted.ts'
import { eventually, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { relayTo } from '../../helpers/store-relay.ts'
import { until } from '../../helpers/until.ts'

const LEASE_MS = 8_000

const postgres = await startPostgres()
t.teardown(() => postgres.stop())
const relay = await relayTo(t, postgres)
const app = await ScriptedCluster.start(t, {
  nodes: 2,
  store: `\${TEST_STORE:-${postgres.url}}`,
  env: (id) => (id === 'n2' ? { TEST_STORE: relay.url } : {}),
  config: { host: { leaseMs: LEASE_MS }, classes: { pinned: { pin: ['n2'] } } },
  workers: {
    room: class extends Scripted {
      static readonly sessions = 'durable'
    },
    pinned: Scripted,
  },
})
const { cluster } = app
const command = (...words: string[]) => aries(words, { cwd: cluster.dir })

async function memberOf(node: string) {
  return (await cluster.get('/api/cluster')).members.find(({ id }) => id === node)!
}

/** Runs `work`, and waits until n2 has registered anew. */
async function withNewIncarnation(work: () => Promise<void>): Promise<void> {
  const { incarnation } = await memberOf('n2')
  await work()
  await until('n2 has registered', async () => (await memberOf('n2')).incarnation > incarnation)
}

async function roomOnN2() {
  const room = app.worker('room')
  await eventually('the worker is open', () => room.state())
  await until('it is on n2', async () => {
    if ((await room.info()).node !== 'n2') await room.move('n2')
    return (await room.info()).node === 'n2'
  })
  const guest = await room.connect()
  guest.say('a')
  await guest.hears(1)
  return { room, guest }
}

t.test('a node that responds confirms it, and stays drained', async (t) => {
  const { room, guest } = await roomOnN2()
  await withNewIncarnation(async () => {
    t.match(await command('drain', '--force', 'n2'), {
      code: 0,
      stdout: /^n2 is drained by force after .*\n {2}it has closed its workers\n/,
    })
  })
  guest.say('b')
  t.same(await guest.hears(2), ['1:a', '2:b'], 'the state and the durable session go on')
  await room.shows('node', 'n1')
  t.equal((await memberOf('n2')).draining, true)
})

t.test('the last node that takes workers is not drained', async (t) => {
  t.match(await command('drain', '--force', 'n1'), {
    code: 1,
    stderr: /no other node takes workers now, so n1 stays in use/,
  })
  t.match(await command('drain', '--force', 'n9'), { stderr: /there is no node "n9"/ })
  t.equal((await command('undrain', 'n2')).code, 0)
})

t.test('a node that cannot confirm it loses its workers after its lease', async (t) => {
  const { room, guest } = await roomOnN2()
  await withNewIncarnation(async () => {
    relay.cut()
    const { code, stdout } = await command('drain', '--force', 'n2', '--json')
    t.equal(code, 0)
    t.match(JSON.parse(stdout), { node: 'n2', isConfirmed: false, left: [] })
    guest.say('b')
    t.same(await guest.hears(2), ['1:a', '2:b'])
    await room.shows('node', 'n1')
    relay.repair()
  })
  t.equal((await memberOf('n2')).draining, true, 'it comes back drained')
  await command('undrain', 'n2')
})

t.test('names the workers that no other node takes', async (t) => {
  const pinned = app.worker('pinned', 'a')
  await eventually('the worker is open', () => pinned.state())
  await pinned.add()
  t.match(await command('drain', '--force', 'n2'), {
    code: 1,
    stdout: /pinned\/a has no node, and does not serve: .*n1: pinned to n2/,
  })
  await command('undrain', 'n2')
  t.same(Object.values((await eventually('it serves again', () => pinned.state()))!), [1])
})
