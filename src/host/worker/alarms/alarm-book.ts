/**
 * All alarms of a worker, as sections of its state. The stores find it by the time in `ALARM_SECTION`, so that has the
 * earliest alarm: the one of `setAlarm(at)` itself, or only its time with the mark `EXPIRY`. `ALARMS_SECTION` then has
 * all of them.
 */

import { type AlarmRule, checkedRule, nextTimeMs } from '../../../base/alarm-rule.ts'
import { AriesError } from '../../../base/errors.ts'
import { limitReached } from '../../../base/limits.ts'
import {
  ALARM_SECTION,
  ALARMS_SECTION,
  type Alarm,
  decodeAlarm,
  EXPIRY,
  encodeAlarm,
} from '../../../store/sections.ts'
import { decodeValue, encodeValue } from '../../../worker/section.ts'
import type { ReservedSections, SectionState } from '../../../worker/state.ts'

/** Named alarms of one worker. */
const ALARMS_MAX = 100
const NAME_LENGTH_MAX = 100
const PAYLOAD_BYTES_MAX = 2_048

export interface StoredAlarm extends Alarm {
  /** Null: the alarm of `setAlarm(at)`. */
  readonly name: string | null
  readonly rule: AlarmRule | null
  /** Encoded. */
  readonly payload: Uint8Array | null
  /** The configuration sets it. It may have the same name as an alarm that the worker sets. */
  readonly scheduled?: true
}

/** Finds a section by name, in the committed state or in that of the running turn. */
type Find = (name: string) => Uint8Array | undefined

export function alarmsIn(find: Find): StoredAlarm[] {
  const [first, book] = [find(ALARM_SECTION), find(ALARMS_SECTION)]
  const alarms = book === undefined ? [] : (decodeValue(book) as StoredAlarm[])
  const alarm = first && decodeAlarm(first)
  if (alarm === undefined || alarm.attempts === EXPIRY) return alarms
  const named = alarms.filter(({ name }) => name !== null)
  return [{ ...alarm, name: null, rule: null, payload: null }, ...named]
}

/** When the worker must be awake for an alarm. Undefined: it has none. */
export function wakeMs(find: Find): number | undefined {
  const first = find(ALARM_SECTION)
  const times = first === undefined ? [] : [decodeAlarm(first).dueMs]
  if (find(ALARMS_SECTION) !== undefined) times.push(...alarmsIn(find).map(({ dueMs }) => dueMs))
  return times.length === 0 ? undefined : Math.min(...times)
}

export function earliest(alarms: readonly StoredAlarm[]): StoredAlarm | undefined {
  let first = alarms[0]
  for (const alarm of alarms) if (alarm.dueMs < first!.dueMs) first = alarm
  return first
}

export function saveAlarms(state: SectionState, alarms: readonly StoredAlarm[]): void {
  for (const [name, value] of sectionsOf(alarms)) {
    // Also called for an alarm that does not exist, because it throws after the end of the turn.
    const isChanged = value || name === ALARM_SECTION || state.reserved(name)
    if (isChanged) state.setReserved(name, value)
  }
}

export function sectionsOf(alarms: readonly StoredAlarm[]): ReservedSections {
  const first = earliest(alarms)
  const { dueMs = 0 } = first ?? {}
  const alarm = first?.name === null ? first : { dueMs, atMs: dueMs, attempts: EXPIRY }
  // An exact copy, because the encoder returns a part of a larger buffer.
  const isNamed = alarms.some(({ name }) => name !== null)
  const book = isNamed ? new Uint8Array(encodeValue(alarms)) : undefined
  return [
    [ALARM_SECTION, first && encodeAlarm(alarm)],
    [ALARMS_SECTION, book],
  ]
}

/** Keeps alarms that were due before `start`, which may have set them anew. They would never ring otherwise. */
export function keepDueAlarms(state: SectionState, nowMs: number): void {
  const find: Find = (name) => state.sections.get(name)
  // Most workers have no alarm.
  if ((wakeMs(find) ?? Number.POSITIVE_INFINITY) > nowMs) return
  const due = alarmsIn(find).filter(({ dueMs }) => dueMs <= nowMs)
  const changed = alarmsIn((name) => state.reserved(name))
  const others = changed.filter((one) => !due.some((other) => isSameAlarm(one, other)))
  saveAlarms(state, [...due, ...others])
}

/** The alarm whose event runs in an interleaving worker. It stays in the state until `alarm` has returned. */
const ringing = new WeakMap<SectionState, StoredAlarm>()

/** Call it before `alarm`. */
export function beginRinging(state: SectionState, alarm: StoredAlarm): void {
  ringing.set(state, alarm)
}

/** Call it after `alarm`, which may have deleted the worker. After a failure the alarm is still due. */
export function endRinging(state: SectionState, nowMs: number, hasFailed: boolean): void {
  const isDue = ringing.has(state) && !hasFailed && state.access === 'turn'
  const rest = isDue ? visibleAlarms(state, nowMs) : undefined
  ringing.delete(state)
  if (rest) saveAlarms(state, rest)
}

/** The alarms that the author's code gets. */
export function visibleAlarms(state: SectionState, nowMs: number): StoredAlarm[] {
  const alarms = alarmsIn((name) => state.reserved(name))
  const alarm = ringing.get(state)
  return alarm ? without(alarms, alarm, nowMs) : alarms
}

/** The author has changed the alarm with this name. */
export function saveVisibleAlarms(
  state: SectionState,
  alarms: readonly StoredAlarm[],
  name: string | null,
): void {
  const alarm = ringing.get(state)
  if (!alarm) saveAlarms(state, alarms)
  else if (alarm.name === name && !alarm.scheduled) {
    saveAlarms(state, alarms)
    ringing.delete(state)
  } else saveAlarms(state, [...alarms.filter((one) => !isSameAlarm(one, alarm)), alarm])
}

export function isSameAlarm(a: StoredAlarm, b: StoredAlarm): boolean {
  return a.name === b.name && a.scheduled === b.scheduled
}

/** The alarms without `alarm`, or with its next time after `nowMs` if it repeats. */
export function without(
  alarms: readonly StoredAlarm[],
  alarm: StoredAlarm,
  nowMs: number,
): StoredAlarm[] {
  const { rule, atMs } = alarm
  const nextMs = rule && nextTimeMs(rule, atMs, nowMs)
  return alarms.flatMap((one) => {
    if (!isSameAlarm(one, alarm)) return [one]
    return nextMs === null ? [] : [{ ...one, dueMs: nextMs, atMs: nextMs, attempts: 0 }]
  })
}

interface NewAlarm {
  readonly name: string | null
  readonly at: number | AlarmRule
  readonly payload: unknown
}

/** An alarm that already has the same rule keeps its time, because `start` may set it each time. */
export function withAlarm(
  alarms: readonly StoredAlarm[],
  { name, at, payload }: NewAlarm,
  nowMs: number,
): StoredAlarm[] {
  const before = alarms.find((one) => one.name === name && !one.scheduled)
  const others = alarms.filter((one) => one !== before)
  if (name !== null) checkName(name, others)
  const encoded = payload === undefined ? null : encodePayload(payload)
  if (typeof at === 'number') {
    // The search for overdue alarms starts above 0.
    const dueMs = Math.max(1, at)
    return [...others, { name, dueMs, atMs: at, attempts: 0, rule: null, payload: encoded }]
  }
  const rule = checkedRule(at)
  if (before?.rule && isSame(before.rule, rule)) return [...others, { ...before, payload: encoded }]
  const atMs = nextTimeMs(rule, nowMs, nowMs)
  if (atMs === null)
    refuse(`the cron expression "${rule.cron}" never matches a date, so the alarm would never fire`)
  return [...others, { name, dueMs: atMs, atMs, attempts: 0, rule, payload: encoded }]
}

function isSame(a: AlarmRule, b: AlarmRule): boolean {
  return a.everyMs === b.everyMs && a.cron === b.cron && a.timeZone === b.timeZone
}

function checkName(name: string, others: readonly StoredAlarm[]): void {
  if (name === '' || name.length > NAME_LENGTH_MAX || !name.isWellFormed()) {
    refuse(`the name of an alarm must have 1 to ${NAME_LENGTH_MAX} characters of Unicode text`)
  }
  if (others.filter((one) => one.name !== null && !one.scheduled).length >= ALARMS_MAX) {
    limitReached(
      'fixed.alarms',
      `a worker already has ${ALARMS_MAX} alarms, so another alarm was refused`,
    )
    refuse(`a worker can have ${ALARMS_MAX} named alarms; remove one before you set "${name}"`)
  }
}

function encodePayload(payload: unknown): Uint8Array {
  let bytes: Uint8Array
  try {
    bytes = new Uint8Array(encodeValue(payload))
  } catch (error) {
    refuse(`the payload of an alarm cannot be stored: ${(error as Error).message}`)
  }
  if (bytes.length <= PAYLOAD_BYTES_MAX) return bytes
  refuse(`the payload of an alarm has ${bytes.length} bytes; the limit is ${PAYLOAD_BYTES_MAX}`)
}

function refuse(message: string): never {
  throw new AriesError('ARIES_E_WORKER_FAILED', message)
}
