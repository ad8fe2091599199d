import type { ServerResponse } from 'node:http'
import t, { type Test } from 'tap'
import { Client, request } from 'undici'
import { until } from '../helpers/until.ts'
import { startFront } from './start.ts'
import { StubMembership, serve, testConfig } from './stubs.ts'

t.setTimeout(180_000)

/** A front before servers whose answers a test can change. */
async function start(t: Test, count: number, routeOf: (urls: string[]) => object, more = {}) {
  const answers = Array.from(
    { length: count },
    () => (res: ServerResponse, _path: string) => void res.end(),
  )
  const got = answers.map(() => 0)
  const servers = await Promise.all(
    answers.map((_, i) =>
      serve(t, (req, res) => {
        got[i]! += 1
        answers[i]!(res, req.url!)
      }),
    ),
  )
  const urls = servers.map(({ port }) => `http://127.0.0.1:${port}`)
  const config = testConfig({ routes: [{ path: '/*', ...routeOf(urls) }], ...more })
  const { front, url } = await startFront(t, new StubMembership(), config)
  let sent = 0
  /** Sends requests one after another, and returns how many failed. */
  const send = async (requests: number, path = '/items/'): Promise<number> => {
    let failed = 0
    for (let i = 0; i < requests; i++) {
      const { statusCode, body } = await request(`${url}${path}${++sent}`)
      await body.dump()
      if (statusCode !== 200) failed++
    }
    return failed
  }
  const untilFirstIs = (state: string) =>
    until(
      `the first is ${state}`,
      async () => {
        await send(20)
        return front.states.list()[0]!.state === state
      },
      20_000,
    )
  return { answers, got, url, send, untilFirstIs }
}

const plain = (upstreams: string[]) => ({ upstreams })
const status =
  (code: number, headers = {}) =>
  (res: ServerResponse) =>
    void res.writeHead(code, headers).end()

t.test('a server that answers 429 at once loses its share', async (t) => {
  const { answers, send } = await start(t, 3, plain)
  answers.fill((res) => void setTimeout(() => res.end(), 5))
  answers[0] = status(429, { 'retry-after': '5' })
  const failed = await send(300)
  t.ok(failed > 0 && failed < 15, `${failed} of 300 failed`)
})

t.test('a server that fails one path serves the others', async (t) => {
  const { answers, got, send } = await start(t, 2, plain)
  answers[0] = (res, path) => status(path.startsWith('/orders/') ? 500 : 200)(res)
  let failed = 0
  for (let i = 0; i < 100; i++) failed += (await send(1, '/orders/')) + (await send(2))
  t.ok(failed < 25, `${failed} of 100 failed`)
  t.ok(got[0]! > 50, `it got ${got[0]} of 300`)
})

const ROUTES = {
  'a list': plain,
  weights: (urls: string[]) => ({ upstreams: urls.map((url) => ({ url, weight: 1 })) }),
  priorities: (urls: string[]) => ({ upstreams: urls.map((url, priority) => ({ url, priority })) }),
  'a hash': (upstreams: string[]) => ({ upstreams, sticky: { by: 'path' } }),
}

for (const [name, routeOf] of Object.entries(ROUTES)) {
  t.test(`with ${name}, an ejected server is back when it serves again`, async (t) => {
    const { answers, send, untilFirstIs } = await start(t, 2, routeOf)
    answers[0] = status(500)
    await untilFirstIs('out')
    answers[0] = status(200)
    // Without trials, it would be out for 30 s.
    await untilFirstIs('in')
    t.equal(await send(20), 0)
  })
}

t.test('with ejectionMs, an ejected server gets no request for that time', async (t) => {
  const outliers = { ejectionMs: 60_000, consecutive5xx: 1 }
  const { answers, got, send, untilFirstIs } = await start(t, 2, plain, { outliers })
  answers[0] = status(500)
  await untilFirstIs('out')
  answers[0] = status(200)
  const before = got[0]
  for (const endMs = performance.now() + 2_500; performance.now() < endMs; ) await send(100)
  t.equal(got[0], before)
})

t.test('the shards of a front count their requests together', async (t) => {
  const { answers, got, url } = await start(t, 8, plain, { front: { shards: 3 } })
  const held: ServerResponse[] = []
  answers.fill((res) => void held.push(res))
  const responses = []
  for (let i = 1; i <= 32; i++) {
    const client = new Client(url)
    t.teardown(() => client.destroy())
    responses.push(client.request({ method: 'GET', path: '/' }))
    await until('the request has arrived', () => held.length === i)
    if (i % 8 === 0)
      t.same(
        got,
        got.map(() => i / 8),
      )
  }
  for (const res of held) res.end()
  await Promise.all(responses)
})
