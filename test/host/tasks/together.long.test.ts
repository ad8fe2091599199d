import { once } from 'node:events'
import http from 'node:http'
import t from 'tap'
import type { PoolSetup } from '../../../src/host/tasks/ipc.ts'
import { until } from '../../helpers/until.ts'
import { type Answer, PoolProcess } from './pool-process.ts'

/** The first thread of a pool is the one that takes its first connection. */
const SHARED_THREAD = 1

/**
 * A pool whose task is known not to hold up others, in the one thread that it has. On a busy machine a run may not
 * count as light, and the task then stays for longer in another thread, which has variables of its own.
 */
async function known(
  t: { teardown: (end: () => Promise<void>) => void },
  limits: Partial<PoolSetup['limits']> = {},
): Promise<PoolProcess & { callsBefore: number }> {
  const pool = await new PoolProcess({ limits: { threads: 1, ...limits } }).ready()
  t.teardown(() => pool.end())
  let callsBefore = 0
  await until('the task shares a thread', async () => {
    callsBefore++
    return (await pool.call('manners', '/?do=thread')).json() === SHARED_THREAD
  })
  return Object.assign(pool, { callsBefore })
}

/** A request of which the pieces are seen as they come. */
function open(pool: PoolProcess, path: string, method = 'GET') {
  const headers = { 'aries-task': 'manners' }
  const request = http.request({ port: pool.port, host: '127.0.0.1', path, method, headers })
  let text = ''
  const ended = once(request, 'response').then(async ([response]) => {
    ;(response as http.IncomingMessage).on('data', (piece) => {
      text += String(piece)
    })
    await once(response, 'end')
  })
  return { request, ended, text: () => text }
}

t.test('tasks that wait share a thread', async (t) => {
  const pool = await known(t)
  const count = 90
  const all = Array.from({ length: count }, () => pool.call('manners', `/?do=meet&count=${count}`))
  for (const { status, body } of await Promise.all(all)) t.same([status, body], [200, 'met'])
})

t.test('a new task shares a thread although none of its first runs ends', async (t) => {
  const pool = await new PoolProcess({ limits: { threads: 1, taskTimeoutMs: 120_000 } }).ready()
  t.teardown(() => pool.end())
  // Those that run alone never meet anybody.
  const all = Array.from({ length: 60 }, () => pool.call('manners', '/?do=cold&ms=6&count=20'))
  t.equal((await Promise.any(all)).body, 'met')
})

t.test('a task that computes stays alone, and fronts hear how many threads it has', async (t) => {
  const pool = await new PoolProcess({ limits: { threads: 1 } }).ready()
  t.teardown(() => pool.end())
  for (let i = 0; i < 5; i++) {
    // The pool finds itself idle in between.
    await pool.statsWhere(({ requests }) => requests === 0)
    const answer = await pool.call('manners', '/?do=computes&ms=25')
    t.not(answer.json(), SHARED_THREAD)
    t.equal(answer.headers['aries-load'], '1/1')
  }
})

t.test('the requests of a thread that was ended leave the load of the pool', async (t) => {
  const pool = await known(t, { taskTimeoutMs: 1_500 })
  await t.rejects(pool.call('manners', '/?do=loops'))
  await pool.statsWhere(({ failed }) => failed > 0)
  await until('no request is left', () => pool.stats?.requests === 0)
})

for (const [what, start] of [
  ['a task that is not known yet', () => new PoolProcess({ limits: { threads: 2 } }).ready()],
  ['a task in a shared thread', undefined],
] as const) {
  t.test(`streams bodies in both directions: ${what}`, async (t) => {
    const pool = start === undefined ? await known(t) : await start()
    if (start !== undefined) t.teardown(() => pool.end())
    const up = open(pool, '/?do=back', 'POST')
    up.request.write('one ')
    await until('the first piece is back before the second is sent', () => up.text() === 'one ')
    up.request.end('two')
    await up.ended
    t.equal(up.text(), 'one two')

    const bytes = Buffer.alloc(3_000_000, 'x')
    const large = await pool.call('manners', '/?do=back', { method: 'POST', body: bytes })
    t.equal(large.body.length, bytes.length)
  })
}

t.test('streams a response, and notices a client that leaves', async (t) => {
  const pool = await known(t)
  const down = open(pool, '/?do=stream')
  down.request.end()
  await until('the first piece is there', () => down.text() === 'first ')
  await pool.call('manners', '/?do=open')
  await down.ended
  t.equal(down.text(), 'first second')

  const silent = open(pool, '/?do=silent')
  silent.request.end()
  const [{ statusCode }] = (await once(silent.request, 'response')) as [http.IncomingMessage]
  t.equal(statusCode, 200, 'the head does not wait for the body')
  await pool.call('manners', '/?do=open')
  await silent.ended
  t.equal(silent.text(), 'late')

  const leaver = open(pool, '/?do=leaves')
  leaver.ended.catch(() => undefined)
  leaver.request.on('error', () => undefined).end()
  await pool.statsWhere((stats) => stats.requests === 1)
  leaver.request.destroy()
  await pool.statsWhere((stats) => stats.requests === 0)
  t.same((await pool.call('manners', '/?do=seen')).json(), ['AbortError'])
})

t.test('work that begins after all other work counts no second end', async (t) => {
  const pool = await known(t)
  let calls = pool.callsBefore
  const call = async (path: string): Promise<Answer> => {
    calls++
    return pool.call('manners', path)
  }
  t.equal((await call('/?do=afterwards')).body, 'now')
  await until('it began', async () => (await call('/?do=seen')).body.includes('afterwards'))
  await pool.statsWhere(({ completed }) => completed >= calls)
  const stats = await pool.statsWhere(() => true)
  t.match(stats, { completed: calls, requests: 0 })
})

t.test('a shutdown waits for work after the response', async (t) => {
  const pool = await known(t)
  const beganMs = performance.now()
  t.equal((await pool.call('manners', '/?do=later&ms=600')).body, 'now')
  const exited = once(pool.child, 'exit')
  pool.agent.destroy()
  pool.send({ type: 'shutdown' })
  t.same(await exited, [0, null])
  t.ok(performance.now() - beganMs >= 590)
})
