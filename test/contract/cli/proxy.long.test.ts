import { createServer, type Server } from 'node:http'
import { get } from 'node:https'
import type { AddressInfo } from 'node:net'
import { fileURLToPath } from 'node:url'
import t, { type Test } from 'tap'
import { aries, type RunningCommand, startAries } from '../../helpers/aries.ts'
import { freePort, isListening } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'

/** An upstream that answers `/slow` when `mayAnswer` resolves, and everything else at once. */
async function upstream(t: Test, name: string, mayAnswer?: Promise<void>): Promise<string> {
  const server: Server = createServer(async (request, response) => {
    if (request.url === '/slow') await mayAnswer
    response.end(JSON.stringify({ name, url: request.url, host: request.headers.host }))
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.teardown(() => {
    server.closeAllConnections()
    server.close()
  })
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

interface Proxy extends RunningCommand {
  readonly url: string
  readonly admin: string
}

async function startProxy(t: Test, ...args: string[]): Promise<Proxy> {
  const port = await freePort()
  // A folder without a configuration, which the proxy must leave empty.
  const running = startAries(['proxy', `:${port}`, ...args], { cwd: t.testdir({}) })
  let hasEnded = false
  void running.ended.then(() => {
    hasEnded = true
  })
  t.teardown(async () => {
    running.kill('SIGTERM')
    await running.ended
  })
  await until('it serves', () => hasEnded || running.stdout().includes('--admin'))
  if (hasEnded) throw new Error(running.stderr())
  const admin = /--admin (127\.0\.0\.1:\d+)/.exec(running.stdout())![1]!
  return { ...running, url: `http://127.0.0.1:${port}`, admin }
}

interface Answer {
  readonly name: string
  readonly url: string
  readonly host: string
}

async function ask(url: string, init: RequestInit = {}): Promise<Answer> {
  const response = await fetch(url, init)
  if (response.status !== 200) throw new Error(`${response.status} ${await response.text()}`)
  return (await response.json()) as Answer
}

t.test(
  'one line balances over upstreams, and ends when its last request is answered',
  async (t) => {
    const { promise: mayAnswer, resolve: answer } = Promise.withResolvers<void>()
    const urls = [await upstream(t, 'a', mayAnswer), await upstream(t, 'b', mayAnswer)]
    const proxy = await startProxy(t, ...urls)
    t.match(proxy.stdout(), `${proxy.url} forwards to 2 upstreams`)
    t.match(proxy.stdout(), 'a second Ctrl-C cuts them')
    t.match(
      proxy.stdout(),
      /only this machine can connect; for other machines, listen on 0\.0\.0\.0:\d+\n/,
    )
    const names = new Set<string>()
    await until(
      'both answer',
      async () => names.add((await ask(`${proxy.url}/x?y`)).name).size === 2,
    )
    t.match(await ask(`${proxy.url}/x?y`), { url: '/x?y', host: new URL(proxy.url).host })
    const listed = await aries(['upstreams', '--admin', proxy.admin])
    t.equal(listed.code, 0, listed.stderr)
    for (const url of urls) t.match(listed.stdout, url)

    const slow = ask(`${proxy.url}/slow`)
    await until('it is in flight', async () => {
      const { stdout } = await aries(['upstreams', '--json', '--admin', proxy.admin])
      return /"inFlight": [1-9]/.test(stdout)
    })
    proxy.kill('SIGTERM')
    await until('it is stopping', async () => !(await fetch(`http://${proxy.admin}/readyz`)).ok)
    t.match(await ask(`${proxy.url}/x`), { url: '/x' }, 'as a lone front, it serves while it waits')
    answer()
    t.match(await slow, { url: '/slow' })
    t.equal((await proxy.ended).code, 0)
    t.equal(proxy.stderr(), '', 'no log lines of a normal run')
  },
)

t.test('passes its options to the front', async (t) => {
  const urls = [await upstream(t, 'a'), await upstream(t, 'b')]
  const options = ['--sticky', '--upstream-host', 'app.test', '--health', '/']
  const proxy = await startProxy(t, ...urls, ...options)
  const first = await fetch(proxy.url)
  const { name, host } = (await first.json()) as Answer
  t.equal(host, 'app.test')
  const cookie = first.headers.getSetCookie()[0]!.split(';')[0]!
  for (let i = 0; i < 10; i++) {
    t.equal((await ask(proxy.url, { headers: { cookie } })).name, name)
  }
})

t.test('accepts HTTPS with a certificate', async (t) => {
  const tls = fileURLToPath(new URL('../../front/fixtures/tls/', import.meta.url))
  const certificate = ['--cert', `${tls}any.pem`, '--key', `${tls}any.key`]
  const proxy = await startProxy(t, await upstream(t, 'a'), ...certificate)
  t.match(proxy.stdout(), `https://${new URL(proxy.url).host} forwards to 1 upstream;`)
  const status = await new Promise((resolve, reject) => {
    const options = { rejectUnauthorized: false, agent: false }
    get(proxy.url.replace('http:', 'https:'), options, (response) => {
      response.resume().on('end', () => resolve(response.statusCode))
    }).on('error', reject)
  })
  t.equal(status, 200)
})

t.test('`aries restart` replaces its process, and the addresses stay', async (t) => {
  const proxy = await startProxy(t, await upstream(t, 'a'))
  const restarted = await aries(['restart', 'f1', '--admin', proxy.admin])
  t.equal(restarted.code, 0, restarted.stderr)
  t.match(await ask(proxy.url), { name: 'a' })
  t.equal((await aries(['status', '--admin', proxy.admin])).code, 0)
  proxy.kill('SIGTERM')
  t.equal((await proxy.ended).code, 0)
  t.equal(await isListening(Number(new URL(proxy.url).port)), false)
})

t.test('wrong arguments are named', async (t) => {
  const wrong = async (...args: string[]): Promise<string> => {
    const { code, stderr } = await aries(['proxy', ...args])
    t.equal(code, 2, stderr)
    return stderr
  }
  const two = await wrong('8080', 'localhost:3000')
  t.match(
    two,
    'the address for clients: must be host:port; write `127.0.0.1:8080` for this machine',
  )
  t.match(two, 'upstream 1: must be `http://host:port`')
  t.match(two, 'write `http://localhost:3000`')
  t.notMatch(two, 'command line')
  const health = await wrong(':8080', 'http://a', '--health', 'ready')
  t.match(health, 'aries: --health: must begin with `/`')
  t.match(
    await wrong(':8080', 'http://a', 'http://a:80'),
    'aries: upstream 2: is in the list twice',
  )
  t.match(await wrong(':8080', 'http://a', '--cert', 'a.pem'), '--cert and --key need each other')
  t.match(await wrong(':8080'), /missing required argument 'upstream'/)
})

t.test('a port in use is an error with its address', async (t) => {
  const url = await upstream(t, 'a')
  const taken = new URL(url).host
  const { code, stderr } = await aries(['proxy', taken, url])
  t.equal(code, 78)
  t.match(stderr, `cannot listen on ${taken} (listener): another process already listens there`)
  t.notMatch(stderr, 'file')
})
