/** A rollback or an undo aborts turns only of a class that hangs, or with `--force`. */
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { stringify } from 'yaml'
import { withHeuristics } from '../../helpers/cluster.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, PATIENCE_MS } from './fleet.ts'

const fleet = new Fleet(t)
const [web, ...ports] = (await freePorts(9)) as [number, ...number[]]
const CLUSTER = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[3]}, admin: ${ports[0]} }]
nodes:
  - { id: n1, host: 127.0.0.1, gossip: ${ports[4]}, data: ${ports[5]}, admin: ${ports[1]} }
  - { id: n2, host: 127.0.0.1, gossip: ${ports[6]}, data: ${ports[7]}, admin: ${ports[2]} }
`
/** Each case has its own class, because a node remembers how long the turns of a class take. */
const CLASSES = ['order', 'stock', 'coupon', 'invoice', 'report', 'parcel', 'refund']
const CONFIG = `store: sqlite:${join(fleet.root, 'aries.db')}
gossip: { preset: lan }
front: { shards: 1, shedLagMs: 1m, ownerTimeoutMs: 1m, connectTimeoutMs: 1m }
host: { spare: false, leaseMs: 10s, requestTimeoutMs: 20m }
classes: { parcel: { requestTimeoutMs: 25s } }
listeners: [{ http: 127.0.0.1:${web} }]
routes:
${CLASSES.map((name) => `  - { path: /${name}/:key, worker: ../${name}.js }`).join('\n')}
${stringify(withHeuristics('none', { move: { fenceTimeoutMs: 10_000 } }))}`

const fileOf = (what: string, path: string): string =>
  join(fleet.root, what + path.replaceAll('/', '-'))

/** A request with `?pay` waits for its payment. A file tells when it has waited for longer than any limit of a rollback. */
function write(release: string): void {
  const code = (name: string): string => `import { existsSync, writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { Worker } from 'aries'
export default class extends Worker {
  async fetch(request) {
    if (request.url.endsWith('?pay')) this.save(await this.pay())
    if (request.url.endsWith('?later'))
      this.waitUntil(this.pay().then(() => this.workers.get('${name}', this.key).call.save()))
    return new Response('${release}' + (this.state.get('paid') ? ', paid' : ''))
  }
  async pay() {
    const file = (what) => '${fleet.root}/' + what + '-${name}-' + this.key
    writeFileSync(file('begun'), '')
    for (let ms = 0; !existsSync(file('paid')); ms += 100) {
      if (ms === 14_000) writeFileSync(file('slow'), '')
      await sleep(100)
    }
  }
  save() {
    this.state.set('paid', true)
  }
}`
  fleet.write(Object.fromEntries(CLASSES.map((name) => [`${name}.js`, code(name)])))
}

const have = (what: string, paths: readonly string[]): Promise<void> =>
  until(
    `the turns are ${what}`,
    () => paths.every((path) => existsSync(fileOf(what, path))),
    PATIENCE_MS,
  )
const serves = (path: string, release: string): Promise<void> =>
  until(`${path} runs "${release}"`, async () => (await get(web, path)) === release, PATIENCE_MS)

async function beginPayments(paths: readonly string[]): Promise<{ answers: Promise<string[]> }> {
  const answers = Promise.all(paths.map((path) => get(web, `${path}?pay`)))
  await have('begun', paths)
  return { answers }
}

fleet.write({
  'config/aries.yaml': CONFIG,
  'config/cluster.yaml': CLUSTER,
  'package.json': '{"type":"module"}',
})
write('good')
fleet.setUp('a', { 'cluster.yaml': CLUSTER })
await Promise.all(['f1', 'n1', 'n2'].map((id, i) => fleet.start('a', id, ports[i]!)))
await fleet.push()
await serves('/order/other', 'good')

await t.test(
  'a rollback lets slow turns finish, and names those of a class that hangs',
  async (t) => {
    write('typo')
    await fleet.push()
    const orders = ['/order/a', '/order/b', '/order/c']
    const stocks = Array.from({ length: 8 }, (_, i) => `/stock/k${i}`)
    // Neither node has many stuck workers by itself.
    await get(web, stocks[0]!)
    await get(web, stocks[1]!)
    t.match(await fleet.aries('move', 'stock/k0', 'n1'), { code: 0 })
    t.match(await fleet.aries('move', 'stock/k1', 'n2'), { code: 0 })
    const [slow, hung] = [await beginPayments(orders), await beginPayments(stocks)]
    const rollback = fleet.begin('rollback')
    await serves('/order/other', 'good')
    t.same([...new Set(await hung.answers)], ['504'])
    await serves(stocks[0]!, 'good')
    await have('slow', orders)
    for (const path of orders) writeFileSync(fileOf('paid', path), '')
    t.same([...new Set(await slow.answers)], ['typo, paid'])
    const { code, stderr } = await rollback.ended
    t.equal(code, 0)
    t.same(
      stderr.match(/(stock|order)\/\w+/g)?.sort(),
      stocks.map((path) => path.slice(1)),
    )
    t.equal(await get(web, '/order/a'), 'good, paid')
  },
)

await t.test('a rollback lets the work of waitUntil finish', async (t) => {
  write('typo')
  await fleet.push()
  await get(web, '/refund/a?later')
  const rollback = fleet.aries('rollback')
  await Promise.race([have('slow', ['/refund/a']), rollback])
  writeFileSync(fileOf('paid', '/refund/a'), '')
  const { code, stderr } = await rollback
  t.equal(code, 0)
  t.notMatch(stderr, 'host process')
  t.equal(await get(web, '/refund/a'), 'good, paid')
})

await t.test('an undo lets a slow turn finish', async (t) => {
  await get(web, '/coupon/a')
  write('on trial')
  const push = fleet.begin('push', '--trial', '1h')
  await serves('/coupon/a', 'on trial')
  const { answers } = await beginPayments(['/coupon/a'])
  push.kill('SIGINT')
  await have('slow', ['/coupon/a'])
  writeFileSync(fileOf('paid', '/coupon/a'), '')
  t.same(await answers, ['on trial, paid'])
  const { code, stderr } = await push.ended
  t.equal(code, 1)
  t.notMatch(stderr, 'aborted')
  t.equal(await get(web, '/coupon/a'), 'good, paid')
})

await t.test('a class hangs if one of its turns has timed out', async (t) => {
  write('typo')
  await fleet.push()
  const first = await beginPayments(['/parcel/a'])
  await have('slow', ['/parcel/a'])
  const second = await beginPayments(['/parcel/b'])
  t.match(await fleet.aries('rollback'), { code: 0, stderr: 'has aborted 1 turn of parcel/b' })
  t.same([await first.answers, await second.answers], [['504'], ['504']])
})

await t.test('--force aborts a slow turn', async (t) => {
  write('typo')
  await fleet.push()
  const { answers } = await beginPayments(['/invoice/a'])
  t.match(await fleet.aries('rollback', '--force'), {
    code: 0,
    stderr: 'has aborted 1 turn of invoice/a',
  })
  t.same(await answers, ['504'])
})

await t.test('--force also ends the wait of a rollback that it takes over from', async (t) => {
  write('typo')
  await fleet.push()
  const { answers } = await beginPayments(['/report/a'])
  const first = fleet.begin('rollback')
  await serves('/order/other', 'good')
  write('fixed')
  t.match(await fleet.aries('push', '--force', '--trial', '0'), {
    code: 0,
    stderr: 'has aborted 1 turn of report/a',
  })
  t.same(await answers, ['504'])
  t.match(await first.ended, { code: 1 })
  t.equal(await get(web, '/report/a'), 'fixed')
})
