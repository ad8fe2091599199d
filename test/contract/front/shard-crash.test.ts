import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import http2 from 'node:http2'
import { join } from 'node:path'
import t from 'tap'
import { TestFront } from '../../helpers/front.ts'
import { until } from '../../helpers/until.ts'

/** A bug in a shard: when the file `stall` appears, it stalls until the file `go` exists, and throws. */
const BUG = `
const fs = require('node:fs')
if (require('node:worker_threads').threadName === 'shard 0') setInterval(() => setImmediate(() => {
  if (!fs.existsSync('stall') || fs.existsSync('go')) return
  fs.writeSync(2, 'the shard stalls\\n')
  while (!fs.existsSync('go')) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5)
  throw new Error('a bug')
}), 5).unref()`

t.test('a front outlives a shard that crashes while an upload of HTTP/2 arrives', async (t) => {
  const front = new TestFront()
  t.teardown(() => front.stop())
  writeFileSync(join(front.dir, 'bug.cjs'), BUG)
  const routes = [{ path: '/*', respond: { body: 'here' } }]
  await front.start({ routes }, { env: { NODE_OPTIONS: '--require ./bug.cjs' } })

  const session = http2.connect(front.url).on('error', () => {})
  t.teardown(() => session.destroy())
  await once(
    session
      .request()
      .on('error', () => {})
      .resume(),
    'end',
  )
  writeFileSync(join(front.dir, 'stall'), '')
  await until('the shard stalls', () => front.log.includes('the shard stalls'))
  const upload = session.request({ ':method': 'POST' }).on('error', () => {})
  await once(upload.end('body'), 'finish')
  writeFileSync(join(front.dir, 'go'), '')

  await until('the shard has ended', () => /starting it again|Assertion/.test(front.log))
  t.notMatch(front.log, /Assertion/)
  await until('a new shard serves', async () => (await (await fetch(front.url)).text()) === 'here')
})
