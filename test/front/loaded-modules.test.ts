import { execFileSync } from 'node:child_process'
import { createRequire } from 'node:module'
import t from 'tap'

const require = createRequire(import.meta.url)

for (const file of ['run-front.ts', 'shards/serve-shard.ts']) {
  t.test(`${file} loads no package that only some configurations use`, async (t) => {
    const path = require.resolve(`../../src/front/${file}`)
    const code = `require(${JSON.stringify(path)}); console.log(Object.keys(require.cache).join('\\n'))`
    const loaded = execFileSync(process.execPath, ['-e', code], { encoding: 'utf8' })
    t.match(loaded, /node_modules\/pino\//)
    t.notMatch(loaded, /node_modules\/(undici|acme-client|pg|prom-client|http-proxy[\w-]*)\//)
  })
}
