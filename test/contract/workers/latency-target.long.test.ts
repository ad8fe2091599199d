import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { ask } from '../../helpers/ask.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { note, Scripted, wait } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { Surge } from '../../helpers/surge.ts'
import { until } from '../../helpers/until.ts'

const folder = t.testdir({
  'journal.mjs': `import { Worker } from 'aries'
export default class extends Worker {
  async fetch(request) {
    const n = new URL(request.url).searchParams.get('n')
    await new Promise((resolve) => setTimeout(resolve, 50))
    if (n !== null) this.state.set('all', [...(this.state.get('all') ?? []), Number(n)])
    return Response.json(this.state.get('all') ?? [])
  }
}`,
  'work.mjs': `export default () => {
  for (const endMs = performance.now() + 50; performance.now() < endMs; );
  return new Response('done')
}`,
})
const app = await ScriptedCluster.start(t, {
  workers: { plain: Scripted },
  routes: [
    { path: '/journal/:key', worker: join(folder, 'journal.mjs'), latencyTargetMs: '1s' },
    { path: '/read/:key', worker: join(folder, 'journal.mjs') },
    { path: '/work', task: join(folder, 'work.mjs'), latencyTargetMs: '1s' },
  ],
  config: {
    front: { shards: 1 },
    // A slow machine needs longer to show an overload, and the defaults of these limits would then end requests first.
    pool: { threads: 1, taskTimeoutMs: '5m' },
    balance: { queueMax: 10_000, queueTimeoutMs: '5m' },
  },
})
const { url } = app.cluster

t.test('refuses only the hot key, whose worker applies exactly what was accepted', async (t) => {
  for (let i = 0; i < 10; i++) await ask(url, `/journal/${i % 2 === 0 ? 'hot' : 'cold'}`)
  const surge = new Surge(url, (n) => `/journal/hot?n=${n}`)
  t.match((await surge.refusal()).text, 'ARIES_E_LATENCY_TARGET')
  for (let i = 0; i < 10; i++) t.equal((await ask(url, '/journal/cold')).status, 200)
  await surge.stop()
  const applied = JSON.parse((await ask(url, '/read/hot')).text) as number[]
  t.same(
    applied.toSorted((a, b) => a - b),
    surge.numbersWith(200),
  )
})

t.test('refuses a part of a surge of tasks', async (t) => {
  for (let i = 0; i < 10; i++) await ask(url, '/work')
  const surge = new Surge(url, () => '/work')
  t.match((await surge.refusal()).text, 'ARIES_E_LATENCY_TARGET')
  await surge.stop()
  t.equal(surge.numbersWith(200).length + surge.numbersWith(503).length, surge.responses.size)
})

t.test(
  'drops the read of a client that gave up, and serves one that only half-closed',
  async (t) => {
    const worker = app.worker('plain')
    const first = worker.run(() => wait('busy'))
    await app.noted('busy')
    const send = async (name: string) => {
      const { port, pathname, search } = new URL(
        worker.url((_, name) => note(`began ${name}`), name),
      )
      const client = await dial(t, Number(port))
      client.write(`GET ${pathname}${search} HTTP/1.1\r\nHost: a\r\n\r\n`)
      return client
    }
    const [gone, patient] = [await send('gone'), await send('patient')]
    await app.measures('aries_node_requests', 'process="host"', 3)
    // A client gives up some time after its request.
    await sleep(250)
    gone.socket.destroy()
    patient.socket.end()
    await until('the front knows that one has left', async () => {
      const { text } = await ask(`http://${app.cluster.adminAddress}`, '/metrics')
      return /^aries_front_route_left_waiting_total.*plain.* 1$/m.test(text)
    })
    // This request follows the news over the same link.
    await app.worker('plain').add()
    app.open('busy')
    await Promise.all([first, patient.has('HTTP/1.1 200 ')])
    t.same(app.notes('began'), ['began patient'])
  },
)
