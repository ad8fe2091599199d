import { fileURLToPath } from 'node:url'
import t, { type Test } from 'tap'
import { aries } from '../../helpers/aries.ts'
import { startFront } from '../../helpers/front.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

/** An entry of `GET /api/requests`. */
interface Detail {
  readonly path: string
  readonly route?: string
  readonly ms: number
  readonly attempts: readonly (Record<string, number> & { candidates: { id: string }[] })[]
}

const front = await startFront(t, { routes: [{ path: '/', respond: {} }] }, { hasAbsentNode: true })
const run = (...args: string[]) => aries(['explain', ...args, '--admin', front.admin])
const recorded = (id = '') => front.get<Detail[]>(`/api/requests${id && `?id=${id}`}`)
const isRecorded = (id: string) =>
  until(`${id} is told`, async () => (await recorded(id)).length === 1)
const task = fileURLToPath(new URL('../../../workers/hello.ts', import.meta.url))

/** Gives the front one upstream that breaks off and another that answers. */
async function explained(t: Test, settings: object) {
  const good = (await serve(t, (_req, res) => res.end('good'))).url
  const bad = (await serve(t, (req) => req.socket.destroy())).url
  const routes = [
    { path: '/task', task },
    { path: '/gone', respond: { status: 410 } },
    { path: '/broken', upstreams: [bad] },
    { path: '/*', host: '127.0.0.1', upstreams: [bad, { url: good, priority: 1 }] },
  ]
  const config = { routes, outliers: { consecutive5xx: 0 } }
  const set = (more: object) =>
    front.reload({ ...config, front: { ownerTimeoutMs: '1ms', ...settings, ...more } })
  await set({})
  return { set, bad, good }
}

t.test('a request that was written down is explained', async (t) => {
  const { bad, good } = await explained(t, {
    requestId: true,
    explain: { sample: 1, keep: 2 },
    trustedProxies: ['127.0.0.1'],
  })
  const ask = async (path: string, id: string): Promise<void> => {
    t.equal((await front.ask(path, { headers: { 'x-request-id': id } })).text, 'good')
    await isRecorded(id)
  }
  await ask('/a?secret=1', 'one')

  const [detail] = await recorded('one')
  t.match(detail, {
    id: 'one',
    front: 'f1',
    shard: 0,
    method: 'GET',
    path: '/a',
    http: '1.1',
    route: '127.0.0.1/*',
    kind: 'upstreams',
    status: 200,
    bytesOut: 4,
    attempts: [
      { why: 'first', target: bad, by: 'cost', failure: /^waiting: / },
      { why: 'retry', target: good, by: 'cost', status: 200, reused: false },
    ],
  })
  const [first, second] = detail!.attempts
  t.match(first!.candidates, [{ id: bad, compared: true, inFlight: 0 }, { id: good }])
  t.match(
    second!.candidates.find(({ id }) => id === bad),
    { excluded: 'tried' },
  )
  const steps = ['chosenMs', 'connectedMs', 'sentMs', 'headMs', 'endMs']
  const times = [
    ...detail!.attempts.flatMap((one) => steps.flatMap((step) => one[step] ?? [])),
    detail!.ms,
  ]
  t.equal(times.length, 10)
  t.same(
    times,
    times.toSorted((a, b) => a - b),
    'one after the other',
  )

  const shown = await run('--request', 'one')
  t.equal(shown.code, 0, shown.stderr)
  t.match(shown.stdout, /^GET \/a \(HTTP\/1\.1\) at f1, shard 0, .* ago\nrequest one\n/)
  t.match(shown.stdout, /\nroute 127.0.0.1\/\* \(upstreams\); 200 after /)
  t.match(shown.stdout, new RegExp(`\n1 first +${bad} +cost .*waiting: `))
  t.match(shown.stdout, new RegExp(`\n2 retry +${good} +cost .*\\(new\\).* 200\n`))
  t.match(shown.stdout, new RegExp(`candidates of attempt 2\n.*\n${good} .*\n${bad} .* tried`))
  const json = JSON.parse((await run('--request', 'one', '--json')).stdout)
  t.same(json, await recorded('one'))

  await ask('/b', 'two')

  await ask('/c', 'three')

  const list = await run('--requests')
  t.match(
    list.stdout,
    /^REQUEST +FRONT +AGE +METHOD +PATH +STATUS +TIME +ATTEMPTS +TARGET\nthree +f1 /,
  )
  t.match(list.stdout, /\ntwo +f1 .* GET +\/b +200 /)
  t.match(await run('--request', 'one'), {
    code: 1,
    stderr: /no front has a record of request one/,
  })
  t.match(await run(), { code: 2, stderr: /give a worker, --requests/ })
})

t.test('only a trusted proxy can ask for an explanation', async (t) => {
  const explain = { sample: 0, keep: 10 }
  const { set } = await explained(t, { requestId: false, explain, trustedProxies: ['127.0.0.1'] })
  const headers = { 'aries-explain': '1' }
  await front.ask('/plain')
  await front.ask('/stranger', { headers, localAddress: '127.0.0.2' })
  await front.ask('/asked', { headers })
  await set({ explain: { ...explain, sample: 1 } })
  await front.ask('/last')
  await until('it is told', async () => (await recorded())[0]?.path === '/last')
  t.match(await recorded(), [{ path: '/last' }, { path: '/asked', id: /^f1-0-\d+$/ }])
  t.notMatch(JSON.stringify(await recorded()), /plain|stranger/)
})

t.test('a client that gets an error gets the id that explains it', async (t) => {
  const { bad, set } = await explained(t, {})
  for (const [path, code, detail] of [
    ['/task', 'ARIES_E_NO_TARGET', { why: /no node/, target: undefined }],
    ['/broken', 'ARIES_E_OUTCOME_UNKNOWN', { why: /may have been applied/, target: bad }],
    ['/nowhere', 'ARIES_E_NO_ROUTE', { why: /no route matches/, route: undefined }],
  ] as const) {
    const answer = await front.ask(`${path}?secret=1`, { body: 'x', headers: { host: 'a' } })
    const id = String(answer.headers['x-request-id'])
    t.match(id, /^[0-9a-f]{32}$/)
    t.match(JSON.parse(answer.text), { error: { code, requestId: id } })
    await isRecorded(id)
    t.match(await recorded(id), [{ path, error: code, ...detail }])
    if (path !== '/broken') continue
    const { stdout } = await run('--request', id)
    t.match(stdout, new RegExp(`^POST ${path} [^]*\nrequest ${id}\n[^]*${code}`))
    t.match(stdout, detail.why)
    t.notMatch(stdout, /secret/)
  }
  const unread = await front.ask('/', { headers: { 'x-large': 'x'.repeat(40_000) } })
  const id = String(unread.headers['x-request-id'])
  await isRecorded(id)
  t.match(await recorded(id), [{ status: 431, error: 'ARIES_E_HEAD_TOO_LARGE' }])

  await set({ explain: { sample: 1, keep: 10 } })
  for (const path of ['/task', '/gone'])
    await front.ask(path, { headers: { 'x-request-id': path } })
  await isRecorded('/gone')
  t.match(await recorded('/task'), [{ kind: 'task', status: 503, attempts: [], unchosen: [] }])
  t.match(await recorded('/gone'), [{ route: '/gone', status: 410, attempts: [] }])
})
