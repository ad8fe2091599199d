/**
 * A front as people run it, beside HAProxy, nginx, Caddy and Traefik. Each round starts each proxy anew, so
 * the spread of the rounds is the error of the measurement.
 */
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { Option } from 'commander'
import { quantile } from '../test/helpers/load.ts'
import { freePorts } from '../test/helpers/ports.ts'
import { until } from '../test/helpers/until.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { besideOption, besideSetup } from './beside.ts'
import { Load, requireH2load } from './front/load.ts'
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
import { inSlices, type Sliced } from './front/slices.ts'
import { namesOption } from './options.ts'
import { pssMb } from './processes.ts'
import { formatCells, progress } from './report.ts'
import { inRounds, withSpread } from './rounds.ts'
import { browser, caseOf, isServed, runLoad, sampleDuring } from './site/loads.ts'
import { ARIES, aries, PROXIES, type ReverseProxy, type Site } from './site/proxies.ts'
import { type RestartRow, SITE_FIGURES, type SiteRow } from './site/rows.ts'

const SECONDS = { start: 4, steady: 3, large: 2 }
/** Load for each proxy. V8 still compiles during the first. */
const SLICED_MS = { uncounted: 1_500, counted: 1_000 }
/** The time around `aries restart`, and that of one point. */
const RESTART = { settleMs: 4_000, beforeMs: 2_000, afterMs: 14_000, stepMs: 500 }

interface Options extends RunOptions {
  readonly proxy: readonly string[]
  readonly beside?: string
  readonly restart: boolean
}

interface Running extends AsyncDisposable {
  readonly name: string
  readonly site: Site
  readonly pid: number
}

async function start(
  proxy: ReverseProxy,
  origins: readonly string[],
  warmUp = 'on',
): Promise<Running> {
  const [port = 0, gossip = 0, admin = 0] = await freePorts(3)
  const site = { folder: mkdtempSync(join(tmpdir(), 'aries-site-')), port, gossip, admin, origins }
  const child = spawnPinned(PROXY_CORE, ['env', `ARIES_WARM_UP=${warmUp}`, ...proxy.command(site)])
  const stop = async (): Promise<void> => {
    await stopProcess(child)
    rmSync(site.folder, { recursive: true })
  }
  try {
    await untilListening(child, port, proxy.version ? undefined : admin)
    await until(`${proxy.name} serves`, () => {
      const session = browser(site)
      return isServed(session).finally(() => session.destroy())
    })
  } catch (error) {
    await stop()
    throw error
  }
  return { name: proxy.name, site, pid: child.pid!, [Symbol.asyncDispose]: stop }
}

async function atFullLoad(all: readonly Running[], name: 'full' | 'large'): Promise<Sliced[]> {
  await using loads = new AsyncDisposableStack()
  const sides = []
  for (const { site, pid } of all) {
    const load = loads.adopt(await Load.start(caseOf(name), site.port), (each) => each.stop())
    sides.push({ pids: [pid], load })
  }
  // Large responses have just run alone.
  await inSlices(sides, name === 'full' ? SLICED_MS.uncounted : 0)
  return await inSlices(sides, SLICED_MS.counted)
}

async function measureRound(
  proxies: readonly ReverseProxy[],
  origins: readonly string[],
): Promise<SiteRow[]> {
  await using started = new AsyncDisposableStack()
  const all: Running[] = []
  const first: Awaited<ReturnType<typeof runLoad>>[] = []
  for (const proxy of proxies) {
    progress(proxy.name)
    const running = started.use(await start(proxy, origins))
    all.push(running)
    first.push(await runLoad(running.site, running.pid, 'steady', SECONDS.start))
  }
  const oneByOne = async (load: 'steady' | 'large') => {
    const results = []
    for (const { site, pid } of all) results.push(await runLoad(site, pid, load, SECONDS[load]))
    return results
  }
  const full = await atFullLoad(all, 'full')
  // A pause would count as latency.
  const largeAlone = await oneByOne('large')
  const large = await atFullLoad(all, 'large')
  const steady = await oneByOne('steady')
  const failures = [
    ...[first, largeAlone, steady].map((results) => results.map(({ failed }) => failed)),
    ...[full, large].map((results) => results.map(({ errors }) => errors)),
  ]
  return all.map(({ name, pid }, i) => ({
    proxy: name,
    startP99Ms: first[i]!.p99Ms,
    steadyCpuUs: steady[i]!.cpuUs,
    fullCpuUs: full[i]!.cpuUs,
    largeCpuUs: large[i]!.cpuUs,
    largeP99Ms: largeAlone[i]!.p99Ms,
    memoryMb: pssMb([pid]),
    failed: failures.reduce((sum, counts) => sum + counts[i]!, 0),
  }))
}

async function restart(
  origins: readonly string[],
  warmUp: RestartRow['warmUp'],
): Promise<RestartRow> {
  progress(`aries restart, warm-up ${warmUp}`)
  const { settleMs, beforeMs, afterMs, stepMs } = RESTART
  await using running = await start(PROXIES[0]!, origins, warmUp)
  const { site, pid } = running
  await runLoad(site, pid, 'full', SECONDS.start)
  let commandMs = 0
  const samples = await sampleDuring(site, async () => {
    await sleep(settleMs + beforeMs)
    commandMs = performance.now()
    const command = spawnPinned(LOAD_CORE, [
      'nice',
      ...ARIES,
      'restart',
      'f1',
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
  requireH2load()
  if (canPin) spawnSync('taskset', ['-apc', `${LOAD_CORE}`, `${process.pid}`])
  const { proxies = [], missing = [] } = Object.groupBy(
    PROXIES.filter(({ name }) => options.proxy.includes(name)),
    ({ version }) => (!version || isCommand(version[0]) ? 'proxies' : 'missing'),
  )
  if (options.beside !== undefined) {
    const program = [process.execPath, join(options.beside, 'src/cli/bin.js')]
    const name = `Aries ${besideSetup(options.beside).beside}`
    proxies.push({ name, command: (site) => aries(site, program) })
  }
  const origin = await forkPinned<{ http: number[] }>(
    LOAD_CORE,
    fileURLToPath(new URL('./front/origin-child.ts', import.meta.url)),
  )
  const origins = origin.told.http.map((port) => `127.0.0.1:${port}`)
  try {
    const restarts: RestartRow[] = []
    if (options.restart) restarts.push(await restart(origins, 'off'), await restart(origins, 'on'))
    else {
      // Otherwise the first proxy would meet a cold origin.
      await using first = await start(PROXIES[0]!, origins, 'off')
      await runLoad(first.site, first.pid, 'full', SECONDS.large)
    }
    const rows = await inRounds(options.rounds, () => measureRound(proxies, origins))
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
  options: [
    namesOption('--proxy', PROXIES),
    besideOption('also the Aries of another checkout, such as the last release'),
    new Option('--no-restart', 'do not measure the latency around `aries restart`'),
  ],
  rounds: 3,
  quick: { rounds: 1 },
  help: 'Needs h2load (nghttp2-client). Caddy and Traefik are in conda-forge.',
  run,
})
