/** `aries check` finds the faults of an application with a loader function, and refuses none that would run. */
import t, { type Test } from 'tap'
import { aries, type Outcome } from '../../helpers/aries.ts'

const LOADER = `async () => (await import('./server.js')).server`
const CLUSTER = `cluster: test
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: 7100, admin: 7300 }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: 7101, data: 7200, admin: 7301 }]`
const BROKEN = '\nconst a = (;'

/** The files of an application. `loader` is not a file, but replaces the usual loader function. */
type Files = Readonly<Record<string, string>>

function check(t: Test, applications: Record<string, Files>, classes = {}): Promise<Outcome> {
  const folders = Object.entries(applications).map(([name, { loader = LOADER, ...files }]) => {
    const module = `import { workerFromNode } from 'aries'\nexport default workerFromNode(${loader})`
    return [name, { [`${name}.mjs`]: module, 'package.json': '{}', ...files }] as const
  })
  const routes = folders.flatMap(([name]) => {
    const worker = `${name}/${name}.mjs`
    const ofTenants = name === 'tenants' ? [{ path: '/tenants/:id', worker, key: 'a-:id' }] : []
    return [{ path: `/${name}`, worker, key: 'a' }, ...ofTenants]
  })
  const config = { listeners: [{ http: '127.0.0.1:8080' }], routes, classes }
  const cwd = t.testdir({
    ...Object.fromEntries(folders),
    'aries.yaml': JSON.stringify(config),
    'cluster.yaml': CLUSTER,
  })
  return aries(['check', '--config', 'aries.yaml'], { cwd })
}

t.test('a fault has its file and line', async (t) => {
  const { code, stderr } = await check(t, {
    module: { 'server.js': `import './a.js'`, 'a.js': `export {}${BROKEN}` },
    required: { 'server.js': `const { a } = require('./a')`, 'a.js': BROKEN },
    mounted: { 'server.js': `app.use('/a', require('./a'))`, 'a.js': BROKEN },
    typed: { 'server.js': `import './a.ts'`, 'a.ts': 'export {}\nenum A { b }' },
    twice: { 'server.js': `import './a.ts'`, 'a.ts': 'export let a: 1\nlet a: 2' },
    missing: { 'server.js': `\nimport a from './a.js'` },
    uninstalled: { 'server.js': `\nexport * from 'not-installed'` },
    absent: {},
    picked: { loader: `() => import('./a.js').then((a) => a.server)`, 'a.js': BROKEN },
  })
  t.not(code, 0)
  for (const fault of [
    'module/a.js:2: Unexpected token',
    'required/a.js:2: Unexpected token',
    'mounted/a.js:2: Unexpected token',
    'typed/a.ts:2: TypeScript enum',
    "twice/a.ts:2: Identifier 'a'",
    "missing/server.js:2: cannot find the module './a.js'",
    "uninstalled/server.js:2: cannot find the module 'not-installed'",
    "absent/absent.mjs:2: cannot find the module './server.js'",
    'picked/a.js:2: Unexpected token',
  ])
    t.match(stderr, fault)
})

t.test('accepts an application that may run, without running it', async (t) => {
  const withBroken = (server: string): Files => ({ 'server.js': server, 'a.js': BROKEN })
  const outcome = await check(t, {
    exits: { 'server.js': '#!/usr/bin/env node\nprocess.exit(1)' },
    optional: { 'server.js': `require('not-installed')` },
    caught: withBroken(`try {\nrequire('./a')\n} catch {}`),
    comment: withBroken(`/*\nrequire('./a')\n*/\n// import './a.js'`),
    template: withBroken("const text = `\nrequire('./a')\n`"),
    conditional: withBroken(`if (false)\nrequire('./a')\nconst a = false && require('./a')`),
    returns: withBroken(`if (true) {\n  return\n}\nrequire('./a')`),
    lazy: withBroken(`export const later = () => import('./a.js')`),
    types: { 'server.js': `import './a.ts'`, 'a.ts': `import type { A } from './none.ts'` },
    hooks: withBroken(`require('@babel/register')\nrequire('./a')`),
    json: { 'server.js': `require('./a.json')`, 'a.json': '{ /* a hook may read this */ }' },
    chosen: { loader: `async () => (process.env.A ? await import('./none.js') : () => {})` },
    fallback: { loader: `async () => { try { await import('./none.js') } catch {} }` },
    // The first module may build the second.
    second: {
      loader: `async () => { await import('./b.js'); const { a } = await import('./a.js'); return a }`,
      'a.js': BROKEN,
      'b.js': '',
    },
    built: { loader: `async () => { build(); return (await import('./none.js')).server }` },
  })
  t.match(outcome, { code: 0 })
  t.notMatch(outcome.stdout + outcome.stderr, /does not load/)
})

t.test('warns of a `sleepAfterMs` that the default lifecycle overrides', async (t) => {
  const files = { 'server.js': '' }
  const sleepy = { isolation: 'process', sleepAfterMs: '5m' }
  const { code, stdout, stderr } = await check(
    t,
    { single: files, double: files, usual: files, tenants: files, shared: files },
    {
      single: sleepy,
      double: { ...sleepy, lifecycle: 'start-first' },
      usual: { isolation: 'process' },
      tenants: sleepy,
      shared: { sleepAfterMs: '5m' },
    },
  )
  t.equal(code, 0)
  t.same((stdout + stderr).match(/application \w+ is `stop-first`, so it never sleeps/g), [
    'application single is `stop-first`, so it never sleeps',
  ])
})
