/** A job is a module or command that runs once, in its own process, on the node where it costs least. */
import { constants } from 'node:os'
import { AriesError } from '../base/errors.ts'
import type { JobState } from '../store/store.ts'

/** All arguments together, in UTF-8 bytes. */
const ARGS_BYTES_MAX = 16_384
const ARGS_MAX = 1_000
const MODULE_BYTES_MAX = 4_096
const PRIORITY_MAX = 1_000
/** Most jobs in one response. */
export const JOBS_LIMIT_MAX = 10_000
/** A `why` of a job. */
export const INPUT_INTERRUPTED = 'its standard input was interrupted'
const ENDING: ReadonlySet<string> = new Set(['SIGINT', 'SIGKILL', 'SIGQUIT', 'SIGTERM'])

/** The parameters of a job. */
export interface JobSpec {
  /** An absolute path, or a path relative to one of the folders in the configuration. */
  readonly module: string
  readonly args: readonly string[]
  /** While the cluster is full, jobs with a higher priority start first. */
  readonly priority: number
  /** Expected CPU usage, in cores. */
  readonly cpu: number
  /** Expected memory usage. The job does not start on a node with less free memory. */
  readonly memoryBytes: number
  /** Run it again on another node when its node is lost. */
  readonly restart: boolean
  /** The client will send standard input. Otherwise it is empty. */
  readonly input: boolean
  /** The client reads the output. No output is dropped: the job blocks until the client has read it. */
  readonly attached: boolean
}

export interface JobInfo extends JobSpec {
  readonly id: string
  readonly state: JobState
  /** The node that runs it or ran it last; null before the first run. */
  readonly node: string | null
  /** Number of times it was started. */
  readonly runs: number
  /** How many of these runs a drain or a stop of their node ended. Stored data of 0.2.0 lacks it. */
  readonly drainedRuns?: number
  /** Wall-clock times; null until the event happens. */
  readonly queuedMs: number
  readonly startedMs: number | null
  readonly endedMs: number | null
  /** Null while it runs, after a signal, and when the exit code is unknown. */
  readonly exitCode: number | null
  readonly signal: NodeJS.Signals | null
  /** Why it ended or was restarted, if not by itself. */
  readonly why?: string
  /** It runs `push.before`, and `module` is that command. It ends with the lease of its node, and never runs again. */
  readonly isOfPush?: boolean
  /** Set for a run: see `runs.ts`. `module` is the name of its schedule, or its program. */
  readonly kind?: 'schedule' | 'command' | 'console'
  /** Of a console. False: its node cannot open a pseudo-terminal. */
  readonly hasTerminal?: boolean
  /** A job of a push or schedule was told to end: by an operator, its time limit or the stop of its node. */
  readonly wasStopped?: boolean
  /** Only in responses, for running jobs whose node responded. */
  readonly usage?: { readonly cpu: number; readonly memoryBytes: number }
}

/** A run of `push.before`. */
export interface PushJob {
  readonly id: string
  /** The command without the values of variables. */
  readonly text: string
  readonly argv: readonly string[]
  readonly cwd: string
  readonly env: NodeJS.ProcessEnv
  readonly timeoutMs: number
}

export interface JobProgress {
  readonly job: JobInfo
  /** A piece of both streams, in base64. */
  readonly output: string
  /** Where the next piece begins. */
  readonly next: number
}

/** Throws `ARIES_E_BAD_REQUEST`. */
export function jobSpec(value: unknown): JobSpec {
  const given = Object(value) as Record<string, unknown>
  const { module, args = [], priority = 0, cpu = 1, memoryBytes = 0 } = given
  if (!isText(module, MODULE_BYTES_MAX) || module === '') {
    refuse(`module must be a path of 1 to ${MODULE_BYTES_MAX} bytes`)
  }
  if (!Array.isArray(args) || args.length > ARGS_MAX)
    refuse(`args must be an array of up to ${ARGS_MAX} strings`)
  const texts = args.map((arg: unknown) => {
    if (!isText(arg, ARGS_BYTES_MAX))
      refuse(`args must be strings of up to ${ARGS_BYTES_MAX} bytes without NUL`)
    return arg
  })
  const bytes = texts.reduce((sum, arg) => sum + Buffer.byteLength(arg) + 1, 0)
  if (bytes > ARGS_BYTES_MAX) refuse(`args must not exceed ${ARGS_BYTES_MAX} bytes in total`)
  if (!Number.isInteger(priority) || Math.abs(priority as number) > PRIORITY_MAX) {
    refuse(`priority must be an integer from -${PRIORITY_MAX} to ${PRIORITY_MAX}`)
  }
  if (typeof cpu !== 'number' || !(cpu > 0 && cpu <= 1_024))
    refuse('cpu must be a number of cores above 0 and up to 1024')
  if (!Number.isSafeInteger(memoryBytes) || (memoryBytes as number) < 0) {
    refuse('memoryBytes must be an integer of 0 or more')
  }
  return {
    module: module as string,
    args: texts,
    priority: priority as number,
    cpu,
    memoryBytes: memoryBytes as number,
    restart: given['restart'] === true,
    input: given['input'] === true,
    attached: given['attached'] === true,
  }
}

/** Throws `ARIES_E_BAD_REQUEST`. */
export function jobId(value: unknown): string {
  if (typeof value === 'string' && /^[a-z0-9]{1,32}$/.test(value)) return value
  return refuse('a job id has 1 to 32 lowercase letters and digits')
}

/** Parses the name of a signal, with or without SIG. Throws `ARIES_E_BAD_REQUEST`. */
export function signalOf(value: unknown): NodeJS.Signals {
  const name = String(value).toUpperCase().replace(/^SIG/, '')
  const signal = `SIG${name}` as NodeJS.Signals
  if (Object.hasOwn(constants.signals, signal)) return signal
  return refuse(`"${String(value).slice(0, 40)}" is not a signal`)
}

/**
 * Without a signal, it is SIGTERM, then SIGKILL. Others can mean anything to the job: many programs
 * reload their settings on SIGHUP.
 */
export function isEnding(signal: NodeJS.Signals | undefined): boolean {
  return signal === undefined || ENDING.has(signal)
}

/** The exit code that a shell would report: the job's exit code, or 128 + the signal number. */
export function exitCodeOfJob(job: Pick<JobInfo, 'exitCode' | 'signal'>): number {
  if (job.signal !== null) return 128 + constants.signals[job.signal]
  return job.exitCode ?? 1
}

function isText(value: unknown, bytesMax: number): value is string {
  return (
    typeof value === 'string' &&
    value.isWellFormed() &&
    !value.includes('\0') &&
    Buffer.byteLength(value) <= bytesMax
  )
}

function refuse(why: string): never {
  throw new AriesError('ARIES_E_BAD_REQUEST', why)
}

/** Resource usage of a job's processes. */
export interface JobUsage {
  readonly id: string
  /** In cores. */
  readonly cpu: number
  readonly memoryBytes: number
}

/** Content type of a job's input. */
export const INPUT_TYPE = 'application/octet-stream'
