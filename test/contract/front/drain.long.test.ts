/** Clients that are bound to an upstream, and upstreams that operators take out. */

import type { ServerResponse } from 'node:http'
import type { Test } from 'tap'
import t from 'tap'
import { aries, startAries } from '../../helpers/aries.ts'
import { sharedFront } from '../../helpers/front.ts'
import { CLOSED_URL, serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { FORWARDERS } from './forwarding.ts'

/** Two servers, of which `a` is preferred and holds `/slow`, behind a route with a cookie. */
async function started(t: Test, more: object = {}) {
  const held: ServerResponse[] = []
  const a = await serve(t, ({ url }, res) => (url === '/slow' ? held.push(res) : res.end('a')))
  const b = await serve(t, ({ url }, res) => res.writeHead(url === '/ill' ? 503 : 200).end('b'))
  const upstreams = [a.url, { url: b.url, priority: 1 }]
  const settings = { routes: [{ path: '/*', upstreams, sticky: { cookie: 'srv' }, ...more }] }
  const front = await sharedFront(settings)
  const visit = async (cookie?: string) => {
    const { text, headers } = await front.ask('/x', { headers: { cookie } })
    return { name: text, cookie: (headers['set-cookie'] as string | undefined)?.split(';')[0] }
  }
  const hold = async () => {
    const answer = front.ask('/slow')
    await until('it is there', () => held.length === 1)
    return async () => {
      held[0]!.end('late')
      t.equal((await answer).text, 'late', 'a request in flight finishes')
    }
  }
  return { a, b, front, settings, visit, hold }
}

t.test('a client with the cookie stays with its upstream until that dies', async (t) => {
  const { a, visit } = await started(t, { sticky: { cookie: 'srv', failback: false } })
  const first = await visit()
  t.match(first, { name: 'a', cookie: /^srv=[\w-]{16}$/ })
  t.strictSame(await visit(first.cookie), { name: 'a', cookie: undefined })
  await a.kill()
  const after = await visit(first.cookie)
  t.match(after, { name: 'b', cookie: /^srv=/ })
  t.not(after.cookie, first.cookie)
  await serve(t, (_, res) => res.end('a'), a.port)
  await until('new clients go back', async () => (await visit()).name === 'a')
  t.strictSame(await visit(after.cookie), { name: 'b', cookie: undefined })
})

t.test('a drained upstream keeps its clients and gets no new ones', async (t) => {
  const { a, front, settings, visit, hold } = await started(t)
  const drain = (url: string, boundMs: number) =>
    front.post('/api/upstreams/drain', { url, boundMs })
  const { cookie } = await visit()
  const finish = await hold()
  t.match(await drain(CLOSED_URL, 1), { body: { error: { code: 'ARIES_E_UPSTREAM_UNKNOWN' } } })
  t.match(await drain(a.url, -1), { status: 400 })
  t.match(await drain(a.url, 600_000), { body: { state: 'draining', leftMs: Number } })
  await until('new clients go elsewhere', async () => (await visit()).name === 'b')
  t.strictSame(await visit(cookie), { name: 'a', cookie: undefined }, 'who is bound stays')
  await front.reload(settings)
  t.equal((await visit()).name, 'b', 'a reload does not end it')
  await drain(a.url, 0)
  await until('who is bound goes elsewhere', async () => (await visit(cookie)).name === 'b')
  await finish()
  await front.post('/api/upstreams/undrain', { url: a.url })
  await until('it is in use', async () => (await visit()).name === 'a')
})

t.test('aries upstreams, drain-upstream and undrain-upstream', async (t) => {
  const { a, b, front, hold } = await started(t, { health: { path: '/ill', intervalMs: 200 } })
  const run = (...args: string[]) => aries([...args, '--admin', front.admin])
  const finish = await hold()
  await front.counts({ aries_front_upstream_up: 1, aries_front_target_requests_in_flight: 1 })
  const { stdout } = await run('upstreams')
  t.match(stdout, /^UPSTREAM +FRONT +STATE +FOR +IN FLIGHT +REQUESTS +FAILED +NOTE\n/)
  t.match(stdout, new RegExp(`\n${a.url} +f1 +in +`))
  t.match(stdout, new RegExp(`\n${b.url} +f1 +out .* health check got status 503\n`))
  const args = ['drain-upstream', `HTTP://127.0.0.1:${a.port}/`, '--for', '1s']
  const draining = startAries([...args, '--admin', front.admin])
  await until('it waits', () => draining.stderr().includes('1 request in flight'))
  await finish()
  const stdoutWanted = /is drained; `aries undrain-upstream` puts it back/
  t.match(await draining.ended, { code: 0, stdout: stdoutWanted })
  t.match(await run('undrain-upstream', a.url), { code: 0, stdout: /is in use again/ })
  t.match(await front.upstreams(), [{ state: 'in' }])
  const stderr = /no route or listener has an upstream http:\/\/127.0.0.1:1/
  t.match(await run('drain-upstream', CLOSED_URL), { code: 1, stderr })
})

for (const forwarder of FORWARDERS) {
  t.test(`${forwarder}: an upstream that is removed finishes its requests`, async (t) => {
    const { front, hold } = await started(t, { forwarder })
    const finish = await hold()
    await front.reload({ routes: [{ path: '/other', respond: {} }] })
    await finish()
    t.match(await front.ask('/x'), { status: 404 })
  })
}
