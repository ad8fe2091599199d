/** What a process and its gossip thread know of each other. The methods of the thread are in `entry.ts`. */

import { entryUrl } from '../../base/child-process.ts'
import type { ErrorBody } from '../../base/errors.ts'
import type { LogIdentity } from '../../base/log.ts'
import type { GossipInit } from '../gossip.ts'
import type {
  GossipReport,
  KnownMember,
  LoadVector,
  MemberChange,
  MemberMeta,
  Notice,
} from '../types.ts'

export const GOSSIP_ENTRY = entryUrl('gossip/thread/entry.ts')
export const GOSSIP_OPTIONS = { name: 'gossip' }

export interface ThreadSetup {
  readonly gossip: GossipInit & { readonly boot: number }
  /** Meta and load that were set before the thread started. */
  readonly meta: Partial<MemberMeta>
  readonly load: LoadVector | undefined
  readonly log: { readonly identity: LogIdentity; readonly level: string }
}

export interface ReportedChange extends MemberChange {
  /** It is no longer a member. */
  readonly isGone: boolean
}

export interface GossipNews {
  /** In the time of `sharedMs`. The ages in this message refer to it. */
  readonly atMs: number
  readonly changes: readonly ReportedChange[]
  readonly loads: readonly Pick<KnownMember, 'id' | 'load' | 'loadAgeMs'>[]
  readonly report: GossipReport
}

export interface ServedToGossip {
  started(params: { readonly members: readonly KnownMember[] }): void
  /** Gossip cannot start, and the thread ends. */
  failed(params: { readonly error: ErrorBody }): void
  news(news: GossipNews): void
  notice(params: { readonly notice: Notice }): void
}

/** A clock for all threads of the process; `performance.now` differs between them. */
export function sharedMs(): number {
  return Number(process.hrtime.bigint()) / 1e6
}
