import { execFileSync } from 'node:child_process'
import t from 'tap'

const MODULE = new URL('../../src/base/late-agent.ts', import.meta.url).href

t.test('an agent that could not load undici tries again, and can be closed', async (t) => {
  const code = `import { closeSync, openSync } from 'node:fs'
import { createServer } from 'node:http'
import { once } from 'node:events'
import { LateAgent } from '${MODULE}'
const server = createServer((_, response) => response.end()).listen(0, '127.0.0.1')
await once(server, 'listening')
const origin = 'http://127.0.0.1:' + server.address().port
const ask = (agent) =>
  agent.request({ origin, path: '/', method: 'GET' }).then((one) => one.statusCode, (error) => error.code ?? error.message)
const [used, closed] = [new LateAgent({}), new LateAgent({})]
const files = []
try {
  for (;;) files.push(openSync('/dev/null'))
} catch {}
closed.prepare()
const [first] = await Promise.all([ask(used), closed.destroy()])
for (const file of files) closeSync(file)
console.log(JSON.stringify([first, await ask(used), await ask(closed)]))
process.exit()`
  const node = [process.execPath, '--input-type=module', '-e', code]
  const output = execFileSync('sh', ['-c', 'ulimit -n 100 && exec "$@"', 'sh', ...node], {
    encoding: 'utf8',
  })
  t.strictSame(JSON.parse(output), [
    'EMFILE',
    200,
    'the request was not sent, because Aries has already closed this outgoing HTTP client',
  ])
})
