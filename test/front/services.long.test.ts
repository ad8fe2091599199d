/** Upstreams by SRV records: a real DNS server names their ports, priorities and weights. */

import { spawn } from 'node:child_process'
import { getServers, setServers } from 'node:dns/promises'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { request } from 'undici'
import { lookUpService } from '../../src/front/upstreams/services.ts'
import { serveDns, type Zone } from '../helpers/dns-server.ts'
import { dial } from '../helpers/raw-socket.ts'
import { serve } from '../helpers/servers.ts'
import type { Teardown } from '../helpers/teardown.ts'
import { until } from '../helpers/until.ts'
import { startFront } from './start.ts'
import { StubMembership, testConfig } from './stubs.ts'

const NAME = '_http._tcp.shop.test'

async function useDns(t: Teardown, zone: Zone): Promise<void> {
  const before = getServers()
  setServers([await serveDns(t, zone)])
  t.teardown(() => setServers(before))
}

const recordOf = (port: number, priority = 0, weight = 10) => ({
  priority,
  weight,
  port,
  target: 'localhost',
})

t.test('requests go by priority and weight, and to the last servers of a lost name', async (t) => {
  const answering = (text: string) =>
    serve(t, (req, res) => res.end(`${text} ${req.headers.host?.replace(/:\d+$/, '')}`))
  const [often, seldom, backup] = await Promise.all(['often', 'seldom', 'backup'].map(answering))
  const zone: Zone = new Map([
    [
      NAME,
      [recordOf(often!.port, 0, 90), recordOf(seldom!.port, 0, 10), recordOf(backup!.port, 1)],
    ],
  ])
  await useDns(t, zone)
  const route = { path: '/*', upstreams: [`http://${NAME}`], upstreamHost: 'upstream' }
  const { front, url } = await startFront(t, new StubMembership(), testConfig({ routes: [route] }))
  const ask = async (): Promise<string> => (await request(url)).body.text()
  const answers = await Promise.all(Array.from({ length: 300 }, ask))
  const count = (text: string): number => answers.filter((each) => each === text).length
  t.equal(count('often shop.test') + count('seldom shop.test'), 300, 'the domain is the Host')
  t.ok(count('often shop.test') > 225 && count('often shop.test') < 300, 'the weights count')
  const info = () => front.states.list()[0]!
  t.same(
    info()
      .servers?.map(({ address }) => address)
      .sort(),
    [...[often, seldom, backup].map((server) => `127.0.0.1:${server!.port}`).sort()],
  )

  await often!.kill()
  await until('it is out', () => info().servers!.some(({ state }) => state === 'out'))
  const rest = await Promise.all(Array.from({ length: 50 }, ask))
  t.same(new Set(rest), new Set(['seldom shop.test']), 'no backup while one of the first is up')
  await seldom!.kill()
  await until('the backup answers', async () => (await ask()) === 'backup shop.test')

  zone.delete(NAME)
  await until('the name is not found', () => info().nameFault === 'ENOTFOUND')
  t.match(front.states.notes().join('\n'), /its name is not found .*its last known address is used/)
  t.equal(await ask(), 'backup shop.test')
})

t.test('a name without records is reported, and used as soon as it has some', async (t) => {
  const zone: Zone = new Map()
  await useDns(t, zone)
  const { port } = await serve(t, (_req, res) => res.end('here'))
  const route = { path: '/*', upstreams: [`http://${NAME}`] }
  const { front, url } = await startFront(t, new StubMembership(), testConfig({ routes: [route] }))
  t.equal((await request(url)).statusCode, 503)
  t.match(front.states.notes().join('\n'), /its name is not found/)
  zone.set(NAME, [recordOf(port)])
  await until('it is found', async () => (await (await request(url)).body.text()) === 'here')
})

t.test('raw connections go to the servers of the lowest priority', async (t) => {
  const answering = (text: string) => serve(t, (_req, res) => res.end(text))
  const [first, second] = await Promise.all(['first', 'second'].map(answering))
  await useDns(t, new Map([[NAME, [recordOf(first!.port, 1), recordOf(second!.port, 2)]]]))
  const listeners = [{ tcp: '127.0.0.1:0', upstreams: [`tcp://${NAME}`] }]
  const { port } = await startFront(t, new StubMembership(), testConfig({ listeners }))
  const ask = async (): Promise<string> => (await (await dial(t, port)).get('/')).body
  t.same(await Promise.all(Array.from({ length: 8 }, ask)), Array(8).fill('first'))
  await first!.kill()
  t.equal(await ask(), 'second')
})

t.test('weights are relative; a host that is not found is left out', async (t) => {
  const records = [recordOf(1, 0, 30), recordOf(2, 0, 10), recordOf(3, 5, 0), recordOf(4, 5, 0)]
  const zone: Zone = new Map([[NAME, [...records, { ...recordOf(5), target: 'gone.test' }]]])
  await useDns(t, zone)
  const lookUp = async (host: string): Promise<string[][]> => {
    if (host === 'gone.test') throw new Error('gone')
    return [['127.0.0.1']]
  }
  const ranks = (await lookUpService(NAME, lookUp)).map(({ port, rank }) => [port, rank.weight])
  t.same(ranks, [
    [1, 1.5],
    [2, 0.5],
    [3, 1],
    [4, 1],
  ])
  const silent = async (): Promise<string[][]> => {
    throw Object.assign(new Error('silent'), { code: 'EAI_AGAIN' })
  }
  const before = await lookUpService(NAME, lookUp)
  t.same(await lookUpService(NAME, silent, before), before, 'they stay when DNS fails')
  zone.set(NAME, [{ ...recordOf(5), target: 'gone.test' }])
  await t.rejects(lookUpService(NAME, lookUp), { message: 'gone' })
  for (const none of [[], [{ ...recordOf(0), target: '.' }]]) {
    zone.set(NAME, none)
    await t.rejects(lookUpService(NAME, lookUp), { code: 'ENODATA' })
  }
})

const mayMount = process.platform === 'linux' && process.getuid?.() === 0
const skip = !mayMount && 'needs root on Linux'

t.test('asks the DNS servers that the system uses now', { skip }, async (t) => {
  const bind = 'mount --bind "$1" /etc/resolv.conf && shift && exec "$@"'
  const file = join(t.testdir(), 'resolv.conf')
  const use = (servers: string) => writeFileSync(file, `nameserver ${servers}\n`)
  const zoneOf = (port: number): Zone => new Map([[NAME, [recordOf(port)]]])
  const old = await serveDns(t, zoneOf(1))
  const next = await serveDns(t, zoneOf(2))
  use(old)
  const services = new URL('../../src/front/upstreams/services.ts', import.meta.url)
  const code = `
    import { lookUpService } from '${services}'
    process.stdin.on('data', async () => {
      const [{ port }] = await lookUpService('${NAME}', async () => [['127.0.0.1']])
      process.stdout.write(String(port))
    })`
  const node = [process.execPath, '--input-type=module', '--eval', code]
  const child = spawn('unshare', ['--mount', 'sh', '-c', bind, 'sh', file, ...node])
  t.teardown(() => child.kill())
  const ask = async (): Promise<string> => {
    child.stdin.write('?')
    return String((await once(child.stdout, 'data'))[0])
  }
  t.equal(await ask(), '1')
  use(next)
  t.equal(await ask(), '2')
})
