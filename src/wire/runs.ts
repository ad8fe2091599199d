/** A run is a job that runs a command of the current release: for a schedule, or for `aries run --`. It passes no queue. */
import type { AlarmRule } from '../base/alarm-rule.ts'
import { AriesError } from '../base/errors.ts'
import { type JobInfo, jobSpec } from './job.ts'

/** Both ends of a console send a frame at this interval, and give up after `CONSOLE_SILENCE_MS` without one. */
export const CONSOLE_BEAT_MS = 5_000
export const CONSOLE_SILENCE_MS = 30_000

export interface Terminal {
  /** The value of `TERM`. */
  readonly type: string
  readonly columns: number
  readonly rows: number
}

export interface CommandSpec {
  /** The program and its arguments. A single word runs in a shell. */
  readonly words: readonly string[]
  /** See `JobSpec`. */
  readonly input: boolean
  readonly attached: boolean
  /** Absent: the node where it costs least. */
  readonly node?: string
  /** Set for a console. */
  readonly terminal?: Terminal
}

/** What one node asks of the node that it has chosen. The store takes each id once. */
export type RunOrder = { readonly id: string } & (
  | { readonly command: CommandSpec }
  | { readonly schedule: string }
)

/** A run that goes on now. It has no arguments, because these may be secret. */
export interface RunInfo extends Pick<JobInfo, 'id' | 'usage'> {
  readonly kind: NonNullable<JobInfo['kind']>
  /** That of the schedule or program. */
  readonly name: string
  readonly startedMs: number
}

export interface RunEnd {
  readonly outcome: 'succeeded' | 'failed' | 'lost'
  readonly endedMs: number
  readonly why?: string
}

export interface ScheduledRun extends Partial<Omit<RunEnd, 'outcome'>> {
  /** That of its job. */
  readonly id: string
  readonly node: string
  readonly incarnation: number
  /** Null: an operator has started it. */
  readonly dueMs: number | null
  readonly startedMs: number
  readonly outcome: RunEnd['outcome'] | 'running'
  /** How many due times were skipped because it still ran. */
  readonly skipped?: number
}

export interface CommandScheduleInfo {
  readonly name: string
  readonly rule: AlarmRule
  /** The next due time, in milliseconds since 1970. */
  readonly nextMs: number | null
  /** The last ten, newest first. */
  readonly runs: readonly ScheduledRun[]
}

/** Throws `ARIES_E_BAD_REQUEST`. */
export function commandSpec(value: unknown): CommandSpec {
  const { words, node, terminal, ...others } = Object(value)
  if (!Array.isArray(words) || !String(words[0] ?? '').trim())
    throw new AriesError('ARIES_E_BAD_REQUEST', 'words must begin with a program, as in ["node"]')
  const { args, input, attached } = jobSpec({ ...others, module: 'any', args: words })
  const { type, columns, rows } = Object(terminal)
  return {
    words: args,
    input,
    attached,
    ...(node !== undefined && { node: String(node) }),
    ...(terminal && {
      terminal: {
        type: /^[\w.+-]{1,64}$/.test(type ?? '') ? String(type) : 'xterm',
        ...windowOf(columns, rows),
      },
    }),
  }
}

/** Some terminals report no size. */
export function windowOf(columns: unknown, rows: unknown): Omit<Terminal, 'type'> {
  const sizeOf = (value: unknown, usual: number): number =>
    /^[1-9]\d{0,3}$/.test(String(value)) ? Number(value) : usual
  return { columns: sizeOf(columns, 80), rows: sizeOf(rows, 24) }
}
