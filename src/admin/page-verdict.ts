/** Judges whether the site serves. Only responses are evidence that it does. */
import { isSeen } from '../gossip/quorum.ts'
import type { PageData, PageRoute } from './page-data.ts'
import { NOTICEABLE_SHARE, type Present, presentOf } from './page-traffic.ts'
import { count } from './text.ts'
import { byBackend } from './upstream-info.ts'

const NAMED_MAX = 4
const ALL_OUT = 'all servers are out'

export interface Verdict {
  /** Empty: neither good nor bad. */
  readonly tone: 'good' | 'warm' | 'hot' | ''
  readonly headline: string
  readonly detail: string
  /** Why each route that is down is so. */
  readonly troubles: ReadonlyMap<PageRoute, string>
}

export function verdictOf(data: PageData): Verdict {
  const { cluster, fronts, routes, self } = data
  const upstreams = [...byBackend(fronts.flatMap((front) => front.upstreams))]
  const outBackends = new Set(
    upstreams.flatMap(([name, all]) => (all.every(({ state }) => state === 'out') ? name : [])),
  )
  const troubles = new Map(
    routes.flatMap((route) => {
      const why = troubleOf(route, data, outBackends)
      return why === undefined ? [] : [[route, why] as const]
    }),
  )
  const verdict = (tone: Verdict['tone'], headline: string, detail: string): Verdict => ({
    tone,
    headline,
    detail,
    troubles,
  })

  const lost = cluster.members.filter(
    ({ id, role, state }) =>
      role === 'front' && state !== 'left' && !fronts.some(({ status }) => status.id === id),
  )
  const lostText = `${self} gets no answer from ${lost.map(({ id }) => id).join(', ') || 'any front'}.`
  if (fronts.length === 0 && lost.some(isSeen))
    return verdict('warm', 'It is not known whether the site serves', lostText)
  if (fronts.length === 0)
    return verdict(
      'hot',
      'No front answers',
      `${lostText} The site is down, or ${self} is cut off.`,
    )

  const requests = routes.reduce((sum, { traffic }) => sum + presentOf(traffic).requests, 0)
  const served = routes.reduce((sum, route) => sum + servedOf(route, fronts), 0)
  const failed = routes.reduce((sum, { traffic }) => sum + failedOf(presentOf(traffic)), 0)
  // Those of TCP listeners.
  const others = upstreams
    .map(([name]) => name)
    .filter((name) => !routes.some(({ backend }) => backend === name))
  const down = [
    ...Array.from(troubles, ([{ takes }, why]) => ({ name: takes, why })),
    ...others.filter((name) => outBackends.has(name)).map((name) => ({ name, why: ALL_OUT })),
  ]
  if (down.length > 0) {
    const hasWorking =
      routes.some((route) => !troubles.has(route) && !isOwnAnswer(route)) ||
      others.some((name) => !outBackends.has(name))
    const isAll = requests > 0 ? served < requests / 2 : !hasWorking
    const lines = Array.from(
      Map.groupBy(down, ({ why }) => why),
      ([why, same]) => {
        const names = same
          .slice(0, NAMED_MAX)
          .map(({ name }) => name)
          .join(', ')
        return `${names}${same.length > NAMED_MAX ? ` and ${same.length - NAMED_MAX} more` : ''}: ${why}.`
      },
    )
    return verdict('hot', isAll ? 'The site is down' : 'Part of the site is down', lines.join(' '))
  }
  if (!fronts.some(({ status }) => status.ready || status.isWarmingUp))
    return verdict('hot', 'No front is ready', 'The warnings below say why.')
  const without = lost.length > 0 ? `${lostText} The figures lack that part.` : ''
  if (failed > NOTICEABLE_SHARE * requests) return verdict('warm', 'Some requests fail', without)
  if (served > 0 || routes.some((route) => responds(route, fronts)))
    return verdict(without ? 'warm' : 'good', 'The site serves', without)
  const open = fronts.flatMap(({ status }) => Object.values(status.traffic ?? {}))
  const inFlight = open.reduce((sum, each) => sum + each.inFlight, 0)
  const waiting = inFlight > 0 ? ` In flight: ${count(inFlight, 'request')}.` : ''
  const detail = `No route has answered a request in the last seconds.${waiting} ${without}`
  const quiet = inFlight > 0 ? 'Requests are in flight' : 'The site is ready'
  return verdict(without ? 'warm' : '', requests > 0 ? 'No recent response' : quiet, detail)
}

function troubleOf(
  route: PageRoute,
  { fronts, statuses, cluster }: PageData,
  outBackends: ReadonlySet<string>,
): string | undefined {
  const { row, kind, command } = route
  const failures = fronts.flatMap(({ status, traffic }): Present | [] => {
    if (status.traffic) return status.traffic[row]?.failing ?? []
    // A running front of 0.9.0 does not judge its routes.
    const present = presentOf(traffic.routes[row])
    return present.errors > present.requests / 2 ? present : []
  })
  if (failures.some(({ gaveUp, errors }) => gaveUp > errors)) return 'clients give up waiting'
  if (failures.some(({ errors }) => errors > 0)) return 'requests fail'
  if (failures.length > 0) return 'requests get no answer'
  const nodes = cluster.members.filter((member) => member.role === 'node' && isSeen(member))
  const isOnNodes = kind === 'task' || kind === 'worker' || kind === 'command'
  if (isOnNodes && nodes.length === 0) return 'no node is alive'
  // Fronts try servers that are out when they have no others.
  if (servedOf(route, fronts) > 0) return undefined
  if (outBackends.has(route.backend)) return ALL_OUT
  const mayServe = nodes.some(({ id }) => {
    const status = statuses.find((each) => each.id === id)
    return (
      !status || status.copies?.some((copy) => copy.command === command && copy.state === 'ready')
    )
  })
  return command === undefined || mayServe ? undefined : 'no copy is ready'
}

/** A running front of 0.9.0 does not report it. */
function responds({ row }: PageRoute, fronts: PageData['fronts']): boolean {
  return fronts.some(({ status }) => status.traffic?.[row]?.responds)
}

/** Clients that leave are no evidence, whether they give up or not. */
function servedOf(route: PageRoute, fronts: PageData['fronts']): number {
  const isSilent = fronts.every(({ status }) => status.traffic) && !responds(route, fronts)
  const present = presentOf(route.traffic)
  return isSilent ? 0 : Math.max(0, present.requests - failedOf(present))
}

function failedOf({ errors, gaveUp }: Present): number {
  return errors + gaveUp
}

function isOwnAnswer({ kind }: PageRoute): boolean {
  return kind === 'redirect' || kind === 'respond'
}
