/** A member that begins to stop during a push neither fails the push nor lets a bad release through. */
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import type { RunningCommand } from '../../helpers/aries.ts'
import { isListening } from '../../helpers/ports.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { begin } from '../running-work/answers.ts'
import { type Fleet, get, PATIENCE_MS, watch } from './fleet.ts'
import { fleetOf } from './stopping-fleet.ts'

const prints = (command: RunningCommand, words: RegExp) =>
  until(`the command prints ${words}`, () => words.test(command.stderr()))

await t.test('nodes', async (t) => {
  const config = ({ root }: Fleet) => `store: sqlite:${join(root, 'aries.db')}
host: { spare: false, leaseMs: 10s }
pool: { threads: 1 }
routes: [{ path: /*, task: ../name.js }]`
  const ids = ['f1', 'n1', 'n2']
  const cluster = await fleetOf(t, [...ids, 'j1'], config)
  const { fleet, portsOf, configure, start, joinNode, ready, signal } = cluster
  const [entered, gate] = [join(fleet.root, 'entered'), join(fleet.root, 'gate')]
  /** The deploy of the code stands still on that machine while `gate` exists. Its check does not. */
  const write = (name: string, machine = 'none') =>
    fleet.write({
      'name.js': `import { existsSync, writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
if (import.meta.url.includes('/${machine}/var/') && !/module-thread/.test(process.argv[1])) {
  writeFileSync('${entered}', '')
  while (existsSync('${gate}')) await sleep(50)
}
export default () => new Response('${name}')`,
    })
  configure()
  write('first')
  await fleet.push()
  await Promise.all(ids.map(ready))

  /** `loading`: the machine that loads the code at that moment. Undefined: the code serves already. */
  const stopDuringPush = (id: string, trial: string, loading?: string) => {
    const name = `${id} stops while ${loading ?? 'no node'} loads the code, with --trial ${trial}`
    return t.test(name, async (t) => {
      write(name, loading)
      rmSync(entered, { force: true })
      writeFileSync(gate, '')
      const push = fleet.begin('push', '--trial', trial)
      if (loading) await until('the code loads', () => existsSync(entered), PATIENCE_MS)
      else await prints(push, /so far/)
      await signal(id)
      await until(`${id} has ended`, async () => !(await isListening(portsOf(id).admin)))
      rmSync(gate)
      const { code, stdout, stderr } = await push.ended
      t.equal(code, 0, 'the push succeeds', { stdout, stderr })
      t.equal(await get(portsOf('f1').web, '/'), name)
    })
  }
  for (const [id, trial, loading] of [
    ['n1', '0', 'n1'],
    ['n2', '0', 'n1'],
    ['n1', '2s', undefined],
    ['n2', '1s', 'n2'],
  ] as const) {
    await stopDuringPush(id, trial, loading)
    await start(id)
    await ready(id)
  }
  await joinNode('j1')
  await ready('j1')
  await stopDuringPush('j1', '0', 'n2')
})

await t.test('fronts', async (t) => {
  const good = await serve(t, (req, res) => void (req.url === '/' ? res.end('ok') : res.write('.')))
  let status = 200
  const bad = await serve(t, (_, res) => void res.writeHead(status).end())
  let { url } = good
  const config = () => `routes: [{ path: /*, upstreams: ['${url}'] }]`
  const { fleet, portsOf, configure, ready, stop } = await fleetOf(t, ['f1', 'f2'], config)
  configure()
  await fleet.push()
  await Promise.all(['f1', 'f2'].map(ready))
  const [f1, f2] = [portsOf('f1').web, portsOf('f2').web]
  await begin(`http://127.0.0.1:${f1}/stream`)
  await begin(`http://127.0.0.1:${f2}/stream`)
  url = bad.url
  configure()

  await t.test('another front takes the trial over from a front that stops', async (t) => {
    t.teardown(watch(f1, ['/'], 10))
    const push = fleet.begin('push', '--trial', '20s')
    await prints(push, /f1 tries the configuration/)
    t.teardown(watch(f2, ['/'], 10))
    await stop('f1')
    await until('f1 leaves the clients to f2', async () => !(await isListening(f1)))
    status = 500
    t.match(await push.ended, { code: 1, stderr: /f2 does worse/ })
  })

  await t.test('the last front tries a configuration although it stops', async (t) => {
    await stop('f2')
    t.teardown(watch(f2, ['/'], 10))
    t.match(await fleet.aries('push', '--trial', '20s'), { code: 1, stderr: /f2 does worse/ })
  })
})
