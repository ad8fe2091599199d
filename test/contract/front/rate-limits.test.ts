import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { serve } from '../../helpers/servers.ts'

/** So long that no bucket fills again during the test. */
const windowMs = 3_600_000
const respond = { body: 'in' }

t.test('a client that is too fast gets 429, in each shard and after a reload', async (t) => {
  const { url } = await serve(t, (_, res) => res.end('in'))
  const routes = [
    { path: '/a', upstreams: [url], rateLimits: [{ requests: 3, windowMs }] },
    { path: '/b', respond, rateLimits: [{ by: 'route', requests: 1, windowMs }] },
  ]
  const front = await sharedFront({ routes, front: { shards: 2 } })
  for (const left of [2, 1, 0]) {
    t.match(await front.ask('/a'), {
      status: 200,
      headers: { 'ratelimit-policy': '"address";q=3;w=3600', ratelimit: `"address";r=${left};` },
    })
  }
  t.match(await front.ask('/a'), {
    status: 429,
    headers: { 'retry-after': /^1[12]\d\d$/, ratelimit: /r=0/ },
    text: /ARIES_E_RATE_LIMITED/,
  })
  t.match(await front.ask('/b'), { status: 200, headers: { ratelimit: '"route";r=0;t=3600' } })
  t.match(await front.ask('/b'), { status: 429 })
  await front.reload({ routes, front: { shards: 2 } })
  t.match(await front.ask('/a'), { status: 429 })
  await front.counts({ 'aries_front_requests_refused_total{why="rate"}': 3 })
})

t.test('limits by a header; requests without it share a limit', async (t) => {
  const rateLimits = [{ by: 'header:x-user', requests: 2, windowMs }]
  const { ask } = await sharedFront({ routes: [{ path: '/user', respond, rateLimits }] })
  for (const user of ['a', 'b', undefined]) {
    for (const [status, left] of [
      [200, 1],
      [200, 0],
      [429, 0],
    ]) {
      const ratelimit = `"header:x-user";r=${left};t=1`
      const headers = { 'ratelimit-policy': '"header:x-user";q=2;w=3600', ratelimit }
      t.match(await ask('/user', { headers: { 'x-user': user } }), { status, headers })
    }
  }
})

t.test('each policy has its own name in the headers', async (t) => {
  const rateLimits = [
    { requests: 10 },
    { by: 'route', requests: 100 },
    { requests: 1_000, windowMs },
  ]
  const { ask } = await sharedFront({ routes: [{ path: '/many', respond, rateLimits }] })
  t.has((await ask('/many')).headers, {
    'ratelimit-policy': '"address";q=10;w=1, "route";q=100;w=1, "address 2";q=1000;w=3600',
    ratelimit: '"address";r=9;t=1, "route";r=99;t=1, "address 2";r=999;t=4',
  })
})

t.test('other spellings of a path have the same limit', async (t) => {
  const upstreams = [(await serve(t, (_, res) => res.end('in'))).url]
  const { ask } = await sharedFront({
    routes: [
      { path: '/login', upstreams, rateLimits: [{ requests: 2, windowMs }] },
      { path: '/*', upstreams, rateLimits: [{ by: 'route', requests: 9, windowMs }] },
    ],
  })
  t.match(await ask('/login'), { status: 200 })
  const ratelimit = [/^"address";r=0/, /^"route";r=8/]
  t.match(await ask('/login/'), { status: 200, headers: { ratelimit } })
  for (const path of ['/Login', '/login/', '/login'])
    t.match(await ask(path), { status: 429 }, path)
  t.match(await ask('/other'), { status: 200 })
})
