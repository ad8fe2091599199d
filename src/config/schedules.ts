/** Validates `schedules`, and gives them to the worker classes. */
import { toAriesError } from '../base/errors.ts'
import { isWorkerKey, KEY_BYTES_MAX } from '../base/identity.ts'
import type { ConfigDocument } from './document.ts'
import { moduleName } from './module-name.ts'
import { ruleOf, type ScheduleEntry } from './schedule-entries.ts'
import { type Schedule, scheduleSchema, type WorkerSchedule } from './schema/schedules.ts'
import type { ConfigFile, ModuleName } from './schema.ts'
import type { KeyPath } from './text/problems.ts'

const PAYLOAD_BYTES_MAX = 2_048
const COMMANDS_MAX = 200

/** Yields each entry that matches the schema, with its position. */
export function* schedulesIn(document: ConfigDocument): Generator<[KeyPath, ScheduleEntry]> {
  for (const [path, value] of document.section('schedules')) {
    const entry = scheduleSchema.safeParse(value).data
    if (entry !== undefined) yield [path, entry]
  }
}

export async function checkSchedules(document: ConfigDocument): Promise<void> {
  let commands = 0
  for (const [path, entry] of schedulesIn(document)) {
    const own = 'worker' in entry ? workerProblemOf(entry) : nameProblemOf(String(path[1]))
    const [key, words] = own ?? (await timeProblemOf(entry)) ?? []
    if (words) document.add(key ? [...path, key] : path, words)
    if ('command' in entry && ++commands === COMMANDS_MAX + 1)
      document.add(path, `is one too many: a cluster has up to ${COMMANDS_MAX} scheduled commands`)
  }
}

type Problem = [key: keyof WorkerSchedule | undefined, words: string] | undefined

function nameProblemOf(name: string): Problem {
  return /^\w[\w.:-]*$/.test(name)
    ? undefined
    : [undefined, 'is not a valid name of a scheduled command; use letters, digits and `_.:-`']
}

function workerProblemOf({ key, payload }: WorkerSchedule): Problem {
  if (!isWorkerKey(key))
    return [
      'key',
      `is not a valid worker key: it must be 1 to ${KEY_BYTES_MAX} bytes of Unicode text without NUL`,
    ]
  if (Buffer.byteLength(JSON.stringify(payload ?? null)) > PAYLOAD_BYTES_MAX) {
    return ['payload', `is larger than ${PAYLOAD_BYTES_MAX} bytes`]
  }
  return undefined
}

async function timeProblemOf(entry: ScheduleEntry): Promise<Problem> {
  const { everyMs, cron, timeZone } = entry
  if ((everyMs === undefined) === (cron === undefined)) {
    return [undefined, 'needs either `everyMs` or `cron`']
  }
  if (cron === undefined) {
    return timeZone === undefined ? undefined : ['timeZone', 'is only allowed with `cron`']
  }
  // Most configurations have no schedule, and every process loads this file.
  const { checkedRule, isTimeZone, nextTimeMs } = await import('../base/alarm-rule.ts')
  if (timeZone !== undefined && !isTimeZone(timeZone)) {
    return ['timeZone', 'is not a time zone; an example is `Europe/Berlin`']
  }
  try {
    const rule = checkedRule(ruleOf(entry))
    const nowMs = Date.now()
    return nextTimeMs(rule, nowMs, nowMs) === null
      ? ['cron', 'never matches a date, so the schedule would never fire']
      : undefined
  } catch (error) {
    return ['cron', toAriesError(error).message]
  }
}

export function scheduleOf(name: string, entry: WorkerSchedule): Schedule {
  const { key, payload } = entry
  return { name, key, rule: ruleOf(entry), ...(payload !== undefined && { payload }) }
}

/** The schedules of each worker class, with those of a project. */
export function schedulesByClass(
  schedules: ConfigFile['schedules'],
  ofProject: ReadonlyMap<ModuleName, readonly Schedule[]> = new Map(),
): ReadonlyMap<ModuleName, readonly Schedule[]> {
  const entries = Object.entries(schedules).flatMap(([name, entry]) => {
    if (!('worker' in entry)) return []
    return { class: moduleName(entry.worker), schedule: scheduleOf(name, entry) }
  })
  for (const [name, list] of ofProject) {
    for (const schedule of list) entries.push({ class: name, schedule })
  }
  const classes = Map.groupBy(entries, (entry) => entry.class)
  return new Map(
    Array.from(classes, ([name, found]) => [name, found.map(({ schedule }) => schedule)]),
  )
}
