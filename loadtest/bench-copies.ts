/** `copies: auto` beside fixed numbers and pm2, when the traffic of a serial server is fourfold for a fifth of the run. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Pool } from 'undici'
import { Shop } from '../test/contract/commands/shop.ts'
import { isOk } from '../test/contract/releases/fleet.ts'
import { cleanEnv } from '../test/helpers/aries.ts'
import { leash } from '../test/helpers/leash.ts'
import { freePorts } from '../test/helpers/ports.ts'
import { until } from '../test/helpers/until.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { stopProcess } from './front/pinned.ts'
import { secondsOption } from './options.ts'
import { enterOwnNetwork } from './own-network.ts'
import { isInstalled, PEERS_FOLDER } from './peer-modules.ts'
import { childrenOf, pssMb } from './processes.ts'
import { formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const PM2 = { pm2: '7.1.5' }
const WAIT_MS = 20
const CLIENTS = { usual: 2, peak: 8 }
/** As parts of the run. */
const PEAK = { from: 0.3, to: 0.5 }
/** The rate of the peak counts from this second of it. */
const GROWTH_S = 30
/** Reading the memory holds up the clients. */
const MEMORY_EVERY_S = 3

const SERVER = `import { createServer, get } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
const { DATABASE, PORT } = process.env
const query = () => new Promise((resolve) => get(DATABASE, (answer) => answer.resume().on('end', resolve)))
let last = Promise.resolve()
createServer((_, response) => {
  last = last.then(() => (DATABASE ? query() : sleep(${WAIT_MS}))).then(() => response.end('done'))
}).listen(PORT, '127.0.0.1')`

/** The first of each kind is the best fixed number. */
const CONTENDERS = [
  { hasDatabase: false, copies: CLIENTS.peak },
  { hasDatabase: false, copies: 'auto' },
  { hasDatabase: false, copies: 'pm2' },
  { hasDatabase: true, copies: 1 },
  { hasDatabase: true, copies: 'auto' },
] as const

interface Options extends RunOptions {
  readonly seconds: number
}

type Contender = (typeof CONTENDERS)[number]
type Teardown = (end: () => unknown) => void

/** What a contender has done in each second. */
interface Course {
  readonly answers: number[]
  readonly copies: number[]
  readonly memoryMb: number[]
  failed: number
}

/** It serves one query at a time. */
async function startDatabase(teardown: Teardown): Promise<string> {
  let last: Promise<unknown> = Promise.resolve()
  const server = createServer((_, response) => {
    last = last.then(() => sleep(WAIT_MS)).then(() => response.end())
  }).listen(0, '127.0.0.1')
  teardown(() => server.close().closeAllConnections())
  await once(server, 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

async function startPm2({ fleet }: Shop, teardown: Teardown) {
  const [port] = await freePorts(1)
  const program = join(PEERS_FOLDER, 'node_modules/pm2/bin/pm2-runtime')
  const env = { PORT: `${port}`, PM2_HOME: join(fleet.root, 'pm2') }
  const child = spawn(process.execPath, [program, 'server.js'], {
    cwd: fleet.project,
    env: cleanEnv(env),
    stdio: 'ignore',
  })
  leash(child)
  teardown(() => stopProcess(child))
  await until('pm2 serves', () => isOk(port!, '/'), 60_000)
  return { url: `http://127.0.0.1:${port}`, pid: child.pid! }
}

async function measure(seconds: number, teardown: Teardown): Promise<Course[]> {
  const shop = await Shop.open({ teardown, passing: () => true, comment: progress })
  const backends: Record<string, object> = {}
  for (const [i, { copies, hasDatabase }] of CONTENDERS.entries()) {
    const env = hasDatabase ? { DATABASE: await startDatabase(teardown) } : {}
    if (copies !== 'pm2') backends[`c${i}`] = { command: 'node server.js', copies, env, pin: 'n1' }
  }
  const routes = Object.keys(backends).map((backend) => ({ path: `/${backend}`, backend }))
  shop.configure({ front: { shards: 1 }, backends, routes })
  shop.fleet.write({ 'server.js': SERVER })
  const [pm2] = await Promise.all([startPm2(shop, teardown), shop.fleet.push()])

  const beganMs = performance.now()
  const second = (): number => Math.floor((performance.now() - beganMs) / 1_000)
  const courses = CONTENDERS.map(
    (): Course => ({ answers: Array(seconds).fill(0), copies: [], memoryMb: [], failed: 0 }),
  )
  const clients = CONTENDERS.flatMap(({ copies }, i) => {
    const course = courses[i]!
    const pool = new Pool(copies === 'pm2' ? pm2.url : shop.url)
    teardown(() => pool.destroy())
    return Array.from({ length: CLIENTS.peak }, async (_, client) => {
      const { from, to } = client < CLIENTS.usual ? { from: 0, to: 1 } : PEAK
      await sleep(1_000 * from * seconds)
      while (second() < to * seconds) {
        const answer = await pool.request({ method: 'POST', path: `/c${i}` }).catch(() => undefined)
        if ((await answer?.body.text().catch(String)) !== 'done') course.failed++
        else if (second() < seconds) course.answers[second()]!++
      }
    })
  })
  for (let at = 0; at < seconds; at++) {
    await sleep(Math.max(0, beganMs + 1_000 * at - performance.now()))
    const running = (await shop.copies(['n1'])).filter(({ pid }) => pid > 0)
    for (const [i, course] of courses.entries()) {
      const own = running.flatMap(({ command, pid }) => (command === `c${i}` ? pid : []))
      const pids = CONTENDERS[i]!.copies === 'pm2' ? childrenOf(pm2.pid) : own
      course.copies.push(pids.length)
      if (at % MEMORY_EVERY_S === 0)
        course.memoryMb.push(pssMb([...pids, ...own.flatMap(childrenOf)]))
    }
  }
  await Promise.all(clients)
  return courses
}

function rowOf({ hasDatabase, copies }: Contender, course: Course, best: Course) {
  const seconds = course.answers.length
  const [from, to] = [Math.ceil(PEAK.from * seconds), Math.floor(PEAK.to * seconds)]
  const mean = (values: number[]): number => values.reduce((sum, n) => sum + n, 0) / values.length
  const peakOf = ({ answers }: Course): number =>
    mean(answers.slice(Math.min(from + GROWTH_S, to - 1), to))
  const reachesBest = (at: number): boolean =>
    mean(course.answers.slice(at, at + 3)) >= 0.9 * mean(best.answers.slice(at, at + 3))
  const reachedS = course.answers.slice(from, to - 2).findIndex((_, i) => reachesBest(from + i))
  const surplus = course.copies.map((count) => count > best.copies[0]!)
  return {
    server: hasDatabase ? 'waits for a serial database' : `waits ${WAIT_MS} ms`,
    copies: copies === 'pm2' ? `1 under pm2 ${PM2.pm2}` : `${copies}`,
    perSecond: mean(course.answers),
    peakPerSecond: peakOf(course),
    peakPercent: (100 * peakOf(course)) / peakOf(best),
    ...(reachedS >= 0 && { reachedS }),
    memoryMb: mean(course.memoryMb),
    memoryPercent: (100 * mean(course.memoryMb)) / mean(best.memoryMb),
    copiesMost: Math.max(...course.copies),
    surplusS: surplus.filter(Boolean).length,
    failed: course.failed,
  }
}

async function run({ rounds, seconds }: Options): Promise<Outcome> {
  // pm2 would ask its makers for a newer version.
  await enterOwnNetwork(PM2)
  if (!isInstalled('pm2', PM2.pm2)) throw new Error('pm2 could not be installed')
  const rows = await inRounds(rounds, async () => {
    const ends: (() => unknown)[] = []
    try {
      const courses = await measure(seconds, (end) => void ends.unshift(end))
      return CONTENDERS.map((each, i) => {
        const changes = courses[i]!.copies.flatMap((n, at, all) =>
          n === all[at - 1] ? [] : `${n} at ${at} s`,
        )
        if (each.copies === 'auto') progress(`copies: ${changes.join(', ')}`)
        const best = CONTENDERS.findIndex(({ hasDatabase }) => hasDatabase === each.hasDatabase)
        return rowOf(each, courses[i]!, courses[best]!)
      })
    } finally {
      for (const end of ends) await end()
    }
  })
  return {
    rows,
    paragraphs: [
      formatTable(rows, [
        { key: 'server', title: 'server' },
        { key: 'copies', title: 'copies' },
        { key: 'perSecond', title: 'requests/s', digits: 0 },
        { key: 'peakPerSecond', title: `after ${GROWTH_S} s of the peak`, digits: 0 },
        { key: 'peakPercent', title: '% of the best', digits: 0 },
        { key: 'reachedS', title: '90 % after, s' },
        { key: 'memoryMb', title: 'MiB', digits: 0 },
        { key: 'memoryPercent', title: '% of the best', digits: 0 },
        { key: 'copiesMost', title: 'most copies' },
        { key: 'surplusS', title: 'too many for, s' },
        { key: 'failed', title: 'failed' },
      ]),
    ],
    faults: rows.flatMap(({ server, copies, failed }) =>
      failed > 0 ? `${server}, ${copies}: ${failed} requests failed` : [],
    ),
  }
}

await runBenchmark<Options>({
  rounds: 1,
  options: [secondsOption(210)],
  quick: { seconds: 30 },
  run,
})
