import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { formatOwner, type OwnerAddress } from '../../src/wire/headers.ts'
import { ENCRYPTION_MARK } from '../../src/wire/keys/host-ports.ts'
import { ask } from '../helpers/ask.ts'
import type { Teardown } from '../helpers/teardown.ts'
import { until } from '../helpers/until.ts'
import { startFront } from './start.ts'
import { node, StubMembership, serveData, serveMember, testConfig } from './stubs.ts'

const ROUTES = [{ path: '/counter/:key', worker: '/w/counter.ts' }]

interface StubWorkerHost {
  readonly id: string
  readonly seen: string[]
  readonly kill: () => Promise<void>
  owner(epoch: number): OwnerAddress
  /** Where the worker is when it is not here. */
  wentTo: OwnerAddress | undefined
  /** How long a request waits for the worker here. */
  busyMs: number
}

/** A host that answers with its name, or 421 when the worker went elsewhere. */
async function host(t: Teardown, id: string): Promise<StubWorkerHost> {
  const stub = await serveMember(t, async (req, res) => {
    self.seen.push(`${req.method} ${req.headers['aries-worker']} ${req.headers['aries-epoch']}`)
    if (self.busyMs > 0) await sleep(self.busyMs)
    if (self.wentTo !== undefined) {
      res.writeHead(421, {
        'aries-fault': 'ARIES_E_NOT_OWNER',
        'aries-owner': formatOwner(self.wentTo),
      })
    } else res.setHeader('aries-node', id)
    req.resume().on('end', () => res.end(id))
  })
  const self: StubWorkerHost = {
    id,
    seen: [],
    kill: stub.kill,
    owner: (epoch) => ({ node: id, host: '127.0.0.1', port: stub.port, epoch }),
    wentTo: undefined,
    busyMs: 0,
  }
  return self
}

/** The URL of a front whose only node has that data port. */
async function before(t: Teardown, data: { port: number }, front = {}): Promise<string> {
  const membership = new StubMembership([node('n1', { dataPort: data.port })])
  return (await startFront(t, membership, testConfig({ routes: ROUTES, front }))).url
}

t.test('resolves the owner of a worker once', async (t) => {
  const h1 = await host(t, 'n1')
  let resolves = 0
  const data = await serveData(t, ({ class: name, key }) => {
    resolves += 1
    t.same([name, key], ['counter', 'a/b'])
    return h1.owner(1)
  })
  const url = await before(t, data)
  const answers = await Promise.all(
    Array.from({ length: 30 }, () => ask(url, '/counter/a%2Fb', { method: 'POST' })),
  )
  for (const answer of answers) {
    t.equal(answer.status, 200)
    t.equal(answer.headers['aries-node'], 'n1')
  }
  t.equal(resolves, 1)
  t.equal(h1.seen[0], 'POST counter/a%2Fb 1')
})

t.test('repeats at the owner what is safe, when a guessed host does not answer', async (t) => {
  const busy = await serveMember(t, () => {})
  const owner = await serveMember(t, (req, res) => {
    if (req.headers['aries-if-new'] === undefined) res.end()
    else res.writeHead(502, { 'aries-fault': 'ARIES_E_OUTCOME_UNKNOWN' }).end()
  })
  const address = { node: 'n2', host: '127.0.0.1', port: owner.port, epoch: 2 }
  const data = await serveData(t, () => address)
  const meta = { poolPort: busy.port, hostPorts: [busy.port, ENCRYPTION_MARK] }
  const membership = new StubMembership([node('n1', { dataPort: data.port }, meta)])
  const { url } = await startFront(t, membership, testConfig({ routes: ROUTES }))
  const answers = await Promise.all([
    ask(url, '/counter/a'),
    ask(url, '/counter/b', { method: 'PUT', body: '1' }),
    ask(url, '/counter/c', { method: 'POST', headers: { 'idempotency-key': 'k' } }),
    ask(url, '/counter/d', { method: 'POST' }),
  ])
  t.same(
    answers.map(({ status }) => status),
    [200, 200, 200, 502],
  )
})

t.test('waits for nodes that do not know a new route yet', async (t) => {
  const h1 = await host(t, 'n1')
  let resolves = 0
  const data = await serveData(t, () => (++resolves < 4 ? 'ARIES_E_CLASS_UNKNOWN' : h1.owner(1)))
  const url = await before(t, data)
  t.equal((await ask(url, '/counter/a', { method: 'POST' })).status, 200)
  t.equal(h1.seen.length, 1)
})

t.test('a 421 corrects the owner, for this request and the next', async (t) => {
  const [h1, h2] = [await host(t, 'n1'), await host(t, 'n2')]
  let resolves = 0
  const data = await serveData(t, () => h1.owner(++resolves))
  const url = await before(t, data)
  await ask(url, '/counter/a')
  h1.wentTo = h2.owner(2)
  for (let i = 0; i < 2; i++) {
    const answer = await ask(url, '/counter/a', { method: 'POST', body: 'x' })
    t.equal(answer.status, 200)
    t.equal(answer.text, 'n2')
    t.notOk(answer.headers['aries-owner'])
  }
  t.equal(h1.seen.length, 2)
  t.same(h2.seen, ['POST counter/a 2', 'POST counter/a 2'])
  t.equal(resolves, 1)
})

t.test('a host that is fenced does not own its workers', async (t) => {
  const h2 = await host(t, 'n2')
  const fenced = await serveMember(t, (req, res) => {
    res.writeHead(503, { 'aries-fault': 'ARIES_E_FENCED' })
    req.resume().on('end', () => res.end())
  })
  const data = await serveData(t, ({ suspect }) =>
    suspect ? h2.owner(2) : { ...h2.owner(1), port: fenced.port, node: 'n1' },
  )
  const url = await before(t, data)
  const answer = await ask(url, '/counter/a', { method: 'POST', body: 'x' })
  t.equal(answer.text, 'n2')
})

t.test('hosts that send a request round in circles do not send it for ever', async (t) => {
  const [h1, h2] = [await host(t, 'n1'), await host(t, 'n2')]
  const data = await serveData(t, () => h1.owner(1))
  h1.wentTo = h2.owner(1)
  h2.wentTo = h1.owner(1)
  // The limit holds for each question to the node, too, which would end with 504.
  const url = await before(t, data, { ownerTimeoutMs: 2_000 })
  const answer = await ask(url, '/counter/a')
  t.equal(answer.status, 503)
  t.match(JSON.parse(answer.text), { error: { code: 'ARIES_E_NO_TARGET' } })
})

t.test('time in the queue of an owner does not count as time without one', async (t) => {
  const hosts = await Promise.all(['n1', 'n2', 'n3', 'n4'].map((id) => host(t, id)))
  for (const [i, each] of hosts.slice(0, -1).entries()) {
    each.wentTo = hosts[i + 1]!.owner(i + 2)
    each.busyMs = 1_200
  }
  const data = await serveData(t, () => hosts[0]!.owner(1))
  const url = await before(t, data, { ownerTimeoutMs: 3_000 })
  const answer = await ask(url, '/counter/a', { method: 'POST' })
  t.equal(answer.text, 'n4')
  t.same(
    hosts.map(({ seen }) => seen.length),
    [1, 1, 1, 1],
  )
})

t.test('aries-owner on an answer moves the next request', async (t) => {
  const h2 = await host(t, 'n2')
  const forwarding = await serveMember(t, (_req, res) => {
    res.setHeader('aries-owner', formatOwner(h2.owner(2)))
    res.end('forwarded')
  })
  const data = await serveData(t, () => ({ ...h2.owner(1), port: forwarding.port, node: 'n1' }))
  const url = await before(t, data)
  t.equal((await ask(url, '/counter/a')).text, 'forwarded')
  t.equal((await ask(url, '/counter/a')).text, 'n2')
})

t.test('a node that gossip knows to be dead is not even tried', async (t) => {
  const [h1, h2] = [await host(t, 'n1'), await host(t, 'n2')]
  const data = await serveData(t, ({ suspect }) => (suspect ? h2.owner(2) : h1.owner(1)))
  const membership = new StubMembership([
    node('n1', { dataPort: 1 }),
    node('n2', { dataPort: data.port }),
  ])
  const { url } = await startFront(t, membership, testConfig({ routes: ROUTES }))
  t.equal((await ask(url, '/counter/a')).text, 'n1')
  membership.set(node('n1', { state: 'unreachable' }))
  t.equal((await ask(url, '/counter/a')).text, 'n2')
  t.equal(h1.seen.length, 1)
})

t.test('a node whose data port refuses is reported, and another is asked', async (t) => {
  const h1 = await host(t, 'n1')
  const gone = await serveMember(t, () => {})
  await gone.kill()
  const data = await serveData(t, () => h1.owner(1))
  const membership = new StubMembership([
    node('n1', { dataPort: data.port }),
    node('n2', { dataPort: gone.port }),
  ])
  const { url } = await startFront(t, membership, testConfig({ routes: ROUTES }))
  for (let i = 0; i < 30; i++) {
    t.equal((await ask(url, `/counter/${i}`)).status, 200)
  }
  await until('it is reported', () => membership.refused.includes('n2'))
  t.notOk(membership.refused.includes('n1'))
})

t.test('answers 504 after the time limit, and 503 when too many wait', async (t) => {
  const data = await serveData(t, () => 'ARIES_E_NODE_UNREACHABLE')
  const url = await before(t, data, { ownerTimeoutMs: 2_000, waitingMax: 1 })
  const answers = await Promise.all([ask(url, '/counter/a'), ask(url, '/counter/a')])
  t.same(new Set(answers.map((answer) => answer.status)), new Set([503, 504]))
  for (const answer of answers) {
    t.match(JSON.parse(answer.text), { error: { code: /ARIES_E_(TIMEOUT|OVERLOADED)/ } })
  }
})

t.test(
  'a request that a dying host may have applied is not repeated, with a key it is',
  async (t) => {
    const h2 = await host(t, 'n2')
    const dying = await serveMember(t, (req) => req.socket.destroy())
    const first: OwnerAddress = { node: 'n1', host: '127.0.0.1', port: dying.port, epoch: 1 }
    const data = await serveData(t, ({ key, suspect }) =>
      suspect && key !== 'deadly' ? h2.owner(2) : first,
    )
    const membership = new StubMembership([node('n2', { dataPort: data.port })])
    const { url } = await startFront(t, membership, testConfig({ routes: ROUTES }))
    const unknown = await ask(url, '/counter/a', { method: 'POST', body: 'x' })
    t.equal(unknown.status, 502)
    const died = /^the host process of n1 died while it had the request/
    t.match(JSON.parse(unknown.text), {
      error: { code: 'ARIES_E_OUTCOME_UNKNOWN', message: died },
    })
    const deadly = await ask(url, '/counter/deadly')
    t.equal(deadly.status, 502)
    t.match(JSON.parse(deadly.text), { error: { code: 'ARIES_E_PROCESS_DIED', message: died } })
    const safe = await ask(url, '/counter/b')
    t.equal(safe.text, 'n2')
    const headers = { 'idempotency-key': 'k1' }
    const keyed = await ask(url, '/counter/c', { method: 'POST', body: 'x', headers })
    t.equal(keyed.text, 'n2')
  },
)

t.test('a host process that is about to end is not asked any more', async (t) => {
  const old = await host(t, 'n1')
  const young = await host(t, 'n1')
  const ports = (...hosts: StubWorkerHost[]) => ({ hostPorts: hosts.map((h) => h.owner(1).port) })
  let owner = old.owner(1)
  const data = await serveData(t, () => owner)
  const membership = new StubMembership([node('n1', { dataPort: data.port }, ports(old))])
  const { url } = await startFront(t, membership, testConfig({ routes: ROUTES }))
  await ask(url, '/counter/a', { method: 'POST' })
  t.equal(old.seen.length, 1)
  owner = young.owner(2)
  membership.set(node('n1', { dataPort: data.port }, ports(young)))
  await until('the other one is asked', async () => {
    await ask(url, '/counter/a', { method: 'POST' })
    return young.seen.length > 0
  })
  const seen = old.seen.length
  await ask(url, '/counter/a', { method: 'POST' })
  t.equal(old.seen.length, seen)
})

const HELLO = { path: '/hello', task: '/w/hello.ts' }

t.test('a task whose pool cannot be reached goes to another node', async (t) => {
  const dead = await serveMember(t, () => {})
  await dead.kill()
  const pool = await serveMember(t, (_req, res) => res.end('n2'))
  const membership = new StubMembership([
    node('n1', {}, { poolPort: dead.port }),
    node('n2', {}, { poolPort: pool.port }),
  ])
  const { front, url } = await startFront(t, membership, testConfig({ routes: [HELLO] }))
  for (let i = 0; i < 20; i++) {
    const answer = await ask(url, '/hello', { method: 'POST', body: 'x' })
    t.equal(answer.text, 'n2')
  }
  await until('the retry is counted', () => front.stats().retries > 0)
  t.ok(front.stats().retries < 20, 'the node that failed repels the later ones')
})

t.test('no task goes to a cordoned, draining or dead node while there is another', async (t) => {
  const served: string[] = []
  const pool = (id: string) => serveMember(t, (_req, res) => res.end(served.push(id).toString()))
  const ids = ['alive', 'cordoned', 'draining', 'unreachable', 'suspect']
  const ports = new Map<string, number>()
  for (const id of ids) ports.set(id, (await pool(id)).port)
  const poolPort = (id: string) => ({ poolPort: ports.get(id)! })
  const membership = new StubMembership([
    node('a', {}, poolPort('alive')),
    node('b', {}, { ...poolPort('cordoned'), cordoned: true }),
    node('c', {}, { ...poolPort('draining'), draining: true }),
    node('d', { state: 'unreachable' }, poolPort('unreachable')),
    node('e', { state: 'suspect' }, poolPort('suspect')),
  ])
  const { url } = await startFront(t, membership, testConfig({ routes: [HELLO] }))
  for (let i = 0; i < 30; i++) await ask(url, '/hello')
  t.same(new Set(served), new Set(['alive']))
  membership.set(node('a', { state: 'left' }, poolPort('alive')))
  served.length = 0
  for (let i = 0; i < 30; i++) await ask(url, '/hello')
  t.notOk(served.includes('alive') || served.includes('unreachable'))
  t.equal(served.length, 30, 'better a cordoned or suspect one than none')
})

t.test('a task leaves a pool with a full queue, with any method', async (t) => {
  let refused = 0
  const headers = { 'aries-fault': 'ARIES_E_OVERLOADED', 'aries-load': '9/1' }
  const full = await serveMember(t, (_, res) => res.writeHead(503, headers).end(`${++refused}`))
  const free = await serveMember(t, (_, res) => res.writeHead(200, { 'aries-load': '0/4' }).end())
  const nodes = [full, free].map(({ port }, i) => node(`n${i}`, {}, { poolPort: port }))
  const { url } = await startFront(t, new StubMembership(nodes), testConfig({ routes: [HELLO] }))
  for (let i = 0; i < 30; i++) t.match(await ask(url, '/hello', { body: '' }), { status: 200 })
  t.ok(refused > 0)
})
