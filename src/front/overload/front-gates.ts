/** The gates of a front. They are in its main thread, so that they learn from the requests of all shards, and order them. */
import type { Clock } from '../../base/world.ts'
import { ROUTE, type TrafficSum } from '../metrics/metrics.ts'
import type { GateEntry } from './gate-entry.ts'
import {
  type Arrival,
  type Decision,
  type GateEvent,
  type GateNews,
  type GateState,
  targetOfGate,
} from './gate-messages.ts'
import { LatencyGate, type LearnedGate } from './latency-gate.ts'
import { RouteRecord } from './route-record.ts'

/** What has had no request for so long is forgotten, because a reload may have removed it. */
const KEPT_MS = 3_600_000

/** By the id of the gate. Another version of the gate must hand it over under another name. */
export type LearnedGates = ReadonlyMap<string, LearnedGate>

interface OpenGate {
  readonly id: string
  readonly gate: LatencyGate
  capacityPerSecond: number
  usedMs: number
}

export class FrontGates {
  readonly clock: Clock
  readonly shards: number
  readonly #gates = new Map<string, OpenGate>()
  readonly #routes = new Map<string, RouteRecord>()

  constructor(clock: Clock, shards: number, learned: LearnedGates = new Map()) {
    this.clock = clock
    this.shards = shards
    for (const [id, own] of learned) this.gateOf(id).gate.assume(own)
  }

  get learned(): LearnedGates {
    return new Map([...this.#gates.values()].map(({ id, gate }) => [id, gate.learned]))
  }

  gateOf(id: string): OpenGate {
    const open = this.#gates.get(id) ?? {
      id,
      gate: new LatencyGate(this.clock, targetOfGate(id)),
      capacityPerSecond: 0,
      usedMs: 0,
    }
    this.#gates.set(id, open)
    open.usedMs = this.clock.nowMs()
    return open
  }

  recordOf(route: string): RouteRecord {
    const record = this.#routes.get(route) ?? new RouteRecord()
    this.#routes.set(route, record)
    record.usedMs = this.clock.nowMs()
    return record
  }

  /** Who and what the route has refused lately; undefined: nothing. */
  refusalsOf(route: string): string | undefined {
    return this.#routes.get(route)?.refusals(this.clock.nowMs())
  }

  /** Whether most responses of the route have missed its target for long. */
  isMostlyLate(route: string, targetMs: number): boolean {
    return this.#routes.get(route)?.isMostlyLate(targetMs, this.clock.nowMs()) === true
  }

  /** Sets the gauges of the routes. */
  addTo({ routes }: TrafficSum): void {
    for (const [route, { capacityPerSecond, isTooSlow }] of this.#routes) {
      const row = routes.get(route)
      if (row === undefined) continue
      row[ROUTE.capacity] = capacityPerSecond
      row[ROUTE.tooSlow] = Number(isTooSlow)
    }
  }

  /** Call it now and then. */
  sweep(): void {
    const oldMs = this.clock.nowMs() - KEPT_MS
    for (const [id, { gate, usedMs }] of this.#gates) {
      if (usedMs < oldMs && gate.requests === 0) this.#gates.delete(id)
    }
    for (const [route, { usedMs }] of this.#routes) if (usedMs < oldMs) this.#routes.delete(route)
  }
}

/** Takes the requests of one shard through the gates. */
export class ShardAtGates {
  readonly #gates: FrontGates
  readonly #tell: (news: GateNews) => void
  readonly #requests = new Map<number, { open: OpenGate; record: RouteRecord; entry: GateEntry }>()
  /** What the shard knows, and the gates that it has used since it was last told. */
  readonly #told = new WeakMap<OpenGate, GateState>()
  readonly #used = new Set<OpenGate>()
  #decisions: Decision[] = []

  constructor(gates: FrontGates, tell: (news: GateNews) => void) {
    this.#gates = gates
    this.#tell = tell
  }

  receive(events: readonly GateEvent[]): void {
    const nowMs = this.#gates.clock.nowMs()
    for (const event of events) {
      if (event[0] === 'enter') {
        this.#enter(event)
        continue
      }
      // A refusal may have crossed the event.
      const request = this.#requests.get(event[1])
      if (request === undefined) continue
      const { open, record, entry } = request
      if (event[0] !== 'queued') this.#requests.delete(event[1])
      if (event[0] === 'queued') open.gate.queued(entry)
      else if (event[0] === 'left') {
        open.gate.leave(entry, event[2])
        if (event[2]) record.onEnd(entry.kind, true, nowMs)
      } else {
        open.gate.answered(entry, event[2], event[3])
        record.onResponse(entry.kind, open.gate.targetMs)
        record.onEnd(entry.kind, event[2] > open.gate.targetMs, nowMs)
      }
      this.#use(open)
    }
  }

  /** The shard has ended. */
  close(): void {
    const requests = [...this.#requests.values()]
    for (const { open, entry } of requests) open.gate.leave(entry, false)
    this.#requests.clear()
  }

  #enter([, id, gateId, route, priority, client, kinds, key, wasSent, queue]: Arrival): void {
    const open = this.#gates.gateOf(gateId)
    const record = this.#gates.recordOf(route)
    const { gate } = open
    const onDecided = (isAdmitted: boolean, entry: GateEntry): void => {
      this.#use(open)
      if (isAdmitted) {
        this.#decisions.push([id])
        return
      }
      open.capacityPerSecond = 1_000 * gate.rateFor(entry)
      this.#requests.delete(id)
      this.#decisions.push([id, record.onRefused(entry, open, this.#gates.clock.nowMs())])
    }
    const entry = gate.enter({ priority, client, kinds, key, queue, onDecided }, wasSent)
    if (entry.state !== 'over') this.#requests.set(id, { open, record, entry })
    this.#use(open)
  }

  #use(open: OpenGate): void {
    if (this.#used.size === 0) queueMicrotask(() => this.#flush())
    this.#used.add(open)
  }

  #flush(): void {
    const states = new Map<string, GateState>()
    for (const open of this.#used) {
      const state = stateOf(open, this.#gates.shards)
      const { allowance, load, capacityPerSecond } = this.#told.get(open) ?? {}
      const isKnown = allowance === state.allowance && load === state.load
      if (isKnown && capacityPerSecond === state.capacityPerSecond) continue
      this.#told.set(open, state)
      states.set(open.id, state)
    }
    this.#used.clear()
    if (states.size + this.#decisions.length > 0) this.#tell({ decisions: this.#decisions, states })
    this.#decisions = []
  }
}

function stateOf({ gate, capacityPerSecond }: OpenGate, shards: number): GateState {
  // As a power of two, it seldom changes.
  const allowance = Math.floor(2 ** Math.floor(Math.log2(gate.allowance / shards)))
  const load = gate.isOverloaded ? 'overloaded' : gate.isCongested ? 'congested' : 'calm'
  return { allowance, load, capacityPerSecond }
}
