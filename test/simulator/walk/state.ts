/**
 * The small case of the exhaustive walk, as plain data: two nodes with one host each, one front
 * with two requests, and one move. The cores are stored as the events that they have handled, and
 * recreated from them when needed, so that a state can be copied and compared.
 */
import type { CopyMessage, ToSource, ToTarget } from '../../../src/host/moves/protocol/messages.ts'
import {
  Source,
  type SourceEffect,
  type SourceEvent,
} from '../../../src/host/moves/protocol/source.ts'
import {
  Target,
  type TargetEffect,
  type TargetEvent,
} from '../../../src/host/moves/protocol/target.ts'

export type Name = 's' | 't'
export type Request = 'r1' | 'r2'

/** An open worker. `log`: the requests that it has applied, in order. */
export interface WalkWorker {
  epoch: number
  log: Request[]
  /** Number of entries of `log` that were sent to the store, and that are known to be committed. */
  sent: number
  committed: number
  paused: boolean
  queue: Request[]
  /** Responses that wait for a commit. */
  held: { request: Request; value: number; after: number }[]
}

export interface WalkHost {
  up: boolean
  /** Incarnation of its node; 0 for none. */
  incarnation: number
  worker: WalkWorker | undefined
}

/** A call to the store in progress. It may or may not have been applied and answered. */
export interface Call {
  readonly by: Name
  readonly incarnation: number
  readonly what: 'commit' | 'takeover' | 'source' | 'target'
  readonly epoch: number
  /** Set for a commit. */
  readonly seq: number
  readonly request: Request | undefined
  result: 'none' | 'ok' | 'fenced' | 'conflict'
  /** The record in the store when it rejected or granted the call. */
  seen: { node: Name; epoch: number; seq: number }
}

export interface WalkState {
  store: {
    node: Name
    incarnation: number
    epoch: number
    log: { request: Request; by: Name }[]
    /** The active incarnation of each node; 0 for none. */
    active: Record<Name, number>
    lastIncarnation: Record<Name, number>
  }
  hosts: Record<Name, WalkHost>
  source: { epoch: number; events: SourceEvent[]; timers: string[]; over: boolean } | undefined
  /** What the copy has sent. Set while it runs. */
  copied: CopyMessage[] | undefined
  target: { events: TargetEvent[]; timer: boolean; over: boolean } | undefined
  toTarget: ToTarget[]
  toSource: ToSource[]
  /** Which ends of the connection are open. */
  linked: Record<Name, boolean>
  calls: Call[]
  requests: Record<Request, 'waiting' | 'sent' | 'answered'>
  begun: boolean
  /** Whether no request has been sent yet. */
  unsent: boolean
  crashes: number
  duplicates: number
}

export function firstState(): WalkState {
  return {
    store: {
      node: 's',
      incarnation: 1,
      epoch: 1,
      log: [],
      active: { s: 1, t: 1 },
      lastIncarnation: { s: 1, t: 1 },
    },
    hosts: {
      s: { up: true, incarnation: 1, worker: opened(1, []) },
      t: { up: true, incarnation: 1, worker: undefined },
    },
    source: undefined,
    copied: undefined,
    target: undefined,
    toTarget: [],
    toSource: [],
    linked: { s: false, t: false },
    calls: [],
    requests: { r1: 'waiting', r2: 'waiting' },
    begun: false,
    unsent: true,
    crashes: 1,
    duplicates: 1,
  }
}

export function opened(epoch: number, log: Request[]): WalkWorker {
  const { length } = log
  return { epoch, log, sent: length, committed: length, paused: false, queue: [], held: [] }
}

/** Passes `event` to the source of a move that began under `epoch` and has handled `events`. */
export function stepSource(
  source: { readonly epoch: number; readonly events: readonly SourceEvent[] },
  event: SourceEvent,
  small: boolean,
): { effects: SourceEffect[]; isCopyOver: boolean } {
  const core = new Source({
    worker: 'ledger/k',
    node: 's',
    host: 1,
    target: 't',
    epoch: source.epoch,
    bytes: small ? 1 : 1_000_000,
    stateBytes: 1,
    version: 0,
    prepareTimeoutMs: 1,
    copyTimeoutMs: 1,
    turnBudgetMs: 1,
    fenceTimeoutMs: 1,
    requestTimeoutMs: 1,
  })
  for (const earlier of source.events) core.handle(earlier, 0)
  const effects = core.handle(event, 0)
  return { effects, isCopyOver: core.isCopyOver }
}

/** Passes `event` to the target that has handled `before`. `phase`: its phase afterwards. */
export function stepTarget(
  before: TargetEvent[],
  event: TargetEvent | undefined,
): { effects: TargetEffect[]; phase: Target['phase'] } {
  const core = new Target({ node: 't', host: 1, limitMs: () => 1 })
  for (const earlier of before) core.handle(earlier, 0)
  const effects = event ? core.handle(event, 0) : []
  return { effects, phase: core.phase }
}
