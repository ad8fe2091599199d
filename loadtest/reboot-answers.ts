/** `npm run bench -- long-answers --reboot`: the machine of the front that holds the virtual IP reboots. */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { join } from 'node:path'
import type { Writable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { formatAddress } from '../src/base/address.ts'
import { begin, digestOf, type Protocol } from '../test/addresses/held-answers.ts'
import { addFirewalls, translateClients } from '../test/addresses/network.ts'
import { ADDRESS, ADDRESS6, PORTS, Rig } from '../test/addresses/rig.ts'
import { SWITCH_ADDRESS } from '../test/helpers/machines.ts'
import type { Outcome } from './benchmark.ts'
import { formatTable, progress } from './report.ts'
import { reasonOf, startShortRequests } from './short-requests.ts'

export const NETWORKS = ['ipv6', 'nat', 'firewalls', 'three-fronts']
const KINDS = ['task', 'worker', 'upstream']
const PROTOCOLS: readonly Protocol[] = ['HTTP/1.1 with TLS', 'HTTP/2']
const PAUSE_MS = 500
const SHORT_MS_MAX = 500
const OFF_MS = 3_000
const CALM_MS = 2_000

interface Options {
  readonly answers: number
  readonly seconds: number
  readonly network?: readonly string[]
}

function tokensOf(id: string, count: number): string[] {
  return Array.from({ length: count }, (_, n) => `data: ${id} ${n}\n\n`)
}

async function writeSlowly(to: Writable, parts: readonly string[]): Promise<void> {
  const beganMs = performance.now()
  for (const [n, part] of parts.entries()) {
    await sleep(Math.max(0, beganMs + n * PAUSE_MS - performance.now()))
    to.write(part)
  }
  to.end()
}

/** As `long-answers/answer.js`. An upload gets its digest. */
async function serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
  const query = new URL(request.url!, 'http://a').searchParams
  if (request.method === 'PUT') response.end(digestOf(await text(request).catch(() => '')))
  else await writeSlowly(response, tokensOf(query.get('id')!, Number(query.get('tokens'))))
}

export async function rebootFront({ answers, seconds, network = [] }: Options): Promise<Outcome> {
  const address = network.includes('ipv6') ? ADDRESS6 : ADDRESS
  const module = (name: string): string => join(import.meta.dirname, `long-answers/${name}.js`)
  await using stack = new AsyncDisposableStack()
  const rig = await Rig.create({
    heuristics: 'all',
    isPatient: false,
    fronts: network.includes('three-fronts') ? 3 : 2,
    hasNode: true,
    virtualAddresses: [address],
    config: {
      routes: [
        { path: '/task/*', task: module('task') },
        { path: '/worker/:key', worker: module('worker') },
        { path: '/upstream/*', upstreams: [`http://${SWITCH_ADDRESS}:${PORTS.upstream}`] },
      ],
    },
  })
  stack.defer(() => rig.stop())
  const upstream = createServer({ requestTimeout: 0 }, (...both) => void serve(...both))
  upstream.listen(PORTS.upstream, SWITCH_ADDRESS)
  stack.defer(() => upstream.close().closeAllConnections())
  if (network.includes('firewalls')) addFirewalls(rig)
  if (network.includes('nat')) translateClients(address)
  await rig.startAll()
  const holder = await rig.holder(address)
  const urls = KINDS.map((kind) => `http://${formatAddress(address, PORTS.http)}/${kind}/a`)
  for (const url of urls) await (await fetch(url)).text()

  const count = (seconds * 1_000) / PAUSE_MS + 1
  const plans = [
    ...PROTOCOLS.map((protocol) => ({ kind: 'upload', protocol, method: 'PUT' })),
    ...Array.from({ length: answers }, (_, i) => ({
      kind: KINDS[i % 3]!,
      protocol: PROTOCOLS[i % 2]!,
      method: Math.floor(i / 6) % 2 === 0 ? 'POST' : 'GET',
    })),
  ]
  const running = await Promise.all(
    plans.map(async ({ kind, protocol, method }, i) => {
      const tokens = tokensOf(`a${i}`, count)
      const isUpload = kind === 'upload'
      const path = `/${isUpload ? 'upstream' : kind}/a?id=a${i}&tokens=${count}&pauseMs=${PAUSE_MS}`
      const { body, response } = begin(protocol, address, method, path)
      void writeSlowly(body, isUpload ? tokens : [])
      const expected = isUpload ? digestOf(tokens.join('')) : tokens.join('')
      const got = response.then(text).catch(reasonOf)
      if (!isUpload) await response
      return { name: `${kind}, ${protocol}`, isWhole: got.then((all) => all === expected) }
    }),
  )
  // The clients have just begun all answers at once, which is not what is measured.
  await sleep(CALM_MS)
  const stops = {
    'kept connections': startShortRequests(urls),
    'new connections with TLS': startShortRequests(urls, async (url) => {
      const { body, response } = begin('HTTP/2', address, 'GET', new URL(url).pathname)
      body.end()
      const got = await text(await response)
      if (!/^(release 1)?$/.test(got)) throw new Error(got)
    }),
  }
  progress(`${holder} shuts down at ${new Date().toISOString()}`)
  const exitCode = await rig.end(holder, 'SIGTERM')
  rig.machines.cut(rig.indexOf(holder))
  await sleep(OFF_MS)
  rig.machines.mend(rig.indexOf(holder))
  await rig.start(holder)

  const faults = exitCode === 0 ? [] : [`${holder} ended with ${exitCode}`]
  const long = []
  for (const [name, own] of Map.groupBy(running, (each) => each.name)) {
    const bad = (await Promise.all(own.map(({ isWhole }) => isWhole))).filter((is) => !is).length
    if (bad > 0) faults.push(`${name}: ${bad} were not whole`)
    long.push({ name, answers: own.length, bad })
  }
  const short = []
  for (const [name, stop] of Object.entries(stops)) {
    const { examples, slowest, ...tally } = await stop()
    if (tally.failed > 0)
      faults.push(`${tally.failed} short requests failed: ${examples.join('; ')}`)
    if (tally.slowestMs >= SHORT_MS_MAX)
      faults.push(`${slowest} took ${tally.slowestMs.toFixed(0)} ms`)
    short.push({ name, ...tally })
  }
  if (faults.length > 0) progress(rig.logs())
  const paragraphs = [
    formatTable(long, [
      { key: 'name', title: `${seconds} s through a reboot` },
      { key: 'answers', title: 'long answers' },
      { key: 'bad', title: 'not whole' },
    ]),
    formatTable(short, [
      { key: 'name', title: 'short requests on' },
      { key: 'requests', title: 'requests' },
      { key: 'failed', title: 'failed' },
      { key: 'slowestMs', title: 'slowest, ms' },
    ]),
  ]
  return { rows: [...long, ...short], paragraphs, faults }
}
