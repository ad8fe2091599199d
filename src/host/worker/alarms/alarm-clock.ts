/** The alarms of one open worker: a timer for the earliest one, and the turn of each. */
import { nextTimeMs } from '../../../base/alarm-rule.ts'
import type { AriesError } from '../../../base/errors.ts'
import { limitReached } from '../../../base/limits.ts'
import type { Logger } from '../../../base/log.ts'
import type { Clock, TimerHandle } from '../../../base/world.ts'
import type { Schedule } from '../../../config/schema.ts'
import { ALARM_SECTION, ALARMS_SECTION, decodeAlarm, EXPIRY } from '../../../store/sections.ts'
import { isTransient } from '../../../wire/repeating.ts'
import { decodeValue } from '../../../worker/section.ts'
import type { SectionState } from '../../../worker/state.ts'
import type { AlarmSetting, Worker } from '../../../worker/worker.ts'
import { InternalMail } from '../turns/internal-mail.ts'
import type { Mail } from '../turns/mailbox.ts'
import { isPromise } from '../turns/turn.ts'
import {
  alarmsIn,
  beginRinging,
  earliest,
  endRinging,
  isSameAlarm,
  type StoredAlarm,
  saveAlarms,
  saveVisibleAlarms,
  visibleAlarms,
  wakeMs,
  withAlarm,
  without,
} from './alarm-book.ts'
import { isVacant } from './leftovers.ts'
import { addRunningCall, isStillRunning } from './running-calls.ts'
import { isScheduled, withSchedules } from './schedules.ts'

const RETRIES_MAX = 10
const BACKOFF_FIRST_MS = 1_000
const BACKOFF_MAX_MS = 60_000
/** The pause after the quick retries. `aries status` shows each failure for longer than that. */
const SLOW_RETRY_MS = 600_000
/** Delay after a turn that the store or a full disk has undone. These retries are not counted. */
const TRANSIENT_RETRY_MS = 1_000
/** The alarm of a schedule waits in such steps for a call that has timed out. */
const STILL_RUNNING_MS = 2_000
/** An alarm that was overdue by this much when its worker opened may have crashed the previous host. */
const SUSPECT_AFTER_MS = 1_000
/** A timer cannot be longer than 2^31 ms. Longer waits use several timers. */
const TIMER_MS_MAX = 3_600_000

export interface AlarmClockDeps {
  readonly clock: Clock
  readonly log: Logger
  /** The current state. It is a new object after a turn was given up. */
  readonly state: () => SectionState
  /** What the configuration sets for this worker. A new array after a change. */
  readonly schedules: () => readonly Schedule[]
  readonly offer: (mail: Mail) => void
  /** Resolves when all turns so far are in the store. Undefined: there is no process that an alarm could crash. */
  readonly durable?: () => Promise<void> | undefined
  readonly interleaves?: boolean | undefined
  /** See `DROPS_FAILED_ALARMS`. */
  readonly dropsFailed?: boolean | undefined
  /** The longest time that a timer of `clock` is set for. */
  readonly timerMsMax?: number
}

export class AlarmClock {
  readonly #deps: AlarmClockDeps
  readonly #worker: string
  #timer: TimerHandle | undefined
  /** Whether the timer is set for the sections and schedules below. */
  #isArmed = false
  #first: Uint8Array | undefined
  #book: Uint8Array | undefined
  #schedules: readonly Schedule[] = []
  /** Alarm mail is waiting or running. */
  #isRinging = false
  /** Consecutive failures of `start` or `migrate`, before `alarm` was called. */
  #startFailures = 0
  #stopped = false
  /** Alarms that are due before this time have their attempt counted first. */
  readonly #suspectBeforeMs: number
  /** The alarm whose next attempt is in the store already, as it was before. */
  #counted: StoredAlarm | undefined

  constructor(deps: AlarmClockDeps, worker: string) {
    this.#deps = deps
    this.#worker = worker
    this.#suspectBeforeMs = deps.durable ? deps.clock.wallMs() - SUSPECT_AFTER_MS : 0
  }

  /** Sets the timer according to the state. Call it after a turn that changed internal sections. */
  arm(): void {
    if (!this.#noteState() || this.#isRinging || this.#stopped) return
    this.#timer?.cancel()
    if (this.#book === undefined && this.#schedules.length === 0) {
      if (this.#first) this.#wait(decodeAlarm(this.#first).dueMs)
      return
    }
    const { sections } = this.#deps.state()
    const find = (name: string): Uint8Array | undefined => sections.get(name)
    if (isScheduled(alarmsIn(find), this.#schedules)) this.#wait(wakeMs(find)!)
    // In a timer, because the worker may not be ready for mail yet.
    else this.#timer = this.#deps.clock.after(0, () => this.#change(this.#reschedule))
  }

  /** Reads the sections and schedules. Returns false if the timer is already set for them. */
  #noteState(): boolean {
    const { sections } = this.#deps.state()
    const first = sections.get(ALARM_SECTION)
    const book = sections.get(ALARMS_SECTION)
    const schedules = this.#deps.schedules()
    const isSame = first === this.#first && book === this.#book && schedules === this.#schedules
    if (this.#isArmed && isSame) return false
    this.#isArmed = true
    this.#first = first
    this.#book = book
    this.#schedules = schedules
    return true
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }

  /** For tests: rings the chosen alarm without waiting for the timer. No alarm may be ringing. */
  ring(choose: ChooseAlarm): void {
    this.#timer?.cancel()
    this.#offer(ringMail(this.#deps, this.#worker, this.#onEnd, choose))
  }

  #wait(dueMs: number): void {
    const { clock, timerMsMax = TIMER_MS_MAX } = this.#deps
    const delayMs = Math.min(timerMsMax, Math.max(0, dueMs - clock.wallMs()))
    this.#timer = clock.after(delayMs, () => {
      if (clock.wallMs() < dueMs) this.#wait(dueMs)
      else if (isVacant(this.#deps.state())) this.#change(removeExpiry)
      else if (dueMs < this.#suspectBeforeMs && this.#uncounted()) this.#countAttempt()
      else this.#offer(ringMail(this.#deps, this.#worker, this.#onEnd, this.#next))
    })
  }

  /** The earliest alarm, with the number of attempts that have really failed. */
  readonly #next: ChooseAlarm = (alarms) => {
    const alarm = earliest(alarms)
    return alarm && this.#isCounted(alarm) ? { ...alarm, attempts: alarm.attempts - 1 } : alarm
  }

  #isCounted(alarm: StoredAlarm): boolean {
    const counted = this.#counted
    if (!counted || !isSameAlarm(alarm, counted)) return false
    return alarm.dueMs === counted.dueMs && alarm.attempts === counted.attempts + 1
  }

  /** The earliest alarm, if its attempt has to be counted before it fires. */
  #uncounted(): StoredAlarm | undefined {
    const { sections } = this.#deps.state()
    const alarm = earliest(alarmsIn((name) => sections.get(name)))
    return alarm && alarm.dueMs < this.#suspectBeforeMs && !this.#isCounted(alarm)
      ? alarm
      : undefined
  }

  /** Stores the next attempt as failed before it begins, because nothing can do that after a crash. */
  #countAttempt(): void {
    /** An alarm that has got the time of its next slow retry, so that it cannot crash one host after the other. */
    let slow: StoredAlarm | undefined
    const run = (): void => {
      const alarm = this.#uncounted()
      if (!alarm) return
      const state = this.#deps.state()
      const alarms = alarmsIn((name) => state.reserved(name))
      if (alarm.attempts > RETRIES_MAX) {
        if (this.#slowDown(alarms, alarm)) slow = alarm
        return
      }
      this.#counted = alarm
      const attempts = alarm.attempts + 1
      saveAlarms(
        state,
        alarms.map((one) => (isSameAlarm(one, alarm) ? { ...one, attempts } : one)),
      )
    }
    // The turn of a relaxed worker succeeds before its commit.
    const succeed = (): void => {
      Promise.resolve(this.#deps.durable?.()).then(
        () =>
          slow && !this.#stopped ? this.#ringPostponed(slow) : this.#onEnd(undefined, undefined),
        (error: AriesError) => this.#onEnd(error, undefined),
      )
    }
    this.#offer(alarmMail(this.#deps, this.#onEnd, { run, succeed }))
  }

  #ringPostponed(alarm: StoredAlarm): void {
    this.ring((alarms) => {
      const current = alarms.find((one) => isSameAlarm(one, alarm) && one.atMs === alarm.atMs)
      return current && { ...alarm, payload: current.payload }
    })
  }

  /** The quick retries are used up. Returns false if the alarm is given up, or its next time comes before a slow retry. */
  #slowDown(alarms: readonly StoredAlarm[], alarm: StoredAlarm): boolean {
    const { log, state, clock, dropsFailed } = this.#deps
    const nowMs = clock.wallMs()
    const dueMs = nowMs + SLOW_RETRY_MS
    const nextMs = alarm.rule && nextTimeMs(alarm.rule, alarm.atMs, nowMs)
    const isKept = !dropsFailed && (nextMs === null || nextMs > dueMs)
    const fate = isKept ? `is tried every ${SLOW_RETRY_MS / 60_000} minutes` : 'was given up'
    log.error(
      { worker: this.#worker, alarm: figures(alarm) },
      `alarm ${isKept ? 'keeps failing' : 'given up'}: it has failed in all its quick retries; check the \`alarm\` method of the worker, and its earlier errors in this log`,
    )
    const which = alarm.name === null ? 'the alarm' : `the alarm "${alarm.name}"`
    limitReached('fixed.alarmRetries', `${which} of ${this.#worker} keeps failing, and ${fate}`)
    // The count is stored in one byte.
    const next = { ...alarm, dueMs, attempts: Math.min(alarm.attempts + 1, EXPIRY - 1) }
    const kept = alarms.map((one) => (isSameAlarm(one, alarm) ? next : one))
    saveAlarms(state(), isKept ? kept : without(alarms, alarm, nowMs))
    return isKept
  }

  #offer(mail: Mail): void {
    this.#isRinging = true
    this.#deps.offer(mail)
  }

  /** Changes the alarms in a turn that runs no author code. */
  #change(change: (state: SectionState) => void): void {
    const run = (): void => change(this.#deps.state())
    this.#offer(alarmMail(this.#deps, this.#onEnd, { whenFrozen: 'runs', run }))
  }

  /** The schedules in the configuration have changed. */
  readonly #reschedule = (state: SectionState): void => {
    const { schedules, clock } = this.#deps
    const alarms = alarmsIn((name) => state.reserved(name))
    saveAlarms(state, withSchedules(alarms, schedules(), clock.wallMs()))
  }

  readonly #onEnd = (error: AriesError | undefined, alarm: StoredAlarm | undefined): void => {
    this.#isRinging = false
    this.#isArmed = false
    if (this.#stopped) return
    if (error && isTransient(error)) this.#armAfter(TRANSIENT_RETRY_MS)
    else if (error && alarm) {
      const { code } = error
      this.#deps.log.warn(
        { worker: this.#worker, alarm: figures(alarm), code },
        'alarm failed: the `alarm` method threw an error or timed out',
      )
      this.#offer(alarmMail(this.#deps, this.#onEnd, { run: () => this.#postpone(alarm) }))
    } else if (error) this.#armAfter(backoffMs(this.#startFailures++))
    else {
      this.#startFailures = 0
      this.arm()
    }
  }

  /** Schedules the next attempt of an alarm that has failed, or gives up. */
  #postpone(failed: StoredAlarm): void {
    const state = this.#deps.state()
    const nowMs = this.#deps.clock.wallMs()
    const alarms = alarmsIn((name) => state.sections.get(name))
    const { dueMs, attempts } = failed
    const current = alarms.find((one) => isSameAlarm(one, failed))
    if (current?.dueMs !== dueMs) return
    if (attempts >= RETRIES_MAX) {
      this.#slowDown(alarms, { ...current, attempts })
      return
    }
    const next = { ...current, dueMs: nowMs + backoffMs(attempts), attempts: attempts + 1 }
    saveAlarms(state, [...alarms.filter((one) => one !== current), next])
  }

  #armAfter(delayMs: number): void {
    this.#noteState()
    this.#timer = this.#deps.clock.after(delayMs, () => {
      this.#isArmed = false
      this.arm()
    })
  }
}

function backoffMs(attempts: number): number {
  return Math.min(BACKOFF_MAX_MS, BACKOFF_FIRST_MS * 2 ** attempts)
}

/** Removes the alarm for the end of the replies, see `leftoversMail`, unless an event has set another one. */
function removeExpiry(state: SectionState): void {
  if (isVacant(state)) saveAlarms(state, [])
}

type ChooseAlarm = (alarms: readonly StoredAlarm[]) => StoredAlarm | undefined
type EndHandler = (error: AriesError | undefined, alarm?: StoredAlarm) => void

/** The turn of an alarm. If the worker moves, the alarm rings on its new host. */
function alarmMail({ clock }: AlarmClockDeps, onEnd: EndHandler, handlers: Partial<Mail>): Mail {
  const succeed = (): void => onEnd(undefined)
  return new InternalMail(clock.nowMs(), {
    whenFrozen: 'waits',
    succeed,
    fail: (error) => onEnd(error),
    ...handlers,
  })
}

/** The turn of the earliest alarm that is due. Unless it fails, the alarm is removed or gets its next time. */
function ringMail(
  deps: AlarmClockDeps,
  worker: string,
  onEnd: EndHandler,
  choose: ChooseAlarm,
): Mail {
  let attempted: StoredAlarm | undefined
  /** Only set for an interleaving worker. */
  let ringingIn: SectionState | undefined
  const run = (instance: Worker): unknown => {
    const state = deps.state()
    const nowMs = deps.clock.wallMs()
    // Includes changes of `start`, which may have run in this turn.
    const alarms = alarmsIn((name) => state.reserved(name))
    const alarm = choose(alarms)
    // The alarm was set to a later time while this mail was waiting.
    if (alarm === undefined || alarm.dueMs > nowMs) {
      const first = state.reserved(ALARM_SECTION)
      const wake = first && decodeAlarm(first)
      if (wake?.attempts === EXPIRY && wake.dueMs <= nowMs) saveAlarms(state, alarms)
      return undefined
    }
    const key = `${worker}\0${alarm.name}`
    if (alarm.scheduled && isStillRunning(deps.clock, key)) {
      const dueMs = nowMs + STILL_RUNNING_MS
      saveAlarms(
        state,
        alarms.map((one) => (isSameAlarm(one, alarm) ? { ...one, dueMs } : one)),
      )
      return undefined
    }
    const call = (): unknown => {
      const called = callAlarm(instance, alarm, deps.log)
      if (alarm.scheduled) addRunningCall(deps.clock, key, called)
      return called
    }
    attempted = alarm
    if (!deps.interleaves) {
      saveAlarms(state, without(alarms, alarm, nowMs))
      return call()
    }
    ringingIn = state
    beginRinging(state, alarm)
    const called = call()
    const end = (): void => endRinging(state, nowMs, false)
    return isPromise(called) ? called.then(end) : end()
  }
  const fail = (error: AriesError): void => {
    if (ringingIn) endRinging(ringingIn, 0, true)
    onEnd(error, attempted)
  }
  return alarmMail(deps, onEnd, { kind: 'alarm', run, fail })
}

function callAlarm(instance: Worker, alarm: StoredAlarm, log: Logger): unknown {
  const { atMs, name, payload, attempts } = alarm
  if (alarm.scheduled && !instance.alarm) {
    log.warn(
      { schedule: name },
      'the class has no method "alarm", so its schedule does nothing; add that method, or remove the schedule',
    )
  }
  const args: Parameters<NonNullable<Worker['alarm']>> = [atMs]
  if (name !== null) args.push(name, payload === null ? undefined : decodeValue(payload))
  if (attempts > 0) args[3] = attempts
  return instance.alarm?.(...args)
}

/** For the log, which must not contain the payload. */
function figures({ name, dueMs, atMs, attempts }: StoredAlarm): object {
  return { name: name ?? undefined, dueMs, atMs, attempts }
}

/** The alarms as the worker sees them, including changes by the running turn. */
export function alarmSetting(state: SectionState, clock: Pick<Clock, 'wallMs'>): AlarmSetting {
  const alarms = (): StoredAlarm[] => visibleAlarms(state, clock.wallMs())
  return {
    get(name) {
      const found = alarms().filter((one) => one.name === (name ?? null))
      return (found.find(({ scheduled }) => !scheduled) ?? found[0])?.atMs ?? null
    },
    set(at, name, payload) {
      const key = name ?? null
      const next =
        at === null
          ? alarms().filter((one) => one.name !== key || one.scheduled)
          : withAlarm(alarms(), { name: key, at, payload }, clock.wallMs())
      saveVisibleAlarms(state, next, key)
    },
  }
}
