/** The model of a year: how often each event happens, and what the measured events add up to. */
import { spreadOf, withSpread } from '../rounds.ts'

/** The times that each event happens in a year. */
export const WEIGHTS = {
  calm: 0,
  push: 100,
  'bad-push': 5,
  rollback: 1,
  unchecked: 0,
  routes: 50,
  secret: 12,
  upgrade: 12,
  reboot: 36,
  join: 12,
  backup: 365,
  crash: 12,
  hang: 2,
  'power-cut': 2,
  'primary-cut': 1,
  replace: 1,
  sick: 3,
}
export type EventName = keyof typeof WEIGHTS
export const EVENT_NAMES = Object.keys(WEIGHTS) as EventName[]

export const PROGRAM_NAMES = [
  'upstream',
  'site',
  'express',
  'command',
  'consumer',
  'workers',
  'orders',
  'rooms',
  'tcp',
  'object',
  'socket.io',
  'clock',
  'streams',
] as const
export type ProgramName = (typeof PROGRAM_NAMES)[number]

/** The names of the crashes of fronts end with these. */
export const HOLDER = 'with the address'
export const SPARE = 'without the address'

/** How often a case happens, beside the others of its row. One of three fronts has the virtual IP. */
export function shareOf(drawn: string): number {
  if (drawn.endsWith(HOLDER)) return 1 / 3
  return drawn.endsWith(SPARE) ? 2 / 3 : 1
}

/** What 99.999 % leave of a year. */
export const FIVE_NINES_SECONDS = 315
/** Harm that does not end by itself lasts until a person has found and repaired its cause. */
export const REPAIR_SECONDS = 15 * 60

export interface Harm {
  /** The share of the work that failed, was cut or was late, summed over the seconds. */
  readonly outageSeconds: number
  /** Requests, messages and answers that failed or were cut. */
  readonly failed: number
  /** WebSockets and TCP connections that ended. */
  readonly closed: number
}

/** One event that has happened. */
export interface Play {
  readonly round: number
  readonly event: EventName
  /** What was drawn, such as the machine. */
  readonly drawn: string
  readonly isHealed: boolean
  /** What it was measured on. Figures up to the first builds of 0.9.0 lack this and all that is optional below. */
  readonly commit?: string
  readonly cpu?: string
  /** Whether its run has looked for each write at the end, which a killed run has not. */
  readonly isAudited?: boolean
  readonly tookSeconds?: number
  /** Until the command has ended, or the fault has begun. */
  readonly actSeconds?: number
  /** The pieces of work of all programs. */
  readonly perSecond?: number
  /** How busy the cores were when the cluster was whole again. */
  readonly calmBusyPercent?: number
  /** Lacks the programs that were not harmed. */
  readonly harm: Partial<Record<ProgramName, Harm>>
}

/** The mean of the cases of an event. A case that was drawn twice weighs no more than the others. */
export function meanOf(plays: readonly Play[], event: EventName, program: ProgramName): Harm {
  const own = plays.filter((play) => play.event === event)
  const cases = Map.groupBy(own, ({ drawn }) => drawn)
  const whole = cases.keys().reduce((sum, drawn) => sum + shareOf(drawn), 0)
  const partOf = ({ drawn }: Play): number => shareOf(drawn) / whole / cases.get(drawn)!.length
  const mean = (key: keyof Harm): number =>
    own.reduce((sum, play) => sum + (play.harm[program]?.[key] ?? 0) * partOf(play), 0)
  return { outageSeconds: mean('outageSeconds'), failed: mean('failed'), closed: mean('closed') }
}

export function yearSecondsOf(plays: readonly Play[], program: ProgramName): number {
  const secondsOf = (event: EventName): number =>
    WEIGHTS[event] * meanOf(plays, event, program).outageSeconds
  return EVENT_NAMES.reduce((sum, event) => sum + secondsOf(event), 0)
}

/** The year that each round alone would give. A round that lacks a row would look too good, so it is left out. */
function yearsOfRounds(plays: readonly Play[], program: ProgramName): number[] {
  const rounds = [...Map.groupBy(plays, ({ round }) => round).values()]
  const lacking = unplayedOf(plays).length
  return rounds
    .filter((own) => unplayedOf(own).length === lacking)
    .map((own) => yearSecondsOf(own, program))
}

/** The events that count in a year, and have no play. */
export function unplayedOf(plays: readonly Play[]): EventName[] {
  return EVENT_NAMES.filter(
    (event) => WEIGHTS[event] > 0 && !plays.some((play) => play.event === event),
  )
}

/** `1.5; 3` for 1.5 outage seconds and three closed connections. */
export function cellOf({ outageSeconds, closed }: Harm): string {
  const seconds = outageSeconds === 0 ? '0' : outageSeconds.toFixed(outageSeconds < 0.1 ? 2 : 1)
  return closed === 0 ? seconds : `${seconds}; ${Math.ceil(closed)}`
}

/** The titles, a row for each event that was played, and the sum with the lowest and the highest round. */
export function tableOf(
  plays: readonly Play[],
  programs: readonly ProgramName[] = PROGRAM_NAMES,
): string[][] {
  const rows = EVENT_NAMES.filter((event) => plays.some((play) => play.event === event)).map(
    (event) => [
      event,
      `${WEIGHTS[event]}`,
      ...programs.map((program) => cellOf(meanOf(plays, event, program))),
    ],
  )
  const years = programs.map((program) => {
    const ofRounds = yearsOfRounds(plays, program)
    const spread = ofRounds.length > 1 ? spreadOf(ofRounds) : undefined
    return withSpread(yearSecondsOf(plays, program), spread, (seconds) => seconds.toFixed(0))
  })
  const title = unplayedOf(plays).length === 0 ? 'the year, s' : 'these rows in a year, s'
  const sum = rows.length > 0 ? [[title, '', ...years]] : []
  return [['event', 'a year', ...programs], ...rows, ...sum]
}

/** The titles, and a row for each play. */
export function playsTableOf(
  plays: readonly Play[],
  programs: readonly ProgramName[] = PROGRAM_NAMES,
): string[][] {
  const rows = plays.map(({ isHealed, harm, ...play }) => [
    `${titleOf(play)}${isHealed ? '' : ' (**does not heal**)'}`,
    ...programs.map((name) => (harm[name] ? cellOf(harm[name]) : '0')),
  ])
  return [['event', ...programs], ...rows]
}

export function titleOf({ event, drawn }: Pick<Play, 'event' | 'drawn'>): string {
  return drawn === '' ? event : `${event}, ${drawn}`
}

/** Their connections have TLS, so they close when the virtual IP moves, and lose the messages that are under way. */
const CONNECTED = ['socket.io', 'rooms', 'tcp']

/** The planned events, and the programs whose work may fail in them. Socket.IO also restarts with new code or on another node. */
const MAY_FAIL: Partial<Record<EventName, readonly string[]>> = {
  calm: [],
  push: ['socket.io'],
  routes: [],
  secret: ['socket.io'],
  upgrade: CONNECTED,
  reboot: CONNECTED,
  join: ['socket.io'],
  replace: ['socket.io'],
  backup: [],
}

/** A sentence for each program whose work has failed although the event was planned. */
export function plannedFailuresOf(play: Play): string[] {
  const excused = MAY_FAIL[play.event]
  if (excused === undefined) return []
  return Object.entries(play.harm)
    .filter(([name, { failed }]) => failed > 0 && !excused.includes(name))
    .map(([name, { failed }]) => `${titleOf(play)}: ${failed} failed in \`${name}\``)
}
