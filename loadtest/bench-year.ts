/** `npm run bench -- year`: what the events of a year cost the clients of each kind of program. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Option } from 'commander'
import { type Random, sample, seededRandom } from '../src/base/world.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { countOption, listOption } from './options.ts'
import { formatCells, progress } from './report.ts'
import type { Clients, Harms } from './year/clients.ts'
import type { Cluster } from './year/cluster.ts'
import { EVENTS } from './year/events.ts'
import {
  awaitHealing,
  logsOption,
  NEEDS,
  onStage,
  STRETCH_MS,
  STRETCHES_MAX,
  type Stage,
} from './year/stage.ts'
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

/** An event begins at a drawn moment within this time. */
const PAUSE_MS_MAX = 3_000
/** A front tries a failback that it has put off at least every five minutes. */
const FAILBACK_SECONDS_MAX = 330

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
    const deck = all.filter((name) => (wanted ?? '').split(',').some((text) => name.includes(text)))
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

async function playAll(turns: readonly Turn[], stage: Stage, random: Random, plays: Play[]) {
  const { cluster, clients, faults } = stage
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
}

let hasPlannedFailures = false

async function run(options: Options): Promise<Outcome> {
  const { programs = PROGRAM_NAMES } = options
  const random = seededRandom(options.seed)
  const turns = drawTurns(options, random)
  if (turns.length === 0) {
    return { rows: [], paragraphs: [], faults: [`no case has "${options.cases}" in its name`] }
  }
  const plays: Play[] = []
  const { faults, logsNote } = await onStage(programs, options.logs, (stage) =>
    playAll(turns, stage, random, plays),
  )
  const misses = programs.filter((name) => yearSecondsOf(plays, name) > FIVE_NINES_SECONDS)
  const failures = plays.flatMap(plannedFailuresOf)
  hasPlannedFailures = failures.length > 0
  const paragraphs = [
    formatCells(tableOf(plays, programs)),
    'A cell has the mean outage seconds of an event; after a semicolon, the connections that closed.',
    misses.length > 0 ? `More than ${FIVE_NINES_SECONDS} s in a year: ${misses.join(', ')}` : '',
    failures.map((failure) => `MISS: ${failure}`).join('\n'),
    logsNote,
  ]
  return { rows: plays, paragraphs, faults, setup: { seed: `${options.seed}` } }
}

await runBenchmark<Options>({
  options: [
    listOption('--events', 'the rows', EVENT_NAMES),
    listOption('--programs', 'the columns', PROGRAM_NAMES),
    new Option(
      '--cases <a,b>',
      'in place of drawn cases, all with one of these texts in their name',
    ),
    countOption('--seed <n>', 'draws the order, the moments and the machines', 1),
    logsOption(),
  ],
  rounds: 2,
  quick: { events: ['calm', 'push', 'primary-cut'], rounds: 1 },
  help: NEEDS,
  run,
})
// Unlike a run with faults, such a run can be published, and its page lists the misses.
if (hasPlannedFailures) process.exitCode = 1
