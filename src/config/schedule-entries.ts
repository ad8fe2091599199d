/** Reads valid entries of `schedules`, without loading their schema. */
import type { AlarmRule } from '../base/alarm-rule.ts'
import type { CommandSchedule } from './schema/schedules.ts'
import type { ConfigFile } from './schema.ts'

export type ScheduleEntry = ConfigFile['schedules'][string]

export function ruleOf({ everyMs, cron, timeZone = 'UTC' }: ScheduleEntry): AlarmRule {
  return cron === undefined ? { everyMs: everyMs! } : { cron, timeZone }
}

export function scheduledCommands({
  schedules,
}: Pick<ConfigFile, 'schedules'>): Map<string, CommandSchedule> {
  return new Map(
    Object.entries(schedules).filter(
      (each): each is [string, CommandSchedule] => 'command' in each[1],
    ),
  )
}
