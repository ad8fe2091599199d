/** What a node and its relay tell each other. The methods of the relay are in `main.ts`. */
import type { MemberCredentials } from '../../../base/keys.ts'
import type { LimitCount } from '../../../base/limits.ts'
import type { ListenPlace } from '../../../base/listen.ts'
import type { CommandConfig } from '../../../config/schema/command.ts'
import type { PrintedLine } from '../../../wire/printed.ts'
import type { GroupUsage } from '../../jobs/keeper/process-group.ts'

export interface RelaySetup {
  readonly node: string
  readonly logLevel: string
  readonly place: ListenPlace
  readonly tokens: MemberCredentials
}

export interface CopyStart {
  /** See `ListedCopy`. */
  readonly id: string
  readonly config: CommandConfig
  readonly env: NodeJS.ProcessEnv
  readonly startTimeoutMs: number
  /** Its folder is a release, which cannot be written. */
  readonly isPushed: boolean
  /** With `stop-first`: the file that names its group, and that may still name the group of its predecessor. */
  readonly groupFile: string | undefined
  /** Set if the copy fails when other machines can reach its port. Completes "the copy". */
  readonly openFailure?: string | undefined
  /** The last copy has failed in that way. This one starts only if its port is closed. */
  readonly wasOpen?: boolean
}

export interface CopyEnd {
  /** Completes "the copy". */
  readonly how: string
  /** Its last lines. */
  readonly output: string
  /** Something else than its own code has ended it, such as an operator. */
  readonly wasKilled: boolean
}

export interface CopyEvents {
  started(params: { readonly id: string; readonly pid: number; readonly port: number }): void
  /** Why the copy is not ready yet. */
  delayed(params: { readonly id: string; readonly why: string }): void
  ready(params: { readonly id: string; readonly host: string }): void
  /** Whether other machines can reach its port has changed. */
  open(params: { readonly id: string; readonly isOpen: boolean }): void
  /** The copy has ended or failed by itself. The relay stops what is left of its group. */
  failed(params: { readonly id: string; readonly end: CopyEnd }): void
  /** No process of its group is left. */
  gone(params: { readonly id: string }): void
}

export interface ServedToRelay extends Omit<CopyEvents, 'ready'> {
  ready(params: { readonly port: number }): void
  'copy-ready': CopyEvents['ready']
  usage(params: { readonly usages: ReadonlyMap<string, GroupUsage> }): void
  printed(params: { readonly lines: readonly PrintedLine[] }): void
  limit(counted: LimitCount): void
}
