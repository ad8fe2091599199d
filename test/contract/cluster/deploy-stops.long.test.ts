import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { until } from '../../helpers/until.ts'
import { Deploying, greet, tally } from './deploying.ts'

const KEYS = 12
/** Of each client, between an answer and its next request. */
const PAUSE_MS = 50

const START = `start() {
    throw new Error('cannot start')
  }`
const START_THAT_HANGS = `start() {
    return new Promise(() => undefined)
  }`
/** As the one, but only for the first worker that comes. */
const START_BUT_ONE = START.replace(
  'throw',
  'if ((globalThis.first ??= this.key) === this.key) throw',
)

/** Takes three states and no more. */
const HALF = `static version = 2
  static migrate() {
    globalThis.taken = (globalThis.taken ?? 0) + 1
    if (globalThis.taken > 3) throw new Error('not with me')
  }`
/** Takes every state, but no instance can be made. */
const UNMADE = `static version = 3
  static migrate() {}
  field = this.none.at(0)`

t.test('code that is not in order stops the roll-out, the old code stays', async (t) => {
  const deploying = await Deploying.start(t, {
    classes: { tally: { requestTimeoutMs: 3_000 } },
  })
  const { cluster } = deploying
  const ask = async (path: string): Promise<{ code: string; value?: number }> =>
    (await (await fetch(cluster.url + path)).json()) as { code: string; value?: number }
  for (let key = 0; key < KEYS; key++) {
    await ask(`/tally/k${key}`)
    // On a busy machine, one node may look cheaper for all of them.
    await cluster.post(`/api/workers/tally/k${key}/move`, { to: `n${1 + (key % 2)}` })
  }

  await t.test('a module that does not load: nothing has happened', async (t) => {
    deploying.write('tally.js', `${tally('broken')}\nlet x = ;\n`)
    const { code, reports } = await deploying.deploy()
    t.equal(code, 1)
    const stays = { moved: 0, failure: /class tally .*tally\.js:10: / }
    t.match(reports, [
      { node: 'n1', ...stays },
      { node: 'n2', ...stays },
    ])
    deploying.write('tally.js', tally('new'))
    deploying.write('greet.js', 'export default 1\n')
    t.match((await deploying.deploy()).reports, [{ failure: /greet\.js: .*must be a function/ }])
    t.match(await ask('/tally/k0'), { code: 'old', value: 2 })
    deploying.write('greet.js', greet('new'))
  })

  await t.test('a class that refuses a state stops the deploy, and its worker stays', async (t) => {
    const refuses = `static version = 2
  static migrate(state) {
    if (state.has('value')) throw new Error('not with me')
  }`
    deploying.write(
      'tally.js',
      tally('failing').replace('extends Worker {', `extends Worker {\n${refuses}`),
    )
    const { code, reports } = await deploying.deploy()
    t.equal(code, 1)
    const failure =
      /^tally\/k\d+ did not move: migrating its state .* failed: not with me\. Nothing was changed\./
    t.match(reports, [{ failure }])
    t.equal(reports[0]!.failure?.split('migrating').length, 2, 'said once')
    t.ok(reports[0]!.left > 0)
    for (let key = 0; key < KEYS; key++) t.match(await ask(`/tally/k${key}`), { code: 'old' })
    t.match(await ask('/tally/another'), { code: 'old' }, 'new workers open with the old code')
  })

  await t.test('the next deploy brings all of it into force', async (t) => {
    deploying.write('tally.js', tally('newest'))
    const { code, reports } = await deploying.deploy()
    t.equal(code, 0)
    t.match(reports, [{ failure: null }, { failure: null }])
    for (let key = 0; key < KEYS; key++) t.match(await ask(`/tally/k${key}`), { code: 'newest' })
    await until('the task is new', async () => (await ask('/greet')).code === 'new')
  })

  const write = (text: string, code = 'newer'): void =>
    deploying.write(
      'tally.js',
      tally(code).replace('extends Worker {', `extends Worker {\n  ${text}`),
    )

  await t.test('no client notices a class whose workers do not start', async (t) => {
    const answers = new Set<string>()
    let deployed = false
    const asking = async (key: number): Promise<void> => {
      while (!deployed) {
        const response = await fetch(`${cluster.url}/tally/k${key}`)
        answers.add(`${response.status} ${await response.text()}`.replace(/"value":\d+,/, ''))
        await sleep(PAUSE_MS)
      }
    }
    const asked = Array.from({ length: KEYS }, (_, key) => asking(key))
    write(START)
    const { code, reports } = await deploying.deploy()
    t.equal(code, 1)
    t.match(reports[1], { moved: 0, failure: /^n1 cannot run/ }, 'the second node is not tried')
    const failure = /^no worker of class tally starts: tally\/\w+: cannot start$/
    t.match(reports, [{ failure, moved: 0 }])
    t.same([...answers], ['200 {"code":"newest"}'])

    write(START_THAT_HANGS)
    const hanging = cluster.post('/api/nodes/n1/deploy')
    await until('the first worker has moved', async () => {
      const workers = await cluster.get('/api/workers')
      return workers.some(({ generation }) => generation >= reports[0]!.generation)
    })
    write(START_BUT_ONE)
    const next = await deploying.deploy()
    t.match(next, { code: 0 }, 'one worker alone is no reason, nor is the deploy before')
    t.match(await hanging, { body: { failure: /^no worker of class tally starts: / } })
    deployed = true
    await Promise.all(asked)
    const late = [...answers].filter((answer) => answer.startsWith('504 '))
    t.same(late, [], 'who waited for one that hangs is answered by the old code')
  })

  await t.test('an edited entry of a schema: the workers keep the old code', async (t) => {
    const shop = (columns: string): string => `import { Worker } from 'aries'
export default class Shop extends Worker {
  static schema = ['CREATE TABLE orders(${columns})']
  fetch() {
    this.sql\`INSERT INTO orders(id) VALUES (1)\`
    return Response.json(this.sql\`SELECT * FROM orders LIMIT 1\`)
  }
}
`
    const shops = await Deploying.start(t, {}, { shop: shop('id') })
    const ask = async (): Promise<unknown> => (await fetch(`${shops.cluster.url}/shop/a`)).json()
    t.same(await ask(), [{ id: 1 }])
    shops.write('shop.js', shop('id, currency'))
    const { code, reports } = await shops.deploy()
    t.equal(code, 1)
    const failure = /class shop: sql: orders\.currency is missing in databases that ran an entry/
    t.match(reports.at(-1), { failure })
    t.same(await ask(), [{ id: 1 }])
    t.match(await shops.cluster.post('/api/workers/shop/a/delete'), { status: 200 })
    t.match(await shops.deploy(), { code: 0 })
    t.same(await ask(), [{ id: 1, currency: null }])
  })

  await t.test('code that is older than a state on any node: no node takes it', async (t) => {
    const shop = (code: string, more: string): string =>
      tally(code).replace('Worker {', `Worker {\n  static schema = ['CREATE TABLE a(id)'${more}]`)
    const shops = await Deploying.start(t, {}, { shop: shop('new', `, 'CREATE TABLE b(id)'`) })
    const ask = async (key: string): Promise<unknown> =>
      (await fetch(`${shops.cluster.url}/shop/${key}`)).json()
    await ask('a')
    t.match(await shops.cluster.post('/api/workers/shop/a/move', { to: 'n2' }), { status: 200 })
    shops.write('shop.js', shop('old', ''))
    const failure = /^shop\/a .* version 1 \(schema: 2\), but .* version 1 \(schema: 1\)/
    t.match(await shops.deploy(), { code: 1, reports: [{ node: 'n1', moved: 0, failure }] })
    t.match(await shops.cluster.post('/api/workers/shop/a/delete'), { status: 200 })
    t.match(await shops.deploy(), { code: 0 }, 'without such a state, all do')
    t.match(await ask('a'), { code: 'old' })
  })

  await t.test('does not try new code with frozen workers', async (t) => {
    const workers = await cluster.get('/api/workers')
    const [last, ...others] = workers.filter((worker) => worker.node === 'n1')
    t.ok(others.length > 1)
    // Who has just come is the last to be chosen.
    for (const to of ['n2', 'n1']) {
      t.match(await cluster.post(`/api/workers/tally/${last!.key}/move`, { to }), { status: 200 })
    }
    const all = (what: 'freeze' | 'thaw'): Promise<unknown> =>
      Promise.all(others.map(({ key }) => cluster.post(`/api/workers/tally/${key}/${what}`)))
    const frozen = async (): Promise<number> =>
      (await cluster.get('/api/workers')).filter((worker) => worker.frozen).length
    await all('freeze')
    await until('it is told of', async () => (await frozen()) === others.length)
    write(START)
    const { reports } = await deploying.deploy()
    t.match(reports, [{ failure: /^no worker of class tally starts: /, moved: 0 }])
    await all('thaw')
  })

  await t.test('a process that failed deploys have left is ended when it is empty', async (t) => {
    for (const code of ['half', 'second half']) {
      write(HALF, code)
      const { reports } = await deploying.deploy()
      t.match(reports.at(-1), { failure: /tally\/\w+ did not move: .*not with me/ })
      t.ok(reports.at(-1)!.moved > 0, 'others of the same node have moved')
    }
    await until('two processes at most hold workers', async () => {
      const statuses = await cluster.get('/api/status')
      const hosts = statuses.map((each) => each.processes.filter(({ role }) => role === 'host'))
      return hosts.every((each) => each.length <= 2)
    })
  })

  await t.test('a worker whose state has the new version cannot go back', async (t) => {
    write(UNMADE)
    const { reports } = await deploying.deploy()
    const failure = /^no worker of class tally starts: .*; it cannot go back .* has version 3,/
    t.match(reports, [{ failure, moved: 1 }])

    deploying.write('tally.js', tally('of before'))
    const back = await deploying.deploy()
    const advice =
      /tally\/\w+ did not move: .* has version 1\. Deploy the newer class .*, or recover/
    t.match(back.reports.at(-1), { failure: advice })
  })

  await t.test('a node that does not exist is named', async (t) => {
    const args = ['deploy', '--node', 'n9', '--admin', cluster.adminAddress]
    const { code, stderr } = await aries(args)
    t.equal(code, 1)
    t.match(stderr, /no node "n9"; the nodes are n1, n2/)
  })
  if (!t.passing()) t.comment(cluster.logs())
})
