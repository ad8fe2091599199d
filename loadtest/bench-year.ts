/** `npm run bench -- year`: what the events of a year cost the clients of each kind of program. */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Option } from 'commander'
import { type Random, sample, seededRandom } from '../src/base/world.ts'
import { isInstalled } from '../test/addresses/programs.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { countOption, listOption } from './options.ts'
import { enterOwnNetwork } from './own-network.ts'
import { formatCells, progress } from './report.ts'
import { Clients, type Harms } from './year/clients.ts'
import { Cluster } from './year/cluster.ts'
import { EVENTS } from './year/events.ts'
import { startUpstream } from './year/requests.ts'
import {
  cellOf,
  EVENT_NAMES,
  type EventName,
  FIVE_NINES_SECONDS,
  type Play,
  PROGRAM_NAMES,
  type ProgramName,
  plannedFailuresOf,
  REPAIR_SECONDS,
  tableOf,
  titleOf,
  yearSecondsOf,
} from './year/year.ts'

/** The harm has ended when a stretch has none. A stretch outlasts a flap of a link, and the wait before a failback. */
const STRETCH_MS = 12_000
const STRETCHES_MAX = 5
/** An event begins at a drawn moment within this time. */
const PAUSE_MS_MAX = 3_000
/** A front tries a failback that it has put off at least every five minutes. */
const FAILBACK_SECONDS_MAX = 330
const NEEDS =
  'Needs root and `apt-get install nftables iputils-ping pg-auto-failover-cli postgresql-15-auto-failover`.'

interface Options extends RunOptions {
  readonly events?: readonly EventName[]
  readonly programs?: readonly ProgramName[]
  readonly cases?: string
  readonly seed: number
  readonly logs?: string
}

type Turn = Pick<Play, 'round' | 'event' | 'drawn'>

/** Each round has all events, in an order of its own. */
function drawTurns(options: Options, random: Random): Turn[] {
  const { events = EVENT_NAMES, cases: wanted, rounds } = options
  const decks = events.map((event) => {
    const { cases, shuffle, draws = 1 } = EVENTS[event]
    const names = Object.keys(cases)
    const all = shuffle?.(random) ?? sample(random, names, names.length)
    const deck = all.filter((name) => name.includes(wanted ?? ''))
    return { event, count: wanted === undefined ? draws : deck.length, deck }
  })
  return Array.from({ length: rounds }, (_, round) => {
    const turns = decks.flatMap(({ event, count, deck }) =>
      Array.from({ length: count }, (_, i) => {
        return { round: round + 1, event, drawn: deck[(round * count + i) % deck.length]! }
      }),
    )
    return sample(random, turns, turns.length)
  }).flat()
}

const isHarmless = (harms: Harms): boolean =>
  [...harms.values()].every(({ outageSeconds }) => outageSeconds === 0)

/** Waits until the harm has ended. If it does not end, resolves with that of the last stretch. */
async function awaitHealing(clients: Clients): Promise<Harms | undefined> {
  for (let stretch = 1; ; stretch++) {
    const harms = clients.count()
    await sleep(STRETCH_MS)
    if (isHarmless(harms()) && !clients.areWaiting) return undefined
    if (stretch === STRETCHES_MAX) return harms()
  }
}

/** No failback happens during long answers, so later events would hit a front with all clients or with none. */
async function shareAddresses(cluster: Cluster, clients: Clients): Promise<void> {
  if (await cluster.areAddressesShared()) return
  const awaitFailback = async (): Promise<void> => {
    for (let seconds = 0; !(await cluster.areAddressesShared()); seconds++) {
      if (seconds === FAILBACK_SECONDS_MAX) throw new Error('one front keeps both virtual IPs')
      await sleep(1_000)
    }
  }
  cluster.note('FAILBACK, whose harm does not count')
  await clients.pauseLongAnswers(awaitFailback())
  await awaitHealing(clients)
}

/** The harm includes that of the repair. */
async function play(turn: Turn, cluster: Cluster, clients: Clients, random: Random) {
  await shareAddresses(cluster, clients)
  const harms = clients.count()
  await sleep(random.next() * PAUSE_MS_MAX)
  cluster.note(`BEGINS ${titleOf(turn)}`)
  const repair = await EVENTS[turn.event].cases[turn.drawn]!(cluster, random)
  let lasting: Harms | undefined
  if (typeof repair === 'function') {
    lasting = await awaitHealing(clients)
    await cluster.aries('status')
    cluster.note('REPAIR')
    await repair()
  }
  await cluster.awaitWhole()
  // Further events would be blamed for that harm.
  if (await awaitHealing(clients)) throw new Error(`the harm outlasts ${titleOf(turn)}`)
  const unwatched = (1_000 * REPAIR_SECONDS) / STRETCH_MS - STRETCHES_MAX
  const harmed = Array.from(harms(), ([name, harm]) => {
    const more = unwatched * (lasting?.get(name)?.outageSeconds ?? 0)
    return [name, { ...harm, outageSeconds: harm.outageSeconds + more }] as const
  }).filter(([, { outageSeconds, closed }]) => outageSeconds > 0 || closed > 0)
  return { ...turn, isHealed: !lasting, harm: Object.fromEntries(harmed) } satisfies Play
}

async function playAll(options: Options, folder: string, plays: Play[], faults: string[]) {
  const random = seededRandom(options.seed)
  const turns = drawTurns(options, random)
  if (turns.length === 0) throw new Error(`no case has "${options.cases}" in its name`)
  await using stack = new AsyncDisposableStack()
  for (const signal of ['SIGINT', 'SIGTERM']) {
    // The terminal and the process outside of this network both send the signal.
    process.on(
      signal,
      () => stack.disposed || void stack.disposeAsync().then(() => process.exit(1)),
    )
  }
  const cluster = stack.adopt(await Cluster.create(folder), (each) => each.stop())
  const upstream = stack.adopt(await startUpstream(), (each) => each.stop())
  progress('setting up PostgreSQL and three machines')
  await cluster.start()
  const { programs = PROGRAM_NAMES } = options
  const clients = stack.adopt(new Clients(), (each) => each.stop())
  await clients.start(programs, upstream.events, (text) => cluster.note(text))
  await awaitHealing(clients)
  for (const [i, turn] of turns.entries()) {
    progress(`${i + 1} of ${turns.length}: ${titleOf(turn)}`)
    const played = await play(turn, cluster, clients, random).catch((error: Error) => {
      faults.push(`the run ends early: ${error.message}`)
    })
    if (!played) break
    const cells = Object.entries(played.harm).map(([name, harm]) => `${name} ${cellOf(harm)}`)
    progress(`  ${cells.join(', ') || 'no harm'}${played.isHealed ? '' : '; it does not heal'}`)
    plays.push(played)
  }
  progress('looking for each write')
  await clients.endLoad()
  // A write that is only in the memory of its worker must not pass.
  await cluster.crashNodes()
  faults.push(...(await clients.audit()))
}

let hasPlannedFailures = false

async function run(options: Options): Promise<Outcome> {
  if (process.getuid?.() !== 0 || !['nft', 'ping', 'pg_autoctl'].every(isInstalled)) {
    progress(`error: ${NEEDS}`)
    process.exit(1)
  }
  await enterOwnNetwork()
  const folder = resolve(options.logs ?? mkdtempSync(join(tmpdir(), 'aries-year-')))
  mkdirSync(folder, { recursive: true })
  const plays: Play[] = []
  const faults: string[] = []
  await playAll(options, folder, plays, faults).catch((error: Error) => faults.push(error.message))
  const keepsLogs = options.logs !== undefined || faults.length > 0
  if (!keepsLogs) rmSync(folder, { recursive: true })
  const { programs = PROGRAM_NAMES } = options
  const misses = programs.filter((name) => yearSecondsOf(plays, name) > FIVE_NINES_SECONDS)
  const failures = plays.flatMap(plannedFailuresOf)
  hasPlannedFailures = failures.length > 0
  const paragraphs = [
    formatCells(tableOf(plays, programs)),
    'A cell has the mean outage seconds of an event; after a semicolon, the connections that closed.',
    misses.length > 0 ? `More than ${FIVE_NINES_SECONDS} s in a year: ${misses.join(', ')}` : '',
    failures.map((failure) => `MISS: ${failure}`).join('\n'),
    keepsLogs ? `The logs are in ${folder}; begin with year.log.` : '',
  ]
  return { rows: plays, paragraphs, faults, setup: { seed: `${options.seed}` } }
}

await runBenchmark<Options>({
  options: [
    listOption('--events', 'the rows', EVENT_NAMES),
    listOption('--programs', 'the columns', PROGRAM_NAMES),
    new Option('--cases <text>', 'in place of drawn cases, all that have this text in their name'),
    countOption('--seed <n>', 'draws the order, the moments and the machines', 1),
    new Option('--logs <folder>', 'keep the logs of the members, the commands and the clients'),
  ],
  rounds: 2,
  quick: { events: ['calm', 'push', 'primary-cut'], rounds: 1 },
  help: NEEDS,
  run,
})
// Unlike a run with faults, such a run can be published, and its page lists the misses.
if (hasPlannedFailures) process.exitCode = 1
