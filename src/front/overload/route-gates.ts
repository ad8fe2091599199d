/** The gates of one route in one shard. A key that causes a queue gets a gate of its own, so that only it is refused. */
import type { Clock } from '../../base/world.ts'
import { type GateInit, LatencyGate } from './latency-gate.ts'

/** A key is hot if it has at least so many of the requests at a gate, and half of them. */
const HOT_REQUESTS = 4
const HOT_KEYS_MAX = 256
const KEY_KEPT_MS = 30_000
const NODE_KEPT_MS = 3_600_000

export class RouteGates {
  readonly init: GateInit
  readonly #clock: Clock
  /** By the node of a worker. Other routes have one. */
  readonly #shared = new Map<string, LatencyGate>()
  readonly #hot = new Map<string, LatencyGate>()

  constructor(clock: Clock, init: GateInit) {
    this.#clock = clock
    this.init = init
  }

  get all(): LatencyGate[] {
    return [...this.#shared.values(), ...this.#hot.values()]
  }

  /** `key`: what binds the request to one worker or server. */
  gateFor(key: string | undefined, node = ''): LatencyGate {
    const own = key === undefined ? undefined : this.#hot.get(key)
    if (own !== undefined) return own
    const gate = this.#shared.get(node) ?? this.#open(node)
    if (key !== undefined && this.#isHot(key, gate)) {
      // The key keeps the gate, so that its requests keep their order.
      this.#hot.set(key, gate)
      this.#open(node).model.assume(gate.model)
    }
    return gate
  }

  /** Forgets the keys that have cooled down, and the nodes without requests. Call it now and then. */
  sweep(): void {
    for (const [key, gate] of this.#hot) if (gate.isIdleFor(KEY_KEPT_MS)) this.#hot.delete(key)
    for (const [node, gate] of this.#shared) {
      if (node !== '' && gate.isIdleFor(NODE_KEPT_MS)) this.#shared.delete(node)
    }
  }

  #isHot(key: string, gate: LatencyGate): boolean {
    if (this.#hot.size >= HOT_KEYS_MAX) return false
    return gate.requestsOf(key) >= Math.max(HOT_REQUESTS, gate.requests / 2)
  }

  #open(node: string): LatencyGate {
    const gate = new LatencyGate(this.#clock, this.init)
    this.#shared.set(node, gate)
    return gate
  }
}
