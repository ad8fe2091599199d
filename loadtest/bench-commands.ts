/** The same copies of Express behind a `command`, as upstreams of Aries, and behind nginx. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Site } from '../test/contract/commands/site.ts'
import { isOk } from '../test/contract/releases/fleet.ts'
import { until } from '../test/helpers/until.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { CASES, type CommandCase, LAYOUT, PORTS, type ProxyName } from './commands/cases.ts'
import { pushExpress, startOthers } from './commands/servers.ts'
import { BASE } from './front/cases.ts'
import { Load, requireH2load } from './front/load.ts'
import { isCommand } from './front/pinned.ts'
import { namesOption, secondsOption } from './options.ts'
import { enterOwnNetwork } from './own-network.ts'
import { cpuBetween, cpuOf } from './processes.ts'
import { formatTable, progress } from './report.ts'
import { inRounds, type Summary } from './rounds.ts'

/** The proxies take short turns, so that a slow second of the machine affects all alike. */
const TURN_MS = 250
/** For the requests that are under way when their client is paused. */
const GAP_MS = 40
/** For each front. Three fronts share the cores with their compilers, and get a third of the requests each. */
const WARM_UP_SECONDS = 5
/** On the machine of the front, a command must reach this part of the rate of upstreams. */
const PERCENT_MIN = 90

interface Options extends RunOptions {
  readonly seconds: number
  readonly cases: readonly string[]
}

interface CommandRow {
  readonly copies: string
  readonly proxy: ProxyName
  readonly perSecond: number
  /** Of the rate of the second proxy of its case. */
  readonly percent: number
  /** Of the proxies, and for a command of the relays of the nodes. */
  readonly cpuUs: number
  readonly relayUs: number
  readonly failed: number
}

interface Side extends Pick<CommandRow, 'copies' | 'proxy'> {
  readonly pids: readonly number[]
  readonly relayPids: readonly number[]
  readonly loads: readonly Load[]
}

async function measure(sides: readonly Side[], seconds: number): Promise<CommandRow[]> {
  const sums = sides.map((side) => ({ ...side, ranMs: 0, proxyUs: 0, relayUs: 0 }))
  for (let turn = 0; turn < (1_000 * seconds) / TURN_MS; turn++) {
    for (const sum of turn % 2 === 0 ? sums : sums.toReversed()) {
      const [proxy, relay] = [cpuOf(sum.pids), cpuOf(sum.relayPids)]
      const beganMs = performance.now()
      for (const load of sum.loads) load.resume()
      await sleep(TURN_MS)
      for (const load of sum.loads) load.pause()
      sum.ranMs += performance.now() - beganMs
      await sleep(GAP_MS)
      sum.proxyUs += cpuBetween(proxy, cpuOf(sum.pids), 1).cpuUs
      sum.relayUs += cpuBetween(relay, cpuOf(sum.relayPids), 1).cpuUs
    }
  }
  const rows = sums.map(({ copies, proxy, loads, ranMs, proxyUs, relayUs }) => {
    const taken = loads.map((load) => load.take())
    const count = taken.reduce((sum, each) => sum + each.count, 0)
    const failed = taken.reduce((sum, each) => sum + each.errors, 0)
    const cpu = { cpuUs: proxyUs / count, relayUs: relayUs / count }
    return { copies, proxy, perSecond: (1_000 * count) / ranMs, ...cpu, failed }
  })
  return rows.map((row) => ({ ...row, percent: (100 * row.perSecond) / rows[1]!.perSecond }))
}

/** `pidsOf`: the processes of each proxy and the relays, by machine. Those of machines without load do not count. */
async function runCase(
  site: Site,
  pidsOf: Record<ProxyName | 'relays', readonly number[]>,
  { title, path, fronts, relays, connections, proxies }: CommandCase,
  { rounds, seconds }: Options,
): Promise<Summary<CommandRow>[]> {
  progress(`copies ${title}`)
  const sides: Side[] = []
  try {
    for (const proxy of proxies) {
      const loads: Load[] = []
      const relayPids = proxy === 'Aries, command' ? relays.map((i) => pidsOf.relays[i]!) : []
      sides.push({ copies: title, proxy, pids: pidsOf[proxy].slice(0, fronts), relayPids, loads })
      for (let i = 0; i < fronts; i++) {
        const [host, port] = [site.machines.address(i), PORTS[proxy]]
        await until(`${proxy} serves`, () => isOk(`${host}:${port}`, path))
        loads.push(await Load.start({ ...BASE, name: title, path, connections }, port, host))
      }
    }
    await measure(sides, WARM_UP_SECONDS * fronts)
    return await inRounds(rounds, () => measure(sides, seconds))
  } finally {
    await Promise.all(sides.flatMap(({ loads }) => loads.map((load) => load.stop())))
  }
}

async function run(options: Options): Promise<Outcome> {
  requireH2load()
  if (!isCommand('nginx')) throw new Error('nginx is missing: apt-get install nginx-light')
  await enterOwnNetwork()
  const ends: (() => unknown)[] = []
  const teardown = (end: () => unknown): void => void ends.unshift(end)
  try {
    const site = await Site.open({ teardown, passing: () => true, comment: progress }, LAYOUT)
    const others = startOthers(site, await pushExpress(site), teardown)
    const members = (await site.status()).toSorted((a, b) => a.id.localeCompare(b.id))
    const pidsOf = {
      ...others,
      'Aries, command': members.flatMap(({ id, pid }) => (id.startsWith('f') ? pid : [])),
      relays: members
        .flatMap(({ processes = [] }) => processes)
        .flatMap(({ role, pid }) => (role === 'relay' ? pid : [])),
    }
    const rows: Summary<CommandRow>[] = []
    // The own machine comes first: a front that encrypts has V8 compile its other code differently.
    for (const each of CASES.filter(({ name }) => options.cases.includes(name)))
      rows.push(...(await runCase(site, pidsOf, each, options)))
    const { percent, copies } = rows[0]!
    const isSlow = !options.quick && copies === CASES[0]!.title && percent < PERCENT_MIN
    return {
      rows,
      paragraphs: [
        formatTable(rows, [
          { key: 'copies', title: 'copies' },
          { key: 'proxy', title: 'proxy' },
          { key: 'perSecond', title: 'requests/s', digits: 0, spread: true },
          { key: 'percent', title: '% of the second', digits: 0, spread: true },
          { key: 'cpuUs', title: 'CPU µs/request', digits: 1, spread: true },
          { key: 'relayUs', title: 'in the relay', digits: 1, spread: true },
          { key: 'failed', title: 'failed' },
        ]),
      ],
      faults: [
        ...rows
          .filter(({ proxy, failed }) => proxy.startsWith('Aries') && failed > 0)
          .map(({ proxy, copies, failed }) => `${proxy}, ${copies}: ${failed} requests failed`),
        ...(isSlow ? [`a command has only ${percent.toFixed(0)} % of the rate of upstreams`] : []),
      ],
    }
  } finally {
    for (const end of ends) await end()
  }
}

await runBenchmark<Options>({
  rounds: 3,
  options: [secondsOption(2), namesOption('--cases', CASES)],
  quick: { rounds: 1, seconds: 2 },
  run,
})
