/** How the clients of a node fare, in all kinds of work, decides whether it gets workers and whether it leaves. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { aries } from '../../helpers/aries.ts'
import { isOpen, Scripted } from '../../helpers/scripted.ts'
import { eventually, type RemoteWorker, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { keepAsking } from '../../helpers/steady-load.ts'
import { until } from '../../helpers/until.ts'

const NODES = ['n1', 'n2', 'n3']
/** Slow probes double the pause of a minute. */
const PAUSE_MS_MAX = 130_000
/** Failures that are so far apart add up only on a node that has done no good work. */
const REQUEST_GAP_MS = 11_000

const app = await ScriptedCluster.start(t, {
  nodes: NODES.length,
  heuristics: 'sickness',
  env: (id) => ({ MACHINE: id }),
  workers: { room: Scripted, order: Scripted },
})
const { cluster } = app
const command = (...words: string[]) => aries(words, { cwd: cluster.dir })
const rooms = Array.from({ length: 30 }, () => app.worker('room'))

async function useMachine(): Promise<null> {
  if (process.env['MACHINE'] !== 'n1') return null
  if (isOpen('broken')) throw new Error('a volume is gone')
  if (isOpen('slow')) await new Promise((resolve) => setTimeout(resolve, 300))
  return null
}

function close(gate: string): void {
  rmSync(join(app.folder, `${gate}.open`))
}

function use(t: Test, workers: readonly (() => RemoteWorker)[]): void {
  keepAsking(
    t,
    workers.map((worker) => (signal) => worker().ask(useMachine, { signal })),
  )
}

async function sicknesses(): Promise<Record<string, string>> {
  const { members } = await cluster.get('/api/cluster')
  const sick = members.filter(({ sickness }) => sickness !== undefined)
  return Object.fromEntries(
    sick.map(({ id, sickness }) => [id, (sickness as { state: string }).state]),
  )
}

async function spread(): Promise<void> {
  for (const [i, room] of rooms.entries()) {
    await eventually('it is open', () => room.add())
    await eventually('it has moved', () => room.move(NODES[i % NODES.length]))
  }
}

async function leavesAndReturns(t: Test): Promise<void> {
  await until('all nodes are well', async () => Object.keys(await sicknesses()).length === 0)
  app.open('broken')
  await until('n1 has left', async () => (await sicknesses())['n1'] === 'out')
  t.same(await sicknesses(), { n1: 'out' })
  close('broken')
  t.equal((await command('undrain', 'n1')).code, 0)
}

t.test('a node whose messages are slow gets no new workers, and explain says why', async (t) => {
  await spread()
  const guests = await Promise.all(rooms.map((room) => room.connect()))
  t.teardown(() => {
    for (const { socket } of guests) socket.close()
  })
  keepAsking(
    t,
    guests.map((guest) => async () => guest.say(useMachine)),
  )
  app.open('slow')
  const reason =
    /^n1 .* in doubt: messages for room take \d+ ms, against \d+ ms on the other nodes$/m
  const nodeOfNew = async (name: string): Promise<string> => {
    const worker = app.worker(name)
    await worker.add()
    return (await worker.info()).node
  }
  await until('a decision names the reason', async () => {
    const room = app.worker('room')
    // A large body makes the front ask the nodes, which record their decision.
    await room.ask((self) => self.add(), { body: 'x'.repeat(20_000) })
    return reason.test((await command('explain', room.path)).stdout)
  })
  for (let i = 0; i < 12; i++) t.not(await nodeOfNew('room'), 'n1')
  await until('n1 gets workers of another class', async () => (await nodeOfNew('order')) === 'n1')
  t.same(await sicknesses(), {})
  close('slow')
  await until('n1 gets rooms again', async () => (await nodeOfNew('room')) === 'n1')
})

t.test('a worker with synchronous calls makes no node sick', async (t) => {
  use(
    t,
    rooms.map((room) => () => room),
  )
  for (let i = 0; i < 9; i++) {
    await rooms[0]!.run(async () => {
      await Promise.resolve()
      return Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_000)
    })
    t.same(await sicknesses(), {})
  }
})

t.test('long turns with pauses between them make no node sick', async (t) => {
  await spread()
  use(
    t,
    rooms.map((room) => () => room),
  )
  for (let i = 0; i < 9; i++) {
    await rooms[0]!.run(async () => {
      // The pause keeps the event loop from being full in any report of the host.
      await new Promise((resolve) => setTimeout(resolve, 800))
      return Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_000)
    })
    t.same(await sicknesses(), {})
  }
})

t.test('a broken node leaves although each worker has only one request', async (t) => {
  use(
    t,
    Array.from({ length: 10 }, () => () => app.worker('order')),
  )
  await leavesAndReturns(t)
})

t.test('a quiet, broken node fails its probation, although workers open there', async (t) => {
  const isN1 = async (state: string) => (await sicknesses())['n1'] === state
  await t.test('it leaves under load', async (t) => {
    await spread()
    use(
      t,
      rooms.map((room) => () => room),
    )
    await until('all nodes are well', async () => Object.keys(await sicknesses()).length === 0)
    app.open('broken')
    await until('n1 has left', () => isN1('out'))
    t.same(await sicknesses(), { n1: 'out' })
  })
  const newcomers = Array.from({ length: 3 }, () => app.worker('room'))
  for (const room of newcomers) await room.add()
  await until('n1 is on probation', () => isN1('returning'), PAUSE_MS_MAX)
  for (const room of newcomers) await room.move('n1')
  // The first turn after a sleep is another kind of work.
  await rooms[1]!.add()
  for (let i = 0; await isN1('returning'); i++) {
    await sleep(REQUEST_GAP_MS / 2)
    // Only a peer with the same work shows that a failure is that of n1.
    await rooms[1]!.ask(useMachine)
    await sleep(REQUEST_GAP_MS / 2)
    await newcomers[i % newcomers.length]!.ask(useMachine).catch(() => undefined)
  }
  t.same(await sicknesses(), { n1: 'out' })
  close('broken')
  t.equal((await command('undrain', 'n1')).code, 0)
})

t.test('a broken node leaves during a trial', async (t) => {
  await spread()
  use(
    t,
    rooms.map((room) => () => room),
  )
  app.write('order', 'export default class extends Scripted {}')
  const deploy = command('deploy', '--trial', '10m')
  await until('the first share runs the new code', async () => {
    return /a twentieth of the workers/.test((await command('status')).stdout)
  })
  await leavesAndReturns(t)
  t.match((await command('status')).stdout, /new code is on trial/)
  await command('deploy', '--cancel')
  await deploy
})
