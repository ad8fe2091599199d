import type { ServerResponse } from 'node:http'
import type { Test } from 'tap'
import t from 'tap'
import { sharedFront, startFront } from '../../helpers/front.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

let routes = 0

/** A hedged route to two upstreams, which answer when the test does. */
async function hedged(t: Test) {
  const [first, second]: [ServerResponse[], ServerResponse[]] = [[], []]
  const { url, server: backup } = await serve(t, (_, res) => second.push(res))
  const upstreams = [(await serve(t, (_, res) => first.push(res))).url, { url, priority: 1 }]
  const path = `/${routes++}`
  const front = await sharedFront({ routes: [{ path, upstreams, hedge: { afterMs: 20 } }] })
  const series = (name: string, label = '') => `aries_front_route_${name}{route="${path}"${label}}`
  const bothHave = (n: number) =>
    until('both are asked', () => first.length === n && second.length === n)
  return { front, path, first, second, backup, series, bothHave }
}

t.test('a late answer: another upstream is asked too, and the first answer wins', async (t) => {
  const { front, path, first, second, series, bothHave } = await hedged(t)
  const answer = front.ask(path)
  await bothHave(1)
  second[0]!.end('fast')
  t.equal((await answer).text, 'fast')
  await until('the other attempt is given up', () => first[0]!.closed)
  const post = front.ask(path, { body: 'x' })
  await front.counts({
    [series('requests_total')]: 1,
    [series('requests_in_flight')]: 1,
    [series('hedges_total', ',what="won"')]: 1,
  })

  await until('it is there', () => first.length === 2)
  first[1]!.end('slow')
  t.same([(await post).text, second.length], ['slow', 1], 'what has a body is asked once')
})

t.test('one or both upstreams fail, or the client leaves', async (t) => {
  const { front, path, first, second, backup, series, bothHave } = await hedged(t)
  const client = await dial(t, front.port)
  client.write(`GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`)
  await bothHave(1)
  client.socket.resetAndDestroy()
  await until('both attempts are given up', () => first[0]!.closed && second[0]!.closed)
  const round = async (early: number, late?: number): Promise<number> => {
    const [answer, i] = [front.ask(path), first.length]
    await bothHave(i + 1)
    second[i]!.writeHead(early).end()
    if (late === undefined) return (await answer).status
    await until('the front knows', async () => (await front.upstreams())[1]!.failed === i)
    if (late === 503) backup.once('request', (_, retry) => retry.writeHead(503).end())
    first[i]!.writeHead(late).end()
    return (await answer).status
  }
  t.equal(await round(500), 500, 'an answer is an answer')
  t.equal(await round(503, 200), 200)
  t.equal(await round(503, 503), 503)
  await front.counts({ [series('requests_total')]: 3, aries_front_target_requests_in_flight: 0 })
})

t.test('sends no second request without a retry budget', async (t) => {
  const { url } = await serve(t, () => {})
  const held: ServerResponse[] = []
  const upstreams = [(await serve(t, (_, res) => held.push(res))).url, { url, priority: 1 }]
  const balance = { retryRatio: 0, retriesPerSecond: 1 }
  const front = await startFront(t, {
    routes: [{ path: '/', upstreams, hedge: { afterMs: 1 } }],
    balance,
  })
  const answers = Array.from({ length: 100 }, () => front.ask('/'))
  await until('all are there', () => held.length === 100)
  const made = 'aries_front_hedges_total{what="made"}'
  const read = await front.counts({ aries_front_requests_in_flight: 100, [made]: (n) => n >= 10 })
  t.ok(read(made)! < 100)
  for (const res of held) res.end()
  t.same(new Set((await Promise.all(answers)).map(({ status }) => status)), new Set([200]))
})
