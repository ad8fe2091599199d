import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { WebSocket } from 'ws'
import { aries, startAries } from '../../helpers/aries.ts'
import { eventually } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'
import { Deploying, greet, tally } from './deploying.ts'

const KEYS = 12
const PAUSE_MS = 150
const PATIENCE_MS = 120_000
const BUG = "throw new Error('a bug')"

/** `k0` has always failed. */
const desk = (
  code: string,
  { members = '', fetch = '', message = '' } = {},
): string => `import { Worker } from 'aries'
export default class Desk extends Worker {
  ${members}
  async fetch() {
    if (this.key === 'k0') throw new Error('an old bug')
    ${fetch}
    const value = (this.state.get('value') ?? 0) + 1
    this.state.set('value', value)
    return Response.json({ value, code: '${code}' })
  }
  async webSocketMessage(socket, text) {
    ${message}
    socket.send(text)
  }
}
`

// Turns that a test holds up must not time out, however slow the machine is.
const CONFIG = { deploy: { trialMs: '6s' }, host: { requestTimeoutMs: '10m' } }
const deploying = await Deploying.start(t, CONFIG, { desk: desk('first') })
const { cluster } = deploying
const admin = ['--admin', cluster.adminAddress]
const status = async (): Promise<string> => (await aries(['status', ...admin])).stdout

/** The code that has last responded for each path, or the status of its error. */
const latest = new Map<string, string | number>()
const values = new Map<string, number>()
let failures = 0
let hasLostWrite = false
let isOver = false
async function keepAsking(path: string, pauseMs: number): Promise<void> {
  while (!isOver) {
    const response = await fetch(cluster.url + path, { method: 'POST' }).catch(() => undefined)
    const { code, value } = ((await response?.json().catch(() => ({}))) ?? {}) as {
      code: string
      value?: number
    }
    if (value !== undefined) {
      hasLostWrite ||= value <= (values.get(path) ?? 0)
      values.set(path, value)
    }
    if (path !== '/desk/k0') {
      latest.set(path, response?.ok ? code : (response?.status ?? 0))
      if (!response?.ok) failures++
    }
    await sleep(pauseMs)
  }
}
const desks = Array.from({ length: KEYS }, (_, i) => `/desk/k${i}`)
for (const [i, path] of desks.entries()) {
  await fetch(cluster.url + path)
  await cluster.post(`/api/workers${path}/move`, { to: `n${1 + (i % 2)}` })
  void keepAsking(path, PAUSE_MS)
}
void keepAsking('/greet', 20)
t.teardown(() => {
  isOver = true
})

const allRun = (code: string): Promise<void> =>
  until(
    `all desks run the code "${code}"`,
    () => desks.slice(1).every((path) => latest.get(path) === code),
    PATIENCE_MS,
  )
const stageIs = (stage: string): Promise<void> =>
  until(
    `the trial has the stage ${stage}`,
    async () =>
      ((await cluster.get('/api/trials')) as { stage: string }[]).some(
        (each) => each.stage === stage,
      ),
    PATIENCE_MS,
  )
function test(name: string, run: (t: Test) => Promise<void>): void {
  t.test(name, async (t) => {
    await run(t)
    t.notOk(hasLostWrite, 'no write is lost')
    if (!t.passing()) t.comment(cluster.logs())
  })
}

await allRun('first')

test('the setting puts code on trial, and good code is accepted without a failed request', async (t) => {
  deploying.write('desk.js', desk('good'))
  deploying.write('greet.js', greet('good'))
  const { code, stdout } = await aries(['deploy', ...admin])
  t.equal(code, 0)
  t.match(stdout, /accepted on n1, n2 \(generation 2\) after a trial of 6s\n.*no event for tally/)
  await allRun('good')
  await until('the new task responds', () => latest.get('/greet') === 'good')
  t.equal(failures, 0)
})

test('code that throws is undone, and the command shows the error', async (t) => {
  deploying.write('desk.js', desk('bad', { fetch: BUG }))
  const { code, stdout } = await aries(['deploy', '--trial', '1h', ...admin])
  t.equal(code, 1)
  t.match(stdout, /desk +request +new +\d+ +[1-9]/)
  t.match(
    stdout,
    /is undone on n1, n2: \d+ of \d+ requests to desk have failed.*\n.*a bug\n +at .*desk\.js:6/,
  )
  await allRun('good')
  t.match(await status(), /n2: the code on its disk was refused/)

  deploying.write('desk.js', desk('good'))
  t.match(await aries(['deploy', '--trial', '0', ...admin]), { code: 0 })
  t.notMatch(await status(), /refused|a bug/, 'no warning outlasts the refused code')
})

test('hung messages are handled by the old code, and their WebSockets stay open', async (t) => {
  const sockets = desks.map((path) => new WebSocket(cluster.url.replace('http', 'ws') + path))
  const echoes = sockets.map(() => 0)
  for (const [i, socket] of sockets.entries()) {
    socket.on('open', () => socket.send('ping')).on('error', () => undefined)
    socket.on('message', () => {
      echoes[i]!++
      setTimeout(() => socket.send('ping', () => undefined), PAUSE_MS)
    })
  }
  await until('all sockets echo', () => echoes.every((count) => count > 0))
  deploying.write(
    'desk.js',
    desk('bad', {
      members: "start() { console.log('begun') }",
      message: "console.log('hangs'); await new Promise(() => {})",
    }),
  )
  const command = startAries(['deploy', '--trial', '1h', '--json', ...admin])
  await until(
    'a message hangs',
    async () => JSON.stringify(await cluster.get('/api/logs')).includes('hangs'),
    PATIENCE_MS,
  )
  await until(
    'the command shows the stage',
    () => command.stderr().includes('a twentieth of the workers runs'),
    PATIENCE_MS,
  )
  t.match(await aries(['deploy', '--cancel', ...admin]), { code: 0, stdout: /is undone on n1, n2/ })
  const { code, stdout } = await command.ended
  t.equal(code, 1)
  t.match(JSON.parse(stdout), {
    stage: 'undone',
    finding: { reason: /cancelled/ },
    staying: { count: 0 },
  })
  echoes.fill(0)
  await until('all sockets echo again', () => echoes.every((count) => count > 0), PATIENCE_MS)
  for (const socket of sockets) socket.terminate()
})

test('new workers are divided, and those with the old code need not ask the nodes', async (t) => {
  let keys = 0
  const create = async () => {
    const path = `/tally/fresh${++keys}`
    const { code } = (await (await fetch(cluster.url + path)).json()) as { code: string }
    const { decision } = (await cluster.get(`/api/workers${path}`)) as {
      decision?: { why: string; chosen: string }
    }
    return { code, why: decision?.why, node: decision?.chosen }
  }
  deploying.write('desk.js', desk('good'))
  deploying.write('tally.js', tally('drawn'))
  const command = startAries(['deploy', '--trial', '1h', ...admin])
  await stageIs('share')
  const drawn = await eventually('a new worker gets the new code', async () => {
    const created = await create()
    return created.code === 'drawn' ? created : undefined
  })
  t.equal(drawn.why, 'create')
  await until('a host of that node claims a worker by itself', async () => {
    const { code, why, node } = await create()
    return code === 'old' && why === 'request' && node === drawn.node
  })
  t.match(await aries(['deploy', '--cancel', ...admin]), { code: 0 })
  await command.ended
  deploying.write('tally.js', tally('old'))
})

test('a task that responds with 500 is undone together with its workers', async (t) => {
  deploying.write('desk.js', desk('bad'))
  deploying.write('greet.js', "export default () => new Response('sorry', { status: 500 })")
  const { code, stdout } = await aries(['deploy', '--trial', '12s', ...admin])
  t.equal(code, 1)
  t.match(stdout, /requests to the task greet have failed.*\n +greet responded with 500/)
  await allRun('good')
  await until('the old task responds', () => latest.get('/greet') === 'good')
  deploying.write('greet.js', greet('good'))
})

test('migrated workers stay and are named, and the advice works', async (t) => {
  const before = latest.get('/desk/k1')
  const members = 'static version = 2; static migrate() {}'
  deploying.write('desk.js', desk('bad', { members, fetch: BUG }))
  const { code, stdout } = await aries(['deploy', '--trial', '12s', ...admin])
  t.equal(code, 1)
  t.match(stdout, /stay with the new code.*: desk\/k\d+, desk\/k\d+\n.*keep its `version`/)
  t.equal(desks.filter((path) => latest.get(path) === before).length, KEYS - 3)
  t.match(await status(), /n1: a deploy has stopped, and left desk\/k\d+ with its code/)

  deploying.write('desk.js', desk('fixed', { members, fetch: `if (this.key === 'other') ${BUG}` }))
  t.match(await aries(['deploy', '--trial', '0', ...admin]), {
    code: 0,
    stdout: /^n1 runs the new code/,
  })
  await allRun('fixed')
})

test('turns that fail since a deploy have a metric and a warning', async (t) => {
  deploying.write('greet.js', `export default () => { ${BUG} }`)
  t.match(await aries(['deploy', '--trial', '0', ...admin]), { code: 0 })
  await until('the status warns', async () =>
    /requests of greet have failed since the last deploy, the first with: a bug/.test(
      await status(),
    ),
  )
  t.notMatch(await status(), /an old bug/)
  const metrics = await Promise.all(
    ['n1', 'n2'].map(async (id) => (await fetch(`${cluster.adminUrl(id)}/metrics`)).text()),
  )
  t.match(metrics.join(''), /^aries_node_failed_turns_total\{kind="task".* [1-9]/m)
})

test('a trial outlives its command and its leader', async (t) => {
  deploying.write('greet.js', greet('last'))
  // The first share does not start while this file exists, so the trial cannot end too soon.
  deploying.write('closed', '')
  const gate = join(deploying.folder, 'closed')
  const members = `static version = 2
  async start() {
    const { existsSync } = process.getBuiltinModule('node:fs')
    while (existsSync(${JSON.stringify(gate)})) await new Promise((done) => setTimeout(done, 50))
  }`
  deploying.write('desk.js', desk('last', { members }))
  const command = startAries(['deploy', ...admin])
  await stageIs('share')
  t.match(await cluster.post('/api/nodes/n2/trial', { nodes: [], durationMs: 1 }), {
    body: { error: { code: 'ARIES_E_TRIAL_RUNS' } },
  })
  command.kill('SIGKILL')
  await cluster.kill('n1')
  rmSync(gate)
  await until('the new task responds', () => latest.get('/greet') === 'last', PATIENCE_MS)
  await allRun('last')
  await until(
    'n2 has accepted the code',
    async () => {
      const trials = (await cluster.get('/api/trials')) as { leader: string; stage: string }[]
      return trials.some(({ leader, stage }) => leader === 'n2' && stage === 'accepted')
    },
    PATIENCE_MS,
  )
})
