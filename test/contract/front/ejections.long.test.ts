import type { ServerResponse } from 'node:http'
import type { Test } from 'tap'
import t from 'tap'
import { sharedFront, startFront, type TestFront } from '../../helpers/front.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

/** A server whose status the test can change. */
async function changing(t: Test, name: string) {
  const { url } = await serve(t, (_, res) =>
    res.writeHead(server.status).end(`${name} ${++server.asked}`),
  )
  const server = { url, status: 200, asked: 0 }
  return server
}

const stateOf = async (front: TestFront, url: string) =>
  (await front.upstreams()).find((each) => each.url === url)!

const ROUTES = {
  list: (upstreams: string[]) => ({ upstreams }),
  weights: (urls: string[]) => ({ upstreams: urls.map((url) => ({ url, weight: 1 })) }),
  priorities: (urls: string[]) => ({ upstreams: urls.map((url, priority) => ({ url, priority })) }),
  hash: (upstreams: string[]) => ({ upstreams, sticky: { by: 'path' } }),
}

t.test('an ejected server gets trials, and is back when it serves again', async (t) => {
  const cases = await Promise.all(
    Object.entries(ROUTES).map(async ([name, routeOf]) => {
      const [ill, good] = [await changing(t, 'ill'), await changing(t, 'good')]
      return { name, ill, route: { path: `/${name}/*`, ...routeOf([ill.url, good.url]) } }
    }),
  )
  const front = await sharedFront({ routes: cases.map(({ route }) => route) })
  const run = async ({ name, ill }: (typeof cases)[number]) => {
    let sent = 0
    const askUntil = (what: string, holds: () => Promise<boolean> | boolean) =>
      until(`${name}: ${what}`, async () => (await front.ask(`/${name}/${sent++}`)) && holds())
    const is = async (state: string) => (await stateOf(front, ill.url)).state === state
    ill.status = 500
    await askUntil('it is out', () => is('out'))
    Object.assign(ill, { status: 200, asked: 0 })
    await askUntil('a trial', () => ill.asked > 0)
    t.ok(await is('out'), `${name}: one success is not enough`)
    await askUntil('it is back', () => is('in'))
  }
  await Promise.all(cases.map(run))
})

t.test(
  'with ejectionMs, it gets no request for that time although its checks succeed',
  async (t) => {
    const [ill, good] = [await changing(t, 'ill'), await changing(t, 'good')]
    const upstreams = [ill.url, { url: good.url, priority: 1 }]
    const outliers = { consecutive5xx: 3, ejectionMs: 3_000 }
    const front = await sharedFront({ routes: [{ path: '/', upstreams, outliers }] })
    ill.status = 500
    const startMs = performance.now()
    await until('it is out', async () => (await front.ask('/')).status === 200)
    const [state, { notes }] = [await stateOf(front, ill.url), await front.status()]
    if (performance.now() - startMs < outliers.ejectionMs) {
      t.match(state, { state: 'out', why: /^3 requests failed in a row; out for/ })
      t.match(notes.join(), /upstream http:\/\/127.* is out: 3 requests failed in a row/)
    }
    ill.status = 200
    await until('it is back', async () => (await front.ask('/')).text.startsWith('ill'))
    t.ok(performance.now() - startMs >= outliers.ejectionMs)
    await until('its failures are counted', async () => (await stateOf(front, ill.url)).failed >= 3)
  },
)

t.test('the shards of a front share its port, and count their requests together', async (t) => {
  const held: ServerResponse[][] = Array.from({ length: 8 }, () => [])
  const servers = await Promise.all(held.map((own) => serve(t, (_, res) => own.push(res))))
  const routes = [{ path: '/*', upstreams: servers.map(({ url }) => url) }]
  const front = await startFront(t, { routes, front: { shards: 3 } })
  const answers = []
  for (let i = 1; i <= 32; i++) {
    answers.push(front.ask('/'))
    await until('the request has arrived', () => held.flat().length === i)
    if (i % 8 === 0) t.same(new Set(held.map(({ length }) => length)), new Set([i / 8]))
  }
  for (const res of held.flat()) res.end()
  await Promise.all(answers)
  await front.counts({
    aries_front_shards: 3,
    aries_front_connections_total: 32,
    'aries_front_requests_total{route="upstreams",code="2xx"}': 32,
    aries_front_request_duration_seconds_count: 32,
  })
  const second = startFront(t, { routes, listeners: [{ http: `127.0.0.1:${front.port}` }] })
  await t.rejects(second, new RegExp(`127.0.0.1:${front.port}[^]*ARIES_E_PORT_IN_USE`))
})
