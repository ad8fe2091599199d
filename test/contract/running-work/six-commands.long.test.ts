/** Whatever clients do, each command ends soon after its `--finish-timeout`. The times are printed, and not judged. */
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import t from 'tap'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, PATIENCE_MS } from '../releases/fleet.ts'
import { begin } from './answers.ts'

const fleet = new Fleet(t)
const [web, f1, n1, n2, ...ports] = (await freePorts(9)) as [
  number,
  number,
  number,
  number,
  ...number[],
]

const CLUSTER = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[0]}, admin: ${f1} }]
nodes:
  - { id: n1, host: 127.0.0.1, gossip: ${ports[1]}, data: ${ports[2]}, admin: ${n1} }
  - { id: n2, host: 127.0.0.1, gossip: ${ports[3]}, data: ${ports[4]}, admin: ${n2} }
`
/** No wait ends by itself within the test. */
const CONFIG = `store: sqlite:${fleet.pathOn('a', 'aries.db')}
finishTimeoutMs: 20h
gossip: { preset: lan }
sickMembers: warn
placement: { rebalanceIntervalMs: 1h }
front: { shards: 1, shedLagMs: 1m, ownerTimeoutMs: 1m, connectTimeoutMs: 1m }
host: { spare: false, leaseMs: 10s, requestTimeoutMs: 2m }
move: { fenceTimeoutMs: 10s }
pool: { threads: 1 }
listeners: [{ http: 127.0.0.1:${web} }]
routes: [{ path: /room/:key, worker: ../room.js }, { path: /task, task: ../task.js }]
`

let releases = 0

function writeRelease(): void {
  fleet.write({
    'answer.js': `// Release ${++releases}
export async function answer({ url }, node) {
  const { search } = new URL(url)
  if (search === '?poll') await new Promise((done) => setTimeout(done, 1_500))
  if (search === '?endless')
    return new Response(new ReadableStream({ start: (body) => body.enqueue(Buffer.from(node)) }))
  if (search === '?large')
    return new Response(new ReadableStream({ pull: (body) => body.enqueue(new Uint8Array(65_536)) }))
  return new Response(node)
}`,
  })
}

async function stalledReader(path: string): Promise<Socket> {
  const socket = connect(web, '127.0.0.1').on('error', () => undefined)
  socket.write(`GET ${path}?large HTTP/1.1\r\nhost: shop\r\n\r\n`)
  await once(socket, 'readable')
  return socket
}

let rooms = 0

async function roomOn(node: string): Promise<string> {
  const path = `/room/k${++rooms}`
  await until(`${path} is on ${node}`, async () => {
    if ((await get(web, path)) === node) return true
    await fleet.aries('move', path.slice(1), node)
    return false
  })
  return path
}

/** An endless stream, a stalled reader and overlapping long polls at a room of each node, and the first two at a task. */
async function occupy() {
  const paths = [await roomOn('n1'), await roomOn('n2')]
  const streams = await Promise.all(
    [...paths, '/task'].map((path) => begin(`http://127.0.0.1:${web}${path}?endless`)),
  )
  const readers = await Promise.all([...paths, '/task'].map(stalledReader))
  let isPolling = true
  const poll = async (path: string): Promise<void> => {
    while (isPolling) await get(web, `${path}?poll`).catch(() => undefined)
  }
  const polls = paths.map(poll)
  await get(web, `${paths[0]}?poll`)
  polls.push(...paths.map(poll))
  const leave = async (): Promise<void> => {
    isPolling = false
    for (const reader of readers) reader.destroy()
    await Promise.all(polls)
  }
  return { room: paths[0]!.slice(1), streams, leave }
}

t.test('each command ends although its clients never do', async (t) => {
  fleet.write({
    'config/aries.yaml': CONFIG,
    'config/cluster.yaml': CLUSTER,
    'package.json': '{"type":"module"}',
    'room.js': `import { Worker } from 'aries'
import { answer } from './answer.js'
export default class extends Worker {
  static interleaving = true
  fetch(request) {
    this.state.set('seen', true)
    return answer(request, this.node)
  }
}`,
    'task.js': `import { answer } from './answer.js'
export default (request, { node }) => answer(request, node)`,
  })
  writeRelease()
  fleet.setUp('a', { 'cluster.yaml': CLUSTER })
  await Promise.all(
    Object.entries({ f1, n1, n2 }).map(([id, admin]) => fleet.start('a', id, admin)),
  )
  await fleet.push()
  await until('it serves', async () => /^n\d$/.test(await get(web, '/task')), PATIENCE_MS)

  const commands = ['move', 'drain', 'deploy', 'push', 'rollback', 'restart'] as const
  for (const limit of ['0', '3s']) {
    for (const name of commands) {
      if (name === 'push') writeRelease()
      const { room, streams, leave } = await occupy()
      const run = {
        move: () => fleet.aries('move', room, 'n2', '--finish-timeout', limit),
        drain: () => fleet.aries('drain', 'n1', '--finish-timeout', limit),
        deploy: () => fleet.aries('deploy', '--trial', '0', '--finish-timeout', limit),
        push: () => fleet.aries('push', '--trial', '0', '--finish-timeout', limit),
        rollback: () => fleet.aries('rollback', '--finish-timeout', limit),
        restart: () => fleet.aries('restart', 'f1', 'n1', 'n2', '--finish-timeout', limit),
      }[name]
      const beganMs = performance.now()
      const { code, stdout, stderr } = await run()
      const what = `aries ${name} --finish-timeout ${limit}`
      t.comment(`${what}: ${((performance.now() - beganMs) / 1_000).toFixed(1)} s`)
      t.equal(code, name === 'drain' ? 1 : 0, what, { stdout, stderr })
      t.notMatch(stderr, 'has not reached')
      const addressed = name === 'move' || name === 'drain' ? streams.slice(0, 1) : streams
      for (const { ended } of addressed) t.equal(await ended, 'cut')
      await leave()
      if (name === 'drain') await fleet.aries('undrain', 'n1')
    }
  }
})
