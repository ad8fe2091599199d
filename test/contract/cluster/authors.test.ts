import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

/** The examples of a page that are whole modules, as an author would copy them. */
function examples(path: string): string[] {
  const page = readFileSync(new URL(`../../../${path}`, import.meta.url), 'utf8')
  const blocks = Array.from(page.matchAll(/^```ts\n(.*?)^```/gms), ([, code]) => code!)
  return blocks.filter((code) => code.includes("from 'aries'") && code.includes('export default'))
}

const THROWER = `import { Worker } from 'aries'
export default class extends Worker {
  override fetch(): Response {
    throw new Error('hunter2')
  }
}
`

/** CommonJS, by hand and as TypeScript compiles to it. */
const PLAIN = `const { Worker } = require('aries')
module.exports = class extends Worker { fetch() { return new Response('CommonJS') } }
`
const COMPILED = `"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
const aries_1 = require("aries");
class Compiled extends aries_1.Worker { fetch() { return new Response('CommonJS'); } }
exports.default = Compiled;
`
const COMPILED_TASK = `"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.default = () => new Response('CommonJS');
`

t.test('modules in any folder can import `aries`, as in the examples of the docs', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'aries-authors-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  const file = (name: string, code: string): string => {
    writeFileSync(join(folder, name), code)
    return join(folder, name)
  }
  const [counter] = examples('README.md')
  const [hello, room, orders, ...others] = examples('docs/reference/worker.md')
  t.same(others, [], 'no other whole example on that page')
  const cluster = await TestCluster.start({
    nodes: 1,
    routes: [
      { path: '/visits/:key', worker: file('visits.ts', counter!) },
      { path: '/greeting', task: file('greeting.ts', hello!) },
      { path: '/lounge/:key', worker: file('lounge.ts', room!) },
      { path: '/orders', task: file('orders.ts', orders!) },
      { path: '/order/:key', worker: file('order.ts', counter!) },
      { path: '/plain/:key', worker: file('plain.js', PLAIN) },
      { path: '/compiled/:key', worker: file('compiled.js', COMPILED) },
      { path: '/compiled-task', task: file('compiled-task.js', COMPILED_TASK) },
      { path: '/thrower/:key', worker: file('thrower.ts', THROWER) },
      {
        path: '/throws',
        task: file('throws.ts', `export default () => {\n  throw new Error('hunter2')\n}\n`),
      },
      { path: '/bad/:key', worker: file('bad.ts', "import 'no-such-package'\n") },
      { path: '/ill', task: file('ill.ts', 'export default () => {\n  return (\n}\n') },
    ],
  })
  t.teardown(() => cluster.stop())
  const ask = async (path: string): Promise<[status: number, body: string]> => {
    const response = await fetch(`${cluster.url}${path}`)
    return [response.status, await response.text()]
  }
  t.match(await ask('/visits/a'), [200, '{"key":"a","value":1,"node":"n1"}'])
  t.match(await ask('/greeting'), [200, 'hello from n1'])
  t.match(await ask('/lounge/a'), [200, '{"seq":0}'])
  t.match(await ask('/order/ada%2F1'), [200, '"value":1'])
  t.match(await ask('/orders?customer=ada'), [200, '{"keys":["ada/1"],"next":null}'])
  for (const path of ['/plain/a', '/compiled/a', '/compiled-task']) {
    t.match(await ask(path), [200, 'CommonJS'], path)
  }

  await t.test('an error is logged with the request ID that the client gets', async (t) => {
    for (const path of ['/thrower/a', '/throws']) {
      const response = await fetch(`${cluster.url}${path}`, { headers: { 'x-request-id': 'r-1' } })
      const body = await response.text()
      t.equal(response.status, 500)
      t.notMatch(body, /hunter2/)
      const id = /requestId ([^"]+)"/.exec(body)?.[1]
      await until(`the log has ${id}`, () =>
        cluster
          .logs()
          .split('\n')
          .some((line) => line.includes('hunter2') && line.includes(`"requestId":"${id}"`)),
      )
    }
  })

  await t.test('a module that does not load is logged once, not shown to clients', async (t) => {
    const reasons = {
      '/bad/a': /class bad does not load: .*bad\.ts: Cannot find package 'no-such-package'/,
      '/ill': /task ill does not load: .*ill\.ts:3: Expression expected/,
    }
    for (const [path, why] of Object.entries(reasons)) {
      for (let i = 0; i < 3; i++) {
        const [status, body] = await ask(path)
        t.match([status, body], [500, /ARIES_E_(WORKER|TASK)_FAILED/])
        t.notMatch(body, why)
      }
      const told = cluster
        .logs()
        .split('\n')
        // The front tells it of each request.
        .filter((line) => why.test(line) && !line.includes('"role":"front"'))
      t.equal(told.length, 1, path)
      await until('`aries status` tells of it', async () => {
        const [, node] = await cluster.get('/api/status')
        return node?.notes.some((note) => why.test(note)) ?? false
      })
    }
  })
})
