/** What all parts of a push or rollback are given. */
import type { Edits } from '../shared/variables.ts'
import type { BeforePlan } from './before.ts'
import type { OwnerTest } from './owner-check.ts'
import type { Packed } from './pack.ts'

export const CANCELLED = 'the command was cancelled'

/** The terminal of the command. */
export interface Tools {
  readonly remark: (text: string) => void
  /** Prints a line of the output of `push.before`, also with `--json`. */
  readonly show: (line: string) => void
  /** Throws if nobody can be asked. */
  readonly confirm: (question: string) => Promise<boolean>
  /** Aborted by Ctrl-C. */
  readonly signal: AbortSignal
}

export interface Plan {
  readonly release: string
  /** Undefined: a rollback, or a change of variables. */
  readonly packed?: Packed
  /** Set for `aries env`. */
  readonly edits?: Edits
  readonly commit?: string | undefined
  /** `configured`: as the release says. Undefined: the default. */
  readonly trialMs: number | 'configured' | undefined
  /** The release is older than the accepted one, so its tasks come before its workers. */
  readonly goesBack?: boolean
  readonly before?: BeforePlan | undefined
  readonly check?: OwnerTest | undefined
}
