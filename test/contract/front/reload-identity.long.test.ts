/** A reload changes only what changed, and servers get clients only by their checks. */
import { writeFileSync } from 'node:fs'
import type { ServerResponse } from 'node:http'
import { createServer } from 'node:net'
import { join } from 'node:path'
import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { namedServer, servedBy, whoAt } from '../../helpers/named-servers.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { listen, serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

const front = await sharedFront({ routes: [{ path: '/*', respond: {} }] })
const queue = { timeoutMs: 120_000 }
const queued = (count: number) =>
  until(`${count} wait`, async () =>
    JSON.stringify(await front.upstreams()).includes(`"queued":${count}`),
  )

t.test('a cookie stays valid at a front that knows its server by another name', async (t) => {
  const upstreams = (await Promise.all(['a', 'b', 'c'].map((name) => namedServer(t, name)))).map(
    ({ url }) => url,
  )
  const backends = {
    web: { upstreams, sticky: { cookie: 'srv' } },
    api: { upstreams, health: { path: '/' } },
  }
  const web = { path: '/*', backend: 'web' }
  await front.renew({ backends, routes: [web] })
  const first = await front.ask('/')
  const cookie = /srv=[^;]+/.exec(String(first.headers['set-cookie']))![0]
  await front.renew({ routes: [{ path: '/*', respond: {} }] })
  await front.renew({ backends, routes: [{ path: '/api', backend: 'api' }, web] })
  for (let i = 0; i < 10; i++) t.equal(await whoAt(front, { headers: { cookie } }), first.text)
})

t.test(
  'waiting requests keep their limit, and go to a server that is added or replaces theirs',
  async (t) => {
    for (const keepsOld of [true, false]) {
      const [a, b] = await Promise.all([namedServer(t, 'a'), namedServer(t, 'b')])
      const settings = (url: string[], ...others: object[]) => ({
        backends: {
          web: { upstreams: [{ url, capacity: 1 }], queue },
          api: { upstreams: url, health: { fall: 3 } },
        },
        routes: [...others, { path: '/*', backend: 'web' }],
      })
      await front.renew(settings([a.url]))
      front.ask('/hang').catch(() => {})
      await until('the slot is taken', () => a.hung === 1)
      const waiting = Promise.all([1, 2, 3].map(() => whoAt(front)))
      await queued(3)
      await front.reload(settings([a.url], { path: '/api', backend: 'api' }))
      await front.reload(settings(keepsOld ? [a.url, b.url] : [b.url]))
      t.strictSame(await waiting, ['b', 'b', 'b'])
    }
  },
)

t.test(
  'a server gets no client before its first check, and its standby none meanwhile',
  async (t) => {
    const [a, b, c] = await Promise.all([
      namedServer(t, 'a'),
      namedServer(t, 'b'),
      namedServer(t, 'c'),
    ])
    const checks: ServerResponse[] = []
    const agent = await serve(t, (_, response) => void checks.push(response))
    const settings = (...urls: string[]) => ({
      listeners: [
        {
          tcp: '127.0.0.1:0',
          upstreams: [{ url: urls, health: { port: agent.port } }, c.tcpUrl],
          health: { path: '/', intervalMs: 3_600_000, timeoutMs: 120_000 },
          activeStandby: true,
          closeWhenDown: true,
        },
      ],
    })
    await front.renew(settings(b.tcpUrl))
    const open = await dial(t, front.port)
    await queued(1)
    await until('the check', () => checks.length === 1)
    checks[0]!.end()
    t.equal((await open.get('/')).body, 'b')
    await front.reload(settings(a.tcpUrl, b.tcpUrl))
    t.equal(await whoAt(front), 'b')
    t.equal((await open.get('/')).body, 'b')
    await until('the check', () => checks.length === 2)
    checks[1]!.end()
    await servedBy(front, 'a')
  },
)

t.test('a first check that hangs keeps no client from the healthy server', async (t) => {
  const silent = await serve(t, () => {})
  for (const [first, second, more] of [
    [{ weight: 1 }, { weight: 9 }, {}],
    [{}, { backup: true }, {}],
    [{ weight: 1_000 }, { weight: 1 }, { sticky: { by: 'address' } }],
  ]) {
    const { url } = await namedServer(t, 'a')
    const upstreams = [
      { url: silent.url, ...first },
      { url, ...second },
    ]
    const health = { path: '/', timeoutMs: 600_000 }
    await front.renew({ routes: [{ path: '/*', respond: {} }] })
    await front.renew({ routes: [{ path: '/*', upstreams, health, ...more }] })
    t.equal(await whoAt(front), 'a')
  }
})

t.test('a broken page sends nobody to the backup', async (t) => {
  for (const more of [{}, { panicBelow: 0 }, { sticky: { by: 'address' } }]) {
    const [a, b] = await Promise.all([namedServer(t, 'a'), namedServer(t, 'b')])
    await front.renew({
      routes: [{ path: '/*', upstreams: [a.url, { url: b.url, backup: true }], ...more }],
    })
    await until('it is ejected', async () => {
      await front.ask('/bug', { headers: { 'x-status': '500' } })
      return (await front.upstreams())[0]!.state === 'out'
    })
    for (let i = 0; i < 3; i++) t.equal(await whoAt(front), 'a')
  }
})

t.test('checks read the responses of shell scripts, and search bodies', async (t) => {
  const responses = [
    'HTTP/1.1 200 OK\nContent-Type: text/plain\n\nHealthy\n',
    'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nHeal\r\n3\r\nthy\r\n0\r\n\r\n',
    'HTTP/1.1 200 Healthy\r\n\r\nDegraded',
    'HTTP/1.1 503 No\n\nHealthy',
    `HTTP/1.1 200 OK\r\n\r\n${' '.repeat(65_536)}Healthy`,
    'HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\nHeal',
    'Healthy',
  ]
  let checks = 0
  const agentOf = (text: string) =>
    listen(
      t,
      createServer((socket) => socket.once('data', () => socket.end(text, () => checks++))),
    )
  const upstreams = (await Promise.all(responses.map(agentOf))).map(({ url }) => url)
  await front.renew({
    routes: [{ path: '/*', upstreams, health: { expectBody: 'Healthy', intervalMs: 100 } }],
  })
  await until(
    'the verdicts',
    async () =>
      checks > 21 &&
      (await front.upstreams()).map(({ state }) => state).join() === 'in,in,out,out,out,out,out',
  )
  t.match((await front.upstreams())[2], { why: 'did not get "Healthy"' })
})

t.test('a line of a password file that cannot be used keeps out only its user', async (t) => {
  const hash = '$2y$05$abcdefghijklmnopqrstuue73ccPeu6jOIGNYCxh9sGEWx4Cb.zJm'
  writeFileSync(join(front.dir, 'users'), `bob:$apr1$x\nann:${hash}\nbob:${hash}\nnonsense`)
  await front.renew({
    routes: [{ path: '/*', auth: { basic: { file: 'users' } }, respond: { body: 'in' } }],
  })
  t.equal(await whoAt(front, { auth: 'ann:sécret' }), 'in')
  t.equal(await whoAt(front, { auth: 'bob:sécret' }), '401')
  await until('the warning', () => /users:1:1: .*skipped, like 1 more/.test(front.log))
})
