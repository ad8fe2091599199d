/** Deploys and drains take only the room that there is. */
import { spawnSync } from 'node:child_process'
import { globSync, rmSync, writeFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { getPriority } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const WORKERS = 9
const STOP_MS = 150
/** Longer than the stall from which a move is late. `stop` is no part of a stall. */
const TURN_MS = 55
const USUAL = getPriority()

/** Notes the priority, and starts a process, which inherits it. On a very slow machine, the low priority may have expired. */
const starts = (name: string): string => `
{
  const [os, { spawn }] = ['os', 'child_process'].map(process.getBuiltinModule)
  const mayBeOver = os.getPriority() === ${USUAL} && process.uptime() > 10
  note('loads ${name} ' + (mayBeOver ? 'late' : os.getPriority()))
  note('child ' + spawn('cat', { stdio: ['pipe', 'ignore', 'ignore'] }).pid)
}
`
/** While the gate is open, the event loop of the host is full, without using a core. */
const WORKER = `${starts('worker')}
const fill = () => {
  if (!isOpen('full')) return setTimeout(fill, 20)
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ${TURN_MS})
  setImmediate(fill)
}
fill()
export default class extends Scripted {
  async stop() {
    note('stops ' + Date.now())
    await new Promise((resolve) => setTimeout(resolve, ${STOP_MS}))
  }
}`
const SERVER = `
import { createServer } from 'node:http'
createServer((_, response) => response.end())
  .prependOnceListener('request', () => ${starts('command')})
  .listen(process.env.PORT, '127.0.0.1')`

const CONSUMER = `note('works ' + process.getBuiltinModule('os').getPriority())
setInterval(() => {}, 1_000)`

const [command, consumer] = [[process.execPath], [process.execPath]]
const app = await ScriptedCluster.start(t, {
  nodes: 2,
  workers: { busy: WORKER },
  tasks: ['page'],
  routes: [{ path: '/command', backend: 'server' }],
  config: {
    backends: { server: { command, readyPath: '/' } },
    commands: { consumer: { command: consumer, count: 2 } },
    pool: { threads: 1 },
  },
  before: (folder) => {
    const write = (name: string, code: string): void =>
      writeFileSync(join(folder, name), `import { note, task } from './scripted.mjs'\n${code}`)
    write('page.mjs', `${starts('task')}\nexport default task`)
    // A command cannot import `aries`.
    const notes = JSON.stringify(join(folder, 'notes'))
    const note = `const note = (line) => process.getBuiltinModule('fs').appendFileSync(${notes}, line + '\\n')`
    writeFileSync(join(folder, 'server.mjs'), `${note}\n${SERVER}`)
    command.push(join(folder, 'server.mjs'))
    writeFileSync(join(folder, 'consumer.mjs'), `${note}\n${CONSUMER}`)
    consumer.push(join(folder, 'consumer.mjs'))
  },
  env: () => ({ ARIES_WARM_UP: 'on' }),
})
const { cluster } = app

/** Asks n1 for that, and resolves with what the programs have noted meanwhile. */
async function notesOf(start: string, order: string, body = {}): Promise<string[]> {
  const known = app.notes(start).length
  const answer = await cluster.post(`/api/nodes/n1/${order}`, body)
  const { failure = null } = answer.body as { failure?: string | null }
  if (answer.status !== 200 || failure !== null) throw new Error(JSON.stringify(answer.body))
  return app
    .notes(start)
    .slice(known)
    .map((line) => line.slice(start.length))
}

/** Of the threads of n1's processes and copies, and of the processes that they have started. */
async function priorities(): Promise<number[]> {
  const { processes, copies = [] } = (await cluster.get('/api/status')).find(
    ({ id }) => id === 'n1',
  )!
  const children = app.notes('child ').map((line) => Number(line.slice('child '.length)))
  const pids = [
    ...[...processes, ...(copies as { pid: number }[])].map(({ pid }) => pid),
    ...children,
  ]
  const files = pids.flatMap((pid) =>
    globSync([`/proc/${pid}/task/*/stat`, `/proc/${pid}/autogroup`]),
  )
  const found = await Promise.all(files.map((file) => readFile(file, 'utf8').catch(() => '')))
  const lowered = (text: string): number =>
    text.startsWith('/autogroup')
      ? Number(text.split(' ').at(-1))
      : Number(text.split(') ').at(-1)!.split(' ')[16]) - USUAL
  return [...new Set(found.filter(Boolean).map(lowered))]
}

/** The kinds of programs that have not loaded with that priority. */
const lacking = (loads: string[], priority: number): string[] =>
  ['command', 'task', 'worker'].filter(
    (kind) => !loads.includes(`${kind} ${priority}`) && !loads.includes(`${kind} late`),
  )
const raised = spawnSync('nice', ['-n', '1', 'nice', '-n', '-1', 'nice'], { encoding: 'utf8' })
const mayRaise = raised.stdout === `${USUAL}\n` && USUAL < 10

t.test('new code loads behind the old code, and serves at the usual priority', async (t) => {
  await app.noted('works ', 2)
  const loads = await notesOf('loads ', 'deploy')
  await app.noted('works ', 3)
  t.same(new Set(app.notes('works ')), new Set([`works ${USUAL}`]), 'a consumer works at once')
  // A priority that could not be raised again is never lowered.
  t.same(lacking(loads, mayRaise ? USUAL + 10 : USUAL), [], 'all kinds', { loads })
  await until('nothing has a low priority', async () =>
    (await priorities()).every((by) => by === 0),
  )
})

t.test('an urgent deploy, and the way back from a push, load at the usual priority', async (t) => {
  for (const terms of [{ isUrgent: true }, { skipsWait: true }]) {
    const loads = await notesOf('loads ', 'deploy', terms)
    t.same(lacking(loads, USUAL), [])
    t.notMatch(loads.join(), ` ${USUAL + 10}`)
  }
})

t.test('a busy node moves one worker after another, and ends all the same', async (t) => {
  await cluster.post('/api/nodes/n2/cordon')
  const workers = Array.from({ length: WORKERS }, () => app.worker('busy'))
  for (const worker of workers) await worker.add()
  for (const worker of workers) await worker.move('n1')
  await cluster.post('/api/nodes/n2/undrain')
  app.open('full')
  t.teardown(() => rmSync(join(app.folder, 'full.open')))
  for (const order of ['deploy', 'drain']) {
    await until('n1 is busy', async () => {
      const { members } = await cluster.get('/api/cluster')
      return members.find(({ id }) => id === 'n1')!.load!.loop > 0.95
    })
    const timesMs = (await notesOf('stops ', order)).map(Number).sort((a, b) => a - b)
    t.equal(timesMs.length, WORKERS)
    // A slow machine only widens the gaps. The first worker of a deploy moves alone in any case.
    t.ok(timesMs.at(-1)! - timesMs[1]! >= (WORKERS - 2) * STOP_MS, `in a ${order}`, { timesMs })
  }
  for (const worker of workers) t.equal(await worker.add(), 2)
})
