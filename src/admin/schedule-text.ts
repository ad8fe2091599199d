/** Schedules and runs, as the commands and the admin page show them. */
import type { AlarmRule } from '../base/alarm-rule.ts'
import { formatWorkerId } from '../base/identity.ts'
import { formatQuantity } from '../config/text/units.ts'
import type { NodeStatusInfo } from '../wire/rpc.ts'
import type { CommandScheduleInfo, RunInfo, ScheduledRun } from '../wire/runs.ts'
import type { ScheduleInfo } from '../wire/stored.ts'
import { age, ageSince, bytes, type Column, count, percent } from './text.ts'

export const SCHEDULE_COLUMNS: readonly Column<ScheduleInfo | CommandScheduleInfo>[] = [
  { title: 'SCHEDULE', widthMax: 40, cell: ({ name }) => name },
  { title: 'WORKER', widthMax: 60, cell: (each) => ('runs' in each ? '-' : formatWorkerId(each)) },
  { title: 'RULE', cell: ({ rule }) => ruleText(rule) },
  { title: 'NEXT', cell: ({ nextMs }) => (nextMs === null ? '-' : new Date(nextMs).toISOString()) },
  {
    title: 'NOTE',
    cell: (each) => {
      if ('runs' in each) return each.runs.length === 0 ? 'its command has not run yet' : ''
      return each.attempts === 0
        ? ''
        : `its alarm failed ${each.attempts} times, and will be retried`
    },
  },
]

export const PAST_RUN_COLUMNS: readonly Column<ScheduledRun & { readonly name: string }>[] = [
  { title: 'SCHEDULE', widthMax: 40, cell: ({ name }) => name },
  { title: 'JOB', cell: ({ id }) => id },
  { title: 'NODE', cell: ({ node }) => node },
  { title: 'STARTED', cell: ({ startedMs }) => new Date(startedMs).toISOString() },
  {
    title: 'TOOK',
    right: true,
    cell: ({ startedMs, endedMs = Date.now() }) => age(Math.max(0, endedMs - startedMs)),
  },
  { title: 'OUTCOME', cell: ({ outcome }) => outcome },
  {
    title: 'NOTE',
    cell: ({ dueMs, why, skipped }) =>
      [
        dueMs === null && 'started by hand',
        why,
        skipped && `${count(skipped, 'due time')} skipped meanwhile`,
      ]
        .filter(Boolean)
        .join('; '),
  },
]

type RunRow = RunInfo & { readonly node: string }

export const RUN_COLUMNS: readonly Column<RunRow>[] = [
  { title: 'RUN', widthMax: 40, cell: ({ name }) => name },
  { title: 'NODE', cell: ({ node }) => node },
  { title: 'KIND', cell: ({ kind }) => kind },
  { title: 'JOB', cell: ({ id }) => id },
  { title: 'CPU', right: true, cell: ({ usage }) => (usage ? percent(usage.cpu) : '-') },
  { title: 'MEMORY', right: true, cell: ({ usage }) => (usage ? bytes(usage.memoryBytes) : '-') },
  { title: 'AGE', right: true, cell: ({ startedMs }) => ageSince(startedMs) },
]

export function runRows(statuses: readonly NodeStatusInfo[]): RunRow[] {
  return statuses.flatMap(({ id: node, runs = [] }) => runs.map((run) => ({ ...run, node })))
}

function ruleText({ everyMs, cron, timeZone }: AlarmRule): string {
  return cron === undefined ? `every ${formatQuantity(everyMs, 'ms')}` : `${cron} ${timeZone}`
}
