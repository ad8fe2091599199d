import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import t from 'tap'
import { open } from '../../helpers/ask.ts'
import { Cgroup, mayMakeCgroups } from '../../helpers/cgroups.ts'
import { TestFront } from '../../helpers/front.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

const skip = !mayMakeCgroups() && 'needs cgroups'

t.test(
  'a front that is short of memory stops compressing, and refuses a restart',
  { skip },
  async (t) => {
    const text = randomBytes(150_000).toString('hex')
    const { url } = await serve(t, (_, response) => {
      response.setHeader('content-type', 'text/plain').write(text)
    })
    const group = new Cgroup('front')
    const front = new TestFront()
    t.teardown(() => front.remove().finally(() => group.remove()))
    await front.start(
      { routes: [{ path: '/*', upstreams: [url], compress: {} }] },
      { through: group.on },
    )
    group.limitMemory(group.memoryBytes + 90 * 2 ** 20)

    const responses: IncomingMessage[] = []
    const download = async (): Promise<boolean> => {
      const response = await open(front.url, '/', {
        headers: { 'accept-encoding': 'zstd' },
        agent: false,
      })
      responses.push(response.on('error', () => {}).resume())
      return response.headers['content-encoding'] === 'zstd'
    }
    t.equal(await download(), true)
    for (let i = 0; i < 150; i++) await download()
    t.equal(await download(), false)
    await front.counts({ 'aries_limit_reached_total{limit="fixed.memory"}': (count) => count > 0 })
    group.limitMemory(group.memoryBytes + 50 * 2 ** 20)
    t.match((await front.post('/api/fronts/f1/restart')).body, {
      error: { message: /MiB of memory/ },
    })

    for (const response of responses) response.destroy()
    await until('it compresses again', download)
    t.equal(group.killed, 0)
  },
)

t.test('a front beside a large neighbour in its cgroup serves what fits', { skip }, async (t) => {
  const { url } = await serve(t, (_, response) => response.write('begun'))
  const group = new Cgroup('shared')
  const front = new TestFront()
  const holds = 'globalThis.cache = Buffer.alloc(2 ** 29, 1); console.log(); process.stdin.resume()'
  const [command, ...args] = [...group.on, process.execPath, '-e', holds]
  const neighbour = spawn(command, args)
  t.teardown(async () => {
    neighbour.stdin.end()
    await Promise.all([once(neighbour, 'close'), front.remove()]).finally(() => group.remove())
  })
  await once(neighbour.stdout, 'data')
  group.limitMemory(group.memoryBytes + 300 * 2 ** 20)
  await front.start({ routes: [{ path: '/*', upstreams: [url] }] }, { through: group.on })
  group.limitMemory(group.memoryBytes + 120 * 2 ** 20)

  const responses: IncomingMessage[] = []
  for (let i = 0; i < 150; i++) responses.push(await open(front.url, '/', { agent: false }))
  t.strictSame([...new Set(responses.map(({ statusCode }) => statusCode))], [200])
  for (const response of responses) response.on('error', () => {}).destroy()
})
