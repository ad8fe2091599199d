import { isDeepStrictEqual } from 'node:util'
import { formatWorkerId, parseWorkerId, type WorkerId } from '../base/identity.ts'
import type { ClassConfig } from './schema/classes.ts'
import type { Schedule } from './schema/schedules.ts'
import type { ModuleName } from './schema.ts'

type Classes = ReadonlyMap<ModuleName, ClassConfig>

/** The workers whose schedules are not the same in both configurations. */
export function rescheduled(before: Classes, after: Classes): WorkerId[] {
  const [old, current] = [schedulesOfWorkers(before), schedulesOfWorkers(after)]
  const names = new Set([...old.keys(), ...current.keys()])
  return Array.from(names)
    .filter((name) => !isDeepStrictEqual(old.get(name), current.get(name)))
    .map(parseWorkerId)
}

/**
 * The classes after a change of the configuration. A removed class that had schedules stays until the next change, so
 * that its workers can still open and delete their alarms.
 */
export function withFormerlyScheduled(before: Classes, after: Classes): Classes {
  const removed = Array.from(before).flatMap(([name, { schedules, ...config }]) => {
    return schedules && !after.has(name) ? [[name, config] as const] : []
  })
  return new Map([...after, ...removed])
}

function schedulesOfWorkers(classes: Classes): ReadonlyMap<string, readonly Schedule[]> {
  const found = new Map<string, Schedule[]>()
  for (const [name, { schedules = [] }] of classes) {
    for (const schedule of schedules) {
      const worker = formatWorkerId({ class: name, key: schedule.key })
      found.set(worker, [...(found.get(worker) ?? []), schedule])
    }
  }
  return found
}

/** Whether each worker of the class runs in a host process of its own. */
export function isIsolated(config: ClassConfig | undefined): boolean {
  return config?.isolation === 'process'
}

/** Whether any node and process can host a new worker of the class, so that only their load matters. */
export function mayBeAnywhere(config: ClassConfig | undefined): boolean {
  if (config === undefined || isIsolated(config)) return false
  const { near, pin, spread, perNodeMax } = config
  return !near && !pin && !spread && perNodeMax === undefined
}

/** Whether a released worker of the class returns to its last node: it is to stay, or others are to be near it. */
export function keepsNode(classes: Classes, className: string): boolean {
  const attracts = ({ near }: ClassConfig): boolean => {
    if (near && 'worker' in near) return parseWorkerId(near.worker).class === className
    return near !== undefined && 'class' in near && near.class === className
  }
  return classes.get(className)?.stay === true || [...classes.values()].some(attracts)
}

export function hasStandby(config: ClassConfig | undefined): boolean {
  return config !== undefined && config.standby > 0
}

export function mayStandBy(config: ClassConfig | undefined, node: string): boolean {
  return hasStandby(config) && (config?.pin?.includes(node) ?? true)
}

/** The maximum turn time of all these classes in milliseconds, or 0 if there are none. */
export function longestTurnMs(classes: Iterable<ClassConfig>): number {
  let longestMs = 0
  for (const { requestTimeoutMs } of classes) longestMs = Math.max(longestMs, requestTimeoutMs)
  return longestMs
}
