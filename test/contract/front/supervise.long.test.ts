import { appendFileSync, rmSync, writeFileSync } from 'node:fs'
import type { ServerResponse } from 'node:http'
import { join } from 'node:path'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { ask } from '../../helpers/ask.ts'
import { startFront, type TestFront } from '../../helpers/front.ts'
import { namedServer, whoAt } from '../../helpers/named-servers.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

const SUPERVISED = { flags: ['--supervise'] }
const saying = (body: string) => ({
  front: { shards: 2 },
  routes: [{ path: '/*', respond: { body } }],
})
const textAt = async (url: string) => (await ask(url, '/', { agent: false })).text
const isRefused = (url: string) =>
  ask(url, '/', { agent: false, signal: AbortSignal.timeout(500) }).then(
    () => false,
    ({ code }) => code === 'ECONNREFUSED',
  )

function isGone(pid: number): boolean {
  try {
    return !process.kill(pid, 0)
  } catch {
    return true
  }
}

async function servingPid(front: TestFront): Promise<number> {
  await until('it serves', async () => !(await front.status()).notes.includes('not serving'))
  return (await front.status()).pid
}

/** Resolves with the different responses to clients that connect right after the end of the serving process. */
async function crash(front: TestFront, signal = 'SIGKILL'): Promise<string[]> {
  const pid = await servingPid(front)
  process.kill(pid, signal)
  await until('it has ended', () => isGone(pid), 60_000)
  const texts = await Promise.all(Array.from({ length: 20 }, () => textAt(front.url)))
  await servingPid(front)
  return [...new Set(texts)]
}

t.test('a supervised front refuses no client', async (t) => {
  const front = await startFront(t, saying('one'), SUPERVISED)
  t.same(await crash(front), ['one'], 'after a crash')

  const { url } = front
  await front.renew(saying('two'))
  await until('the keeper has closed the removed listener', () => isRefused(url))
  const replaced = await servingPid(front)
  front.signal('SIGUSR2')
  await until('the replaced process has ended', () => isGone(replaced))
  await servingPid(front)

  appendFileSync(front.configFile, '\n}')
  const refusal = await front.post('/api/fronts/f1/restart')
  t.match(refusal.body, { error: { code: 'ARIES_E_NOT_REPLACED', message: /aries\.yaml/ } })
  t.same(await crash(front), ['two'], 'after a restart and a crash, with an invalid file')
  await until('the status reports the file', async () =>
    /is refused/.test((await front.status()).notes.join()),
  )
  t.same(await crash(front, 'SIGSTOP'), ['two'], 'after a hang')

  t.equal(await front.stop(), 0)
  t.ok(await isRefused(front.url))
  const { code } = await aries(['front', '--supervise', '--config', front.configFile])
  t.equal(code, 78, 'an invalid file at the first start is an error')
})

t.test('a Unix socket outlives a crash, and the front ends with its keeper', async (t) => {
  const front = await startFront(t, saying('one'), SUPERVISED)
  const socketPath = join(front.dir, 's')
  await front.reload({
    ...saying('one'),
    listeners: [{ http: '127.0.0.1:0' }, { http: `unix:${socketPath}` }],
  })
  await crash(front)
  await until(
    'it serves there',
    async () => (await ask(front.url, '/', { socketPath, agent: false })).text === 'one',
  )
  front.signal('SIGKILL')
  await front.ended()
  await until('the port is closed', () => isRefused(front.url))
})

t.test(
  'a server gets no client before its first check, whatever has started the process',
  async (t) => {
    const [replica, primary] = await Promise.all([
      namedServer(t, 'replica'),
      namedServer(t, 'primary'),
    ])
    const checks: ServerResponse[] = []
    const agent = await serve(t, (_, response) => void checks.push(response))
    const upstreams = [
      { url: replica.tcpUrl, health: { port: agent.port } },
      { url: primary.tcpUrl, health: { port: primary.checkPort } },
    ]
    const health = { path: '/', intervalMs: 3_600_000, timeoutMs: 120_000 }
    const listener = { tcp: '127.0.0.1:0', upstreams, health, closeWhenDown: true }
    const front = await startFront(t, { listeners: [listener] }, SUPERVISED)
    const servers = async () => [
      ...new Set(await Promise.all(Array.from({ length: 20 }, () => whoAt(front)))),
    ]
    t.same(await servers(), ['primary'], 'at the start')
    const replaced = await servingPid(front)
    front.signal('SIGUSR2')
    await until('the replaced process has ended', () => isGone(replaced))
    t.same(await servers(), ['primary'], 'after a restart')
    const crashed = await servingPid(front)
    await front.post('/api/upstreams/drain', { url: replica.tcpUrl })
    process.kill(crashed, 'SIGKILL')
    await until('it has ended', () => isGone(crashed))
    await servingPid(front)
    t.match(
      (await front.upstreams())[0],
      { state: 'draining' },
      'a drain counts from its response on',
    )
    await front.post('/api/upstreams/undrain', { url: replica.tcpUrl })
    t.same(await servers(), ['primary'], 'after a crash')
  },
)

t.test('a front whose main thread is busy stays, and one whose shard hangs does not', async (t) => {
  const env = { NODE_OPTIONS: `--require "${join(import.meta.dirname, 'fixtures/hang.cjs')}"` }
  const start = () => startFront(t, saying('one'), { ...SUPERVISED, env })
  const [busy, hanging] = await Promise.all([start(), start()])
  const [busyPid, hangingPid] = [await servingPid(busy), await servingPid(hanging)]
  const hang = join(busy.dir, `hang-main-${busyPid}`)
  writeFileSync(hang, '')
  await until('its admin API is silent', () =>
    ask(`http://${busy.admin}`, '/readyz', { signal: AbortSignal.timeout(2_000) }).then(
      () => false,
      () => true,
    ),
  )
  // This silence begins later, so its end shows that the other one has lasted long enough.
  writeFileSync(join(hanging.dir, `hang-${hangingPid}`), '')
  await until('the process with the hanging shard has ended', () => isGone(hangingPid), 60_000)
  t.equal(await textAt(busy.url), 'one')
  rmSync(hang)
  t.equal(await servingPid(busy), busyPid)

  for (const pid of [busy.pid, busyPid]) process.kill(pid, 'SIGUSR1')
  await busy.reload(saying('two'))
  t.equal(await busy.stop(), 0)
  t.notMatch(busy.log, /debugger|inspector/i, 'SIGUSR1 opens no debugger')
})
