/** A node whose clients fare far worse than those of its peers is named, and leaves service. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { parse, stringify } from 'yaml'
import { aries } from '../../helpers/aries.ts'
import { startPostgres } from '../../helpers/postgres.ts'
import { isOpen, Scripted } from '../../helpers/scripted.ts'
import { eventually, type RemoteWorker, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { keepAsking } from '../../helpers/steady-load.ts'
import { relayTo } from '../../helpers/store-relay.ts'
import { until } from '../../helpers/until.ts'

const NODES = ['n1', 'n2', 'n3']

const postgres = await startPostgres()
t.teardown(() => postgres.stop())
const relay = await relayTo(t, postgres)
const app = await ScriptedCluster.start(t, {
  nodes: NODES.length,
  store: `\${TEST_STORE:-${postgres.url}}`,
  env: (id) => ({ MACHINE: id, ...(id === 'n1' && { TEST_STORE: relay.url }) }),
  heuristics: 'sickness',
  config: {
    sickMembers: 'warn',
    // The end of a lease must not be what frees the workers.
    host: { leaseMs: 600_000 },
    classes: { pinned: { pin: ['n1'] } },
  },
  workers: {
    room: class extends Scripted {
      static readonly sessions = 'durable'
    },
    pinned: Scripted,
  },
})
const { cluster } = app
const command = (...words: string[]) => aries(words, { cwd: cluster.dir })
const rooms = Array.from({ length: 30 }, () => app.worker('room'))
const roomsOfN1 = rooms.filter((_, i) => i % NODES.length === 0)
const pinned = app.worker('pinned')
/** The count that each room has last confirmed. */
const confirmed = new Map<RemoteWorker, number>()

function write(self: Scripted): number {
  if (isOpen('broken') && process.env['MACHINE'] === 'n1') throw new Error('the disk has failed')
  return self.add()
}

async function sicknessOf(id: string) {
  const { members } = await cluster.get('/api/cluster')
  const { sickness } = members.find((member) => member.id === id)!
  return sickness as { state: string; evidence: string | null } | undefined
}

function becomes(state: string | undefined, evidence = /^/): Promise<void> {
  return until(`n1 is ${state}: ${evidence}`, async () => {
    const sickness = await sicknessOf('n1')
    return sickness?.state === state && evidence.test(sickness?.evidence ?? '')
  })
}

async function spread(): Promise<void> {
  for (const [i, room] of rooms.entries()) {
    await eventually('the worker has moved', () => room.move(NODES[i % NODES.length]))
  }
}

async function areOffN1(): Promise<void> {
  for (const room of roomsOfN1) await room.shows('node', /n[23]/)
}

/** The nodes of the ready copies. */
async function mailersRunOn(nodes: RegExp): Promise<void> {
  await until(`the mailers run on ${nodes}`, async () => {
    const rows = (await command('ps')).stdout.matchAll(/^mailer +(\w+) +ready/gm)
    return nodes.test(Array.from(rows, ([, node]) => node).join())
  })
}

// All nodes run by now, so each takes a copy.
const commands = { mailer: { command: 'sleep 600', count: 3 } }
writeFileSync(
  cluster.configFile,
  stringify({ ...parse(readFileSync(cluster.configFile, 'utf8')), commands }),
)
await mailersRunOn(/^n1,n2,n3$/)
for (const worker of [...rooms, pinned]) await eventually('it is open', () => worker.add())
await spread()
const guest = await roomsOfN1[0]!.connect()
keepAsking(
  t,
  rooms.map((room) => async (signal) => {
    const { status, body } = await room.ask(write, { signal })
    if (status === 200) confirmed.set(room, Number(body))
  }),
)

t.test('with `warn`, a node on which the code of authors fails is only named', async (t) => {
  app.open('broken')
  await becomes('sick', /`sickMembers` is `warn`/)
  const { stdout } = await command('status')
  t.match(stdout, /^n1 +node +alive, sick +yes /m)
  const warning =
    /n1: this node is sick: \d+ % of (requests for|turns of) room fail, against \d+ % on the other nodes; it stays/
  t.match(stdout, warning)
  t.match(await (await fetch(`http://${cluster.adminAddress}/`)).text(), warning)
  const metrics = await (await fetch(`${cluster.adminUrl('n2')}/metrics`)).text()
  t.match(metrics, /^aries_member_sick\{member="n1".*\} 1$/m)
  t.match(metrics, /^aries_member_sick\{member="n3".*\} 0$/m)
  t.match(metrics, /^aries_node_commit_seconds_bucket\{le="\+Inf".*\} [1-9]\d*$/m)
  for (const room of roomsOfN1) t.equal((await room.info()).node, 'n1')
})

t.test('by default it hands over its workers, but keeps those that are pinned', async (t) => {
  const { sickMembers: _, ...config } = parse(readFileSync(cluster.configFile, 'utf8'))
  writeFileSync(cluster.configFile, stringify(config))
  await becomes('out')
  await areOffN1()
  await mailersRunOn(/^n2,n[23],n3$/)
  guest.say('a')
  t.same(await guest.hears(1), ['1:a'], 'a WebSocket has stayed open')
  t.equal(await pinned.add(), 2)
  t.equal(await app.worker('pinned').add(), 1, 'a new worker that no other node may take')
  for (let i = 0; i < 6; i++) {
    const room = app.worker('room')
    await room.add()
    t.not((await room.info()).node, 'n1', 'any other new worker')
  }
  const n1 = (await cluster.get('/api/cluster')).members.find(({ id }) => id === 'n1')
  t.match(n1, { state: 'alive', draining: false, cordoned: false }, 'older fields do not change')
})

t.test('it is back in service when more than half of the nodes would be out', async (t) => {
  t.equal((await command('cordon', 'n2')).code, 0)
  await becomes('sick', /more than half/)
  t.equal((await command('undrain', 'n2')).code, 0)
})

t.test('`aries undrain` ends the verdict', async (t) => {
  rmSync(join(app.folder, 'broken.open'))
  t.equal((await command('undrain', 'n1')).code, 0)
  await becomes(undefined)
  await spread()
})

t.test('a node whose moves fail gives up its lease, and no confirmed write is lost', async (t) => {
  await until('n1 is well', async () => (await sicknessOf('n1')) === undefined)
  relay.silence()
  await app.logged(/this node is sick, and its workers could not be moved away/)
  await areOffN1()
  for (const room of roomsOfN1) {
    const least = confirmed.get(room)!
    t.ok(Number(await eventually('it is served', () => room.add())) > least)
  }
  guest.say('b')
  t.same(await guest.hears(2), ['1:a', '2:b'], 'a durable session goes on')
  relay.repair()
})
