/** An application of `workerFromNode` lives as it would under a process manager. */
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { request } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import t from 'tap'
import { WebSocket } from 'ws'
import { Scripted } from '../../helpers/scripted.ts'
import { eventually, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'
import { begin, command, cutResponses, prints } from './answers.ts'

const WS = import.meta.resolve('ws')

/** What each class does at SIGTERM. None has a timer that would keep its process alive. */
const HANDLERS = {
  site: `server.close(async () => {
    say('server closed')
    await workers.get('ledger', 'one').call.add()
    say('saved')
  })`,
  editor: `server.close(() => wait('saving').then(() => say('saved')))`,
  plain: undefined,
  // As the package signal-exit does.
  library: `setInterval(() => undefined, 1_000)
    if (process.listenerCount('SIGTERM') === 0) process.kill(process.pid, 'SIGTERM')`,
  stuck: `setInterval(() => undefined, 1_000)`,
}

const serverOf = (name: keyof typeof HANDLERS, first = ''): string => `
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { contextOf } from 'aries'
import { WebSocketServer } from '${WS}'
import { note, wait } from './scripted.mjs'
const say = (what) => note(process.pid + ' ' + what)
say('loads')
${first}
let workers
export const server = createServer(async (request, response) => {
  workers = contextOf(request).workers
  const query = new URL(request.url, 'http://host').searchParams
  if (query.has('exits')) void wait('crash').then(() => process.exit(1))
  if (query.has('reads')) await text(request)
  if (query.has('streams')) response.write('first,')
  if (query.has('gate')) await wait(query.get('gate'))
  response.statusCode = globalThis.status ?? 200
  response.end(String(process.pid))
})
new WebSocketServer({ server }).on('connection', (socket) =>
  socket.on('close', (code) => say('WebSocket closed ' + code)))
${HANDLERS[name] ? `process.once('SIGTERM', () => { say('SIGTERM'); ${HANDLERS[name]} })` : ''}
process.on('exit', () => say('exits'))
`

const names = Object.keys(HANDLERS) as (keyof typeof HANDLERS)[]
const loaderOf = (name: string): string => `import { workerFromNode } from 'aries'
export default workerFromNode(async () => (await import('./${name}-server.mjs')).server)`
const own = { isolation: 'process', sleepAfterMs: 0, stopTimeoutMs: 120_000 }

const app = await ScriptedCluster.start(t, {
  nodes: 2,
  workers: { ledger: Scripted, ...Object.fromEntries(names.map((name) => [name, loaderOf(name)])) },
  before: (folder) => {
    for (const name of names) writeFileSync(join(folder, `${name}-server.mjs`), serverOf(name))
  },
  config: {
    classes: {
      site: own,
      plain: own,
      library: own,
      editor: { ...own, lifecycle: 'stop-first' },
      stuck: { ...own, stopTimeoutMs: 500 },
    },
  },
})
const { cluster } = app
const urlOf = (name: string, query = ''): string => `${cluster.url}/${name}/all?${query}`
const pidOf = async (name: string, query?: string): Promise<string> =>
  (await fetch(urlOf(name, query), { method: 'POST' })).text()
const storyOf = (pid: string): string[] =>
  app.notes(`${pid} `).map((line) => line.slice(pid.length + 1))
const change = (name: keyof typeof HANDLERS, first?: string): void =>
  writeFileSync(join(app.folder, `${name}-server.mjs`), serverOf(name, first))

async function connect(name: string): Promise<{ closed: Promise<unknown[]>; socket: WebSocket }> {
  const socket = new WebSocket(urlOf(name).replace('http', 'ws'))
  await once(socket, 'open')
  return { socket, closed: once(socket, 'close') }
}

t.test('the new copy loads while the old copy serves, which then finishes and saves', async (t) => {
  const old = await pidOf('site')
  await app.worker('site', 'all').shows('staysFor', 'application')
  const { closed } = await connect('site')
  const report = pidOf('site', 'gate=report')
  await app.noted('report')
  const download = await begin(urlOf('site', 'streams&gate=download'))
  change('site', `await wait('loading')`)
  const deploy = command(cluster, 'deploy')
  await app.noted('loading')
  t.equal(await pidOf('site'), old)
  app.open('loading')
  t.equal((await deploy.ended).code, 0)
  t.not(await pidOf('site'), old)
  t.equal((await closed)[0], 1012)
  await app.noted(`${old} SIGTERM`)
  app.open('report')
  t.equal(await report, old)
  t.same(storyOf(old), ['loads', 'WebSocket closed 1012', 'SIGTERM'])
  app.open('download')
  t.equal(await download.ended, `first,${old}`)
  await app.noted(`${old} exits`)
  t.same(storyOf(old).slice(3), ['server closed', 'saved', 'exits'])
})

t.test('a release that does not load disturbs nobody', async (t) => {
  const pid = await pidOf('site')
  const { socket } = await connect('site')
  const { node } = await app.worker('site', 'all').info()
  await pidOf('plain')
  await app.worker('plain', 'all').move(node)
  const other = await pidOf('plain')
  const faults = {
    'no database': `throw new Error('no database')`,
    'exit\\(3\\)': 'process.exit(3)',
  }
  for (const [words, fault] of Object.entries(faults)) {
    change('site', fault)
    const { code, stdout } = await command(cluster, 'deploy', '--node', node).ended
    t.equal(code, 1)
    t.match(stdout, new RegExp(`its application does not load: .*${words}`))
  }
  t.equal(await pidOf('site'), pid)
  t.equal(await pidOf('plain'), other, 'nor another application')
  t.equal(socket.readyState, WebSocket.OPEN)
  socket.close()
})

t.test('a trial restarts an application at most twice', async (t) => {
  let isOver = false
  const pids = new Set<string>()
  const visits = (async () => {
    await until(
      'the trial is over',
      async () => {
        pids.add(await pidOf('site'))
        return isOver
      },
      240_000,
    )
  })()
  change('site', 'globalThis.status = 500')
  const { code, stdout } = await command(cluster, 'deploy', '--trial', '60s').ended
  isOver = true
  await visits
  change('site')
  t.equal(code, 1)
  t.match(stdout, /the new code is undone/)
  t.equal(pids.size, 3)
  t.equal((await fetch(urlOf('site'))).status, 200)
})

t.test('an application that exits starts again', async (t) => {
  const old = await pidOf('site', 'exits')
  app.open('crash')
  await app.noted(`${old} exits`)
  const next = await eventually('it serves', async () => Number(await pidOf('site')) || undefined)
  t.not(String(next), old)
})

t.test('without a handler of its own, its responses finish, too', async (t) => {
  for (const name of ['plain', 'library']) {
    const old = await pidOf(name)
    const download = await begin(urlOf(name, `streams&gate=${name}`))
    await app.worker(name, 'all').move()
    t.not(await pidOf(name), old)
    if (name === 'library') await app.noted(`${old} SIGTERM`)
    app.open(name)
    t.equal(await download.ended, `first,${old}`)
    await app.noted(`${old} exits`)
  }
})

t.test('an application that does not exit is ended', async () => {
  const old = await pidOf('stuck')
  await app.worker('stuck', 'all').move()
  await app.noted(`${old} exits`)
  await app.logged(/an application has not exited in time after SIGTERM/)
})

t.test('with `stop-first`, the old copy has ended before the new copy loads', async (t) => {
  const old = await pidOf('editor')
  const { closed } = await connect('editor')
  const { node } = await app.worker('editor', 'all').info()
  const early = await begin(urlOf('editor', 'streams&gate=editor'))
  const deploy = command(cluster, 'drain', node)
  await prints(deploy, /responses of editor\/all/)
  // The host sends `100 Continue` when it begins to read the upload.
  const headers = { expect: '100-continue' }
  const upload = request(urlOf('editor', 'reads'), { method: 'POST', headers })
  await once(upload, 'continue')
  upload.write('first,')
  t.equal(await pidOf('editor'), old)
  app.open('editor')
  t.equal(await early.ended, `first,${old}`)
  t.equal((await closed)[0], 1012)
  await app.noted(`${old} SIGTERM`)
  const [uploaded] = await once(upload.end('last'), 'response')
  t.equal(await text(uploaded), old, 'the old copy serves an upload that the move has met')
  const waiting = pidOf('editor')
  await app.noted('saving')
  // The new host holds all events back, also the event that ends the session.
  await app.worker('editor', 'all').shows('queued', /^[1-9]/)
  app.open('saving')
  const next = await waiting
  await app.worker('editor', 'all').shows('sessions', 0)
  t.same(
    app.notes('').filter((line) => line.startsWith(`${old} `) || line.startsWith(`${next} `)),
    [
      ...['loads', 'WebSocket closed 1012', 'SIGTERM', 'saved', 'exits'].map(
        (what) => `${old} ${what}`,
      ),
      `${next} loads`,
    ],
  )
  t.equal((await deploy.ended).code, 0)
  await cluster.post(`/api/nodes/${node}/undrain`)
  t.equal(await cutResponses(cluster), 0)
})

t.test('a deadline cuts the responses of an application, which still saves', async (t) => {
  const old = await pidOf('site')
  const download = await begin(urlOf('site', 'streams&gate=endless'))
  const unanswered = pidOf('site', 'gate=unanswered').catch(() => 'cut')
  await app.noted('unanswered')
  const { node } = await app.worker('site', 'all').info()
  const drain = await command(cluster, 'drain', node, '--finish-timeout', '0').ended
  t.match(drain, { code: 1, stdout: /has cut \d running responses/ })
  t.equal(await download.ended, 'cut')
  t.not(await unanswered, old)
  // The timers of its gates keep it alive, and the node does not wait for its `stopTimeoutMs`.
  t.same(storyOf(old).slice(-3), ['SIGTERM', 'server closed', 'saved'])
  await cluster.post(`/api/nodes/${node}/undrain`)
})

t.test('the stop of the last node signals its applications', async (t) => {
  await until('n1 is drained', async () => (await command(cluster, 'drain', 'n1').ended).code === 0)
  const pid = await pidOf('editor')
  const { closed } = await connect('editor')
  t.equal(await cluster.terminate('n2'), 0)
  t.equal((await closed)[0], 1012)
  t.same(storyOf(pid), ['loads', 'WebSocket closed 1012', 'SIGTERM', 'saved', 'exits'])
})
