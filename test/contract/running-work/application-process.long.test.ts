/** The server and the process of an application of `workerFromNode` behave as under `node server.js`. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { freePort } from '../../helpers/ports.ts'
import { Scripted } from '../../helpers/scripted.ts'
import { eventually, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'
import { begin, command } from './answers.ts'

const FASTIFY = import.meta.resolve('fastify')
const BIG_BYTES = 3_000_000
const EXPORT_ROWS = 20

/** The usual ways to stop a server. Each has to let its running requests finish. */
const SHUTDOWNS = {
  unread: `server.close(done)
    for (const socket of sockets) if (!socket.bytesRead) socket.destroy()`,
  idle: `server.close(done)
    server.closeIdleConnections()`,
  bound: 'boundClose(done)',
  dispose: 'server[Symbol.asyncDispose]().then(done)',
  polling: `setInterval(() => server.getConnections((error, count) => count === 0 && done(error)), 1)`,
  counting: `for (const response of responses)
    response.on('finish', () => { responses.delete(response); if (responses.size === 0) done() })`,
}

const serverOf = (first = ''): string => `
import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { createServer } from 'node:http'
import { contextOf } from 'aries'
import { note, wait } from './scripted.mjs'
const say = (what) => note(process.pid + ' ' + what)
const has = (name) => existsSync(new URL(name, import.meta.url))
const [sockets, responses] = [new Set(), new Set()]
const done = (error) => { say('done ' + (error?.code ?? 'well')); process.exit() }
const shutdowns = { ${Object.entries(SHUTDOWNS).map(([name, code]) => `${name}() { ${code} }`)} }
export const server = createServer(async (request, response) => {
  const query = new URL(request.url, 'http://host').searchParams
  const { socket } = request
  if (query.has('facts')) {
    const connections = await new Promise((resolve) => server.getConnections((_, count) => resolve(count)))
    const { port } = server.address()
    return response.end(JSON.stringify({
      connections, listening: server.listening, isLocal: socket.localPort === port, client: socket.remoteAddress,
      hasPort: socket.remotePort > 0, hasRead: socket.bytesRead > 0, pending: socket.pending,
      itself: await (await fetch('http://127.0.0.1:' + port)).text() === String(process.pid),
    }))
  }
  if (query.has('address')) return response.end(String(server.address().port))
  if (query.has('retries')) await new Promise((resolve) =>
    server.once('error', () => {}).close().listen(Number(query.get('retries')), '127.0.0.1', resolve))
  if (query.has('cuts')) return server.closeAllConnections()
  if (query.has('listens')) await new Promise((resolve) => server.listen(Number(query.get('listens')), '127.0.0.1', resolve))
  if (query.has('port')) createServer((_, response) => response.end('old')).listen(Number(query.get('port')), '127.0.0.1')
  if (query.has('closes')) server.close(() => wait('saving').then(() => say('saved')))
  if (query.has('spawns'))
    for (const detached of [false, true]) say('child ' + spawn('sleep', ['280'], { stdio: 'ignore', detached }).pid)
  if (query.has('saves')) process.once('SIGTERM', async () => {
    for (const key of ['open', 'new']) await contextOf(request).workers.get('ledger', key).call.add()
    process.exit()
  })
  if (query.has('shutdown')) {
    responses.add(response)
    process.once('SIGTERM', () => { say('SIGTERM'); shutdowns[query.get('shutdown')]() })
  }
  if (query.has('exports')) {
    for (let rows = 0; rows < ${EXPORT_ROWS}; rows++) {
      response.write('x'.repeat(${BIG_BYTES}))
      await new Promise(setImmediate)
    }
    response.end()
    return say('exported')
  }
  if (query.has('streams')) response.write('first,')
  if (query.has('gate')) await wait(query.get('gate'))
  response.end(query.has('big') ? 'x'.repeat(${BIG_BYTES}) : String(process.pid))
})
server.on('connection', (socket) => sockets.add(socket.on('close', () => sockets.delete(socket))))
server.on('listening', () => note('listening ' + process.pid + ' ok'))
const boundClose = server.close.bind(server)
process.on('exit', () => say('exits'))
${first}
`

const needsDatabase = (name: string): string =>
  `note('${name} loads'); if (!has('${name}.up')) throw new Error('no database')`
const SERVERS = {
  site: '',
  late: needsDatabase('late'),
  early: needsDatabase('early'),
  noisy: `Promise.reject(new Error('no telemetry')); await new Promise((resolve) => setTimeout(resolve, 50))`,
  stuck: `note('stuck loads'); await new Promise(() => setTimeout(() => { throw new Error('no database') }))`,
  settled: `note('settled is on ' + process.env.MEMBER); ${needsDatabase('settled')}`,
  editor: `if (has('broken-' + process.env.MEMBER)) throw new Error('no database')`,
}
const loaderOf = (name: string): string => `import { workerFromNode } from 'aries'
export default workerFromNode(async () => (await import('./${name}-server.mjs')).server)`
const own = { isolation: 'process', sleepAfterMs: 0, stopTimeoutMs: 120_000 }

const schedules = { awake: { worker: '', key: 'all', everyMs: 3_600_000 } }

const app = await ScriptedCluster.start(t, {
  nodes: 2,
  env: (id) => ({ MEMBER: id }),
  workers: {
    ledger: Scripted,
    site: loaderOf('site'),
    late: loaderOf('late'),
    noisy: loaderOf('noisy'),
    stuck: loaderOf('stuck'),
    settled: loaderOf('settled'),
    editor: loaderOf('editor'),
    early: `import { workerFromNode } from 'aries'
      import { server } from './early-server.mjs'
      export default workerFromNode(server)`,
    fastify: `import { workerFromNode } from 'aries'
      export default workerFromNode(async () => {
        const app = (await import('${FASTIFY}')).default()
        app.post('/*', async () => { await wait('fastify'); return 'paid' })
        process.once('SIGTERM', () => { note('fastify closes'); app.close().then(() => process.exit()) })
        return (await app.ready()).server
      })`,
  },
  before: (folder) => {
    schedules.awake.worker = join(folder, 'late.mjs')
    writeFileSync(join(folder, 'early.up'), '')
    for (const [name, first] of Object.entries(SERVERS))
      writeFileSync(join(folder, `${name}-server.mjs`), serverOf(first))
  },
  config: {
    schedules,
    classes: {
      site: own,
      late: own,
      early: own,
      settled: { ...own, stay: true },
      noisy: own,
      stuck: { ...own, requestTimeoutMs: 1_000 },
      fastify: own,
      editor: { ...own, lifecycle: 'stop-first' },
    },
  },
})
const { cluster } = app
const fileOf = (name: string): string => join(app.folder, name)
const urlOf = (name: string, query = ''): string => `${cluster.url}/${name}/all?${query}`
const ask = async (name: string, query?: string): Promise<string> =>
  (await fetch(urlOf(name, query), { method: 'POST' })).text()
const textAt = async (port: number | string): Promise<string> =>
  (await fetch(`http://127.0.0.1:${port}`, { headers: { connection: 'close' } })).text()
const pidOf = (name: string): Promise<string> =>
  eventually(`${name} serves`, async () => /^\d+$/.exec(await ask(name))?.[0])

function runs(pid: string): boolean {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8') !== ''
  } catch {
    return false
  }
}

/** Returns the process of the application, and a function that waits for the end of its children. */
async function spawnChildren(): Promise<[pid: string, untilEnded: () => Promise<void>]> {
  await pidOf('site')
  const pid = await ask('site', 'spawns')
  const children = app.notes(`${pid} child `).map((line) => line.split(' ')[2]!)
  await until('two children run', () => children.filter(runs).length === 2)
  return [pid, () => until('the children have ended', () => !children.some(runs))]
}

t.test('after a failed load, a new process tries again, also without requests', async (t) => {
  await app.noted('late loads', 3)
  t.match(await ask('late'), 'ARIES_E_')
  writeFileSync(fileOf('late.up'), '')
  await pidOf('late')
})

t.test('the server listens, and knows its connections', async (t) => {
  for (const name of ['site', 'early']) {
    t.same(JSON.parse(await ask(name, 'facts')), {
      connections: 1,
      listening: true,
      isLocal: true,
      client: '127.0.0.1',
      hasPort: true,
      hasRead: true,
      pending: false,
      itself: true,
    })
  }
  const pid = await pidOf('site')
  const download = await begin(urlOf('site', 'streams&gate=never'))
  await ask('site', 'cuts')
  t.equal(await download.ended, 'cut', '`closeAllConnections` closes them')
  t.equal(await ask('site'), pid)
})

t.test('other programs reach only a port for which the application has asked', async (t) => {
  const pid = await pidOf('site')
  await t.rejects(textAt(await ask('site', 'address')))
  const port = await freePort()
  t.equal(await ask('site', `listens=${port}`), pid)
  t.equal(await textAt(port), pid)
  t.equal(app.notes(`listening ${pid} `).length, 1, 'the jobs of a listener start once')

  t.equal(await ask('site', `retries=${new URL(cluster.url).port}`), pid)
  t.equal(await ask('site'), pid, '`close` before another `listen` restarts nothing')
  await t.rejects(textAt(await ask('site', 'address')))
})

t.test('each usual shutdown lets a running response finish', async (t) => {
  for (const name of Object.keys(SHUTDOWNS)) {
    const old = await pidOf('site')
    const answer = ask('site', `big&shutdown=${name}&gate=shutdown-${name}`)
    await app.noted(`shutdown-${name}`)
    await app.worker('site', 'all').move()
    await app.noted(`${old} SIGTERM`)
    app.open(`shutdown-${name}`)
    t.equal((await answer).length, BIG_BYTES, name)
    await app.noted(`${old} exits`)
    t.same(app.notes(`${old} done`), [`${old} done well`], name)
  }
})

t.test('so does a response that has ended, but waits for a slow client', async (t) => {
  const old = await pidOf('site')
  const response = await fetch(urlOf('site', 'exports&shutdown=bound'))
  await app.noted(`${old} exported`)
  await app.worker('site', 'all').move()
  await app.noted(`${old} SIGTERM`)
  t.equal((await response.bytes()).length, EXPORT_ROWS * BIG_BYTES)
})

t.test('so does the `close` of Fastify', async (t) => {
  const payment = ask('fastify')
  await app.noted('fastify')
  await app.worker('fastify', 'all').move()
  await app.noted('fastify closes')
  app.open('fastify')
  t.equal(await payment, 'paid')
})

t.test('an application that closes its server finishes, saves, and restarts', async (t) => {
  const download = await begin(urlOf('site', 'streams&gate=closing'))
  const old = await ask('site', 'closes')
  t.match(await ask('site'), new RegExp(`^(?!${old}$)\\d+$`))
  app.open('closing')
  t.equal(await download.ended, `first,${old}`)
  await app.noted('saving')
  app.open('saving')
  await app.noted(`${old} exits`)
  t.same(app.notes(`${old} `), [`${old} saved`, `${old} exits`])
})

t.test(
  'a new process also tries again if the module of the class imports the application',
  async () => {
    const old = await pidOf('early')
    rmSync(fileOf('early.up'))
    process.kill(Number(old), 'SIGKILL')
    await until('the load fails', async () => /ARIES_E_WORKER_FAILED/.test(await ask('early')))
    const tried = app.notes('early loads').length
    await until('it is tried again', async () => {
      await ask('early')
      return app.notes('early loads').length > tried + 1
    })
    writeFileSync(fileOf('early.up'), '')
    await pidOf('early')
  },
)

t.test('a further port answers again when the old copy has given it up', async (t) => {
  const port = await freePort()
  const deploy = async (first: string): Promise<void> => {
    writeFileSync(fileOf('site-server.mjs'), serverOf(first))
    t.match(await command(cluster, 'deploy').ended, { code: 0 })
  }
  await ask('site', `port=${port}`)
  const download = await begin(urlOf('site', 'streams&gate=port'))
  await deploy(`createServer((_, response) => response.end('new')).listen(${port}, '127.0.0.1')`)
  const pid = await pidOf('site')
  app.open('port')
  await download.ended
  await until('the new copy has the port', async () => (await textAt(port).catch(String)) === 'new')
  t.equal(await ask('site'), pid)
  await deploy(`server.listen(${port}, '127.0.0.1')`)
  await pidOf('site')
  await deploy('')
})

t.test('an unhandled error fails only a load that does not end', async (t) => {
  t.match(await ask('noisy'), /^\d+$/)
  await until('a new process tries again', async () => {
    await ask('stuck')
    return app.notes('stuck loads').length > 1
  })
})

t.test('its children end with an application', async () => {
  const [, afterMove] = await spawnChildren()
  await app.worker('site', 'all').move()
  await afterMove()
  const [pid, afterKill] = await spawnChildren()
  process.kill(Number(pid), 'SIGKILL')
  await afterKill()
})

t.test('with `stay`, a failed load moves no application away from its files', async (t) => {
  writeFileSync(fileOf('settled.up'), '')
  const old = await pidOf('settled')
  rmSync(fileOf('settled.up'))
  process.kill(Number(old), 'SIGKILL')
  await until('the load has failed twice', async () => {
    await ask('settled')
    return app.notes('settled loads').length > 2
  })
  writeFileSync(fileOf('settled.up'), '')
  await pidOf('settled')
  t.equal(new Set(app.notes('settled is on')).size, 1)
})

t.test('with `stop-first`, an application returns to a node on which it loads', async (t) => {
  await pidOf('editor')
  const editor = app.worker('editor', 'all')
  const { node } = await editor.info()
  const other = node === 'n1' ? 'n2' : 'n1'
  writeFileSync(fileOf(`broken-${other}`), '')
  await editor.move(other)
  await pidOf('editor')
  t.match(await editor.info(), { node })

  const drain = await command(cluster, 'drain', node).ended
  t.equal(drain.code, 1)
  t.match(drain.stdout + drain.stderr, `does not load on ${other}: no database`)
  await pidOf('editor')
  t.match(await editor.info(), { node })
  rmSync(fileOf(`broken-${other}`))
  await cluster.post(`/api/nodes/${node}/undrain`)
})

t.test('children end when the node is killed', async () => {
  await pidOf('site')
  if ((await app.worker('site', 'all').info()).node !== 'n2')
    await app.worker('site', 'all').move('n2')
  const [, afterKill] = await spawnChildren()
  await cluster.kill('n2')
  await afterKill()
})

t.test('an application saves in workers when the last node stops', async (t) => {
  await pidOf('editor')
  await app.worker('ledger', 'open').add()
  await ask('editor', 'saves')
  t.equal(await cluster.terminate('n1'), 0)
  for (const id of cluster.nodeIds) cluster.startNode(id)
  for (const id of cluster.nodeIds) await cluster.readyNode(id)
  t.equal(await app.worker('ledger', 'open').add(), 3)
  t.equal(await app.worker('ledger', 'new').add(), 2, 'also in a worker that was not open')
})
