import type { Priority } from '../../route/step.ts'
import { HEAVY } from './client-weights.ts'
import type { Kind, KindOfRequest } from './request-kinds.ts'

export interface GatedRequest extends KindOfRequest {
  readonly priority: Priority
  readonly client: string
  /** Names the queue that it will meet, if Aries measures the waits there. */
  readonly queue?: string | undefined
  /** Called once, unless it leaves first, or was sent without asking. */
  onDecided(isAdmitted: boolean, entry: GateEntry): void
}

/** What a gate knows of a request. */
export class GateEntry {
  readonly request: GatedRequest
  readonly kind: Kind
  /** See `ClientWeights.classOf`. */
  readonly clientClass: number
  /** The servers' time that it will probably take. */
  readonly expectedMs: number
  /** Whether its client is heavy, or its kind has far more requests than usual. */
  readonly isOfFlood: boolean
  state: 'waiting' | 'sent' | 'over' = 'waiting'
  /** When it began to wait, and then when it was sent. */
  sinceMs = 0
  /** The time that it has spent at the servers, once it is over, and whether it got a response. */
  spentMs: number | undefined
  isAnswered = false

  // As it was when the request was sent:
  /** The requests in flight and those of heavy clients and of its kind, itself included; `InFlight.overtaken`. */
  inFlight = 0
  heavyInFlight = 0
  kindInFlight = 0
  overtaken = 0
  /** The requests in flight at its known queue, itself included. */
  queueInFlight = 0
  /** Whether the servers had a queue, and a trial had cut the limit. */
  wasCongested = false
  wasCut = false

  constructor(request: GatedRequest, kind: Kind, clientClass: number, expectedMs: number) {
    this.request = request
    this.kind = kind
    this.clientClass = clientClass
    this.expectedMs = expectedMs
    this.isOfFlood = clientClass >= HEAVY || kind.demand.isSurge
  }
}
