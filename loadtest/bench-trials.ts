/** Good releases and a bad release stand trial under load. */
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { WebSocket } from 'ws'
import { aries } from '../test/helpers/aries.ts'
import { TestCluster } from '../test/helpers/cluster.ts'
import { Client, OpenLoop } from '../test/helpers/load.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { countOption } from './options.ts'
import { formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const KEYS = 60
const SOCKETS = 12
const PER_SECOND = 150
const MESSAGE_EVERY_MS = 500
const WARM_MS = 5_000
/** This worker fails in every release, so its requests do not count. */
const BROKEN_KEY = 0

interface Options extends RunOptions {
  readonly releases: number
  readonly seconds: number
}

interface TrialRow {
  readonly kind: 'good' | 'bad'
  readonly releases: number
  readonly undone: number
  /** The mean time of the command. */
  readonly deploySeconds: number
  readonly requests: number
  readonly failed: number
  readonly closed: number
}

function writeRelease(folder: string, name: string, isBad = false): void {
  const desk = `import { Worker } from 'aries'
export default class Desk extends Worker {
  fetch() {
    if (${isBad} || this.key === '${BROKEN_KEY}') throw new Error('a bug')
    this.state.set('visits', (this.state.get('visits') ?? 0) + 1)
    return new Response('${name}')
  }
  webSocketMessage(socket, text) { socket.send(text) }
}\n`
  writeFileSync(join(folder, 'desk.mjs'), desk)
  writeFileSync(join(folder, 'greet.mjs'), `export default () => new Response('${name}')\n`)
}

/** Two of three requests write to a worker, and the third runs a task. */
async function startClients(url: string) {
  const counts = { requests: 0, failed: 0, closed: 0 }
  const client = new Client(url, 200)
  const loop = new OpenLoop(PER_SECOND, async (n) => {
    const key = n % 3 === 0 ? undefined : Math.floor(Math.random() * KEYS)
    const path = key === undefined ? '/greet' : `/desk/${key}`
    const answer = await client.send('POST', path).catch(() => undefined)
    if (key === BROKEN_KEY) return
    counts.requests++
    if (answer?.status !== 200) counts.failed++
  }).start()
  const sockets = Array.from({ length: SOCKETS }, (_, i) =>
    new WebSocket(`${url.replace('http', 'ws')}/desk/${i + 1}`).on('close', () => counts.closed++),
  )
  await Promise.all(sockets.map((socket) => once(socket, 'open')))
  const talking = setInterval(() => {
    for (const socket of sockets) if (socket.readyState === WebSocket.OPEN) socket.send('hello')
  }, MESSAGE_EVERY_MS)
  const stop = async (): Promise<void> => {
    clearInterval(talking)
    for (const socket of sockets) socket.terminate()
    await loop.stop()
    await client.close()
  }
  return { counts, stop }
}

async function measure(cluster: TestCluster, folder: string, options: Options) {
  const { counts, stop } = await startClients(cluster.url)
  const deploy = ['deploy', '--trial', `${options.seconds}s`, '--admin', cluster.adminAddress]
  const play = async (kind: TrialRow['kind'], releases: number): Promise<TrialRow> => {
    Object.assign(counts, { requests: 0, failed: 0, closed: 0 })
    const startMs = performance.now()
    let undone = 0
    for (let n = 1; n <= releases; n++) {
      writeRelease(folder, `${kind} ${n}`, kind === 'bad')
      const { code, stdout } = await aries(deploy)
      if (code !== 0) undone++
      progress(`${kind} release ${n} of ${releases}: ${code === 0 ? 'accepted' : stdout}`)
    }
    const deploySeconds = (performance.now() - startMs) / 1_000 / releases
    return { kind, releases, undone, deploySeconds, ...counts }
  }
  try {
    await sleep(WARM_MS)
    return [await play('good', options.releases), await play('bad', 1)]
  } finally {
    await stop()
  }
}

async function round(options: Options): Promise<TrialRow[]> {
  const folder = mkdtempSync(join(tmpdir(), 'aries-trials-'))
  writeRelease(folder, 'first')
  const cluster = await TestCluster.start({
    times: 'production',
    heuristics: 'all',
    nodes: 3,
    routes: [
      { path: '/desk/:key', worker: join(folder, 'desk.mjs') },
      { path: '/greet', task: join(folder, 'greet.mjs') },
    ],
    config: { gossip: { preset: 'lan' } },
  })
  try {
    return await measure(cluster, folder, options)
  } finally {
    await cluster.stop()
    rmSync(folder, { recursive: true })
  }
}

function faultsOf({ kind, releases, undone, failed, closed }: TrialRow): string[] {
  const faults = [
    kind === 'good' && undone > 0 && 'a good release was undone',
    kind === 'good' && failed > 0 && 'requests failed in a good release',
    kind === 'bad' && undone < releases && 'a bad release was accepted',
    closed > 0 && `WebSockets closed in a ${kind} release`,
  ]
  return faults.filter((fault) => fault !== false)
}

async function run(options: Options): Promise<Outcome> {
  const rows = await inRounds(options.rounds, () => round(options))
  const table = formatTable(rows, [
    { key: 'kind', title: 'kind' },
    { key: 'releases', title: 'releases' },
    { key: 'undone', title: 'undone' },
    { key: 'deploySeconds', title: 'the command takes, s', digits: 1, spread: true },
    { key: 'requests', title: 'requests' },
    { key: 'failed', title: 'failed', spread: true },
    { key: 'closed', title: 'WebSockets closed' },
  ])
  return { rows, paragraphs: [table], faults: rows.flatMap(faultsOf) }
}

await runBenchmark<Options>({
  options: [
    countOption('--releases <n>', 'good releases', 20),
    countOption('--seconds <n>', 'length of each trial', 20),
  ],
  rounds: 1,
  quick: { releases: 1, seconds: 10 },
  help: 'The bad release throws in every request to a worker.',
  run,
})
