import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { askAdmin } from '../../helpers/admin.ts'
import { aries } from '../../helpers/aries.ts'
import { DEV_TIMEOUT_MS, devFolder, ROOT, startDev, untilReady } from '../../helpers/dev-process.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'

const counter = (code: string): string => `import { Worker } from 'aries'
export default class Counter extends Worker {
  fetch() {
    const { HOME, MARK } = process.env
    return new Response('${code}' + (HOME === '/nowhere' ? ' at a wrong home' : MARK))
  }
}
`

t.setTimeout(240_000)

t.test('a changed module is deployed when it is saved', async (t) => {
  const file = join(t.testdirName, 'code/counter.ts')
  const modules = { hello: `${ROOT}workers/hello.ts`, counter: file }
  const code = { 'counter.ts': counter('one') }
  const { folder, config, ports } = await devFolder(t, modules, { code })
  const dotEnv = join(folder, '.env')
  writeFileSync(dotEnv, 'MARK=!\nHOME=/nowhere\n')
  const dev = startDev(t, config, folder)
  await untilReady(dev)
  const answer = async (): Promise<string> =>
    (await fetch(`http://127.0.0.1:${ports.http}/counter/a`)).text()
  t.equal(await answer(), 'one!')

  writeFileSync(file, counter('two'))
  await until('the new code answers', async () => (await answer()) === 'two!', DEV_TIMEOUT_MS)
  await until('it is said', () => dev.stderr.includes('deployed on 1 node'), DEV_TIMEOUT_MS)
  t.match(dev.stderr, /counter\.ts changed, deploying/)

  writeFileSync(file, `${counter('three')}let x = ;\n`)
  await until(
    'what is wrong is said',
    () => dev.stderr.includes('stays on the old code'),
    DEV_TIMEOUT_MS,
  )
  t.match(dev.stderr, /n1 stays on the old code.*counter\.ts:8: Expression expected/)
  t.equal(await answer(), 'two!')

  const needing = `import 'late'\n${counter('four')}`
  writeFileSync(file, needing)
  await until('a missing package is told', () => /'late'/.test(dev.stderr), DEV_TIMEOUT_MS)
  t.equal(await answer(), 'two!')
  const late = join(folder, 'node_modules/late')
  mkdirSync(late, { recursive: true })
  writeFileSync(join(late, 'index.js'), '')
  writeFileSync(file, needing)
  await until('saved again, it answers', async () => (await answer()) === 'four!', DEV_TIMEOUT_MS)
  const admin = `127.0.0.1:${ports.frontAdmin}`
  const restarted = await aries(['restart', 'n1', '--admin', admin])
  writeFileSync(dotEnv, 'MARK=?\n')
  await until('the change is told', () => dev.stderr.includes('.env changed: start'))
  t.match(restarted, { code: 0, stdout: /^n1 is back after/ }, restarted.stderr)
  t.equal(await answer(), 'four!')
})

t.test('all nodes keep the code of the start when the first deploy is refused', async (t) => {
  const file = join(t.testdirName, 'code/counter.ts')
  const modules = { hello: `${ROOT}workers/hello.ts`, counter: file }
  const { folder, config, ports } = await devFolder(t, modules, {
    code: { 'counter.ts': counter('one') },
  })
  const [gossip, data, admin] = await freePorts(3)
  const map = join(folder, 'config/cluster.yaml')
  const n2 = `{ id: n2, host: 127.0.0.1, gossip: ${gossip}, data: ${data}, admin: ${admin} }`
  writeFileSync(map, readFileSync(map, 'utf8').replace('fronts:', `  - ${n2}\nfronts:`))
  const dev = startDev(t, config, folder, { MARK: '!' })
  await untilReady(dev)
  const answer = async (): Promise<string> =>
    (await fetch(`http://127.0.0.1:${ports.http}/counter/a`)).text()
  t.equal(await answer(), 'one!')
  writeFileSync(file, 'let x = ;\n')
  await until('it is refused', () => dev.stderr.includes('stays on the old code'), DEV_TIMEOUT_MS)
  const front = `127.0.0.1:${ports.frontAdmin}`
  for (const node of ['n1', 'n2']) {
    await aries(['move', 'counter/a', node, '--admin', front])
    t.match(await askAdmin(`http://${front}/api/workers/counter/a`), { body: { node } })
    t.equal(await answer(), 'one!')
  }
})
