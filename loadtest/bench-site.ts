/** A front as people run it, beside HAProxy, nginx, Caddy and Traefik. Each round starts each proxy anew. */
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { quantile } from '../test/helpers/load.ts'
import { freePorts } from '../test/helpers/ports.ts'
import { until } from '../test/helpers/until.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import {
  canPin,
  commandEnv,
  forkPinned,
  isCommand,
  LOAD_CORE,
  PROXY_CORE,
  spawnPinned,
  stopProcess,
  untilListening,
} from './front/pinned.ts'
import { namesOption } from './options.ts'
import { pssMb } from './processes.ts'
import { formatCells, progress } from './report.ts'
import { inRounds, withSpread } from './rounds.ts'
import { browser, isServed, type LOADS, runLoad, sampleDuring } from './site/loads.ts'
import { ARIES, PROXIES, type ReverseProxy, type Site } from './site/proxies.ts'
import { type RestartRow, SITE_FIGURES, type SiteRow } from './site/rows.ts'

const SECONDS = 4
/** The time around `aries restart`, and that of one point. */
const RESTART = { settleMs: 4_000, beforeMs: 2_000, afterMs: 14_000, stepMs: 500 }

interface Options extends RunOptions {
  readonly proxy: readonly string[]
}

async function withProxy<T>(
  proxy: ReverseProxy,
  origins: readonly string[],
  use: (site: Site, pid: number) => Promise<T>,
  warmUp = 'on',
): Promise<T> {
  const [port = 0, gossip = 0, admin = 0] = await freePorts(3)
  const site = { folder: mkdtempSync(join(tmpdir(), 'aries-site-')), port, gossip, admin, origins }
  const child = spawnPinned(PROXY_CORE, ['env', `ARIES_WARM_UP=${warmUp}`, ...proxy.command(site)])
  try {
    await untilListening(child, port, proxy.version ? undefined : admin)
    await until(`${proxy.name} serves`, () => {
      const session = browser(site)
      return isServed(session).finally(() => session.destroy())
    })
    return await use(site, child.pid!)
  } finally {
    await stopProcess(child)
    rmSync(site.folder, { recursive: true })
  }
}

async function measure({ name }: ReverseProxy, site: Site, pid: number): Promise<SiteRow> {
  progress(name)
  let failed = 0
  const run = async (load: keyof typeof LOADS) => {
    const result = await runLoad(site, pid, load, SECONDS)
    failed += result.failed
    return result
  }
  const startP99Ms = (await run('steady')).p99Ms
  // Not counted, because V8 still compiles.
  await run('full')
  const fullCpuUs = (await run('full')).cpuUs
  const { cpuUs: largeCpuUs, p99Ms: largeP99Ms } = await run('large')
  const steadyCpuUs = (await run('steady')).cpuUs
  return {
    proxy: name,
    startP99Ms,
    steadyCpuUs,
    fullCpuUs,
    largeCpuUs,
    largeP99Ms,
    memoryMb: pssMb([pid]),
    failed,
  }
}

async function restart(site: Site, pid: number, warmUp: RestartRow['warmUp']): Promise<RestartRow> {
  progress(`aries restart, warm-up ${warmUp}`)
  const { settleMs, beforeMs, afterMs, stepMs } = RESTART
  await runLoad(site, pid, 'full', SECONDS)
  let commandMs = 0
  const samples = await sampleDuring(site, async () => {
    await sleep(settleMs + beforeMs)
    commandMs = performance.now()
    const command = spawnPinned(LOAD_CORE, [
      'nice',
      ...ARIES,
      'restart',
      '--admin',
      `127.0.0.1:${site.admin}`,
    ])
    const [[code]] = await Promise.all([once(command, 'exit'), sleep(afterMs)])
    if (code !== 0) throw new Error(`aries restart ended with ${code}`)
  })
  const shown = samples.filter(
    ({ startedMs }) => startedMs >= commandMs - beforeMs && startedMs < commandMs + afterMs,
  )
  const steps = Map.groupBy(shown, ({ startedMs }) => Math.floor((startedMs - commandMs) / stepMs))
  const points = Array.from(
    steps,
    ([step, all]) =>
      [
        (step * stepMs) / 1_000,
        quantile(
          all.map(({ ms }) => ms),
          0.99,
        ),
      ] as const,
  )
  return {
    warmUp,
    points: points.sort(([a], [b]) => a - b),
    failed: samples.filter((one) => !one.isServed).length,
  }
}

function versionOf([program, argument]: readonly [string, string]): string {
  const { stdout, stderr } = spawnSync(program, [argument], { encoding: 'utf8', env: commandEnv() })
  return /\d+\.\d+\.\d+/.exec(stdout + stderr)?.[0] ?? 'unknown'
}

async function run(options: Options): Promise<Outcome> {
  if (!isCommand('h2load')) throw new Error('h2load is missing: apt-get install nghttp2-client')
  if (canPin) spawnSync('taskset', ['-apc', `${LOAD_CORE}`, `${process.pid}`])
  const { proxies = [], missing = [] } = Object.groupBy(
    PROXIES.filter(({ name }) => options.proxy.includes(name)),
    ({ version }) => (!version || isCommand(version[0]) ? 'proxies' : 'missing'),
  )
  const origin = await forkPinned<{ http: number[] }>(
    LOAD_CORE,
    fileURLToPath(new URL('./front/origin-child.ts', import.meta.url)),
  )
  const origins = origin.told.http.map((port) => `127.0.0.1:${port}`)
  try {
    // First, because that also warms the origin.
    const restarts: RestartRow[] = []
    for (const warmUp of ['off', 'on'] as const) {
      restarts.push(
        await withProxy(PROXIES[0]!, origins, (...started) => restart(...started, warmUp), warmUp),
      )
    }
    const rows = await inRounds(options.rounds, async () => {
      const round: SiteRow[] = []
      for (const proxy of proxies)
        round.push(await withProxy(proxy, origins, (...started) => measure(proxy, ...started)))
      return round
    })
    const titles = { ...SITE_FIGURES, failed: 'failed requests' }
    const table = (Object.keys(titles) as (keyof typeof titles)[]).map((key) => [
      titles[key],
      ...rows.map((row) => withSpread(row[key], row.spread?.[key], (value) => value.toFixed(0))),
    ])
    const own = [...restarts, ...rows.filter(({ proxy }) => proxy === 'Aries')]
    return {
      rows: [...rows, ...restarts],
      setup: Object.fromEntries(
        proxies.flatMap(({ name, version }) => (version ? [[name, versionOf(version)]] : [])),
      ),
      paragraphs: [
        formatCells([['', ...rows.map(({ proxy }) => proxy)], ...table]),
        ...restarts.map(
          ({ warmUp, points }) =>
            `p99 in ms around \`aries restart\`, warm-up ${warmUp}: ${points.map(([, ms]) => ms.toFixed(0)).join(' ')}`,
        ),
        ...missing.map(({ name }) => `${name} is not installed`),
      ],
      faults: own.some(({ failed }) => failed > 0) ? ['requests through Aries failed'] : [],
    }
  } finally {
    await stopProcess(origin.child)
  }
}

await runBenchmark<Options>({
  options: [namesOption('--proxy', PROXIES)],
  rounds: 3,
  quick: { rounds: 1 },
  help: 'Needs h2load (nghttp2-client). Caddy and Traefik are in conda-forge.',
  run,
})
