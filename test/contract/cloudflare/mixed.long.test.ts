/** Ordinary tasks and workers beside a project. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { CONFIG, configFolder } from '../../helpers/config-folder.ts'
import { writeProject } from '../../helpers/project-cluster.ts'
import { Scripted } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const project = writeProject({
  wrangler: {
    kv_namespaces: [{ binding: 'KV', id: 'kv' }],
    secrets: { required: ['ADMIN_TOKEN'] },
  },
  files: {
    'index.ts': `export default { async fetch(request, env) {
      const { KV } = { ...env }
      if (request.url.endsWith('/secret'))
        return Response.json(request.headers.get('authorization') === 'Bearer ' + env.ADMIN_TOKEN)
      await KV.put('a', '', { expiration: 2 ** 32 })
      await KV.put('b', '', { expirationTtl: 2 ** 32 })
      return Response.json((await KV.list({ limit: 2 ** 32 })).keys)
    } }`,
    'thread/package.json': '{}',
    'thread/hello.job': "require('node:worker_threads').parentPort.postMessage('hello')",
  },
})
const app = await ScriptedCluster.start(t, {
  workers: { plain: Scripted },
  tasks: ['task'],
  config: { cloudflare: project, locale: 'system' },
  env: () => ({ TZ: 'Asia/Tokyo', LC_ALL: 'de_DE.UTF-8' }),
})
t.teardown(() => rmSync(project, { recursive: true }))

t.test('`locale: system` keeps the time zone and the formats of the machine', async (t) => {
  for (const remote of [app.task('task'), app.worker('plain')]) {
    t.same(await remote.run(() => [new Date(0).getHours(), (0.5).toLocaleString()]), [9, '0,5'])
  }
})

t.test('`aries check` names `locale` until it is set', async (t) => {
  const { config } = configFolder(t.testdir(), { config: `${CONFIG}cloudflare: ${project}\n` })
  const check = () => aries(['check', '--config', config])
  t.match(await check(), { code: 0, stderr: /locale: system/ })
  writeFileSync(config, `${readFileSync(config)}locale: cloudflare\n`)
  t.notMatch((await check()).stderr, /locale:/)
})

t.test('a request that reads a required secret without a value fails', async (t) => {
  const headers = { authorization: 'Bearer undefined' }
  t.equal((await fetch(`${app.cluster.url}/secret`, { headers })).status, 500)
  await until('the log names it', () =>
    app.cluster.logs(1_000).includes('the required secret ADMIN_TOKEN has no value'),
  )
})

t.test('KV takes expirations after 2038', async (t) => {
  const keys = await (await fetch(`${app.cluster.url}/kv`)).json()
  t.match(keys, [{ name: 'a', expiration: 2 ** 32 }, { name: 'b' }])
})

t.test('a task starts a thread from a file with any extension', async (t) => {
  const said = await app.task('task').run((_, file) => {
    const { Worker } = process.getBuiltinModule('node:worker_threads')
    return process.getBuiltinModule('node:events').once(new Worker(file), 'message')
  }, `${project}/thread/hello.job`)
  t.same(said, ['hello'])
})
