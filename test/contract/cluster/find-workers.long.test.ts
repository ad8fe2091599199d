import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { tokenOf } from '../../helpers/admin.ts'
import { startAries } from '../../helpers/aries.ts'
import { PATIENT, TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const TALKER = `import { Worker } from 'aries'
console.log('loaded')
export default class Talker extends Worker {
  override async fetch(request: Request): Promise<Response> {
    const text = await request.text()
    console.log('heard %s', text, new Map([['a', 1]]))
    this.state.set('said', new Map([[text, new Date(0)]]))
    return new Response(this.node)
  }
}
`
const TASK = `export default async () => {
  await undefined
  console.error('a task')
  return new Response('ok')
}
`
type StoredWorkers = { workers: { key: string; seq: number }[]; next: string | null }
type LogLine = { text: string; node: string; worker?: string; task?: string }

const KEY = 'a key that is long enough for a test'

t.test('admin API for stored workers, their state and output', async (t) => {
  const folder = t.testdir()
  const file = (name: string, code: string): string => {
    writeFileSync(join(folder, name), code)
    return join(folder, name)
  }
  const cluster = await TestCluster.start({
    nodes: 2,
    key: KEY,
    config: {
      ...PATIENT,
      admin: { password: 'password', loopback: false },
      // On a busy machine, the balancer would move the worker while the test does.
      placement: { rebalanceIntervalMs: 3_600_000 },
    },
    routes: [
      { path: '/talker/:key', worker: file('talker.ts', TALKER) },
      { path: '/errand', task: file('errand.ts', TASK) },
    ],
  })
  t.teardown(() => cluster.stop())
  const say = async (key: string, text: string): Promise<string> => {
    const headers = { 'x-request-id': `r-${text}` }
    const response = await fetch(`${cluster.url}/talker/${key}`, {
      method: 'POST',
      body: text,
      headers,
    })
    return response.text()
  }
  const url = `http://${cluster.adminAddress}`
  const token = tokenOf(KEY)
  const login = { authorization: `Basic ${Buffer.from('any:password').toString('base64')}` }
  const get = async <T>(path: string): Promise<T> =>
    (await (await fetch(`${url}${path}`, { headers: token })).json()) as T
  await say('a', 'one')
  await say('b', 'two')
  // On a busy machine, a turn without changes is committed, too, to check that the node still owns the worker.
  const { seq } = (await get<StoredWorkers>('/api/stored-workers?class=talker')).workers[0]!
  t.ok(seq >= 1, 'the write has a number')

  await t.test('lists stored workers in pages', async (t) => {
    const first = await get<StoredWorkers>('/api/stored-workers?class=talker&limit=1')
    t.match(first, { workers: [{ key: 'a', seq, ownerActive: true }], next: 'talker/a' })
    const rest = await get<StoredWorkers>(`/api/stored-workers?class=talker&after=${first.next}`)
    t.match(rest, { workers: [{ key: 'b' }], next: null })
    t.match(await get('/api/stored-workers?prefix=a'), { error: { code: 'ARIES_E_BAD_REQUEST' } })
  })

  await t.test('shows the state to those who have the key', async (t) => {
    const path = '/api/workers/talker/a/state'
    const { entries } = await get<{ entries: { name: string; text: string | null }[] }>(path)
    const text = 'Map { "one" => Date 1970-01-01T00:00:00.000Z }'
    t.match(entries, [{ name: 'said', text }])
    t.match(await get('/api/workers/talker/none/state'), {
      error: { code: 'ARIES_E_WORKER_UNKNOWN' },
    })
    const open = await get<{ key: string }[]>('/api/workers?contains=talker')
    t.notOk(
      open.some(({ key }) => key === 'none'),
      'asking opens none',
    )
    t.equal((await fetch(`${url}${path}`, { headers: login })).status, 401)
    t.equal((await fetch(`${url}/api/logs`, { headers: login })).status, 401)
    const page = async (headers: Record<string, string>): Promise<string> =>
      (await fetch(`${url}/?worker=talker/a`, { headers })).text()
    t.match(
      await page(token),
      new RegExp(`<pre>talker/a after turn ${seq},[^<]*Map \\{ &#34;one&#34;`),
    )
    const seen = await page(login)
    t.match(seen, /talker\/a lives on/)
    t.notMatch(seen, /talker\/a after turn|&#34;one&#34;/)
  })

  await t.test('shows the output of all nodes with its request IDs', async (t) => {
    await fetch(`${cluster.url}/errand`, { headers: { 'x-request-id': 'r-task' } })
    const lines = async (query: string): Promise<readonly LogLine[]> =>
      (await get<{ lines: LogLine[] }>(`/api/logs?${query}`)).lines
    const text = "heard one Map(1) { 'a' => 1 }"
    await until('the lines arrive', async () => (await lines('class=talker')).length >= 3)
    await until('that of a is among them', async () => (await lines('worker=talker/a')).length > 0)
    t.match(await lines('worker=talker/a'), [{ worker: 'talker/a', requestId: 'r-one', text }])
    t.match(await lines('class=talker'), [{ worker: 'talker', text: 'loaded' }])
    await until('the line of the task arrives', async () => (await lines('task=errand')).length > 0)
    const task = { task: 'errand', requestId: 'r-task', stream: 'stderr', text: 'a task' }
    t.match(await lines('task=errand'), [task])
    t.ok(cluster.logs(1_000).includes(text), 'the log of the node has it, too')
    t.ok(cluster.logs(1_000).includes('a task'))
  })

  await t.test('follows the output of a worker after a move', async (t) => {
    const env = { ARIES_CLUSTER_KEY: KEY }
    const args = ['logs', 'talker/a', '--follow', '--admin', cluster.adminAddress]
    const following = startAries(args, { env })
    await until('it shows what was printed before', async () =>
      /heard one/.test(following.stdout()),
    )
    const from = await say('a', 'three')
    const to = from === 'n1' ? 'n2' : 'n1'
    await cluster.post('/api/workers/talker/a/move', { to })
    t.equal(await say('a', 'four'), to)
    await until('it shows both', async () => /heard four/.test(following.stdout()))
    following.kill('SIGTERM')
    const { stdout } = await following.ended
    const heard = Array.from(stdout.matchAll(/ (n\d) talker\/a (r-\w+) {2}heard (\w+)/g), (line) =>
      line.slice(1).join(' '),
    )
    const first = heard[0]?.split(' ')[0]
    t.strictSame(heard, [`${first} r-one one`, `${from} r-three three`, `${to} r-four four`])
  })
  if (!t.passing()) t.comment(cluster.logs())
})
