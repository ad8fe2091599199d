/** What the control loop of a node serves to its hosts and pools. */

import { AriesError } from '../../base/errors.ts'
import type { WorkerId } from '../../base/identity.ts'
import type { LimitCount } from '../../base/limits.ts'
import { type Channel, Port } from '../../base/port.ts'
import type { Clock } from '../../base/world.ts'
import type { StoreTrouble } from '../../store/store.ts'
import type { OwnerAddress } from '../../wire/headers.ts'
import type { PrintedLine } from '../../wire/printed.ts'
import type { SlowTurns } from '../../wire/slow-turns.ts'
import type { Tally } from '../../wire/trial.ts'
import type { ApplicationLoad } from '../../worker/application.ts'
import type { KeyPage } from '../../worker/workers.ts'
import type { HostSamples, HostStats, PoolStats } from './child-ipc.ts'

/** Longer than a node searches for an owner. A control loop that takes longer hangs. */
const ANSWER_TIMEOUT_MS = 6_000

export function controlLoopPort<Methods>(channel: Channel, clock: Clock): Port<Methods> {
  const error = (): AriesError =>
    new AriesError(
      'ARIES_E_NODE_UNREACHABLE',
      `the main process of the node did not answer a call of its workers or tasks within ${ANSWER_TIMEOUT_MS / 1_000} s; it is overloaded or hangs; if that persists, stop the node and start it again`,
    )
  return new Port(channel, { clock, ms: ANSWER_TIMEOUT_MS, error })
}

interface ServedToChild<Stats, More = unknown> {
  /** The process listens. */
  ready(params: { readonly port: number }): void
  /** Finds the owner of a worker. `suspect`: an owner that could not be reached. */
  resolve(params: {
    readonly id: WorkerId
    readonly suspect: { readonly node: string; readonly epoch: number } | undefined
  }): Promise<OwnerAddress>
  printed(params: { readonly lines: readonly PrintedLine[] }): void
  limit(counted: LimitCount): void
  /** See `TurnCounts`. */
  turns(params: { readonly tallies: readonly Tally[] }): void
  /** `unloaded`: why author modules failed to load. */
  stats(params: { readonly stats: Stats; readonly unloaded: readonly string[] } & More): void
}

/** `sharing`: the tasks that share a thread, or did before the deploy and are expected to again. */
export interface ServedToPool
  extends ServedToChild<PoolStats, { readonly sharing: readonly string[] }> {
  /** The keys of workers that the store has. */
  list(params: { readonly page: KeyPage }): Promise<string[]>
}

/**
 * Asks the control loop whether a worker or its standby may be placed here. It checks capacity,
 * cordon and drain. Resolves with the reason for a refusal, or undefined.
 */
export type Reserve = (
  id: WorkerId,
  from: string,
  stateBytes: number,
) => Promise<string | undefined>

export interface OwnedWorker {
  readonly id: WorkerId
  readonly epoch: number
}

/** `store`: it was dropped because the result of a commit is unknown. */
export type GoneReason = 'moved' | 'fenced' | 'store' | 'closed'

interface HostFindings {
  readonly samples?: HostSamples
  readonly slowTurns?: readonly SlowTurns[]
}

export interface ServedToHost extends ServedToChild<HostStats, HostFindings> {
  /** See `Reserve`. */
  reserve(params: {
    readonly id: WorkerId
    readonly from: string
    readonly stateBytes: number
    /** A move asks, and not a standby. `move-ended` follows. */
    readonly isMove: boolean
  }): string | undefined
  /** The move to this host has ended, with success or without. */
  'move-ended'(params: { readonly id: WorkerId }): void
  /** A move was committed or rolled back here. This node owns the worker. */
  arrived(worker: OwnedWorker): void
  /** The host has claimed these new workers by itself. This node owns them. */
  claimed(params: { readonly workers: readonly OwnedWorker[] }): void
  /** The worker is no longer here. `owner`: where it has moved. */
  gone(params: {
    readonly id: WorkerId
    readonly owner: OwnerAddress | undefined
    readonly why: GoneReason
  }): void
  /** The host has cut these responses. `why` completes "were cut, because". */
  cut(params: { readonly count: number; readonly why: string }): void
  /** A class of the host is of `workerFromNode`. `isLoading`: a move waits for its application to load. */
  application(params: { readonly isLoading: boolean }): void
  /** The loader function of an application has ended. */
  'application-load'(load: ApplicationLoad): void
  /** The application of the process has closed its server by itself. */
  'application-closed'(params: object): void
  /** See `Store.onTrouble`. */
  'store-trouble'(params: { readonly trouble: StoreTrouble }): void
}
