/** What may differ between two requests that get the same stored reply. */
import { join } from 'node:path'
import t from 'tap'
import { TestCluster } from '../../helpers/cluster.ts'

const REFUSED = 'ARIES_E_KEY_REUSED'
const worker = join(import.meta.dirname, 'fixtures/tokens.ts')
const task = join(import.meta.dirname, 'fixtures/tokens-task.ts')
const idempotency = { sender: ['cookie:sid', 'header:X-Token'] }
const cluster = await TestCluster.start({
  nodes: 1,
  routes: [
    { path: '/open/:key', worker },
    { path: '/task/*', task },
    { path: '/named/:key', worker, idempotency },
    { path: '/named-task/*', task, idempotency },
  ],
})
t.teardown(() => cluster.stop())

async function post(path: string, cookie: string, more: object = {}): Promise<string> {
  const headers = { 'idempotency-key': 'k', cookie, ...more }
  return (await fetch(cluster.url + path, { method: 'POST', headers })).text()
}

t.test('only what the route names identifies a sender', async (t) => {
  for (const path of ['/named/a', '/named-task/b', '/named-task/c?call=order-k']) {
    t.equal(await post(path, 'sid=ann; visit=1'), '1')
    t.equal(await post(path, 'visit=2; sid=ann'), '1')
    for (const other of ['sid=bob; visit=1', 'visit=1', 'sid=ann; sid=bob']) {
      t.match(await post(path, other), REFUSED, other)
    }
    t.match(await post(path, 'sid=ann', { 'x-token': 'bob' }), REFUSED)
  }
})

t.test('without any of that, all credentials count', async (t) => {
  t.equal(await post('/named/d', 'sid=; session=ann'), '1')
  t.match(await post('/named/d', 'sid=; session=bob'), REFUSED)
})

t.test('any other header may name the user', async (t) => {
  const names = ['x-auth-token', 'x-shop', 'cf-access-client-id', 'x-user-ip', 'x-original-login']
  for (const name of names) {
    for (const path of [`/open/${name}`, `/task/a${name}`, `/task/b${name}?call=order-k`]) {
      const as = (user: string) => post(path, 'lang=en', { [name]: user })
      t.match(
        [await as('ann'), await as('bob'), await post(path, 'lang=en'), await as('ann')],
        [/^1$/, REFUSED, REFUSED, /^1$/],
        path,
      )
    }
  }
})

t.test('users who share a password or an API key are told apart by their sessions', async (t) => {
  for (const shared of [{ authorization: 'Basic YTpi' }, { 'x-api-key': 'of-the-page' }]) {
    for (const name of ['connect.sid', 'PHPSESSID', '_shop_session']) {
      const path = `/open/${Object.keys(shared).join()}-${name}`
      const as = (user: string, visit: number) =>
        post(path, `_ga=${visit}; ${name}=${user}; _uetsid=${visit}; XSRF-TOKEN=${visit}`, shared)
      t.match(
        [await as('ann', 1), await as('bob', 1), await as('ann', 2)],
        [/^1$/, REFUSED, /^1$/],
        path,
      )
    }
  }
  for (const session of ['1', '2'])
    t.equal(await post('/open/bearer', `session=${session}`, { authorization: 'Bearer ann' }), '1')
})

t.test('a retry may have new headers of tracing, of proxies and of its client', async (t) => {
  const names = `traceparent tracestate baggage b3 X-B3-SpanId X-Request-Id X-Correlation-ID sentry-trace
    X-Amzn-Trace-Id X-Cloud-Trace-Context x-datadog-parent-id uber-trace-id newrelic X-Request-Start
    CF-Ray X-Forwarded-For X-Real-IP X-Stainless-Retry-Count amz-sdk-request X-Attempt X-Timestamp
    Date User-Agent Accept-Language Referer Sec-Fetch-User X-CSRF-Token DPoP Stripe-Signature
    X-Unique-ID X-ARR-LOG-ID Rndr-Id`
  const attempt = (value: string) => names.split(/\s+/).map((name) => [name, value])
  const ann = [
    ['X-Auth-Token', 'ann'],
    ['x-shop', 'a'],
  ]
  const again = ann.toReversed().map(([name, value]) => [name!.toUpperCase(), value])
  for (const headers of [[...ann, ...attempt('1')], [...attempt('2'), ...again], ann])
    t.equal(await post('/open/retry', '', Object.fromEntries(headers)), '1')
  for (const value of ['1', '2'])
    t.equal(await post('/named/unknown', 'sid=ann', { 'x-unknown': value }), '1')
})

t.test('the refusal names the setting', async (t) => {
  await post('/open/e', 'visit=1')
  t.match(await post('/open/e', 'visit=2'), 'idempotency.sender')
})

t.test("the application's key may contain short keys of requests by chance", async (t) => {
  const order = (user: string, key: string) =>
    post('/task/f?call=gift-123', `sid=${user}`, { 'idempotency-key': key })
  t.same(
    [await order('ann', '1'), await order('ann', '2'), await order('bob', '3')],
    ['1', '1', '1'],
  )
  t.equal(await order('bob', '1'), REFUSED, 'the same key may be what the call was made from')
})
