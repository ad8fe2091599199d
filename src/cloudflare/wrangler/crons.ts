/** Cron triggers, whose syntax at Cloudflare has more than that of alarms. */
import type { AlarmRule } from '../../base/alarm-rule.ts'

interface Field {
  readonly min: number
  readonly max: number
  /** Of the values from `min` on. */
  readonly names?: readonly string[]
}

const FIELDS: readonly Field[] = [
  { min: 0, max: 59 },
  { min: 0, max: 23 },
  { min: 1, max: 31 },
  { min: 1, max: 12, names: 'JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC'.split(' ') },
  { min: 0, max: 6, names: 'SUN MON TUE WED THU FRI SAT'.split(' ') },
]
const DAY = 2
const WEEKDAY = 4

/** So many days before the last of the month. With `W`, the nearest day from Monday to Friday. */
const BEFORE_LAST = /^L-([1-9]|[12]\d|30)(W?)$/

/** The rule of the alarm. For days that are counted from the end of the month, it rings more often: see `isDue`. */
export function cronRule(cron: string): AlarmRule {
  const fields = cron.trim().split(/\s+/)
  if (fields.length !== FIELDS.length) return { cron }
  // Weekdays are 1 to 7 from Sunday at Cloudflare. A number after a slash is an interval, and one after `#` a week.
  fields[WEEKDAY] = fields[WEEKDAY]!.replace(/^L$/, '7').replace(
    /(?<![/#\d])0*([1-7])(?!\d)/g,
    (_, day) => `${day - 1}`,
  )
  fields[DAY] = fields[DAY]!.replace(BEFORE_LAST, (_, days, nearest) => {
    const spread = nearest ? 2 : 0
    return `${Math.max(28 - days - spread, 1)}-${Math.min(31 - days + spread, 31)}`
  })
  const lists = fields.map((list, i) =>
    list
      .split(',')
      .map((each) => ascending(each, FIELDS[i]!))
      .join(','),
  )
  return { cron: lists.join(' ') }
}

/** Gives an end to a step from a value (`0/5`), and splits a range that wraps (`22-2`). The alarm judges the rest. */
function ascending(item: string, { min, max, names = [] }: Field): string {
  const [, first, last, step] = /^(\w+)(?:-(\w+))?(?:\/(\d+))?$/.exec(item) ?? []
  if (first === undefined) return item
  if (last === undefined) return step === undefined ? item : `${first}-${max}/${step}`
  const [from = 0, to = 0] = [first, last].map((text) => {
    const index = names.indexOf(text.toUpperCase())
    return index < 0 ? Number(text) : min + index
  })
  if (!(from > to && to >= min)) return item
  if (step === undefined) return `${from}-${max},${min}-${to}`
  const every = Number(step)
  const next = min + every - 1 - ((max - from) % every)
  return `${from}-${max}/${step}${next <= to ? `,${next}-${to}/${step}` : ''}`
}

/** Whether the trigger fires at a time at which its alarm rings. */
export async function isDue(cron: string, timeMs: number): Promise<boolean> {
  const fields = cron.trim().split(/\s+/)
  const [, days, nearest] = BEFORE_LAST.exec(fields[DAY]!) ?? []
  if (days === undefined) return true
  const time = new Date(timeMs)
  const last = new Date(Date.UTC(time.getUTCFullYear(), time.getUTCMonth() + 1, 0))
  const day = last.getUTCDate() - Number(days)
  if (day < 1 && fields[WEEKDAY] === '*') return false
  const { nextTimeMs } = await import('../../base/alarm-rule.ts')
  // The same trigger with the day that it means in this month. A day and a weekday each make it fire.
  const meant = cronRule(fields.with(DAY, day < 1 ? '*' : `${day}${nearest}`).join(' '))
  return nextTimeMs(meant, timeMs, timeMs - 1_000) === timeMs
}
