/** Hosts that are blocked or retired, and workers that arrive at once. */
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { isOpen, Scripted, wait } from '../../helpers/scripted.ts'
import { eventually, type RemoteWorker, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'
import { command, prints } from '../running-work/answers.ts'

/** Longer than a deploy waits for an old host, and than a node waits for a host that does not report. */
const OUTLASTS_MS = 36_000
const LARGE_BYTES = 50_000_000
const LOAD_REPORTS_MS = 1_500

class Seat extends Scripted {
  override stop(): Promise<void> {
    return wait(`stop ${this.key}`)
  }
}

const app = await ScriptedCluster.start(t, {
  nodes: 2,
  workers: { own: Scripted, seat: Seat, desk: Scripted, game: Scripted, guest: Seat },
  config: {
    host: { requestTimeoutMs: 30_000 },
    classes: {
      own: { isolation: 'process' },
      seat: { perNodeMax: 3 },
      desk: { perNodeMax: 1, sleepAfterMs: 100 },
    },
  },
})

const download = (worker: RemoteWorker, gate: string) =>
  fetch(
    worker.url((_, name) => {
      async function* rows() {
        yield Buffer.from('first,')
        await wait(name)
        yield Buffer.from('last')
      }
      return new Response(ReadableStream.from(rows()))
    }, gate),
  )

/** Moves the worker, and leaves the response of `begin` in its old host. Only one that begins while the move waits stays behind. */
async function leaveBehind(begin: (worker: RemoteWorker) => Promise<Response>) {
  const worker = app.worker('own')
  const early = await download(worker, worker.key)
  const { pid, node } = (await worker.run((self) => ({ pid: process.pid, node: self.node }))) as {
    pid: number
    node: string
  }
  const move = command(app.cluster, 'move', worker.path, node === 'n1' ? 'n2' : 'n1')
  await prints(move, /waits for running work/)
  const response = await begin(worker)
  app.open(worker.key)
  await early.text()
  const { code, stderr } = await move.ended
  if (code !== 0) throw new Error(stderr)
  return { response, pid }
}

const stream = await leaveBehind((worker) => download(worker, 'export'))
const large = await leaveBehind((worker) =>
  fetch(worker.url((_, bytes) => new Response(new Uint8Array(bytes)), LARGE_BYTES)),
)
const oldPids = [stream.pid, large.pid]
const outlasted = sleep(OUTLASTS_MS)

t.test('a worker that is still moving takes a place of `perNodeMax`', async (t) => {
  const seats = Array.from({ length: 5 }, () => app.worker('seat'))
  const nodesOfSeats = () => Promise.all(seats.map((seat) => seat.run((self) => self.node)))
  for (const seat of seats) await seat.add()
  const before = await nodesOfSeats()
  const to = before.filter((node) => node === 'n1').length === 2 ? 'n1' : 'n2'
  const [first, second] = seats.filter((_, i) => before[i] !== to)
  // The source then knows that one place is free.
  await sleep(LOAD_REPORTS_MS)
  const moving = eventually('the first has moved', () => first!.move(to))
  await app.noted(`stop ${first!.key}`)
  // Until the next report of the target, the source itself counts what it has sent there.
  await sleep(LOAD_REPORTS_MS)
  app.open(`stop ${second!.key}`)
  await t.rejects(second!.move(to), /has 3 of at most 3/)
  app.open(`stop ${first!.key}`)
  await moving
  for (const { key } of seats) app.open(`stop ${key}`)
  t.equal((await nodesOfSeats()).filter((node) => node === to).length, 3)
})

t.test('a host whose worker has left completes its responses', async (t) => {
  await outlasted
  app.open('export')
  t.equal(await stream.response.text().catch(String), 'first,last')
  t.equal(
    await large.response.arrayBuffer().then(({ byteLength }) => byteLength, String),
    LARGE_BYTES,
  )
  await until('both old hosts have ended', async () => {
    const processes = (await app.cluster.get('/api/status')).flatMap((node) => node.processes)
    return !processes.some(({ pid }) => oldPids.includes(pid))
  })
})

t.test('fronts do not guess a blocked host, and still wait for its own workers', async (t) => {
  const blocker = app.worker('game')
  const node = await blocker.run((self) => self.node)
  // A call opens them, so the front does not know their owners.
  const unknown: RemoteWorker[] = []
  await until('the other node has sixteen workers', async () => {
    const worker = app.worker('game')
    await blocker.run((self, key) => self.workers.get<Scripted>('game', key).call.add(), worker.key)
    if ((await worker.info()).node === node) await worker.move()
    return unknown.push(worker) === 16
  })
  const blocking = blocker.run(() => {
    while (!isOpen('unblock')) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20)
  })
  await until('its node reports the block', async () =>
    JSON.stringify(await app.cluster.get('/api/status')).includes('a worker blocks'),
  )
  const waiting = blocker.add()
  const answers = await Promise.all(unknown.map((worker) => worker.ask((self) => self.add())))
  t.same(new Set(answers.map(({ body }) => body)), new Set(['2']))
  app.open('unblock')
  await blocking
  t.equal(await waiting, 1)
})

t.test('a worker whose host has crashed opens only where a place is free', async (t) => {
  const [first, second, third] = [app.worker('desk'), app.worker('desk'), app.worker('desk')]
  const nodeOf = (desk: RemoteWorker) => eventually('it opens', () => desk.run((self) => self.node))
  const crashItsHost = async (): Promise<string> => {
    const node = String(await nodeOf(first))
    // A busy worker would be opened again at once.
    await first.shows('asleep', true)
    await app.crash(node)
    return node
  }
  await first.add()
  const node = await crashItsHost()
  await eventually('the second has a state', () => second.add())
  await eventually('the second has the place', () => second.move(node))
  t.not(await crashItsHost(), node)
  await eventually('the third has the other place', () => third.add())
  t.has(await first.ask((self) => self.add()), { status: 503, code: 'ARIES_E_NO_NODE' })
})

t.test('a move is aborted when the host of its target crashes, and the worker stays', async (t) => {
  const guest = app.worker('guest')
  const node = await eventually('it opens', () => guest.run((self) => self.node))
  const to = node === 'n1' ? 'n2' : 'n1'
  await app.process('host', to)
  const moving = app.cluster.post(`/api/workers/${guest.path}/move`, { to })
  await app.noted(`stop ${guest.key}`)
  await app.crash(to)
  app.open(`stop ${guest.key}`)
  t.match(await moving, { body: { error: { code: 'ARIES_E_MOVE_ABORTED' } } })
  t.equal(await guest.run((self) => self.node), node)
})
