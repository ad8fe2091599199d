/** Members warm up before they take work, and nobody else notices. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { startFront } from '../../helpers/front.ts'
import { Scripted } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { serve } from '../../helpers/servers.ts'
import { pairFiles } from '../../helpers/tls.ts'
import { until } from '../../helpers/until.ts'

const ON = { ARIES_WARM_UP: 'on' }
/** On a very busy machine, its time may be over before its last response. */
const ENDED = /"requests":(\d+),"responses":\1,"msg":"warmed up"|its time is over/

t.test('the warm-up of a front reaches no upstream, log or metric', async (t) => {
  const seen: unknown[] = []
  const { url } = await serve(t, (request, response) => {
    seen.push(request.url)
    response.end()
  })
  const front = await startFront(
    t,
    {
      log: { level: 'debug' },
      accessLog: { file: './access.log' },
      front: { shards: 1, connectionsMax: 2 },
      listeners: [
        { http: '127.0.0.1:0' },
        { http: '127.0.0.2:0', tls: { certificates: [pairFiles('any')] } },
      ],
      routes: [{ path: '/*', upstreams: [url], compress: {} }],
    },
    { env: ON },
  )
  t.equal((await front.ask('/early')).status, 200, 'it serves meanwhile')
  await until('it is ready', async () => (await fetch(`http://${front.admin}/readyz`)).ok)
  await until('the warm-up has ended', () => ENDED.test(front.log))
  const counted = async (name: string): Promise<number> => {
    const text = await (await fetch(`http://${front.admin}/metrics`)).text()
    const values = [...text.matchAll(new RegExp(`^${name}\\{.*\\} (\\d+)$`, 'gm'))]
    return values.reduce((sum, [, value]) => sum + Number(value), 0)
  }
  await front.ask('/late')
  await until(
    'both requests are counted',
    async () => (await counted('aries_front_requests_total')) >= 2,
  )
  t.equal(await counted('aries_front_requests_total'), 2)
  t.equal(await counted('aries_limit_reached_total'), 0)

  const before = front.log.length
  front.signal('SIGUSR2')
  await until('it is replaced', () => front.log.includes('front is replaced'))
  t.match(
    front.log.slice(before, front.log.indexOf('front is replaced')),
    ENDED,
    'by a warm process',
  )
  t.equal(await front.stop(), 0)
  t.same(seen, ['/early', '/late'])
  t.equal(readFileSync(join(front.dir, 'access.log'), 'utf8').trim().split('\n').length, 2)
})

t.test('during its warm-up, a front has no warning and stops in order', async (t) => {
  const front = await startFront(t, { routes: [{ path: '/*', respond: {} }] }, { env: ON })
  t.same((await front.status()).notes, [])
  t.equal(await front.stop(), 0)
})

t.test('a node that joins loads its tasks in its threads, and runs none', async (t) => {
  const app = await ScriptedCluster.start(t, {
    spare: 1,
    workers: { any: Scripted },
    tasks: ['noted'],
    config: { log: { level: 'debug' }, pool: { threads: 2 } },
    env: () => ON,
  })
  const { cluster } = app
  await app.logged(ENDED)
  app.write('noted', `note('loaded ' + process.ppid); export default () => note('ran')`)
  cluster.declare(2)
  cluster.startNode('n2')
  await cluster.readyNode('n2')
  await app.noted(`loaded ${cluster.pid('n2')}`, 3)
  t.same(app.notes('ran'), [])
  t.notMatch(
    await (await fetch(`${cluster.adminUrl('n2')}/metrics`)).text(),
    /^aries_node_tasks_total.* [1-9]/m,
  )
  t.same(await cluster.get('/api/workers'), [])
})
