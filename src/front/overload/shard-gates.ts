/** A shard's connection to the gates of its front. While a gate is far from its limit, requests go at once and are only reported. */
import type { Arrival, GateEvent, GateNews, GateState } from './gate-messages.ts'

/** Events that nobody waits for are sent together after this time. */
const REPORT_MS = 10

/** What a shard knows of one gate. */
export interface GateView {
  readonly id: string
  state: GateState
  /** The requests of the shard that have entered and not ended, and those of them that wait for a decision. */
  requests: number
  undecided: number
}

export class ShardGates {
  readonly #tell: (events: readonly GateEvent[]) => void
  readonly #views = new Map<string, GateView>()
  readonly #undecided = new Map<number, (refusal: string | undefined) => void>()
  #events: GateEvent[] = []
  #lastId = 0
  #isUrgent = false
  #timer: NodeJS.Timeout | undefined

  constructor(tell: (events: readonly GateEvent[]) => void) {
    this.#tell = tell
  }

  nextId(): number {
    return ++this.#lastId
  }

  viewOf(id: string): GateView {
    let view = this.#views.get(id)
    if (view === undefined) {
      const state = { allowance: 0, load: 'calm', capacityPerSecond: 0 } as const
      view = { id, state, requests: 0, undecided: 0 }
      this.#views.set(id, view)
    }
    return view
  }

  /** `onDecided` follows, unless `forget` comes first. */
  ask(arrival: Arrival, onDecided: (refusal: string | undefined) => void): void {
    this.#undecided.set(arrival[1], onDecided)
    this.report(arrival, true)
  }

  forget(id: number): void {
    this.#undecided.delete(id)
  }

  /** `isUrgent`: a request may be waiting for the event. */
  report(event: GateEvent, isUrgent: boolean): void {
    this.#events.push(event)
    if (this.#isUrgent) return
    this.#isUrgent = isUrgent
    if (isUrgent) setImmediate(this.#flush)
    else this.#timer ??= setTimeout(this.#flush, REPORT_MS).unref()
  }

  receive({ decisions, states }: GateNews): void {
    for (const [id, state] of states) this.viewOf(id).state = state
    for (const [id, refusal] of decisions) this.#undecided.get(id)?.(refusal)
  }

  readonly #flush = (): void => {
    const events = this.#events
    clearTimeout(this.#timer)
    this.#timer = undefined
    this.#isUrgent = false
    this.#events = []
    if (events.length > 0) this.#tell(events)
  }
}
