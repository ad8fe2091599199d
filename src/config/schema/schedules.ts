/** Alarms that the configuration sets for workers, and commands that run at set times. */
import { z } from 'zod'
import type { AlarmRule } from '../../base/alarm-rule.ts'
import { KEY_BYTES_MAX } from '../../base/identity.ts'
import { commandLine, commandSchema } from './command.ts'
import { id, oneOrMore, quantity } from './values.ts'

const timeKeys = {
  everyMs: quantity('ms', 1_000, 1e12)
    .optional()
    .describe('Interval, in milliseconds. Required unless `cron` is set.'),
  cron: z
    .string()
    .optional()
    .describe('Minute, hour, day of the month, month, and day of the week: `30 3 * * MON`.'),
  timeZone: z
    .string()
    .optional()
    .describe('Time zone of `cron`, for example `Europe/Berlin`. Default: UTC.'),
}

export const workerScheduleSchema = z
  .strictObject({
    worker: z
      .string()
      .describe('Module of the worker class, relative to this file. The class needs no route.'),
    key: z.string().min(1).max(KEY_BYTES_MAX).describe('Key of the worker.'),
    ...timeKeys,
    payload: z
      .unknown()
      .optional()
      .describe('Data that `alarm` receives, up to 2,048 bytes as JSON. Default: none.'),
  })
  .describe('Calls `alarm` of one worker at an interval or at the times of a cron expression.')

const commandScheduleSchema = z
  .strictObject({
    command: commandLine.describe(
      'The program. A string runs in a shell, and a list does not. It runs in the top folder of the current release.',
    ),
    ...timeKeys,
    env: commandSchema.shape.env.describe('Variables beyond those of commands.'),
    pin: oneOrMore(id, 1_000)
      .optional()
      .describe(
        'Ids of the only nodes that run the program. Default: all, or those of the pinned program if linked folders have data.',
      ),
    timeoutMs: quantity('ms', 1_000, 2 ** 31 - 1)
      .optional()
      .describe(
        'Time in milliseconds after which a run is ended, and counts as failed. Default: no limit.',
      ),
  })
  .describe(
    'Runs a program on one node, at most once for each due time, and never beside its last run.',
  )

export const scheduleSchema = z.union([workerScheduleSchema, commandScheduleSchema])

export type WorkerSchedule = z.output<typeof workerScheduleSchema>
export type CommandSchedule = z.output<typeof commandScheduleSchema>

export const schedulesSchema = z
  .record(z.string().min(1).max(100), scheduleSchema)
  .default({})
  .describe(
    'Commands that run at set times (docs/reference/runs.md), and alarms for workers, which need no first request (docs/reference/worker.md). Each has a name, which `alarm` receives. Changes take effect at once.',
  )

export interface Schedule {
  readonly name: string
  readonly key: string
  readonly rule: AlarmRule
  readonly payload?: unknown
}
