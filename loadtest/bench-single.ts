/** How often a failover of the shipped PostgreSQL stops a command with `count: 1`, and for how long. */
import { setTimeout as sleep } from 'node:timers/promises'
import { backgroundOf, ticksIn } from '../test/contract/commands/background.ts'
import { Site } from '../test/contract/commands/site.ts'
import { Machines } from '../test/helpers/machines.ts'
import { until } from '../test/helpers/until.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { enterOwnNetwork } from './own-network.ts'
import { formatCells, progress } from './report.ts'
import { ManagedStore } from './year/managed-store.ts'

const EVENTS = { planned: 'a planned stop of the primary', cut: 'a power cut of the primary' }
/** The members share the machine of the monitor, which no event touches. */
const LAYOUT = [[], [], ['f1', 'n1']]
/** A copy that has outlived an event by the default lease is safe. */
const LEASE_MS = 5_000

interface Row {
  readonly event: string
  readonly isStopped: boolean
  /** The longest time without a line of the single copy. */
  readonly gapMs: number
  readonly hasStoppedOthers: boolean
}

async function fail(site: Site, store: ManagedStore, event: string): Promise<Row> {
  const { machines, fleet } = site
  const primary = await store.machineOf('primary')
  const pids = async () => (await site.settled(3)).map(({ command, pid }) => ({ command, pid }))
  const before = await pids()
  const { length } = ticksIn(fleet.root)
  if (event === EVENTS.planned) await store.shutDown(primary)
  else {
    machines.cut(indexOf(primary))
    store.crash(primary)
  }
  const write = ['psql', '-Xw', '-c', 'SELECT txid_current()', `${store.url}&connect_timeout=2`]
  const takesWrites = async () => (await store.run('f3', 'nobody', ...write)) !== ''
  await Promise.all([until('the standby takes writes', takesWrites), sleep(LEASE_MS)])
  machines.mend(indexOf(primary))
  store.boot(primary)
  await store.machineOf('standby')
  const ended = (await pids()).filter(({ pid }) => !before.some((each) => each.pid === pid))
  const ticks = ticksIn(fleet.root).slice(length - 1)
  return {
    event,
    isStopped: ended.some(({ command }) => command === 'clock'),
    gapMs: Math.max(...ticks.slice(1).map(({ atMs }, i) => atMs - ticks[i]!.atMs)),
    hasStoppedOthers: ended.some(({ command }) => command === 'mailer'),
  }
}

function indexOf(id: string): number {
  return Number(id.slice(1)) - 1
}

async function run({ rounds }: RunOptions): Promise<Outcome> {
  await enterOwnNetwork()
  await using ends = new AsyncDisposableStack()
  const machines = ends.adopt(await Machines.start(LAYOUT.length), (each) => each.stop())
  const hostOf = (id: string): string => machines.address(indexOf(id))
  const store = new ManagedStore({ ids: ['f1', 'f2', 'f3'], machines, indexOf, hostOf })
  ends.defer(() => store.stop())
  await store.setUp()
  await store.machineOf('standby')
  await store.enableWatcher()
  const teardown = (end: () => unknown) => ends.defer(async () => void (await end()))
  const owner = { teardown, passing: () => true, comment: progress }
  const site = await Site.on(owner, machines, store.url, { layout: LAYOUT, env: {} })
  site.configure({
    host: { spare: false },
    listeners: [{ http: '0.0.0.0:8080' }],
    routes: [{ path: '/*', respond: { status: 404 } }],
    commands: { clock: 'node job.mjs', mailer: { command: 'node job.mjs', count: 2 } },
  })
  site.fleet.write({ 'job.mjs': backgroundOf(site.fleet.root, 'v1') })
  await site.fleet.push()
  const rows: Row[] = []
  for (let round = 0; round < rounds; round++) {
    for (const event of Object.values(EVENTS)) {
      rows.push(await fail(site, store, event))
      progress(JSON.stringify(rows.at(-1)))
    }
  }
  const cells = Array.from(
    Map.groupBy(rows, ({ event }) => event),
    ([event, own]) => {
      const gaps = own.flatMap(({ isStopped, gapMs }) => (isStopped ? gapMs / 1_000 : []))
      return [event, `${gaps.length} of ${own.length}`, gaps.map((s) => s.toFixed(1)).join(', ')]
    },
  )
  return {
    rows,
    paragraphs: [formatCells([['event', 'stopped the single copy', 'for, s'], ...cells])],
    faults: rows.flatMap(({ event, hasStoppedOthers }) =>
      hasStoppedOthers ? `${event} has stopped a copy of a command with \`count: 2\`` : [],
    ),
  }
}

await runBenchmark({ rounds: 5, quick: { rounds: 1 }, run })
