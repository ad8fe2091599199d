/** `npm run bench -- year`: what the events of a year cost the clients of each kind of program. */
import { setTimeout as sleep } from 'node:timers/promises'
import { InvalidArgumentError, Option } from 'commander'
import { seededRandom } from '../src/base/world.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { countOption, listOption, wholeNumber } from './options.ts'
import { formatCells, machine, progress } from './report.ts'
import type { Clients, Harms } from './year/clients.ts'
import { busyPercentDuring, correctedRate } from './year/cores.ts'
import { deal, missingOf, resume, type Turn } from './year/deck.ts'
import { EVENTS } from './year/events.ts'
import { currentCommit, readFigures, setupOf, writeFigures } from './year/figures.ts'
import { LATE_MS } from './year/meter.ts'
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
  playsTableOf,
  REPAIR_SECONDS,
  tableOf,
  titleOf,
  yearSecondsOf,
} from './year/year.ts'

/** An event begins at a drawn moment within this time. */
const PAUSE_MS_MAX = 3_000
/** A member's first pause of at most two minutes, and its probation. */
const PROBATION_WATCH_MS = 150_000
/** Each relapse doubles the pause, so this many probations come before a person's repair. */
const PROBATIONS = 3
/** Full cores would not show that a rate is too high. */
const BUSY_PERCENT_MAX = 90

interface Options extends RunOptions {
  readonly events?: readonly EventName[]
  readonly programs?: readonly ProgramName[]
  readonly cases?: string
  readonly seed?: number
  readonly busy: number
  readonly rate?: number
  readonly trial?: string
  readonly minutes?: number
  readonly logs?: string
}

/** Waits until the cluster is as it was, without a person's help, and the clients are unharmed. Resolves with how busy the cores are then. */
async function awaitRecovery({ cluster, clients }: Stage): Promise<number> {
  await cluster.awaitWhole()
  const returned = await cluster.awaitReturn()
  cluster.note('WHOLE')
  // An answer that the end of the old connections has silenced needs this time to be late.
  const finished = cluster.awaitOldConnections().then(() => sleep(2 * LATE_MS))
  const healing = awaitHealing(clients)
  const [lasting, busyPercent] = await Promise.all([healing, busyPercentDuring(healing), finished])
  // Further events would be blamed for that harm.
  if (lasting || (clients.areWaiting && (await awaitHealing(clients)))) {
    throw new Error('the harm outlasts the event')
  }
  await clients.awaitFullLoad()
  returned.push(...(await cluster.awaitReturn()))
  // These members are back in service. Months pass until their next sickness, which must not count as a relapse.
  await Promise.all(returned.map((id) => cluster.succeed('undrain', id)))
  return busyPercent
}

/** What a fault costs between the end of the watch and a person's repair: `harms`, so many times. */
interface Unwatched {
  readonly harms: Harms
  readonly times: number
  readonly isLasting: boolean
}

/** Watches a fault until its harm has ended. A sick member then returns on probation while it is still sick. */
async function endure(event: EventName, clients: Clients): Promise<Unwatched | undefined> {
  let lasting = await awaitHealing(clients)
  if (!lasting && event === 'sick') {
    const harms = clients.count()
    await sleep(PROBATION_WATCH_MS - STRETCH_MS)
    lasting = await awaitHealing(clients)
    if (!lasting) return { harms: harms(), times: PROBATIONS - 1, isLasting: false }
  }
  const times = (1_000 * REPAIR_SECONDS) / STRETCH_MS - STRETCHES_MAX
  return lasting && { harms: lasting, times, isLasting: true }
}

const secondsSince = (ms: number): number => Math.round((performance.now() - ms) / 1_000)

/** The harm includes that of the probations and the repair. */
async function play({ seed, ...turn }: Turn, stage: Stage): Promise<Play> {
  const { cluster, clients } = stage
  const random = seededRandom(seed)
  const beganMs = performance.now()
  let harms = clients.count()
  await sleep(random.next() * PAUSE_MS_MAX)
  cluster.note(`BEGINS ${titleOf(turn)}`)
  let actedMs = performance.now()
  const beginAnew = async (): Promise<void> => {
    if (await awaitHealing(clients)) throw new Error('the harm before the event does not end')
    await clients.awaitFullLoad()
    cluster.note(`BEGINS ANEW ${titleOf(turn)}`)
    harms = clients.count()
    actedMs = performance.now()
  }
  const repair = await EVENTS[turn.event].cases[turn.drawn]!(cluster, random, beginAnew)
  const actSeconds = secondsSince(actedMs)
  let unwatched: Unwatched | undefined
  if (typeof repair === 'function') {
    unwatched = await endure(turn.event, clients)
    await cluster.aries(['status'])
    cluster.note('REPAIR')
    await repair()
  }
  const calmBusyPercent = await awaitRecovery(stage)
  const { harms: repeated, times = 0, isLasting = false } = unwatched ?? {}
  const harmed = Array.from(harms(), ([name, harm]) => {
    const more = times * (repeated?.get(name)?.outageSeconds ?? 0)
    return [name, { ...harm, outageSeconds: harm.outageSeconds + more }] as const
  }).filter(([, { outageSeconds, closed }]) => outageSeconds > 0 || closed > 0)
  const timing = { tookSeconds: secondsSince(beganMs), actSeconds }
  const load = { perSecond: clients.perSecond, calmBusyPercent }
  const harm = Object.fromEntries(harmed)
  return { ...turn, isHealed: !isLasting, ...timing, ...load, harm }
}

/** Gives each play to `keep` as soon as it has ended. */
async function playAll(
  turns: Turn[],
  stage: Stage,
  { minutes, busy }: { minutes: number; busy?: number | undefined },
  keep: (play: Play) => void,
) {
  for (const [i, turn] of turns.entries()) {
    if (process.uptime() > 60 * minutes) break
    progress(`${i + 1} of ${turns.length}: ${titleOf(turn)}`)
    const played = await play(turn, stage).catch((error: Error) => {
      stage.faults.push(`${titleOf(turn)}: ${error.message}`)
    })
    if (!played) break
    const cells = Object.entries(played.harm).map(([name, harm]) => `${name} ${cellOf(harm)}`)
    const healing = played.isHealed ? '' : '; it does not heal'
    const { actSeconds, tookSeconds, calmBusyPercent } = played
    const course = `acts for ${actSeconds} s of ${tookSeconds}, then ${calmBusyPercent} % busy`
    progress(`  ${course}: ${cells.join(', ') || 'no harm'}${healing}`)
    keep(played)
    if (busy !== undefined)
      stage.clients.setRate(correctedRate(stage.clients.rate, calmBusyPercent!, busy))
  }
}

/** Exits before the file is touched. */
function refuse(message: string): never {
  progress(`error: ${message}`)
  process.exit(1)
}

function prepare(options: Options) {
  const { json, seed, rounds, cases, events, programs = PROGRAM_NAMES, rate, trial } = options
  const busy = rate === undefined ? options.busy : undefined
  if (options.busy > BUSY_PERCENT_MAX) refuse(`--busy must be at most ${BUSY_PERCENT_MAX}`)
  try {
    const wanted = { seed, rounds, cases, programs, busy, rate, trial }
    const { plan, ...earlier } = readFigures(json, wanted)
    const turns = deal(plan)
    return { plan, turns, commit: currentCommit(), ...resume(turns, earlier, events) }
  } catch (error) {
    return refuse((error as Error).message)
  }
}

function rateOf(text: string): number {
  if (Number(text) > 0) return Number(text)
  throw new InvalidArgumentError('must be a number above 0')
}

let hasPlannedFailures = false

async function run(options: Options): Promise<Outcome> {
  const { json, rounds, minutes = Number.POSITIVE_INFINITY } = options
  const { plan, turns, due, commit, ...earlier } = prepare(options)
  const { programs } = plan
  if (due.length === 0) {
    const isDone = options.events === undefined && turns.length > 0
    refuse(
      isDone
        ? `${json} lacks no play; --events measures rows again`
        : `no case has "${plan.cases}" in its name`,
    )
  }
  const fresh: Play[] = []
  const figures = (isAudited: boolean) => {
    const origin = { commit, cpu: machine().cpu, isAudited }
    const plays = [...earlier.plays, ...fresh.map((one) => ({ ...one, ...origin }))]
    return { plays, setup: setupOf(plan, missingOf(turns, plays), earlier.faults) }
  }
  const keep = (played: Play): void => {
    fresh.push(played)
    const { plays, setup } = figures(false)
    if (json) writeFigures(json, plays, { rounds, setup })
  }
  const { faults, isAudited, logsNote } = await onStage(
    { ...plan, logs: options.logs },
    (stage) => {
      progress(`the seed is ${plan.seed}`)
      return playAll(due, stage, { minutes, busy: plan.busy }, keep)
    },
  )
  const { plays, setup } = figures(isAudited)
  const misses = programs.filter((name) => yearSecondsOf(plays, name) > FIVE_NINES_SECONDS)
  const failures = plays.flatMap(plannedFailuresOf)
  hasPlannedFailures = failures.length > 0
  const paragraphs = [
    fresh.length > 0 ? formatCells(playsTableOf(fresh, programs)) : '',
    formatCells(tableOf(plays, programs)),
    'A cell has the mean outage seconds of an event; after a semicolon, the connections that closed.',
    misses.length > 0 ? `More than ${FIVE_NINES_SECONDS} s in a year: ${misses.join(', ')}` : '',
    failures.map((failure) => `MISS: ${failure}`).join('\n'),
    setup['missing'] ? `These plays are missing: ${setup['missing']}.` : '',
    `--seed ${plan.seed} deals the same plays again.`,
    logsNote,
  ]
  return { rows: plays, paragraphs, faults, setup }
}

await runBenchmark<Options>({
  options: [
    listOption(
      '--events',
      'only these rows, which replace those in the file of --json',
      EVENT_NAMES,
    ),
    listOption('--programs', 'the columns', PROGRAM_NAMES),
    new Option(
      '--cases <a,b>',
      'in place of drawn cases, all with one of these texts in their name',
    ),
    new Option(
      '--seed <n>',
      'draws the cases, the order and the moments (default: a fresh one)',
    ).argParser(wholeNumber),
    countOption(
      '--busy <percent>',
      'requests keep the cores at least so busy without an event',
      60,
    ),
    new Option('--rate <times>', 'in place of --busy, a rate that an earlier run has found')
      .argParser(rateOf)
      .conflicts('busy'),
    new Option('--trial <duration>', 'in place of the default trial, for a quick run'),
    new Option('--minutes <n>', 'begin no play after this time').argParser(wholeNumber),
    logsOption(),
  ],
  rounds: 3,
  quick: { events: ['calm', 'push', 'primary-cut'], rounds: 1 },
  help: `If the file of --json exists, the run plays only what that file lacks.\n${NEEDS}`,
  run,
})
// Unlike a run with faults, such a run can be published, and its page lists the misses.
if (hasPlannedFailures) process.exitCode = 1
