/** What the store knows of one scheduled command, and how that changes. Pure. */
import { isDeepStrictEqual } from 'node:util'
import { type AlarmRule, nextTimeMs } from '../../base/alarm-rule.ts'
import { RUNS_KEPT } from '../../store/common.ts'
import type { RunEnd, ScheduledRun } from '../../wire/runs.ts'

export interface ScheduleRecord {
  /** Null: the configuration no longer has the schedule. */
  readonly rule: AlarmRule | null
  /** The first due time that was neither run nor skipped. */
  readonly nextMs: number | null
  /** Newest first. Only the first may still run. */
  readonly runs: readonly ScheduledRun[]
  /** Since the schedule was first added. */
  readonly totals: Readonly<Record<RunEnd['outcome'] | 'skipped', number>>
}

export const NO_RECORD: ScheduleRecord = {
  rule: null,
  nextMs: null,
  runs: [],
  totals: { succeeded: 0, failed: 0, lost: 0, skipped: 0 },
}

export function openRun({ runs: [last] }: ScheduleRecord): ScheduledRun | undefined {
  return last?.outcome === 'running' ? last : undefined
}

/** A new rule has missed nothing. A clock that is behind does not bring back a time that has run. */
export function withRule(
  record: ScheduleRecord,
  rule: AlarmRule | null,
  nowMs: number,
): ScheduleRecord {
  if (isDeepStrictEqual(record.rule, rule)) return record
  const fromMs = Math.max(nowMs, ...record.runs.map(({ dueMs }) => dueMs ?? 0))
  return { ...record, rule, nextMs: rule && nextTimeMs(rule, fromMs, fromMs) }
}

export function withRun(record: ScheduleRecord, run: ScheduledRun): ScheduleRecord {
  const runs = [run, ...record.runs].slice(0, RUNS_KEPT)
  return { ...(run.dueMs === null ? record : withNextTime(record, run.startedMs)), runs }
}

/** The due time has come while the last run goes on. */
export function withSkip(record: ScheduleRecord, nowMs: number): ScheduleRecord {
  const { runs, totals } = record
  return {
    ...withNextTime(record, nowMs),
    runs: runs.with(0, { ...runs[0]!, skipped: (runs[0]!.skipped ?? 0) + 1 }),
    totals: { ...totals, skipped: totals.skipped + 1 },
  }
}

/** The node of a run that counts as lost may still report how it has ended. */
export function withEnd(record: ScheduleRecord, id: string, end: RunEnd): ScheduleRecord {
  const { totals } = record
  const isNews = openRun(record)?.id === id
  return {
    ...record,
    runs: record.runs.map((run) => {
      const { why: _, ...others } = run
      return run.id === id ? { ...others, ...end } : run
    }),
    totals: isNews ? { ...totals, [end.outcome]: totals[end.outcome] + 1 } : totals,
  }
}

/** Several missed times count as one. */
function withNextTime(record: ScheduleRecord, nowMs: number): ScheduleRecord {
  return { ...record, nextMs: nextTimeMs(record.rule!, record.nextMs!, nowMs) }
}
