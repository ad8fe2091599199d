/** `aries drain --force` takes the workers of a node without its help. */
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { administer, startPostgres } from '../../helpers/postgres.ts'
import { Scripted, wait } from '../../helpers/scripted.ts'
import { eventually, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { relayTo } from '../../helpers/store-relay.ts'
import { until } from '../../helpers/until.ts'

const LEASE_MS = 15_000

const postgres = await startPostgres()
t.teardown(() => postgres.stop())
const relay = await relayTo(t, postgres)
const app = await ScriptedCluster.start(t, {
  nodes: 2,
  store: `\${TEST_STORE:-${postgres.url}}`,
  env: (id) => (id === 'n1' ? { TEST_STORE: relay.url } : {}),
  config: { host: { leaseMs: LEASE_MS }, classes: { pinned: { pin: ['n1'] } } },
  workers: {
    room: class extends Scripted {
      static readonly sessions = 'durable'
    },
    pinned: Scripted,
  },
  tasks: ['task'],
})
const { cluster } = app
const command = (...words: string[]) => aries(words, { cwd: cluster.dir })

async function memberOf(node: string) {
  return (await cluster.get('/api/cluster')).members.find(({ id }) => id === node)!
}

/** Runs `work`, and waits until n1 has registered anew. */
async function withNewIncarnation(work: () => Promise<void>): Promise<void> {
  const { incarnation } = await memberOf('n1')
  await work()
  await until('n1 has registered', async () => (await memberOf('n1')).incarnation > incarnation)
}

async function roomOnN1() {
  const room = app.worker('room')
  await eventually('the worker is open', () => room.state())
  await until('it is on n1', async () => {
    if ((await room.info()).node !== 'n1') await room.move('n1')
    return (await room.info()).node === 'n1'
  })
  const guest = await room.connect()
  guest.say('a')
  await guest.hears(1)
  return { room, guest }
}

t.test('a node that responds confirms it, and stays drained', async (t) => {
  const { room, guest } = await roomOnN1()
  await withNewIncarnation(async () => {
    t.match(await command('drain', '--force', 'n1'), {
      code: 0,
      stdout: /^n1 is drained by force after .*\n {2}it has closed its workers\n/,
    })
  })
  guest.say('b')
  t.same(await guest.hears(2), ['1:a', '2:b'], 'the state and the durable session go on')
  await room.shows('node', 'n2')
  t.equal((await memberOf('n1')).draining, true)
})

t.test('a front passes no command on to the drained node', async (t) => {
  relay.cut()
  t.teardown(() => relay.repair())
  t.match(await cluster.get('/api/stored-workers'), { workers: [{ node: 'n2' }] })
})

t.test('the last node that takes workers is not drained', async (t) => {
  t.match(await command('drain', '--force', 'n2'), {
    code: 1,
    stderr: /no other node takes workers now, so n2 stays in use/,
  })
  t.match(await command('drain', '--force', 'n9'), { stderr: /there is no node "n9"/ })
  t.equal((await command('undrain', 'n1')).code, 0)
})

t.test('a node confirms it also if it is evicted just before it registers again', async (t) => {
  const { room } = await roomOnN1()
  const { incarnation } = await memberOf('n1')
  const alter = (how: string) => administer(postgres, `ALTER TABLE aries_nodes ${how}`)
  await alter(`ADD CONSTRAINT held_back CHECK (id <> 'n1' OR incarnation <= ${incarnation})`)
  await withNewIncarnation(async () => {
    const drained = command('drain', '--force', 'n1', '--json')
    await until('n1 has given up', async () => (await memberOf('n1')).incarnation === 0)
    // The search for the worker evicts its former owner.
    await eventually('the worker serves again', () => room.state())
    const stored = await administer(postgres, `SELECT status FROM aries_nodes WHERE id = 'n1'`)
    t.same(stored, [{ status: 'evicted' }])
    await alter('DROP CONSTRAINT held_back')
    t.match(JSON.parse((await drained).stdout), { node: 'n1', isConfirmed: true, left: [] })
  })
  await command('undrain', 'n1')
})

t.test('a node that cannot confirm it loses its workers after its lease', async (t) => {
  const { room, guest } = await roomOnN1()
  await withNewIncarnation(async () => {
    relay.cut()
    const { code, stdout } = await command('drain', '--force', 'n1', '--json')
    t.equal(code, 0)
    t.match(JSON.parse(stdout), { node: 'n1', isConfirmed: false, left: [] })
    guest.say('b')
    t.same(await guest.hears(2), ['1:a', '2:b'])
    await room.shows('node', 'n2')
    relay.repair()
  })
  t.equal((await memberOf('n1')).draining, true, 'it comes back drained')
  await command('undrain', 'n1')
})

t.test('an ordinary drain of a node without the store lets its tasks finish', async (t) => {
  await command('cordon', 'n2')
  await until('only n1 takes tasks', async () => {
    return (await memberOf('n2')).cordoned && !(await memberOf('n1')).draining
  })
  const answer = app.task('task').ask(() => wait('running'), { method: 'GET' })
  await app.noted('running')
  await command('undrain', 'n2')
  await withNewIncarnation(async () => {
    relay.cut()
    await until('n1 has given up', async () => (await memberOf('n1')).incarnation === 0, 120_000)
    const drain = command('drain', 'n1')
    await until('the front knows of the drain', async () => (await memberOf('n1')).draining)
    await app.task('task').run(() => 0)
    app.open('running')
    t.equal((await answer).status, 200)
    t.same(app.notes('running'), ['running'], 'the front has not sent it again')
    await drain
    relay.repair()
  })
  await command('undrain', 'n1')
})

t.test('names the workers that no other node takes', async (t) => {
  const pinned = app.worker('pinned', 'a')
  await eventually('the worker is open', () => pinned.state())
  await pinned.add()
  t.match(await command('drain', '--force', 'n1'), {
    code: 1,
    stdout: /pinned\/a has no node, and does not serve: .*n2: pinned to n1/,
  })
  await command('undrain', 'n1')
  t.same(Object.values((await eventually('it serves again', () => pinned.state()))!), [1])
})
