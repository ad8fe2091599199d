import type { RequestListener } from 'node:http'
import { buffer } from 'node:stream/consumers'
import type { Test } from 'tap'
import t from 'tap'
import { sharedFront, type TestFront } from '../../helpers/front.ts'
import { serveHttp2 } from '../../helpers/http2.ts'
import { rawOrigin } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

const HEALTH = { path: '/health', intervalMs: '30ms' }

/** Answers with its name, and checks with `status`. */
async function named(t: Test, name: string, status = 200, port?: number) {
  const state = { status, checks: [] as unknown[] }
  const handle: RequestListener = ({ url, headers }, res) => {
    if (url === '/health') state.checks.push(headers.host)
    res.writeHead(url === '/health' ? state.status : 200).end(name)
  }
  return Object.assign(state, await serve(t, handle, port))
}

async function names(front: TestFront, count: number, method = 'GET'): Promise<string> {
  const got = new Set<string>()
  for (let i = 0; i < count; i++) got.add((await front.ask('/x', { method })).text)
  return [...got].toSorted().join()
}

const start = (servers: { url: string }[], more = {}) =>
  sharedFront({
    routes: [{ path: '/*', upstreams: servers.map(({ url }) => url), ...more }],
    health: HEALTH,
  })

t.test('one upstream dies: requests go to the other until it is back', async (t) => {
  const [a, b] = [await named(t, 'a'), await named(t, 'b')]
  const front = await start([a, b])
  await until('both are used', async () => (await names(front, 10)) === 'a,b')
  await a.kill()
  await front.counts({
    [`aries_front_target_connections{target="${a.url}"}`]: 0,
    aries_front_upstream_up: 1,
  })
  t.equal(await names(front, 30, 'POST'), 'b', 'not one failed')
  await named(t, 'a', 200, a.port)
  await until('it is used again', async () => (await names(front, 1)) === 'a')
})

t.test('leaves out an upstream whose checks fail, unless there is no other', async (t) => {
  const [sick, strange] = [await named(t, 'sick', 500), await named(t, 'strange', 302)]
  const front = await start([sick, strange])
  const areIn = (states: string) =>
    until(states, async () => (await front.upstreams()).map(({ state }) => state).join() === states)
  await areIn('out,in')
  await until('it gets no requests', async () => (await names(front, 20)) === 'strange')
  strange.status = 503
  await areIn('out,out')
  t.match(await front.ask('/x'), { status: 200 })
  sick.status = 200
  await areIn('in,out')
  await until('it gets all requests', async () => (await names(front, 20)) === 'sick')
})

t.test('a route has its own health check, and reports why it failed', async (t) => {
  const one = await named(t, 'one', 204)
  const front = await start([one], { health: { host: 'app.example', expect: ['204'], fall: 1 } })
  await until('it was checked twice', () => one.checks.length > 1)
  t.equal(one.checks[0], 'app.example')
  t.match(await front.upstreams(), [{ state: 'in' }])
  one.status = 200
  await until('it is out', async () => (await front.upstreams())[0]!.state === 'out')
  t.match(await front.upstreams(), [{ why: 'health check got status 200' }])
})

t.test('a check without a path only connects, and is rare without traffic', async (t) => {
  const [plain, idle] = [await rawOrigin(t), await named(t, 'idle')]
  const routes = [
    { path: '/a', upstreams: [plain.url], health: { intervalMs: '10ms' } },
    { path: '/b', upstreams: [idle.url], health: { ...HEALTH, idleIntervalMs: 600_000 } },
  ]
  const front = await sharedFront({ routes })
  await until('many checks', () => plain.connections.length > 20 && idle.checks.length > 0)
  t.same([plain.requests(), idle.checks.length], [0, 1])
  t.match(await front.upstreams(), [{ state: 'in' }, { state: 'in' }])
})

t.test('asks the health service of gRPC', async (t) => {
  const asked = new Set<string>()
  const names: string[] = []
  // As @grpc/grpc-js answers.
  const answer: Parameters<typeof serveHttp2>[1] = async (stream, headers) => {
    const body = await buffer(stream)
    const { ':method': method, ':path': path, 'content-type': type, te } = headers
    asked.add([method, path, type, te, body.readUInt32BE(1) === body.length - 5].join(' '))
    const name = body.toString('utf8', 7)
    names.push(name)
    const head = { 'content-type': 'application/grpc+proto' }
    const alone = { gone: { ...head, 'grpc-status': 5 }, page: { ':status': 404 } }[name]
    if (alone !== undefined) return stream.respond(alone, { endStream: true })
    stream.respond(head, { waitForTrailers: true })
    stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' }))
    const status = { '': 1, 'shop.Cart': 1, 'shop.Old': 2 }[name]
    stream.end(Buffer.from(status === undefined ? [0, 0, 0, 0, 0] : [0, 0, 0, 0, 2, 8, status]))
  }
  const services = ['', 'shop.Cart', 'shop.Old', 'other', 'gone', 'page']
  const servers = await Promise.all([...services.map(() => serveHttp2(t, answer)), rawOrigin(t)])
  const routes = servers.map(({ url }, i) => ({
    path: `/${i}`,
    upstreams: [url],
    health: { service: services[i] },
  }))
  const front = await sharedFront({ routes, health: { kind: 'grpc', fall: 1, intervalMs: 200 } })
  await until('each was checked twice', () =>
    services.every((name) => names.filter((each) => each === name).length > 1),
  )
  t.same(
    (await front.upstreams()).map(({ why }) => why?.replace('health check got ', '')),
    [undefined, undefined, 'NOT_SERVING', 'UNKNOWN', 'grpc-status 5', 'status 404', undefined],
  )
  t.same([...asked], ['POST /grpc.health.v1.Health/Check application/grpc trailers true'])
})
