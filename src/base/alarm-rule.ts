import { Cron } from 'croner'
import { AriesError } from './errors.ts'

/** At an interval, or by a cron expression with five fields in a time zone (`UTC` by default). */
export type AlarmRule =
  | { readonly everyMs: number; readonly cron?: never; readonly timeZone?: never }
  | { readonly cron: string; readonly timeZone?: string; readonly everyMs?: never }

const EVERY_MS_MIN = 1_000
const EVERY_MS_MAX = 1e12
const CRON_LENGTH_MAX = 200

/** A copy of the rule without other properties. Throws `ARIES_E_WORKER_FAILED` if it is invalid. */
export function checkedRule(rule: AlarmRule): AlarmRule {
  const { everyMs, cron, timeZone = 'UTC' } = rule
  if ((everyMs === undefined) === (cron === undefined)) {
    refuse('a repeated alarm needs either `everyMs` or `cron`')
  }
  if (everyMs !== undefined) {
    if (timeZone !== 'UTC') refuse('`timeZone` can only be used with `cron`, not with `everyMs`')
    if (Number.isSafeInteger(everyMs) && everyMs >= EVERY_MS_MIN && everyMs <= EVERY_MS_MAX) {
      return { everyMs }
    }
    refuse(`everyMs must be a whole number from ${EVERY_MS_MIN} to 1e12, not ${String(everyMs)}`)
  }
  if (typeof cron !== 'string' || cron.length > CRON_LENGTH_MAX) {
    refuse(`cron must be a text of up to ${CRON_LENGTH_MAX} characters`)
  }
  if (!isTimeZone(timeZone)) {
    refuse(`"${String(timeZone).slice(0, 80)}" is not a time zone; an example is Europe/Berlin`)
  }
  try {
    cronOf(cron, timeZone)
  } catch (error) {
    const why = (error as Error).message.replace(/^CronPattern: /, '')
    refuse(`"${cron}" is not a cron expression: ${why}`)
  }
  return { cron, timeZone }
}

export function isTimeZone(name: string): boolean {
  try {
    new Intl.DateTimeFormat('en', { timeZone: name })
    return true
  } catch {
    return false
  }
}

/** The first time of the rule after `nowMs`. Intervals count from `fromMs`. Null: there is none. */
export function nextTimeMs(rule: AlarmRule, fromMs: number, nowMs: number): number | null {
  if (rule.everyMs === undefined) {
    return cronOf(rule.cron, rule.timeZone).nextRun(new Date(nowMs))?.getTime() ?? null
  }
  const { everyMs } = rule
  return fromMs + everyMs * Math.max(1, Math.floor((nowMs - fromMs) / everyMs) + 1)
}

/** Fixed times in the hour that clocks skip move to after it, and those in a repeated hour count once. */
function cronOf(cron: string, timezone = 'UTC'): Cron {
  return new Cron(cron, { timezone, mode: '5-part', fixedTimeRule: 'no-wildcard' })
}

function refuse(message: string): never {
  throw new AriesError('ARIES_E_WORKER_FAILED', message)
}
