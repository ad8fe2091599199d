/** What a latency target promises at any speed. The simulator and the benchmark measure how well it holds. */
import type { ServerResponse } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { aries } from '../../helpers/aries.ts'
import { ask } from '../../helpers/ask.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import { Surge } from '../../helpers/surge.ts'
import { until } from '../../helpers/until.ts'
import { frontOf, get } from './forwarding.ts'

/** Serves one request at a time, and keeps their queries. */
async function narrowServer(t: Test, received: string[]): Promise<string> {
  let freeMs = 0
  const { url } = await serve(t, (request, response) => {
    received.push(...request.url!.split('?n=').slice(1))
    freeMs = Math.max(freeMs, performance.now()) + 50
    setTimeout(() => response.end(), freeMs - performance.now())
  })
  return url
}

/** A front remembers only a sample of its latest failures, so this explains the last refusal among those. */
async function explainRefusal(admin: string, surge: Surge): Promise<string> {
  const explain = async (...args: string[]) =>
    (await aries(['explain', ...args, '--admin', admin])).stdout
  const ids = surge
    .numbersWith(503)
    .map((n) => String(surge.responses.get(n)!.headers['x-request-id']))
  let id: string | undefined
  await until('a refusal is remembered', async () => {
    const remembered = await explain('--requests', '--json')
    id = ids.findLast((each) => remembered.includes(each))
    return id !== undefined
  })
  return explain('--request', id!)
}

t.test('refuses a part of a surge before it begins, shows that, and recovers', async (t) => {
  const received: string[] = []
  const routes = [
    { path: '/surge', upstreams: [await narrowServer(t, received)], latencyTargetMs: '1s' },
  ]
  const front = await frontOf(routes)
  for (let i = 0; i < 10; i++) await front.ask('/surge')
  const surge = new Surge(front.url, (n) => `/surge?n=${n}`)
  const { headers, text } = await surge.refusal()
  await front.reload({ routes, health: { kind: 'none' } })
  await surge.stop()
  t.equal(headers['retry-after'], '1')
  t.match(JSON.parse(text), { error: { code: 'ARIES_E_LATENCY_TARGET' } })
  t.same(
    received.map(Number).sort((a, b) => a - b),
    surge.numbersWith(200),
    'all that began was finished',
  )
  const refused = surge.numbersWith(503).length
  t.equal(refused + received.length, surge.responses.size)
  await front.counts({
    'aries_front_route_latency_refusals_total{route="/surge"}': refused,
    'aries_limit_reached_total{limit="routes[].latencyTargetMs"}': refused,
    'aries_front_route_capacity{route="/surge"}': (perSecond) => perSecond > 0,
    'aries_front_route_requests_queued{route="/surge"}': 0,
  })
  const command = async (...args: string[]) =>
    (await aries([...args, '--admin', front.admin])).stdout
  t.match(await command('status'), new RegExp(`^/surge +f1 .*\\d/s .* ${refused}$`, 'm'))
  t.match((await ask(`http://${front.admin}`, '/')).text, /Latency targets.*\d\/s/s)
  t.match(await explainRefusal(front.admin, surge), /responses a second.*waited \d+ ms/)
  await until('it serves again', async () => (await front.ask('/surge')).status === 200)
})

t.test(
  'refuses the heavy client and its kind of request, in all shards, and says so',
  async (t) => {
    let freeMs = 0
    const { url } = await serve(t, (request, response) => {
      if (request.url!.startsWith('/search')) freeMs = Math.max(freeMs, performance.now()) + 50
      setTimeout(() => response.end(), request.url === '/page' ? 0 : freeMs - performance.now())
    })
    const rateLimits = [{ by: 'header:x-key', requests: 1_000_000 }]
    const front = await frontOf(
      [{ path: '/*', upstreams: [url], latencyTargetMs: '1s', rateLimits }],
      {
        shards: 2,
      },
    )
    const statusOf = async (path: string, key: string) =>
      (await front.ask(path, { headers: { 'x-key': key } })).status
    const people = ['a', 'b', 'c', 'd', 'e']
    for (const path of ['/page', '/search?q=a']) for (const key of people) await statusOf(path, key)
    const surge = new Surge(front.url, (n) => `/search?q=${n}`, 'GET', { 'x-key': 'secret' })
    const why = /the heavy client header:x-key#\w+ .*for requests like "GET \/search\?q=\* at \/\*"/
    await until('the heavy client is refused', async () => {
      // Their visits go on.
      for (const key of people) await statusOf('/page', key)
      return why.test((await front.status()).notes.join())
    })
    for (const key of people) t.equal(await statusOf('/search?q=a', key), 200, 'people may search')
    t.equal(await statusOf('/page', 'secret'), 200, 'a healthy page is not refused')
    await surge.stop()
    t.notMatch((await front.status()).notes.join(), 'secret')
    await until('it is explained', async () =>
      /it is refusing .*for requests like "GET \/search/.test(
        await explainRefusal(front.admin, surge),
      ),
    )
  },
)

t.test(
  'refuses requests that wait too long for the capacity of an overloaded server',
  async (t) => {
    let held: ServerResponse[] | undefined
    const { url } = await serve(t, (_, response) => {
      if (held === undefined) setTimeout(() => response.end(), 50)
      else held.push(response)
    })
    const upstreams = [{ url, capacity: 1 }]
    const front = await frontOf([
      { path: '/sized', upstreams, latencyTargetMs: '1s', queue: { timeoutMs: '5m' } },
    ])
    for (let i = 0; i < 10; i++) await front.ask('/sized')
    const surge = new Surge(front.url, () => '/sized')
    await surge.refusal()
    const stuck: ServerResponse[] = []
    held = stuck
    const { count } = surge
    const answered = () => [...surge.responses.keys()].filter((n) => n < count).length
    await t.resolves(until('the earlier ones have left the queue', () => answered() >= count - 1))
    held = undefined
    for (const response of stuck) response.end()
    await surge.stop()
  },
)

t.test('makes no hedges during an overload', async (t) => {
  const received: string[] = []
  const upstreams = [await narrowServer(t, received), await narrowServer(t, received)]
  const front = await frontOf([
    { path: '/hedged', upstreams, latencyTargetMs: '1s', hedge: { afterMs: 1 } },
  ])
  for (let i = 0; i < 10; i++) await front.ask('/hedged')
  const surge = new Surge(front.url, (n) => `/hedged?n=${n}`, 'GET')
  await surge.refusal()
  const isSingle = (n: number): boolean =>
    received.filter((each) => each === String(n)).length === 1
  await t.resolves(
    until('requests have one attempt', () => surge.numbersWith(200).filter(isSingle).length >= 20),
  )
  await surge.stop()
})

t.test(
  'refuses nobody when a server with room becomes slow, not even a heavy client',
  async (t) => {
    let delayMs = 5
    const { url } = await serve(t, (_, response) => void setTimeout(() => response.end(), delayMs))
    const rateLimits = [{ by: 'header:x-key', requests: 1_000_000 }]
    const front = await frontOf([
      { path: '/*', upstreams: [url], latencyTargetMs: 200, rateLimits },
    ])
    for (let i = 0; i < 40; i++)
      await front.ask('/page', { headers: { 'x-key': `home ${i % 10}` } })
    delayMs = 2_000
    const office = new Surge(front.url, () => '/page', 'GET', { 'x-key': 'office' })
    await until('the office has many responses', () => office.responses.size >= 300)
    await office.stop()
    t.equal(office.numbersWith(200).length, office.count)
  },
)

t.test('passes a burst of long polls on', async (t) => {
  const held: ServerResponse[] = []
  const { url } = await serve(
    t,
    (request, response) =>
      void (request.url === '/polls/wait' ? held.push(response) : response.end()),
  )
  const front = await frontOf([{ path: '/polls/*', upstreams: [url], latencyTargetMs: 100 }])
  await front.ask('/polls/quick')
  const polls = Array.from({ length: 200 }, () => front.ask('/polls/wait'))
  await until('all have arrived', () => held.length === polls.length)
  t.equal((await front.ask('/polls/quick')).status, 200)
  for (const response of held) response.end()
  t.ok((await Promise.all(polls)).every(({ status }) => status === 200))
})

t.test('uses a server that is slower than the target, and says so', async (t) => {
  const { url } = await serve(t, (_, response) => void setTimeout(() => response.end(), 100))
  const front = await frontOf([{ path: '/slow', upstreams: [url], latencyTargetMs: 20 }])
  for (let i = 0; i < 3; i++) t.equal((await front.ask('/slow')).status, 200)
  await front.counts({ 'aries_front_route_latency_target_unmet{route="/slow"}': 1 })
  t.match(
    (await front.status()).notes.join(),
    'route /slow: the latency target of 20 ms cannot be met',
  )
})

t.test('suggests a target when many clients leave while they wait', async (t) => {
  let requests = 0
  const { url } = await serve(t, (request, response) => {
    if (request.url === '/left') requests++
    else response.end()
  })
  const front = await frontOf([{ path: '/left', upstreams: [url] }])
  for (let i = 0; i < 30; i++) await front.ask('/left?answered')
  const clients = await Promise.all(Array.from({ length: 20 }, () => dial(t, front.port)))
  for (const client of clients) client.write(get('/left'))
  await until('all wait', () => requests === 20)
  // Their time limit.
  await sleep(1_000)
  for (const { socket } of clients) socket.resetAndDestroy()
  await front.counts({ 'aries_front_route_left_waiting_total{route="/left"}': 20 })
  t.match((await front.status()).notes.join(), /route \/left: 20 clients left.*set latencyTargetMs/)
})

t.test('refuses a target that has no meaning', async (t) => {
  await t.rejects(
    frontOf([{ path: '/*', files: '.', latencyTargetMs: 100 }]),
    /latencyTargetMs.*needs `upstreams`/,
  )
  const { code, stderr } = await aries([
    'proxy',
    ':1',
    'http://127.0.0.1:1',
    '--latency-target',
    'soon',
  ])
  t.equal(code, 2)
  t.match(stderr, '--latency-target: ')
})

t.test('long requests of a heavy client leave the others one slot of `capacity`', async (t) => {
  /** For each export, how many ran when it began, itself included. */
  const atOnce: number[] = []
  let [running, exportMs] = [0, 300]
  const { url } = await serve(t, (request, response) => {
    if (request.url === '/page') return void response.end()
    atOnce.push(++running)
    setTimeout(() => response.end(() => running--), exportMs)
  })
  const rateLimits = [{ by: 'header:x-key', requests: 1_000_000 }]
  const upstreams = [{ url, capacity: 4 }]
  const front = await frontOf([{ path: '/*', upstreams, latencyTargetMs: '1s', rateLimits }])
  const visit = async (): Promise<void> => {
    for (const key of 'abcde') await front.ask('/page', { headers: { 'x-key': key } })
  }
  await visit()
  const flood = new Surge(front.url, () => '/export', 'GET', { 'x-key': 'exporter' })
  await until('the exports use three slots for a while', async () => {
    await visit()
    return atOnce.length > 20 && Math.max(...atOnce.slice(-12)) === 3
  })
  t.equal(Math.max(...atOnce), 4, 'they had all slots until a request had to wait')
  exportMs = 0
  await flood.stop()
})

t.test('an upstream cannot report a wait', async (t) => {
  const { url } = await serve(t, (request, response) => {
    response.setHeader('aries-wait', '5000').end(request.headers['aries-wait'])
  })
  const upstreams = [{ url, capacity: 1 }]
  const front = await frontOf([{ path: '/told', upstreams, latencyTargetMs: '1s' }])
  const { headers, text } = await front.ask('/told', { headers: { 'aries-wait': '1' } })
  t.same([headers['aries-wait'], text], [undefined, ''])
})

t.test('advises `capacity` when most responses have been late for long', async (t) => {
  const { url } = await serve(t, (_, response) => void setTimeout(() => response.end(), 30))
  const front = await frontOf([{ path: '/late', upstreams: [url], latencyTargetMs: 20 }])
  const isAdvised = async (): Promise<boolean> =>
    /route \/late: most responses have missed .*`capacity`/.test(
      (await front.status()).notes.join(),
    )
  for (let i = 0; i < 10; i++) await front.ask('/late')
  t.notOk(await isAdvised(), 'a few late responses are no reason')
  for (let i = 0; i < 40; i++) await front.ask('/late')
  await until('it is advised', isAdvised)
})
