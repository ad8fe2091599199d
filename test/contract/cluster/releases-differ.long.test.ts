/** Each node reads its code from a folder of its own, as on separate machines. */
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const cart = (more = ''): string => `import { Worker } from 'aries'
export default class Cart extends Worker { fetch() {} net() { return 100 } ${more} }`
const price = (method: string): string => `export default async (request, ctx) =>
  Response.json(await ctx.workers.get('cart', new URL(request.url).pathname.slice(7)).call.${method}())`
const FILES = { 'cart.mjs': cart(), 'price.mjs': price('net') }

const folder = t.testdir({ n1: { ...FILES }, n2: { ...FILES } })
const cluster = await TestCluster.start({
  nodes: 2,
  env: (id) => ({ CODE: join(folder, id === 'n2' ? id : 'n1') }),
  routes: [
    { path: '/price/*', task: `$\{CODE}/price.mjs` },
    { path: '/cart/:key', worker: `$\{CODE}/cart.mjs` },
  ],
})
t.teardown(() => cluster.stop())

const copy = (name: string, text: string, nodes = ['n1', 'n2']): void => {
  for (const node of nodes) writeFileSync(join(folder, node, name), text)
}
const run = (...args: string[]) => aries([...args, '--admin', cluster.adminAddress])
const metric = async (part: string): Promise<string | undefined> => {
  const text = await (await fetch(`${cluster.adminUrl('n1')}/metrics`)).text()
  return new RegExp(`^aries_members_differ\\{in="${part}".* (\\d)$`, 'm').exec(text)?.[1]
}

t.test('a task may call a new method of a worker in the same release', async (t) => {
  await fetch(`${cluster.url}/price/a`)
  await cluster.post('/api/workers/cart/a/move', { to: 'n2' })
  copy('cart.mjs', cart('gross() { return 119 }'))
  copy('price.mjs', price('gross'))
  const answers = new Set<string>()
  const asking = until(
    'the new task responds',
    async () => {
      const texts = Array.from({ length: 4 }, async () =>
        (await fetch(`${cluster.url}/price/a`)).text(),
      )
      for (const text of await Promise.all(texts)) answers.add(text)
      return answers.has('119')
    },
    120_000,
  )
  t.match(await run('deploy'), { code: 0 })
  await asking
  t.same([...answers], ['100', '119'])
})

t.test('a deploy that is cancelled while its processes start keeps the old code', async (t) => {
  const gate = join(folder, 'gate')
  const slow = `import { existsSync, writeFileSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
const gate = ${JSON.stringify(gate)}
writeFileSync(gate + '.reached', '')
while (existsSync(gate)) await setTimeout(20)`
  writeFileSync(gate, '')
  copy('cart.mjs', `${slow}\n${cart('gross() { return 119 }')}`, ['n1'])
  const deploying = cluster.post('/api/nodes/n1/deploy')
  await until('the new code loads', () => existsSync(`${gate}.reached`), 120_000)
  await cluster.post('/api/trials/cancel')
  rmSync(gate)
  t.match(await deploying, { body: { failure: 'the deploy was cancelled' } })
  copy('cart.mjs', cart('gross() { return 119 }'), ['n1'])
})

t.test('a node with stale files is not said to run the new code', async (t) => {
  t.same([await metric('code'), await metric('config')], ['0', '0'])
  copy('cart.mjs', cart('gross() { return 120 }'), ['n2'])
  t.match(await run('deploy'), {
    code: 1,
    stdout:
      /^n1 runs the code on its disk.*\nwarning: n1 runs other code than n2: its files have not changed.*\nn2 runs the new code/,
  })
  await until('the metric shows it', async () => (await metric('code')) === '1')
  await until('the status shows it', async () =>
    /the nodes run different code \(n\d against n\d\)/.test((await run('status')).stdout),
  )
  copy('cart.mjs', cart('gross() { return 120 }'), ['n1'])
  t.match(await run('deploy'), { code: 0, stdout: /\nn2 runs .*the same as before\n/ })
  t.equal(await metric('code'), '0')
})

t.test('machines with modules of their own get their code, and the command fails', async (t) => {
  copy('cart.mjs', cart('gross() { return 121 }'), ['n1'])
  copy('cart.mjs', cart('gross() { return 122 }'), ['n2'])
  t.match(await run('deploy'), {
    code: 1,
    stdout: /\nwarning: n2 runs other code than n1: its files differ/,
  })
  copy('cart.mjs', cart('gross() { return 120 }'), ['n1'])
  t.match(await run('deploy'), {
    code: 1,
    stdout: /\nwarning: n2 runs other code than n1: its files have not changed/,
  })
  t.match(await run('deploy', '--node', 'n2'), { code: 0 }, 'one node at a time may differ')
})

t.test('the status warns of refused code until the files are restored', async (t) => {
  const warns = async (): Promise<boolean> =>
    (await run('status')).stdout.includes('n1: the code on its disk was refused')
  copy('cart.mjs', cart('('))
  t.match(await run('deploy'), { code: 1 })
  t.ok(await warns())
  copy('cart.mjs', cart('gross() { return 120 }'))
  await until('the warning is gone', async () => !(await warns()))
})
