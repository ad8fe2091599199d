/** What a node and the keeper of its jobs know of each other. */
import type { LimitCount } from '../../../base/limits.ts'
import type { JobUsage } from '../../../wire/job.ts'

export interface KeeperSetup {
  readonly node: string
  readonly logLevel: string
  /** The most output that is kept of one job. */
  readonly outputBytesMax: number
}

export interface JobStart {
  readonly id: string
  /** Absolute path of the module. With `isProgram`, the name or path of a program. */
  readonly file: string
  readonly isProgram?: boolean
  readonly args: readonly string[]
  readonly cwd: string
  readonly env: Readonly<NodeJS.ProcessEnv>
  /** The folder for its output, which does not exist yet. */
  readonly folder: string
  readonly input: boolean
  /** Other nodes may run the job, or the next `push.before`, when the lease of the node expires, so it must have ended by then. */
  readonly restart: boolean
  /** See `JobSpec`. */
  readonly attached: boolean
}

export interface JobEnd {
  readonly exitCode: number | null
  readonly signal: NodeJS.Signals | null
  /** What happened to the job besides its own end. */
  readonly why?: string
}

export interface ServedToKeeper {
  ready(params: { readonly port: 0 }): void
  started(params: { readonly id: string; readonly pid: number }): void
  /** The job has taken a piece of `input`. `open`: more may come. */
  taken(params: { readonly id: string; readonly open: boolean }): void
  limit(counted: LimitCount): void
  usage(params: { readonly usage: readonly JobUsage[] }): void
  /** `fenced`: the job did not end by itself, but because the lease expired. */
  ended(params: { readonly id: string; readonly end: JobEnd; readonly fenced: boolean }): void
}
