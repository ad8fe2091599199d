/** A push that is cancelled while it waits for running responses. */
import t from 'tap'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { begin } from '../running-work/answers.ts'
import { Fleet, get, PATIENCE_MS } from './fleet.ts'

const fleet = new Fleet(t)
const [web, front, node, ...ports] = (await freePorts(6)) as [number, number, number, ...number[]]

const CLUSTER = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[0]}, admin: ${front} }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${ports[1]}, data: ${ports[2]}, admin: ${node} }]
`
/** A wait for a response does not end within the test. */
const CONFIG = `store: sqlite:${fleet.pathOn('a', 'aries.db')}
finishTimeoutMs: 20m
gossip: { preset: lan }
front: { shards: 1, shedLagMs: 1m, ownerTimeoutMs: 1m, connectTimeoutMs: 1m }
host: { spare: false, leaseMs: 10s, requestTimeoutMs: 2m }
move: { fenceTimeoutMs: 10s }
pool: { threads: 1 }
listeners: [{ http: 127.0.0.1:${web} }]
routes: [{ path: /desk/:key, worker: ../desk.js }]
`

/** The response to a POST never ends. */
function write(name: string): void {
  fleet.write({
    'desk.js': `import { Worker } from 'aries'
export default class extends Worker {
  fetch({ method }) {
    this.state.set('seen', true)
    if (method === 'GET') return new Response('${name}')
    return new Response(new ReadableStream({ start: (body) => body.enqueue(Buffer.from('${name}')) }))
  }
}`,
  })
}

const serves = (key: string, name: string): Promise<void> =>
  until(`${key} runs the ${name} code`, async () => (await get(web, `/desk/${key}`)) === name)
const stream = (key: string) => begin(`http://127.0.0.1:${web}/desk/${key}`)

t.test('the way back from a cancelled push waits for no response', async (t) => {
  fleet.write({
    'config/aries.yaml': CONFIG,
    'config/cluster.yaml': CLUSTER,
    'package.json': '{"type":"module"}',
  })
  write('old')
  fleet.setUp('a', { 'cluster.yaml': CLUSTER })
  await Promise.all([fleet.start('a', 'f1', front), fleet.start('a', 'n1', node)])
  await fleet.push()
  await until('it serves', async () => (await get(web, '/desk/idle')) === 'old', PATIENCE_MS)
  await stream('busy')

  write('new')
  const push = fleet.begin('push', '--trial', '0')
  t.teardown(() => push.kill('SIGKILL'))
  await until('the push waits', () => /waits for running work/.test(push.stderr()), PATIENCE_MS)
  await serves('idle', 'new')
  t.equal((await stream('idle')).text, 'new')
  push.kill('SIGINT')
  await serves('idle', 'old')
  const { code, stderr } = await push.ended
  t.not(code, 0)
  t.notMatch(stderr, 'does not serve the accepted release')
})
