/** Messages between a process and its gossip thread. */

import { entryUrl } from '../../base/child-process.ts'
import type { ErrorBody } from '../../base/errors.ts'
import type { LogIdentity } from '../../base/log.ts'
import type { ClusterMap } from '../../config/schema.ts'
import type { GossipInit } from '../gossip.ts'
import type {
  GossipReport,
  JoinedNode,
  KnownMember,
  LoadVector,
  MemberChange,
  MemberMeta,
  Place,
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

export type ToThread =
  /** Heartbeat of the main loop. */
  | { readonly type: 'beat' }
  | { readonly type: 'load'; readonly load: LoadVector }
  | { readonly type: 'meta'; readonly meta: Partial<MemberMeta> }
  | {
      readonly type: 'map'
      readonly map: ClusterMap
      readonly leaving: readonly Place[]
    }
  | { readonly type: 'keys'; readonly keys: readonly string[] }
  | { readonly type: 'refused'; readonly id: string }
  | { readonly type: 'join'; readonly node: JoinedNode }
  /** The thread replies with `over` and exits. */
  | { readonly type: 'leave' }
  | { readonly type: 'stop' }

export interface ReportedChange extends MemberChange {
  /** It is no longer a member. */
  readonly isGone: boolean
}

export type FromThread =
  | { readonly type: 'started'; readonly members: readonly KnownMember[] }
  | { readonly type: 'failed'; readonly error: ErrorBody }
  | {
      readonly type: 'news'
      /** In the time of `sharedMs`. The ages in this message refer to it. */
      readonly atMs: number
      readonly changes: readonly ReportedChange[]
      readonly loads: readonly Pick<KnownMember, 'id' | 'load' | 'loadAgeMs'>[]
      readonly report: GossipReport
    }
  | { readonly type: 'over' }

/** A clock for all threads of the process; `performance.now` differs between them. */
export function sharedMs(): number {
  return Number(process.hrtime.bigint()) / 1e6
}
