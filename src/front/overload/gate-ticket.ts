import type { AriesError } from '../../base/errors.ts'
import { limitError } from '../../base/limits.ts'
import type { RequestHead } from '../../route/request.ts'
import type { Priority } from '../../route/step.ts'
import { HEADER } from '../../wire/headers.ts'
import { parseLength } from '../../wire/http1/fields.ts'
import type { RouteMeter } from '../metrics/meters.ts'
import type { AttemptOutcome, Ticket, TicketHolder } from '../plan/plan.ts'
import type { Recording } from '../plan/recording.ts'
import type { Arrival, GateEvent } from './gate-messages.ts'
import { kindsOfPath } from './request-kinds.ts'
import type { GateView, ShardGates } from './shard-gates.ts'

/** The known queue of all tasks that compute. */
const THREADS = 'threads'
const SMALL_BODY_BYTES = 16_384

export interface GatedRoute {
  readonly gates: ShardGates
  readonly name: string
  readonly targetMs: number
  readonly priority: Priority
  readonly meter: RouteMeter
  readonly clientOf: (head: RequestHead) => string
  readonly kind: 'upstreams' | 'task' | 'worker'
  /** The known queue of its requests without a key. A task has one for as long as it needs threads of its own. */
  queue: string | undefined
}

/** Takes one request through the gate of its route. */
export class GateTicket implements Ticket {
  readonly #route: GatedRoute
  readonly #view: GateView
  readonly #head: RequestHead
  readonly #client: string
  readonly #key: string | undefined
  readonly #queue: string | undefined
  /** 0: it is not at the gate. */
  #id = 0
  #isUndecided = false
  /** When it came to the gate, when it passed, and when its last attempt began. */
  #enteredMs = 0
  #sentMs = 0
  #attemptMs: number | undefined
  /** When it began to wait for a free slot of its known queue, and how long it has waited. */
  #slotWaitFromMs: number | undefined
  #slotWaitMs = 0
  #queueTimer: NodeJS.Timeout | undefined

  constructor(route: GatedRoute, view: GateView, head: RequestHead, key: string | undefined) {
    this.#route = route
    this.#view = view
    this.#head = head
    this.#client = route.clientOf(head)
    this.#key = key
    const isToNode = route.kind === 'task' || route.kind === 'worker'
    // A host has no mail for an upload until its body has arrived.
    if (isToNode && (head.chunked || head.contentLength > SMALL_BODY_BYTES)) return
    this.#queue = route.kind === 'worker' ? key : key === undefined ? route.queue : undefined
    if (isToNode) head.fields.add(HEADER.wait, String(route.targetMs))
  }

  get hasRoom(): boolean {
    return this.#view.state.load === 'calm'
  }

  enter(holder: TicketHolder, recording: Recording | undefined): void {
    const { gates, name, targetMs, priority, meter } = this.#route
    const view = this.#view
    const { allowance, capacityPerSecond } = view.state
    recording?.aimsAt({ targetMs, capacityPerSecond })
    this.#id = gates.nextId()
    this.#enteredMs = this.#sentMs = performance.now()
    // It must not overtake those that wait.
    const isFree = ++view.requests <= allowance && view.undecided === 0
    const kinds = [...kindsOfPath(this.#head.method, this.#head.target, name), name]
    const arrival: Arrival = [
      'enter',
      this.#id,
      view.id,
      name,
      priority,
      this.#client,
      kinds,
      this.#key,
      isFree,
      this.#queue,
    ]
    if (isFree) {
      gates.report(arrival, false)
      holder.onAdmitted()
      return
    }
    this.#isUndecided = true
    view.undecided++
    meter.queued()
    if (!this.hasRoom) recording?.waits()
    gates.ask(arrival, (refusal) => {
      this.#endWait()
      if (refusal === undefined) holder.onAdmitted()
      else holder.onRefused(this.#refusal(refusal))
    })
  }

  onQueued(holder: TicketHolder, awaitsSlot: boolean): void {
    if (this.#attemptMs !== undefined) return
    const isKnown = awaitsSlot && this.#queue !== undefined
    if (isKnown) {
      this.#slotWaitFromMs = performance.now()
      this.#route.gates.report(['queued', this.#id], true)
    }
    this.#queueTimer = setTimeout(() => {
      if (awaitsSlot && !isKnown) this.#route.gates.report(['queued', this.#id], true)
      if (this.#view.state.load !== 'overloaded') this.#queueTimer!.refresh()
      else holder.onRefused(this.#refusal('no server has had a free slot'))
    }, this.#route.targetMs)
  }

  onAttempt(): void {
    clearTimeout(this.#queueTimer)
    const nowMs = performance.now()
    if (this.#attemptMs === undefined) this.#slotWaitMs = nowMs - (this.#slotWaitFromMs ?? nowMs)
    this.#attemptMs = nowMs
  }

  onResponse({ status, waitedMs, wait }: AttemptOutcome): void {
    const isBeforeBodyEnd = this.#head.hasBody && waitedMs === 0
    // Such responses may be quick however long the queue is.
    if (status >= 500 || status === 429 || isBeforeBodyEnd) this.#end(['left', this.#id, false])
    else {
      // The time of an upload is the client's.
      const endMs = this.#head.hasBody ? this.#attemptMs! + waitedMs : performance.now()
      const ms = endMs - this.#sentMs
      const waitMs = this.#measuredWaitMs(wait, ms)
      if (this.#route.kind === 'task' && this.#head.fields.has(HEADER.wait))
        this.#route.queue = wait === undefined ? undefined : THREADS
      this.#end(['answered', this.#id, ms - (waitMs ?? 0), waitMs])
    }
  }

  /** Only Aries' own processes can report a wait. It is a part of `ms`, the time of the request. */
  #measuredWaitMs(reported: string | undefined, ms: number): number | undefined {
    const { kind } = this.#route
    if (this.#queue === undefined || (kind === 'task' && reported === undefined)) return undefined
    const reportedMs = kind === 'upstreams' ? 0 : Math.max(0, parseLength(reported ?? '0'))
    return Math.min(ms, this.#slotWaitMs + reportedMs)
  }

  onEnd(status: number): void {
    clearTimeout(this.#queueTimer)
    this.#endWait()
    // A wait for the capacity of a server is a part of its queue.
    const isAtServer = this.#attemptMs !== undefined || this.#queueTimer !== undefined
    this.#end(['left', this.#id, isAtServer && (status === 499 || status === 504)])
  }

  #end(event: GateEvent): void {
    if (this.#id === 0) return
    const view = this.#view
    this.#id = 0
    this.#route.gates.report(event, view.requests-- > view.state.allowance)
  }

  #endWait(): void {
    if (!this.#isUndecided) return
    this.#isUndecided = false
    this.#sentMs = performance.now()
    this.#view.undecided--
    this.#route.gates.forget(this.#id)
    this.#route.meter.unqueued(this.#sentMs - this.#enteredMs)
  }

  #refusal(why: string): AriesError {
    const { name, targetMs, meter } = this.#route
    const rate = `its servers manage ${this.#view.state.capacityPerSecond.toFixed(1)} responses a second for this front`
    const waitedMs = Math.round(performance.now() - this.#enteredMs)
    const message = `route ${name} is overloaded, and cannot respond within ${targetMs} ms: ${rate}, and ${why}; the request waited ${waitedMs} ms`
    meter.refusedAsLate()
    return limitError('routes[].latencyTargetMs', 'ARIES_E_LATENCY_TARGET', message)
  }
}
