/** `copies: auto` with real programs, side by side on one node. */
import t from 'tap'
import { until } from '../../helpers/until.ts'
import { PATIENCE_MS } from '../releases/fleet.ts'
import { Shop } from './shop.ts'

t.setTimeout(600_000)

/** `blocks` reads nothing during a request. `queues` takes its requests one by one. `fixed` also needs a port of its own. */
const serverOf = (
  version: string,
  fixedPort: number,
): string => `import { createServer } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
const [, , kind] = process.argv
if (kind === 'fixed') await new Promise((resolve) => createServer().listen(${fixedPort}, '127.0.0.1', resolve))
let last = Promise.resolve()
// A stall of the machine would let it close a connection as idle while a POST is on its way.
createServer({ keepAliveTimeout: 0 }, (_, response) => {
  const answer = () => response.end('${version}')
  if (kind === 'async') return setTimeout(answer, 4000)
  if (kind === 'queues') return (last = last.then(() => sleep(50)).then(answer))
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50)
  answer()
}).listen(process.env.PORT, '127.0.0.1')`

const auto = { copies: 'auto', pin: 'n1' }
const backends = {
  blocks: { command: 'node server.js blocks', ...auto, copiesMax: 3 },
  queues: { command: 'node server.js queues', ...auto, copiesMax: 2 },
  limited: { command: 'node server.js blocks', ...auto, copiesMax: 2, capacity: 1 },
  async: { command: 'node server.js async', ...auto },
  fixed: { command: 'node server.js fixed', ...auto, pin: 'n2' },
}
const routes = Object.keys(backends).map((backend) => ({ path: `/${backend}`, backend }))

const shop = await Shop.open(t)
shop.fleet.write({ 'server.js': serverOf('v1', shop.spare) })
shop.configure({
  routes,
  balance: { queueTimeoutMs: '1m' },
  backends: { ...backends, fixed: { ...backends.fixed, lifecycle: 'stop-first' } },
})
await shop.fleet.push()

const answers = new Set<string>()
/** POSTs are never repeated. The returned function stops them. */
function load(name: string, clients: number): () => Promise<unknown> {
  let isOver = false
  const running = Array.from({ length: clients }, async () => {
    while (!isOver) {
      const response = await fetch(`${shop.url}/${name}`, { method: 'POST' }).catch(() => undefined)
      answers.add((await response?.text().catch(String)) ?? 'no response')
    }
  })
  const stop = (): Promise<unknown> => {
    isOver = true
    return Promise.all(running)
  }
  t.teardown(stop)
  return stop
}

const readyOf = async (name: string) =>
  (await shop.copies()).filter(({ command, state }) => command === name && state === 'ready')
const untilHas = (name: string, count: number) =>
  until(
    `${name} has ${count} copies`,
    async () => (await readyOf(name)).length === count,
    PATIENCE_MS,
  )
const changesOf = (name: string): string[] =>
  shop.fleet.log.match(new RegExp(`(?<=the command ${name} gets )[^"]+`, 'g')) ?? []

// The first answer of a program is slow, and says nothing about its usual time.
for (let i = 0; i < 20; i++) await (await fetch(`${shop.url}/queues`)).text()
const stops = Object.keys(backends).map((name) => load(name, name === 'async' ? 40 : 6))

await t.test('a node adds copies while requests wait, up to the limit', async (t) => {
  let wasUnready = false
  await until(
    'the copies are there',
    async () => {
      wasUnready ||= !(await shop.status('n1')).ready
      return (await readyOf('blocks')).length === 3
    },
    PATIENCE_MS,
  )
  await Promise.all([untilHas('queues', 2), untilHas('limited', 2)])
  t.notOk(wasUnready, 'the node stays ready')
  t.same(changesOf('async'), [], 'slow answers alone add none')
})

await t.test('a copy that cannot start is given up', async (t) => {
  await until('it is given up', () => changesOf('fixed').length >= 2, PATIENCE_MS)
  t.equal(changesOf('fixed')[1], '1 copy: a further copy has not started')
  t.equal((await shop.status('n2')).ready, true)
})

await t.test('a push and a restart of the node keep the number', async (t) => {
  await Promise.all(stops.slice(2).map((stop) => stop()))
  await until('they stay', () => shop.fleet.log.includes('blocks keeps 3 copies'), PATIENCE_MS)
  shop.fleet.write({ 'server.js': serverOf('v2', shop.spare) })
  await shop.fleet.push()
  t.equal((await readyOf('blocks')).length, 3)
  await Promise.all(stops.map((stop) => stop()))
  t.same([...answers].sort(), ['v1', 'v2'], 'no request has failed')
  await shop.start('n1')
  await until('the node is ready', async () => (await shop.status('n1')).ready, PATIENCE_MS)
  await untilHas('blocks', 3)
  t.notMatch(changesOf('blocks').at(-1), 'idle')
})

await t.test('idle copies end, and fail no request', async (t) => {
  answers.clear()
  const stop = load('blocks', 1)
  await untilHas('blocks', 1)
  await until(
    'they have ended',
    async () => (await shop.copies()).length === routes.length,
    PATIENCE_MS,
  )
  await stop()
  t.same([...answers], ['v2'])
})
