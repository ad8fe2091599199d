/** Members that wait for responses before they stop hold up no push and no rollback. */
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { isListening } from '../../helpers/ports.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { begin } from '../running-work/answers.ts'
import { type Fleet, get, PATIENCE_MS } from './fleet.ts'
import { fleetOf } from './stopping-fleet.ts'

t.test('stopping fronts of a cluster without nodes', async (t) => {
  const { url } = await serve(t, (_, res) => void res.write('begin'))
  let name = 'one'
  const routes = () =>
    `routes: [{ path: /name, respond: { body: ${name} } }, { path: /*, upstreams: ['${url}'] }]`
  const { fleet, portsOf, configure, start, ready, stop } = await fleetOf(t, ['f1', 'f2'], routes)
  const push = (next: string) => {
    name = next
    configure()
    return fleet.push()
  }
  const [f1, f2] = [portsOf('f1').web, portsOf('f2').web]
  await push('one')
  await Promise.all([ready('f1'), ready('f2')])
  await until('the fronts know each other', async () => {
    const { members } = JSON.parse(await get(portsOf('f2').admin, '/api/cluster'))
    return members.every(({ state }: { state: string }) => state === 'alive')
  })
  const streams = await Promise.all([f1, f2].map((web) => begin(`http://127.0.0.1:${web}/stream`)))
  await stop('f2')
  await until('f2 leaves the clients to f1', async () => !(await isListening(f2)))
  await push('two')
  t.equal(await get(f1, '/name'), 'two')
  t.equal(await isListening(f2), false, 'a push does not open the port again')

  await stop('f1')
  await push('three')
  t.equal(await get(f1, '/name'), 'three', 'the last front serves, and follows')
  t.equal((await fleet.aries('rollback')).code, 0)
  t.equal(await get(f1, '/name'), 'two')

  t.equal((await fleet.aries('drain', 'f2', '--finish-timeout', '0')).code, 0)
  t.equal(await streams[1]!.ended, 'cut')
  await start('f2')
  await ready('f2')
  t.equal(await get(f2, '/name'), 'two')
  await until('f1 leaves the clients to f2', async () => !(await isListening(f1)))
})

t.test('stopping nodes', async (t) => {
  const config = ({ root }: Fleet) => `store: sqlite:${join(root, 'aries.db')}
host: { spare: false, leaseMs: 10s }
pool: { threads: 1 }
routes: [{ path: /*, task: ../name.js }]`
  const { fleet, portsOf, configure, ready, stop } = await fleetOf(t, ['f1', 'n1', 'n2'], config)
  const push = (name: string) => {
    const stream = `new ReadableStream({ start: (out) => out.enqueue(Buffer.from('begin')) })`
    const body = `request.method === 'POST' ? ${stream} : '${name}'`
    fleet.write({ 'name.js': `export default (request) => new Response(${body})` })
    return fleet.push()
  }
  const { web } = portsOf('f1')
  configure()
  await push('one')
  await Promise.all(['f1', 'n1', 'n2'].map(ready))
  const streams = new Map<string | null, Response>()
  await until('each node sends a stream', async () => {
    const response = await fetch(`http://127.0.0.1:${web}/`, { method: 'POST' })
    const node = response.headers.get('aries-node')
    if (response.ok && !streams.has(node)) streams.set(node, response)
    else await response.body?.cancel()
    return streams.size === 2
  })
  await stop('n1')
  await push('two')
  t.equal(await get(web, '/'), 'two')
  await stop('n2')
  t.match(await fleet.aries('rollback'), { code: 0, stdout: /n1 is away/ })
  t.equal(await get(web, '/'), 'one', 'the last node serves, and follows')
  for (const response of streams.values()) await response.body?.cancel().catch(() => {})
})

t.test('members that stop during a push count as away', async (t) => {
  const config = ({ root }: Fleet) => `store: sqlite:${join(root, 'aries.db')}
host: { spare: false, leaseMs: 10s }
pool: { threads: 1 }
routes: [{ path: /*, task: ../name.js }]`
  const ids = ['f1', 'f2', 'n1', 'n2']
  const { fleet, portsOf, configure, ready, signal } = await fleetOf(t, ids, config)
  configure()
  fleet.write({ 'name.js': `export default () => new Response('one')` })
  await fleet.push()
  await Promise.all(ids.map(ready))
  const [entered, gate] = [join(fleet.root, 'entered'), join(fleet.root, 'gate')]
  fleet.write({
    'name.js': `import { existsSync, writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
writeFileSync('${entered}', '')
while (!existsSync('${gate}')) await sleep(50)
export default () => new Response('two')`,
  })
  const push = fleet.aries('push', '--trial', '0')
  await until('the new code loads', () => existsSync(entered), PATIENCE_MS)
  await Promise.all(['f2', 'n2'].map(signal))
  await until('f2 has ended', async () => !(await isListening(portsOf('f2').admin)), PATIENCE_MS)
  writeFileSync(gate, '')
  t.match(await push, { code: 0 })
  t.equal(await get(portsOf('f1').web, '/'), 'two')
})
