/** A drain of an upstream outlasts its front. */
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { aries, startAries } from '../../helpers/aries.ts'
import { freePorts } from '../../helpers/ports.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

/** A front without a cluster file or a store. It prefers the upstream `a`. */
async function loneFront(t: Test, variables: Record<string, string> = {}) {
  const a = await serve(t, (_, response) => response.end('a'))
  const b = await serve(t, (_, response) => response.end('b'))
  const [http, admin, gossip] = await freePorts(3)
  const cwd = t.testdir()
  const env = { ...variables, ARIES_CONFIG: join(cwd, 'aries.yaml') }
  const configure = (upstreams: unknown[] = [a.url, { url: b.url, priority: 1 }]): void => {
    const config = {
      admin: { port: admin },
      gossip: { port: gossip },
      front: { shards: 1 },
      listeners: [{ http: `127.0.0.1:${http}` }],
      routes: [{ path: '/*', upstreams }],
    }
    writeFileSync(env.ARIES_CONFIG, JSON.stringify(config))
  }
  configure()
  let front: ReturnType<typeof startAries> | undefined
  const end = async (signal: NodeJS.Signals): Promise<void> => {
    front?.kill(signal)
    await front?.ended
  }
  t.teardown(() => end('SIGTERM'))
  return {
    a,
    b,
    cwd,
    configure,
    run: (...args: string[]) => aries(args, { cwd, env }),
    /** Resolves with the upstream that answers the first request. */
    async startAfter(signal: NodeJS.Signals, ...flags: string[]): Promise<string> {
      await end(signal)
      front = startAries(['front', ...flags], { cwd, env })
      let first = ''
      await until('the front serves', async () => {
        first = await (await fetch(`http://127.0.0.1:${http}/`)).text()
        return true
      })
      return first
    },
  }
}

t.test('an upstream stays drained after a crash and a stop, until it is undrained', async (t) => {
  const { a, b, cwd, configure, run, startAfter } = await loneFront(t)
  t.equal(await startAfter('SIGTERM'), 'a')
  t.same(readdirSync(cwd), ['aries.yaml'], 'a front without drains writes nothing')
  t.match(await run('drain-upstream', a.url, '--for', '1h'), { code: 0 })
  t.equal(await startAfter('SIGKILL'), 'b')
  t.equal(await startAfter('SIGTERM', '--supervise'), 'b')
  t.match((await run('upstreams')).stdout, /draining .* 5\dm/, 'bound clients keep their time')
  t.match(await run('undrain-upstream', a.url), { code: 0 })
  t.equal(await startAfter('SIGTERM'), 'a')

  await run('drain-upstream', a.url)
  configure([b.url])
  await until('it is removed', async () => !(await run('upstreams')).stdout.includes(a.url))
  configure()
  t.equal(await startAfter('SIGTERM'), 'a', 'a drain ends with its upstream')
})

t.test('a front that cannot keep a drain applies it, and says so', async (t) => {
  const { a, run, startAfter } = await loneFront(t, { STATE_DIRECTORY: '/dev/null/state' })
  await startAfter('SIGTERM')
  const warning = /f1: .*lasts only until this front stops.*STATE_DIRECTORY/
  t.match(await run('drain-upstream', a.url), { code: 0, stderr: warning })
  t.match((await run('status')).stdout, warning)
  t.match((await run('upstreams')).stdout, /draining/)
})
