/** What a node and its relay tell each other. The methods of the relay are in `main.ts`. */
import type { LimitCount } from '../../../base/limits.ts'
import type { ProbeTerms } from '../../../config/command-probes.ts'
import type { CommandConfig } from '../../../config/schema/command.ts'
import type { ProgramStart, ProgramUsage } from '../../../programs/program.ts'
import type { PrintedLine } from '../../../wire/printed.ts'

export interface CopyStart {
  /** See `ListedCopy`. */
  readonly id: string
  readonly config: CommandConfig
  readonly env: NodeJS.ProcessEnv
  readonly startTimeoutMs: number
  /** Other copies serve meanwhile, so it has a low priority until it is ready. */
  readonly startsLow?: boolean
  readonly probe: ProbeTerms
  /** It is the first copy of its seat with code that may be refused. */
  readonly isNew: boolean
  /** Its folder is a release, which cannot be written. */
  readonly isPushed: boolean
  /** With `stop-first`: the file that names its group, and that may still name the group of its predecessor. */
  readonly groupFile: string | undefined
  /** Set if the copy fails when other machines can reach its port. Completes "the copy". */
  readonly openFailure?: string | undefined
  /** The last copy has failed in that way. This one starts only if its port is closed. */
  readonly wasOpen?: boolean
  /** It is a single copy, which other nodes may start when the lease of the node expires, so it must have ended by then. */
  readonly needsLease?: boolean
  /** See `SingleStart`. */
  readonly otherName?: string | undefined
  readonly knownNames?: readonly string[]
  /** It is a single copy that replaces copies without a claim, which may still run on other nodes. */
  readonly followsUncounted?: boolean
}

export interface CopyEnd {
  /** Completes "the copy". */
  readonly how: string
  /** Its last lines. */
  readonly output: string
  /** Something else than its own code has ended it, such as an operator. */
  readonly wasKilled: boolean
  /** It is a background process, and has ended with code 0. */
  readonly isDone?: boolean
}

export interface CopyEvents {
  started(params: { readonly id: string; readonly pid: number; readonly port: number }): void
  /** Why the copy is not ready yet. */
  delayed(params: { readonly id: string; readonly why: string }): void
  ready(params: { readonly id: string; readonly host: string }): void
  /** Whether other machines can reach its port has changed. */
  open(params: { readonly id: string; readonly isOpen: boolean }): void
  /** The copy has ended or failed by itself. The relay stops what is left of it. */
  failed(params: { readonly id: string; readonly end: CopyEnd }): void
  /** None of its processes is left. */
  gone(params: { readonly id: string }): void
}

export interface JobStart extends ProgramStart {
  readonly id: string
  /** The folder for its output, which does not exist yet. */
  readonly folder: string
  readonly outputBytesMax: number
  /** The time between SIGTERM and SIGKILL when it is stopped. */
  readonly graceMs: number
  /** Other nodes may run the job, or the next `push.before`, when the lease of the node expires, so it must have ended by then. */
  readonly needsLease: boolean
  /** See `JobSpec`. */
  readonly attached: boolean
  /** Its output goes to `shown`, and not into `folder`. */
  readonly isConsole?: boolean
  /** Its output is also logged like that of a copy. */
  readonly printsAs?: OutputSource
}

export interface OutputSource extends Pick<CopyStart, 'isPushed'> {
  readonly config: Pick<CommandConfig, 'name'>
}

export interface JobEnd {
  readonly exitCode: number | null
  readonly signal: NodeJS.Signals | null
  /** What happened to the job besides its own end. */
  readonly why?: string
}

export interface JobEvents {
  started(params: { readonly id: string; readonly pid: number }): void
  /** `isKnown` is false if the job was killed because its lease or the relay has ended. */
  gone(params: { readonly id: string; readonly end: JobEnd; readonly isKnown: boolean }): void
}

export interface ServedToRelay {
  ready(params: { readonly port: 0 }): void
  listening(params: { readonly port: number }): void
  /** One of `CopyEvents` or `JobEvents`. */
  event(params: {
    readonly name: keyof CopyEvents
    readonly params: { readonly id: string; readonly pid?: number }
  }): void
  usage(params: { readonly usages: ReadonlyMap<string, ProgramUsage | undefined> }): void
  printed(params: { readonly lines: readonly PrintedLine[] }): void
  /** The output of a console. Resolves when its client can take more. */
  shown(params: { readonly id: string; readonly bytes: Uint8Array }): Promise<void>
  limit(counted: LimitCount): void
}
