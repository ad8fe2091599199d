/** The `capacity` of upstreams and retries after a status, at a front with four shards. */
import { writeFileSync } from 'node:fs'
import type { ServerResponse } from 'node:http'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { open } from '../../helpers/ask.ts'
import { TestFront } from '../../helpers/front.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { get } from './forwarding.ts'

/** Each shard that began before the file `crash` appeared throws then. */
const BUG = `
const crashes = () => require('node:fs').existsSync('crash')
if (/^shard/.test(require('node:worker_threads').threadName) && !crashes())
  setInterval(() => { if (crashes()) throw new Error('a bug') }, 50).unref()`

const SETTINGS = {
  front: { shards: 4 },
  health: { kind: 'none' },
  outliers: { consecutive5xx: 0 },
  balance: { queueTimeoutMs: 60_000, retriesPerSecond: 10_000 },
}
const front = new TestFront()
t.teardown(() => front.stop())
writeFileSync(join(front.dir, 'bug.cjs'), BUG)
await front.start(
  { ...SETTINGS, routes: [{ path: '/', respond: { body: '' } }] },
  { env: { NODE_OPTIONS: '--require ./bug.cjs' } },
)

const use = (...routes: object[]) => front.reload({ ...SETTINGS, routes })
const queued = (count: number) => front.counts({ aries_front_route_requests_queued: count })

async function statusesOf(count: number, path = '/'): Promise<number[]> {
  const responses = await Promise.all(Array.from({ length: count }, () => front.ask(path)))
  return [...new Set(responses.map(({ status }) => status))]
}

/** Holds its responses until `flow` is called. */
async function holding(t: Test) {
  const held = new Set<ServerResponse>()
  const seen = { paths: [] as string[], most: 0 }
  let flows = false
  const end = (response: ServerResponse) => held.delete(response) && response.end()
  const { url } = await serve(t, (request, response) => {
    seen.paths.push(request.url!)
    seen.most = Math.max(seen.most, held.add(response).size)
    if (request.url === '/events')
      response.writeHead(200, { 'content-type': 'text/event-stream' }).write('data: 1\n\n')
    if (flows) setTimeout(end, 2, response)
  })
  const flow = () => {
    flows = true
    for (const response of held) end(response)
  }
  const has = (count: number) => until(`${count} requests are held`, () => held.size === count)
  return { url, seen, flow, has }
}

async function answering(t: Test, status: number): Promise<string> {
  return (await serve(t, (_, response) => response.writeHead(status).end())).url
}

t.test('fills each server to its capacity and never above, over all routes', async (t) => {
  const [small, large] = [await holding(t), await holding(t)]
  await use(
    {
      path: '/a',
      upstreams: [
        { url: small.url, capacity: 1 },
        { url: large.url, capacity: 3 },
      ],
    },
    { path: '/b', upstreams: [small.url, large.url] },
  )
  const all = Promise.all([statusesOf(150, '/a'), statusesOf(150, '/b')])
  await Promise.all([small.has(1), large.has(3)])
  small.flow()
  large.flow()
  t.same(await all, [[200], [200]])
  t.same([small.seen.most, large.seen.most], [1, 3])
})

t.test(
  'serves by priority and then by age, after a stream that began before the limit',
  async (t) => {
    const { url, seen, flow } = await holding(t)
    await use({ path: '/*', upstreams: [url] })
    ;(await open(front.url, '/events')).resume()
    const upstreams = [{ url, capacity: 1 }]
    await use(
      { path: '/high', upstreams, priority: 'high' },
      { path: '/2', upstreams },
      { path: '/*', upstreams },
    )
    const all: Promise<unknown>[] = []
    for (const path of ['/1', '/2', '/3', '/high']) await queued(all.push(front.ask(path)))
    flow()
    await Promise.all(all)
    t.same(seen, { paths: ['/events', '/high', '/1', '/2', '/3'], most: 1 })
  },
)

for (const [name, entry, route] of [
  ['sticky clients', {}, { sticky: { by: 'path' } }],
  ['weighted requests', { weight: 1 }, {}],
] as const) {
  t.test(`${name} wait for their server, and do not hold up the others`, async (t) => {
    const servers = [await holding(t), await holding(t)] as const
    await use({
      path: '/*',
      upstreams: servers.map(({ url }) => ({ url, capacity: 1, ...entry })),
      ...route,
    })
    const all = Promise.all(Array.from({ length: 120 }, (_, i) => front.ask(`/${i}`)))
    await queued(118)
    servers[0].flow()
    await until('its requests are served', () => servers[0].seen.paths.length > 25)
    servers[1].flow()
    await all
    t.ok(servers[1].seen.paths.length > 25)
    t.same(
      servers.map(({ seen }) => seen.most),
      [1, 1],
    )
  })
}

t.test('reports refusals, and loses no slot to them or to clients that leave', async (t) => {
  const { url, flow, has } = await holding(t)
  const upstreams = [{ url, capacity: 1 }]
  await use({ path: '/brief', upstreams, queue: { timeoutMs: '50ms' } }, { path: '/', upstreams })
  const leaving = new AbortController()
  const left = Promise.allSettled([0, 1, 2].map(() => front.ask('/', { signal: leaving.signal })))
  await has(1)
  t.same(await statusesOf(5, '/brief'), [503])
  await front.counts({ 'aries_limit_reached_total{limit="upstreams[].capacity"}': 5 })
  leaving.abort()
  await left
  flow()
  t.same(await statusesOf(10), [200])
})

t.test('an open WebSocket has no slot', async (t) => {
  const { url, server } = await serve(t, (_, response) => response.end())
  const lines = ['Connection: Upgrade', 'Upgrade: websocket']
  let upgrades = 0
  server.on('upgrade', (_, socket) => {
    upgrades++
    t.teardown(() => socket.destroy())
    socket.on('error', () => {}).write(['HTTP/1.1 101 OK', ...lines, '', ''].join('\r\n'))
  })
  await use({ path: '/', upstreams: [{ url, capacity: 1 }] })
  for (let i = 0; i < 3; i++) (await dial(t, front.port)).write(get('/', ...lines))
  await until('all are open', () => upgrades === 3)
  t.same(await statusesOf(3), [200])
})

t.test('retries try one server after the other, and wait for a slot', async (t) => {
  const good = await holding(t)
  const url = [good.url, await answering(t, 429), await answering(t, 500), await answering(t, 429)]
  await use({
    path: '/',
    upstreams: [{ url, capacity: 1 }],
    retry: { statuses: [429, 500], statusRetriesMax: 3 },
  })
  const all = statusesOf(40)
  await queued(39)
  good.flow()
  t.same([await all, good.seen.most], [[200], 1])
})

t.test('retries a 429 only if the route says so and the request is safe to repeat', async (t) => {
  const upstreams = [await answering(t, 429), { url: await answering(t, 200), priority: 1 }]
  await use({ path: '/plain', upstreams }, { path: '/', upstreams, retry: { statuses: [429] } })
  t.equal((await front.ask('/plain')).status, 429)
  t.equal((await front.ask('/', { body: 'order' })).status, 429)
  t.equal((await front.ask('/')).status, 200)
})

t.test('takes back the slots and claims of crashed shards', async (t) => {
  const { url, flow } = await holding(t)
  await use({ path: '/', upstreams: [{ url, capacity: 1 }] })
  const lost = Promise.allSettled(Array.from({ length: 8 }, () => front.ask('/')))
  await queued(7)
  writeFileSync(join(front.dir, 'crash'), '')
  await until('all shards have ended', () => front.log.split('starting it again').length > 4)
  flow()
  await lost
  await until('new shards serve', async () => (await statusesOf(12)).join() === '200')
})
