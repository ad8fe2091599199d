/** What the scenarios with several machines share: a product with state, its clients, and the logs of a failure. */
import { once } from 'node:events'
import { request } from 'node:http'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { inspect } from 'node:util'
import type { Test } from 'tap'
import { parse, stringify } from 'yaml'
import { until } from '../../helpers/until.ts'
import type { Files } from '../../helpers/write-files.ts'
import type { Lab, Server } from './lab.ts'

const PAUSE_MS = 50
const CLIENTS = [
  ['commands', 'GET', '/'],
  ['commands', 'GET', '/'],
  ['singleCopy', 'GET', '/single'],
  ...['a', 'b', 'c', 'd'].map((key) => ['workers', 'POST', `/counter/${key}`] as const),
] as const
export const PSQL = 'runuser -u postgres -- env -C / psql -XAt'

const SMALL_PRODUCT = {
  Procfile: 'web: npm start\nclock: node clock.js\n',
  'clock.js': 'setInterval(() => {}, 1000)\n',
}

const STATEFUL = {
  'single.js': `import { createServer } from 'node:http'
createServer(({ url }, response) => response[url.endsWith('?endless') ? 'write' : 'end']('single')).listen(process.env.PORT)\n`,
  'counter.js': `import { Worker } from 'aries'
export default class extends Worker {
  fetch() {
    this.state.set('n', (this.state.get('n') ?? 0) + 1)
    return Response.json(this.state.get('n'))
  }
}\n`,
  'timer.js': `import { Worker } from 'aries'
export default class extends Worker {
  fetch() {
    this.setAlarm('tick', { everyMs: 2000 })
    return Response.json(this.state.get('times') ?? [])
  }
  alarm() {
    this.state.set('times', [...(this.state.get('times') ?? []), Date.now()].slice(-200))
  }
}\n`,
}

/** Adds workers that write and a single copy to a project with a Procfile. By default, that is Express with a background process. */
export async function initProduct(
  { laptop }: Lab,
  files: Files = SMALL_PRODUCT,
  settings: object = {},
): Promise<void> {
  await laptop.write({ ...files, ...STATEFUL })
  await laptop.run('aries init')
  const config = parse(laptop.read('config/aries.yaml'))
  config.routes.unshift(
    { path: '/counter/:key', worker: '../counter.js' },
    { path: '/timer/:key', worker: '../timer.js' },
    { path: '/single', backend: 'single' },
  )
  const backends = { single: { command: 'node single.js', count: 1 } }
  await laptop.write({ 'config/aries.yaml': stringify({ ...config, backends, ...settings }) })
}

export interface Seen {
  readonly failures: string[]
  /** Counts that were acknowledged twice. */
  readonly lost: string[]
  /** The longest time between two answers. */
  readonly gapsMs: Record<(typeof CLIENTS)[number][0], number>
}

/** Each client has a new connection for each request. Writes are POSTs, which nobody repeats. */
export async function withClients(
  host: string,
  action: () => Promise<unknown>,
  timeoutMs = 60_000,
): Promise<Seen> {
  const seen: Seen = { failures: [], lost: [], gapsMs: { commands: 0, singleCopy: 0, workers: 0 } }
  let isOver = false
  const answeredMs = CLIENTS.map(() => 0)
  const clients = CLIENTS.map(async ([kind, method, path], i) => {
    for (let last = 0; !isOver; await sleep(PAUSE_MS)) {
      try {
        const signal = AbortSignal.timeout(timeoutMs)
        const [response] = await once(
          request({ host, path, method, signal, agent: false }).end(),
          'response',
        )
        const body = await text(response)
        if (response.statusCode !== 200) throw new Error(`${response.statusCode} ${body}`)
        if (Number(body) <= last) seen.lost.push(`${path}: ${body} after ${last}`)
        last = Number(body)
        const nowMs = Math.round(performance.now())
        seen.gapsMs[kind] = Math.max(seen.gapsMs[kind], nowMs - (answeredMs[i] || nowMs))
        answeredMs[i] = nowMs
      } catch (error) {
        seen.failures.push(`${new Date().toISOString()} ${path}: ${error}`)
      }
    }
  })
  const allAnswer = (sinceMs = performance.now()) =>
    until('all clients are served', () => answeredMs.every((ms) => ms > sinceMs), 60_000)
  try {
    await allAnswer()
    await action()
    await allAnswer()
  } finally {
    isOver = true
    await Promise.all(clients)
  }
  return seen
}

export async function failsNoRequest(
  t: Test,
  name: string,
  host: string,
  action: () => Promise<unknown>,
) {
  const beganMs = performance.now()
  const { failures, lost, gapsMs } = await withClients(host, action)
  const took = `${Math.round((performance.now() - beganMs) / 1_000)} s, longest pauses ${JSON.stringify(gapsMs)}`
  t.same(
    [...lost, ...failures].slice(0, 10),
    [],
    `${name} fails no request and loses no write (${took})`,
  )
}

/** Clients of `host` must be served again in time. The machine stays dead. */
export async function survivesPowerCut(t: Test, host: string, server: Server): Promise<void> {
  const cut = () => server.cutPower().then(() => sleep(1_000))
  const { lost, gapsMs } = await withClients(host, cut, 1_000)
  t.same(lost, [], `the power cut of ${server.address} loses no write`)
  t.ok(
    gapsMs.commands <= 6_000 && gapsMs.singleCopy <= 10_000,
    `clients are served again after ${JSON.stringify(gapsMs)} ms`,
  )
}

/** Resolves with the output of set-up. */
export async function setUp(t: Test, { laptop }: Lab, words = ''): Promise<string> {
  const output = await laptop.run(`aries setup ${words} 2>&1`)
  t.comment(output)
  return output
}

/** Until the store has its standby, and the status has no warning. */
export async function isWhole(lab: Lab, monitor: Server): Promise<void> {
  const query =
    'SELECT count(*) FROM aries.servers() WHERE role IS NOT NULL AND is_healthy AND is_candidate'
  const hasStandby = async () =>
    (await monitor.try(`${PSQL} -p 7332 pg_auto_failover -c '${query}'`)).stdout === '2\n'
  await until('the store has its standby', hasStandby, 120_000)
  const isClean = async (): Promise<boolean> => {
    const status = await lab.laptop.run('aries status')
    // For some minutes, it tells of the limits that a power cut has reached.
    const warnings = status.split('WARNINGS\n')[1]?.replaceAll(/.* was reached .*/g, '')
    if (warnings?.trim() || !/ (\d+) members, \1 ready/.test(status)) throw new Error(status)
    // The machines share the cores of the test.
    if (!/one machine: (yes|no, because the others lack the CPU[^,;]*)$/m.test(status))
      throw new Error(status)
    return true
  }
  await until('the status has no warning', isClean, 90_000)
}

/** Runs a scenario, and shows the journals of the machines if it fails. */
export async function withJournals(
  t: Test,
  servers: readonly Server[],
  scenario: () => Promise<void>,
) {
  await scenario().catch((error: Error) => t.fail(inspect(error)))
  for (const server of t.passing() ? [] : servers) {
    const script = `for unit in front node postgres members; do journalctl --no-pager --output short-precise --lines 60 --unit "aries-$unit*"; done`
    console.error(server.address, await server.run(script).catch(String))
  }
}
