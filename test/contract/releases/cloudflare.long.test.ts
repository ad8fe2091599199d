import { cpSync, existsSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { aries, startAries } from '../../helpers/aries.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, isOk, KEY, PATIENCE_MS } from './fleet.ts'

const fleet = new Fleet(t)
const [web, front, node, ...ports] = (await freePorts(6)) as [number, number, number, ...number[]]

const CLUSTER = `cluster: edge
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[0]}, admin: ${front} }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${ports[1]}, data: ${ports[2]}, admin: ${node} }]
`
const CONFIG = `cloudflare: ..
store: sqlite:../.aries/aries.db
gossip: { preset: lan }
front: { shards: 1 }
listeners: [{ http: 127.0.0.1:${web} }]
`
const project = (name: string) => ({
  'wrangler.json': JSON.stringify({
    name: 'shop',
    main: 'main.js',
    compatibility_date: '2025-01-01',
    build: { command: `mkdir -p public && printf 'built ${name}' > public/built.txt` },
    assets: { directory: 'public' },
    vars: { NAME: name },
    secrets: { required: ['TOKEN'] },
    durable_objects: { bindings: [{ name: 'COUNTER', class_name: 'Counter' }] },
    migrations: [{ tag: 'v1', new_sqlite_classes: ['Counter'] }],
  }),
  'main.js': `import { DurableObject } from 'cloudflare:workers'
export class Counter extends DurableObject {
  async add() {
    const count = ((await this.ctx.storage.get('count')) ?? 0) + 1
    await this.ctx.storage.put('count', count)
    return '${name} ' + count
  }
}
export default {
  fetch: async (_request, env) => new Response([env.NAME, env.TOKEN, await env.COUNTER.getByName('a').add()].join(' ')),
}`,
})

t.test(
  'a Cloudflare project is built, pushed and rolled back, with the secrets and the store of the machine',
  async (t) => {
    fleet.write({
      'config/aries.yaml': CONFIG,
      'config/cluster.yaml': CLUSTER,
      '.dev.vars': 'TOKEN=local',
      ...project('one'),
    })
    for (const name of ['esbuild', '@esbuild']) {
      const installed = join(import.meta.dirname, '../../../node_modules', name)
      cpSync(installed, join(fleet.project, 'node_modules', name), { recursive: true })
    }
    fleet.setUp('a', { 'cluster.yaml': CLUSTER })
    const env = { TOKEN: 'secret' }
    await Promise.all([fleet.start('a', 'f1', front, env), fleet.start('a', 'n1', node, env)])
    const serves = (name: string): Promise<void> =>
      until(
        `${name} serves`,
        async () => (await get(web, '/built.txt')) === `built ${name}`,
        PATIENCE_MS,
      )

    await fleet.push()
    await serves('one')
    t.equal(await get(web, '/'), 'one secret one 1')
    t.ok(existsSync(fleet.pathOn('a', '.aries/aries.db')))

    fleet.write(project('two'))
    t.match(await fleet.aries('push', '--trial', '1s'), { code: 0 })
    await serves('two')
    t.equal(await get(web, '/'), 'two secret two 2')

    fleet.write({
      'config/aries.yaml': `${CONFIG}routes: [{ path: /new, respond: { body: new } }]`,
    })
    await fleet.push()
    t.same([await get(web, '/new'), await get(web, '/')], ['new', 'two secret two 3'])

    fleet.write({ 'main.js': 'export default {\n  fetch( {' })
    t.match((await fleet.aries('push')).stderr, /n1: main.js:2:\d+: /)

    const first = (await fleet.history()).at(-1)!.release
    t.match(await fleet.aries('rollback', first, '--yes'), { code: 0 })
    await serves('one')
    t.equal(await get(web, '/'), 'one secret one 4')

    const options = { cwd: fleet.project, env: { ARIES_CLUSTER_KEY: KEY }, input: 'sealed' }
    t.match(await startAries(['env', 'set', 'TOKEN', '--trial', '0'], options).ended, { code: 0 })
    t.equal(await get(web, '/'), 'one sealed one 5', 'a value of `aries env` wins')
  },
)

t.test('a push asks if it was built for another environment than the nodes run', async (t) => {
  const push = (env: Record<string, string> = {}) =>
    aries(['push', '--trial', '0'], { cwd: fleet.project, env: { ARIES_CLUSTER_KEY: KEY, ...env } })
  const asks = (built: string, running: string) => ({
    code: 2,
    stderr: new RegExp(`built with ${built}, but the nodes run with ${running},.*--yes`),
  })
  /** As Vite does. */
  const build = (targetEnvironment?: string): void => {
    const settings = JSON.parse(project('one')['wrangler.json'])
    const recorded = { targetEnvironment, definedEnvironments: ['staging', 'live'] }
    fleet.write({
      '.wrangler/deploy/config.json': '{ "configPath": "../../wrangler.built.json" }',
      'wrangler.built.json': JSON.stringify({ ...settings, ...recorded }),
    })
  }
  fleet.write(project('one'))
  const [staging, live] = ['CLOUDFLARE_ENV=staging', 'CLOUDFLARE_ENV=live']
  t.match(await push({ CLOUDFLARE_ENV: 'staging' }), asks(staging, 'no CLOUDFLARE_ENV'))
  build('live')
  await fleet.push()
  build('staging')
  t.match(await push(), asks(staging, live), 'without the variable, the running build counts')

  await fleet.start('a', 'n1', node, { TOKEN: 'secret', CLOUDFLARE_ENV: 'staging' })
  await until('n1 serves', () => isOk(node, '/readyz'), PATIENCE_MS)
  t.match(await push(), { code: 0 })
  build()
  t.match(await push(), asks('no CLOUDFLARE_ENV', staging))
})
