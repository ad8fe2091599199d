/** Upstreams that are names: each address is a server of its own, and names are looked up again. */
import { ADDRCONFIG, type LookupOptions } from 'node:dns'
import dns from 'node:dns/promises'
import { createServer } from 'node:http'
import { syncBuiltinESMExports } from 'node:module'
import t, { type Test } from 'tap'
import { request } from 'undici'
import { realWorld, type World } from '../../src/base/world.ts'
import {
  type Dns,
  groupByServer,
  reachable,
  systemDns,
  UpstreamNames,
} from '../../src/front/upstreams/upstream-names.ts'
import { ZoneQueue } from '../../src/front/upstreams/zone-queue.ts'
import { until } from '../helpers/until.ts'
import { startFront } from './start.ts'
import { log, StubMembership, testConfig } from './stubs.ts'

/** Servers at one port of 127.0.0.1 to 127.0.0.`count`, which answer with their address. */
async function serveAt(t: Test, count: number) {
  const ill = new Set<string>()
  let port = 0
  for (let n = 1; n <= count; n++) {
    const ip = `127.0.0.${n}`
    const server = createServer((_req, res) => res.writeHead(ill.has(ip) ? 500 : 200).end(ip))
    await new Promise<void>((listening) => server.listen(port, ip, listening))
    port = (server.address() as { port: number }).port
    t.teardown(() => server.close().closeAllConnections())
  }
  return { port, ill }
}

class StubDns implements Dns {
  servers: string[][] | undefined
  fault = 'ENOTFOUND'
  lookups = 0
  readonly lookUp = async () => {
    this.lookups += 1
    if (this.servers === undefined) throw Object.assign(new Error('none'), { code: this.fault })
    return this.servers
  }
  readonly ttlMsOf = async () => 0
}

/** A minute passes in half a second. */
const HASTE = 120
const hastyWorld: World = {
  random: realWorld.random,
  clock: {
    nowMs: () => HASTE * performance.now(),
    wallMs: () => Date.now(),
    after: (delayMs, fire) => realWorld.clock.after(delayMs / HASTE, fire),
  },
}

t.test('uses each address as a server, with stickiness and drain by name', async (t) => {
  const { port, ill } = await serveAt(t, 3)
  const dns = new StubDns()
  dns.servers = [['127.0.0.1'], ['127.0.0.2']]
  const name = `http://app.test:${port}`
  const routes = [
    {
      path: '/*',
      upstreams: [name],
      sticky: { cookie: 's' },
      health: { kind: 'tcp' },
      outliers: { consecutive5xx: 3 },
    },
  ]
  const config = testConfig({ routes })
  const { front, url } = await startFront(t, new StubMembership(), config, dns)
  const ask = async (cookie = '') => {
    const answer = await request(url, { headers: cookie === '' ? {} : { cookie } })
    const set = String(answer.headers['set-cookie'] ?? '')
    return { ip: await answer.body.text(), cookie: /^[^;]*/.exec(set)![0] }
  }
  const info = () => front.states.list()[0]!
  const seen = new Map<string, string>()
  while (seen.size < 2) {
    const { ip, cookie } = await ask()
    seen.set(ip, cookie)
  }
  for (const [ip, cookie] of seen) {
    for (let i = 0; i < 5; i++) t.same(await ask(cookie), { ip, cookie: '' })
  }

  ill.add('127.0.0.2')
  await until('one is out', async () => {
    await ask(seen.get('127.0.0.2'))
    return info().servers?.[1]?.state === 'out'
  })
  t.match(info(), { url: name, state: 'in', outs: 0, servers: [{ state: 'in' }, {}] })
  t.match(front.states.notes(), [/1 of 2 servers are out; 127.0.0.2: 3 requests failed in a row/])

  await until('requests are counted', () => info().requests > 10)
  const counted = info().requests
  // The name moves: nobody goes to where it led, and who was there stays with the name.
  dns.servers = [['127.0.0.3']]
  await until('requests go to the new one', async () => (await ask()).ip === '127.0.0.3')
  const moved = await ask(seen.get('127.0.0.1'))
  t.equal(moved.ip, '127.0.0.3')
  t.equal(moved.cookie, seen.get('127.0.0.1')!.split('.')[0], 'the cookie is that of the name')
  t.equal(info().servers?.length, 1)
  t.ok(info().requests >= counted, 'the name keeps its counters')

  dns.servers = undefined
  await until('it is not found', () => info().nameFault === 'ENOTFOUND')
  t.equal((await ask()).ip, '127.0.0.3')
  t.match(front.states.notes(), [
    /its name is not found \(ENOTFOUND\); its last known address is used/,
  ])
  t.match(front.states.drain(name, 60_000), { state: 'draining' })
  dns.servers = [['127.0.0.1'], ['127.0.0.3']]
  await until('it is found', () => info().servers?.length === 2)
  await until('the new server drains as well', async () => (await request(url)).statusCode === 503)
  t.equal((await ask(moved.cookie)).ip, '127.0.0.3', 'who is bound to it stays')
})

t.test(
  'drops the addresses of a name that does not exist, and keeps them if DNS fails',
  async (t) => {
    const dns = new StubDns()
    dns.servers = [['127.0.0.1']]
    const names = new UpstreamNames({ log, world: hastyWorld, dns, changed: () => {} })
    t.teardown(() => names.keep(new Set()))
    await names.add(new Set(['app.test']))
    const found = () => names.found.get('app.test')
    t.same(found(), [['127.0.0.1']])
    dns.servers = undefined
    for (const fault of ['EAI_AGAIN', 'ESERVFAIL', 'ETIMEOUT']) {
      dns.fault = fault
      await until('lookups fail', () => names.faultOf('app.test') === fault)
      const before = dns.lookups
      await until('a minute has passed', () => dns.lookups > before + 12)
      t.same(found(), [['127.0.0.1']], fault)
    }
    dns.fault = 'ENOTFOUND'
    const sinceMs = hastyWorld.clock.nowMs()
    await until('the name is gone', () => found()?.length === 0)
    t.ok(hastyWorld.clock.nowMs() - sinceMs >= 10_000, 'a name may be missing for a moment')
    dns.fault = 'EAI_AGAIN'
    await until('DNS fails', () => names.faultOf('app.test') === 'EAI_AGAIN')
    t.same(found(), [])
    dns.servers = [['127.0.0.2']]
    await until('the name is back', () => found()?.length === 1)
    t.same(found(), [['127.0.0.2']])
  },
)

t.test(
  'waits for the first lookup of a name, and refuses at once without an address',
  async (t) => {
    const { port } = await serveAt(t, 1)
    const answer = Promise.withResolvers<string[][]>()
    const dns: Dns = { lookUp: () => answer.promise, ttlMsOf: async () => 0 }
    const routes = [{ path: '/*', upstreams: [`http://app.test:${port}`] }]
    const tcp = { tcp: '127.0.0.1:0', upstreams: [`tcp://app.test:${port}`] }
    const config = testConfig({ routes, listeners: [{ http: '127.0.0.1:0' }, tcp] })
    const { url, front } = await startFront(t, new StubMembership(), config, dns)
    const early = request(url)
    const raw = request(`http://127.0.0.1:${front.addresses()[1]!.port}`)
    await until('both wait', () => front.stats().tcpConnections + front.stats().queued === 2)
    answer.resolve([['127.0.0.1']])
    t.equal((await early).statusCode, 200)
    t.equal((await raw).statusCode, 200)

    const none = await startFront(t, new StubMembership(), config, new StubDns())
    const refused = await request(none.url)
    t.equal(refused.statusCode, 503)
    t.match(await refused.body.text(), /do not resolve/)
    t.match(none.front.states.notes(), [/is out: its name is not found \(ENOTFOUND\)/])
    t.equal(none.front.states.list()[0]!.leftMs, undefined)
  },
)

t.test('a dead DNS zone does not delay other names', async (t) => {
  const zones = new ZoneQueue()
  const answers = Array.from({ length: 4 }, () => Promise.withResolvers<void>())
  const begun: number[] = []
  const dead = answers.map(({ promise }, i) =>
    zones.run(`s${i}.dead.test`, () => {
      begun.push(i)
      return promise
    }),
  )
  t.equal(await zones.run('app.test', async () => 'found'), 'found')
  t.same(begun, [0, 1])
  answers[1]!.reject(new Error('timeout'))
  await t.rejects(dead[1]!)
  t.same(begun, [0, 1, 2], 'the next one begins')
  for (const { resolve } of answers) resolve()
  await Promise.all([dead[0], dead[2], dead[3]])
})

t.test('finds both addresses of localhost where only IPv4 leads to other machines', async (t) => {
  const { lookup } = dns
  t.teardown(() => {
    dns.lookup = lookup
    syncBuiltinESMExports()
  })
  const v4 = { address: '127.0.0.1', family: 4 }
  const stub = async (_name: string, { hints = 0 }: LookupOptions) =>
    hints === ADDRCONFIG ? [v4] : [v4, { address: '::1', family: 6 }]
  dns.lookup = stub as unknown as typeof lookup
  syncBuiltinESMExports()
  t.same(await systemDns.lookUp('localhost'), [['127.0.0.1', '::1']])
})

t.test('leaves out IPv6 addresses that the machine cannot reach', async (t) => {
  const [v4, v6] = [
    { address: '192.0.2.1', family: 4 },
    { address: '2001:db8::1', family: 6 },
  ]
  const own = { netmask: '', mac: '', cidr: null, internal: false, family: 'IPv6' } as const
  const local = { eth0: [{ ...own, address: 'fe80::1', scopeid: 2 }] }
  t.same(reachable([v4, v6], local), [v4])
  t.same(reachable([v6], local), [v6])
  t.same(reachable([v4, v6], { eth0: [{ ...own, address: 'fd00::2', scopeid: 0 }] }), [v4, v6])
})

t.test('a server may have an address of each family', async (t) => {
  const of = (...addresses: string[]) =>
    groupByServer(addresses.map((address) => ({ address, family: address.includes(':') ? 6 : 4 })))
  t.same(of('127.0.0.1', '::1'), [['127.0.0.1', '::1']])
  t.same(of('::1', '127.0.0.1', '::1'), [['::1', '127.0.0.1']])
  t.same(of('10.0.0.2', '10.0.0.1'), [['10.0.0.1'], ['10.0.0.2']])
  t.same(of('fd00::1', '10.0.0.1', '10.0.0.2'), [
    ['10.0.0.1', 'fd00::1'],
    ['10.0.0.2', 'fd00::1'],
  ])
})
