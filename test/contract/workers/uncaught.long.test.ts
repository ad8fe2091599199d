/** Throws in each place of docs/internals/authors-code.md. The error is logged, and the processes go on. */
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { get } from 'node:http'
import { connect } from 'node:net'
import t from 'tap'
import { WebSocket } from 'ws'
import { freePort } from '../../helpers/ports.ts'
import { objects, writeProject } from '../../helpers/project-cluster.ts'
import { Scripted } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

/** `stray` throws where no caller can catch it. `respond` fails in the place that the end of the path names. */
const SHARED = `
const fail = (what) => { throw new Error('<' + what + '>') }
const stray = (what) => void setImmediate(fail, what)
const hello = new TextEncoder().encode('hello')
const open = (source) => new Response(new ReadableStream({ start: (body) => body.enqueue(hello), ...source }))
function respond(request) {
  const path = new URL(request.url).pathname
  switch (path.split('/').at(-1)) {
    case 'handler': stray(path); break
    case 'timer': setTimeout(fail, 1, path); break
    case 'signal': request.signal.addEventListener('abort', () => fail(path)); break
    case 'pull': return open({ pull: () => stray(path) })
    case 'cancel': return open({ cancel: () => stray(path) })
    case 'microtask': queueMicrotask(() => fail(path)); break
    case 'frozen': setImmediate(() => { throw Object.freeze(new Error('<' + path + '>')) }); break
  }
  return open()
}
`
const worker = (members: string): string => `${SHARED}
export default class extends Scripted {
  fetch(request) { return request.method === 'GET' ? respond(request) : super.fetch(request) }
  ${members}
}`
const workers = {
  neighbour: Scripted,
  plain: worker(`
    async *values() { try { stray('next'); for (;;) yield 1 } finally { stray('return') } }`),
  interleaving: worker('static interleaving = true'),
  sql: worker('static schema = []; static sqlFunctions = { stray: (what) => stray(what) ?? 1 }'),
  life: worker(`
    static { stray('import') }
    static version = isOpen('newer') ? 2 : 1
    static migrate() { stray('migrate') }
    constructor(context) { super(context); stray('constructor') }
    start() { stray('start') }
    stop(reason) { stray('stop ' + reason) }
    alarm() { stray('alarm') }
    webSocketOpen() { stray('open') }
    webSocketMessage() { stray('message') }
    webSocketClose() { stray('close') }`),
  app: `${SHARED}
    import { workerFromNode } from 'aries'
    export default workerFromNode((req, res) => { res.write('hello'); res.on('close', () => fail(req.url)) })`,
}
const project = writeProject({
  wrangler: {
    ...objects('Thing'),
    triggers: { crons: ['* * * * *'] },
    queues: {
      producers: [{ binding: 'QUEUE', queue: 'q' }],
      consumers: [{ queue: 'q', max_batch_size: 1 }],
    },
  },
  files: {
    'task.mjs': `${SHARED} export default respond`,
    'raw.mjs': `${SHARED}
      import { Worker } from 'aries'
      export default class extends Worker {
        fetch(request) { return respond(request) }
        tcpOpen() { stray('tcpOpen') }
        tcpData(socket) { stray('tcpData'); socket.write(new Uint8Array(300_000)) }
        tcpDrain() { stray('tcpDrain') }
        tcpEnd(socket) { stray('tcpEnd'); socket.end() }
        tcpClose() { stray('tcpClose') }
      }`,
    'index.ts': `${SHARED}
      import { DurableObject, RpcTarget } from 'cloudflare:workers'
      class Lent extends RpcTarget { [Symbol.dispose]() { stray('dispose') } }
      export class Thing extends DurableObject {
        fetch(request) { return respond(request) }
        lend() { return new Lent() }
      }
      export default {
        scheduled() { stray('scheduled') },
        queue() { stray('queue') },
        async fetch(request, { THING, QUEUE }) {
          if (request.url.includes('/object/')) return THING.getByName('a').fetch(request)
          if (!request.headers.has('upgrade')) return respond(request)
          await QUEUE.send(1)
          ;(await THING.getByName('a').lend())[Symbol.dispose]()
          const [client, server] = Object.values(new WebSocketPair())
          server.accept()
          server.addEventListener('close', () => stray('listener'))
          return new Response(null, { status: 101, webSocket: client })
        },
      }`,
  },
})
const routes = [{ path: '/task/*', task: `${project}/task.mjs` }]
const tcpPort = await freePort()
const listeners = [{ tcp: `127.0.0.1:${tcpPort}`, worker: `${project}/raw.mjs`, key: 'a' }]
const app = await ScriptedCluster.start(t, {
  workers,
  routes,
  listeners,
  config: { cloudflare: project },
})
t.teardown(() => rmSync(project, { recursive: true }))

const neighbour = app.worker('neighbour')
const pids = async () => [await neighbour.run(() => process.pid), (await app.process('pool')).pid]
const before = await pids()

/** Waits for the error in the log, and returns its entry. */
async function logged(what: string, timeoutMs?: number): Promise<string> {
  const find = () =>
    app.cluster
      .logs(10_000)
      .split('\n')
      .findLast((line) => line.includes(`<${what}>`))
  await until(`<${what}> is logged`, () => find() !== undefined, timeoutMs)
  return find()!
}

async function visitAndLeave(path: string): Promise<void> {
  const request = get(app.cluster.url + path).on('error', () => undefined)
  // A task that fails in the middle of its response loses the connection.
  await new Promise((resolve) => request.on('response', resolve).on('close', resolve))
  request.destroy()
}

for (const kind of ['plain', 'interleaving', 'task', 'project', 'object']) {
  t.test(`errors beside a streamed response are logged: ${kind}`, async (t) => {
    for (const place of ['handler', 'timer', 'signal', 'pull', 'cancel', 'microtask', 'frozen']) {
      // A call within one host has no client that could leave.
      if (kind === 'object' && place === 'signal') continue
      await visitAndLeave(`/${kind}/${place}`)
      const entry = await logged(`/${kind}/${place}`)
      if (place !== 'microtask') t.match(entry, /"(worker|task|of)":/, `${place} names its author`)
      t.same(await pids(), before, place)
    }
  })
}

t.test('a Node app may throw when its client leaves', async (t) => {
  await visitAndLeave('/app/a')
  t.match(await logged('/app/a'), '"worker":"app/a"')
})

t.test('an error beside the stream of a call does not fail the caller', async (t) => {
  await neighbour.run(async ({ workers }) => {
    const { call } = workers.get<{ values(): AsyncIterable<number> }>('plain', 'called')
    for await (const _ of await call.values()) break
  })
  for (const place of ['next', 'return']) t.match(await logged(place), '"worker":"plain/called"')
})

t.test(
  'a callback without a context does not end the host by an error or by process.exit',
  async (t) => {
    await neighbour.run(() => {
      process.once('SIGTERM', () => {
        setImmediate(() => process.exit())
        process.getBuiltinModule('node:fs').createReadStream('<missing>')
      })
      process.kill(process.pid, 'SIGTERM')
    })
    await logged('missing')
    t.same(await pids(), before)
  },
)

t.test('errors in the other handlers of a project are logged', async (t) => {
  const socket = new WebSocket(`${app.cluster.url.replace('http', 'ws')}/project/socket`)
  await once(socket, 'open')
  socket.close()
  for (const place of ['queue', 'dispose', 'listener']) t.match(await logged(place), '"worker":')
  t.same(await pids(), before)
})

t.test('errors in TCP handlers are logged', async (t) => {
  const socket = connect(tcpPort, '127.0.0.1').resume()
  t.teardown(() => void socket.destroy())
  socket.write('a')
  await logged('tcpDrain')
  socket.end()
  for (const place of ['tcpOpen', 'tcpData', 'tcpDrain', 'tcpEnd', 'tcpClose']) {
    t.match(await logged(place), '"worker":"raw/a"', place)
  }
  t.same(await pids(), before)
})

t.test('an error beside an SQL function is logged', async (t) => {
  await app.worker('sql', 'a').run((self) => self.sql`SELECT stray('function')`)
  t.match(await logged('function'), '"worker":"sql/a"')
  t.same(await pids(), before)
})

t.test('an error beside a cron trigger is logged', async (t) => {
  // It fires at the next full minute.
  t.match(await logged('scheduled', 120_000), '"worker":')
  t.same(await pids(), before)
})

t.test('errors in the life of a worker are logged with its name', async (t) => {
  const life = app.worker('life', 'a')
  const guest = await life.connect()
  guest.say('hello')
  await life.run((self) => self.add() && self.setAlarm(1))
  await logged('message')
  guest.socket.close()
  for (const place of ['import', 'constructor', 'start', 'open', 'message', 'close', 'alarm']) {
    t.match(await logged(place), /"(worker|of)":"[^"]*life/, place)
  }
  await life.command('delete')
  t.match(await logged('stop deleted'), '"life/a"')
  t.same(await pids(), before)

  await life.add()
  app.open('newer')
  t.equal((await app.cluster.post('/api/nodes/n1/deploy', { generation: 2 })).status, 200)
  t.match(await logged('migrate'), '"life/a"')
  t.equal(await life.add(), 2)
})
