/** Gives the requests of a route with a latency target their tickets. */
import { hashText } from '../../base/rendezvous.ts'
import type { RequestHead } from '../../route/request.ts'
import { clientNetwork, compileRequestKey } from '../../route/request-key.ts'
import { gateId } from '../overload/gate-messages.ts'
import { type GatedRoute, GateTicket } from '../overload/gate-ticket.ts'
import type { ShardGates } from '../overload/shard-gates.ts'
import type { Ticket } from '../plan/plan.ts'
import type { RouteSteps } from '../plan/route-steps.ts'
import type { CompiledRoute, RouteOf, RouteTable } from './routes.ts'

type ForwardingRoute = RouteOf<'upstreams' | 'task' | 'worker'>

/** `key`: what binds the request to one worker or server. `node`: of that worker. An upgrade gets no ticket. */
export type Tickets = (head: RequestHead, key?: string, node?: string) => Ticket | undefined

/** Returns undefined for a route without a target. `queue`: see `knownSlotsOf`. */
export function ticketsOf(
  gates: ShardGates,
  route: ForwardingRoute,
  { terms, priority, meter }: RouteSteps,
  queue?: string,
): Tickets | undefined {
  const targetMs = terms.latencyTargetMs
  if (targetMs === undefined) return undefined
  const clientOf = compileClient(route)
  const { name, kind } = route
  const gated: GatedRoute = {
    gates,
    name,
    targetMs,
    priority,
    meter: meter!,
    clientOf,
    kind,
    queue,
  }
  const id = gateId(targetMs, serversOf(route))
  return (head, key, node) => {
    if (head.upgrade !== undefined) return undefined
    const shown = key !== undefined && route.kind === 'upstreams' ? masked('sticky', key) : key
    return new GateTicket(
      gated,
      gates.viewOf(node === undefined ? id : `${id} ${node}`),
      head,
      shown,
    )
  }
}

/** Upstreams go by their first address, so that a gate outlasts most changes of the list. */
function serversOf(route: ForwardingRoute): string {
  if (route.kind !== 'upstreams') return route.kind
  return (
    route.items
      .flatMap(({ upstreams }) => upstreams.map(({ host, port }) => `${host}:${port}`))
      .sort()[0] ?? ''
  )
}

/**
 * Names the slots of each route whose waits for them are its known queue. Each of its servers has a `capacity`, a request
 * may take any of them, and all routes of these servers pass the same gate, which could not shorten the wait otherwise.
 */
export function knownSlotsOf({ routes }: RouteTable): ReadonlyMap<CompiledRoute, string> {
  const names = new Map<CompiledRoute, string>()
  if (routes.every((route) => !('latencyTargetMs' in route && route.latencyTargetMs))) return names
  const byServer = new Map<string, string | undefined>()
  const all = routes
    .filter((route) => route.kind === 'upstreams')
    .map((route) => {
      const upstreams = route.items.flatMap((item) => item.upstreams)
      const servers = upstreams.map(({ host, port }) => `${host}:${port}`).sort()
      const isBound = route.sticky !== undefined || route.items.some(({ weight }) => weight)
      const isKnown =
        route.latencyTargetMs && !isBound && upstreams.every(({ capacity }) => capacity)
      const name = isKnown
        ? masked('capacity', `${route.latencyTargetMs} ${servers.join()}`)
        : undefined
      for (const server of servers)
        byServer.set(
          server,
          byServer.has(server) && byServer.get(server) !== name ? undefined : name,
        )
      return { route, servers, name }
    })
  for (const { route, servers, name } of all)
    if (name && servers.every((server) => byServer.get(server) === name)) names.set(route, name)
  return names
}

/** A client is what the route's rate limits name one by, or else its address. */
function compileClient({ rateLimits }: ForwardingRoute): (head: RequestHead) => string {
  const by = rateLimits?.find((limit) => limit.by.includes(':'))?.by
  const keyOf = by === undefined ? undefined : compileRequestKey(by)
  return (head) => {
    const value = keyOf?.(head)
    return value === undefined ? clientNetwork(head.remoteAddress) : masked(by!, value)
  }
}

/** The value may be long, or a secret that the status must not show. */
function masked(name: string, value: string): string {
  return `${name}#${hashText(value).toString(16)}`
}
