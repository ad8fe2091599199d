/** What the shards of a front and its gates, which are in the main thread, tell each other. Tuples are cheaper to copy. */
import type { Priority } from '../../route/step.ts'

/** A request has come. `gate`: see `gateId`. `queue`: see `GatedRequest`. `wasSent`: it has not waited for a decision. */
export type Arrival = readonly [
  type: 'enter',
  id: number,
  gate: string,
  route: string,
  priority: Priority,
  client: string,
  kinds: readonly string[],
  key: string | undefined,
  wasSent: boolean,
  queue?: string | undefined,
]

export type GateEvent =
  | Arrival
  | readonly [type: 'queued', id: number]
  | readonly [type: 'answered', id: number, ms: number, waitMs?: number | undefined]
  | readonly [type: 'left', id: number, hasGivenUp: boolean]

/** `refusal`: why the request is refused; undefined: it may be sent. */
export type Decision = readonly [id: number, refusal?: string]

export interface GateState {
  /** The requests that the shard may have in flight without asking. */
  readonly allowance: number
  readonly load: 'calm' | 'congested' | 'overloaded'
  /** The responses a second in the last overload. 0: there was none. */
  readonly capacityPerSecond: number
}

export interface GateNews {
  readonly decisions: readonly Decision[]
  /** The states that have changed, by gate. */
  readonly states: ReadonlyMap<string, GateState>
}

/** Routes with the same target and the same servers share a gate, so that it can order their requests. */
export function gateId(targetMs: number, servers: string): string {
  return `${targetMs} ${servers}`
}

export function targetOfGate(id: string): number {
  return Number.parseFloat(id)
}
