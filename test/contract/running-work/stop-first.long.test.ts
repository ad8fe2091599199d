/** An application that runs only once, on the only node: its rollbacks and restarts. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { stringify } from 'yaml'
import { withHeuristics } from '../../helpers/cluster.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, PATIENCE_MS } from '../releases/fleet.ts'
import { begin, prints } from './answers.ts'

const fleet = new Fleet(t)
const [web, ...ports] = (await freePorts(6)) as [number, ...number[]]
const CLUSTER = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[2]}, admin: ${ports[0]} }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${ports[3]}, data: ${ports[4]}, admin: ${ports[1]} }]
`
const configOf = (stopTimeoutMs: string): string => `finishTimeoutMs: 1h
store: sqlite:${join(fleet.root, 'aries.db')}
gossip: { preset: lan }
front: { shards: 1, shedLagMs: 1m, ownerTimeoutMs: 1m, connectTimeoutMs: 1m }
host: { spare: false, leaseMs: 10s, requestTimeoutMs: 20m }
pool: { threads: 1 }
classes: { app: { isolation: process, stopTimeoutMs: ${stopTimeoutMs} } }
listeners: [{ http: 127.0.0.1:${web} }]
routes: [{ path: /*, worker: ../app.js, key: all }]
${stringify(withHeuristics('none', { move: { fenceTimeoutMs: 10_000 } }))}`

const fileOf = (name: string): string => join(fleet.root, name)
const has = (name: string): Promise<void> =>
  until(`the file ${name} exists`, () => existsSync(fileOf(name)), PATIENCE_MS)
const serves = (release: string): Promise<void> =>
  until(`"${release}" serves`, async () => (await get(web, '/')) === release, PATIENCE_MS)

/** A payment tells when it has begun, and when it has taken longer than a rollback may leave its worker in place. */
function write(release: string, atSignal = 'process.exit()', atLoad = ''): void {
  fleet.write({
    'app.js': `import { existsSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { workerFromNode } from 'aries'
const file = (name) => '${fleet.root}/' + name
export default workerFromNode(async () => {
  ${atLoad}
  const server = createServer(async ({ url }, response) => {
    if (url === '/stream') return response.write('first')
    const [, name] = url.split('/pay/')
    for (let ms = 0; name && !existsSync(file(name + '.paid')); ms += 100) {
      if (ms % 9_000 === 0) writeFileSync(file(name + (ms === 0 ? '.begun' : '.slow')), '')
      await sleep(100)
    }
    response.end('${release}')
  })
  process.once('SIGTERM', () => server.close(() => { ${atSignal} }))
  return server
})`,
  })
}

async function beginPayment(name: string): Promise<{ answer: Promise<string> }> {
  const answer = fetch(`http://127.0.0.1:${web}/pay/${name}`, { method: 'POST' })
    .then((response) => response.text())
    .catch(() => 'cut')
  await has(`${name}.begun`)
  return { answer }
}

async function pushTypo(): Promise<void> {
  write('typo')
  await fleet.push()
  await serves('typo')
}

fleet.write({
  'config/aries.yaml': configOf('3s'),
  'config/cluster.yaml': CLUSTER,
  'package.json': '{"type":"module"}',
})
write('good')
fleet.setUp('a', { 'cluster.yaml': CLUSTER })
await Promise.all(['f1', 'n1'].map((id, i) => fleet.start('a', id, ports[i]!)))
// Members that wait for their first release take no deadline.
await fleet.push('--finish-timeout', '0')
await serves('good')

await t.test('a rollback waits for a slow request, but not for a stream', async (t) => {
  await pushTypo()
  const stream = await begin(`http://127.0.0.1:${web}/stream`)
  const { answer } = await beginPayment('rollback')
  const rollback = fleet.begin('rollback')
  await Promise.race([has('rollback.slow'), rollback.ended])
  t.equal(await get(web, '/'), 'typo', 'the application serves meanwhile')
  writeFileSync(fileOf('rollback.paid'), '')
  t.equal(await answer, 'typo')
  t.match(await rollback.ended, { code: 0 })
  t.equal(await stream.ended, 'cut')
  t.equal(await get(web, '/'), 'good')
})

await t.test('so does the undo of a trial', async (t) => {
  write('on trial')
  const push = fleet.begin('push', '--trial', '1h')
  await serves('on trial')
  const { answer } = await beginPayment('undo')
  push.kill('SIGINT')
  await Promise.race([has('undo.slow'), push.ended])
  writeFileSync(fileOf('undo.paid'), '')
  t.equal(await answer, 'on trial')
  t.match(await push.ended, { code: 1 })
  t.equal(await get(web, '/'), 'good')
})

await t.test('the operator can end that wait', async (t) => {
  await pushTypo()
  const forced = await beginPayment('forced')
  t.match(await fleet.aries('rollback', '--force'), { code: 0 })
  t.not(await forced.answer, 'typo')

  await pushTypo()
  const { answer } = await beginPayment('deadline')
  const rollback = fleet.begin('rollback')
  await prints(rollback, /waits for running work.*--finish-timeout/)
  await fleet.aries('move', 'app/all', 'n1', '--finish-timeout', '0')
  t.match(await rollback.ended, { code: 0 })
  t.not(await answer, 'typo')
  t.equal(await get(web, '/'), 'good')
})

await t.test('a deadline shortens the stop of the node, and the application saves', async (t) => {
  fleet.write({ 'config/aries.yaml': configOf('1h') })
  write('stays', `writeFileSync(file('saved'), 'saved'); setInterval(() => undefined, 1_000)`)
  await fleet.push()
  await serves('stays')
  t.match(await fleet.aries('restart', 'n1', '--finish-timeout', '0'), { code: 0 })
  t.equal(readFileSync(fileOf('saved'), 'utf8'), 'saved')
})

await t.test('with `start-first`, no rollback gives up a slow request', async (t) => {
  const config = configOf('1h').replace('app: {', 'app: { lifecycle: start-first,')
  fleet.write({ 'config/aries.yaml': config })
  // After the payment has begun, this release loads until that payment is slow.
  const loads = `while (existsSync(file('old.begun')) && !existsSync(file('old.slow'))) await sleep(100)`
  write('slow start', 'process.exit()', loads)
  await fleet.push()
  await serves('slow start')
  await pushTypo()
  const { answer } = await beginPayment('old')
  t.match(await fleet.aries('rollback', '--force'), { code: 0 })
  writeFileSync(fileOf('old.paid'), '')
  t.equal(await answer, 'typo')
  t.equal(await get(web, '/'), 'slow start')
})
