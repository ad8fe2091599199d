import { realWorld } from '../../base/world.ts'
import type { RequestHead } from '../../route/request.ts'
import { PRIORITIES } from '../../route/step.ts'
import type { RouteMeter } from '../metrics/meters.ts'
import type { Ticket } from '../plan/plan.ts'
import type { RouteSteps } from '../plan/route-steps.ts'
import { GateTicket } from './gate-ticket.ts'
import { RouteGates } from './route-gates.ts'

/** See `RouteGates.gateFor`. An upgrade gets no ticket. */
export type Tickets = (head: RequestHead, key?: string, node?: string) => Ticket | undefined

/** The routes of a shard that have a latency target. What they have learned outlasts a reload. */
export class LatencyTargets {
  #routes = new Map<string, { readonly gates: RouteGates; readonly meter: RouteMeter }>()
  #earlier = this.#routes

  /** The routes are compiled anew, and `open` follows for each. */
  reset(): void {
    for (const { meter } of this.#routes.values()) meter.setLearned(0, false)
    this.#earlier = this.#routes
    this.#routes = new Map()
  }

  /** Returns undefined for a route without a target. */
  open(name: string, { terms, priority, meter }: RouteSteps): Tickets | undefined {
    const targetMs = terms.latencyTargetMs
    if (targetMs === undefined) return undefined
    let id = `${name} ${targetMs} ${priority}`
    // Routes that differ only in their conditions have the same name.
    while (this.#routes.has(id)) id += '+'
    const above = PRIORITIES.slice(0, PRIORITIES.indexOf(priority))
    const higher = () =>
      [...this.#routes.values()].flatMap(({ gates }) =>
        above.includes(gates.init.priority) ? gates.all : [],
      )
    const gates =
      this.#earlier.get(id)?.gates ??
      new RouteGates(realWorld.clock, { targetMs, priority, higher })
    this.#routes.set(id, { gates, meter: meter! })
    return (head, key, node) =>
      head.upgrade === undefined
        ? new GateTicket(gates.gateFor(key, node), meter!, head, key)
        : undefined
  }

  /** Updates the gauges of the routes. Call it before each report of the shard. */
  report(): void {
    for (const [meter, routes] of Map.groupBy(this.#routes.values(), ({ meter }) => meter)) {
      const all = routes.flatMap(({ gates }) => gates.all)
      const capacity = all.reduce((sum, gate) => sum + gate.capacityPerSecond, 0)
      meter.setLearned(
        capacity,
        all.some(({ model }) => model.isTooSlow),
      )
      for (const { gates } of routes) gates.sweep()
    }
  }
}
