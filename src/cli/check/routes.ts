/** Warnings about routes that can never match. They are allowed, but rarely intended. */

import { RouteReach, type Site } from '../../config/route-reach.ts'
import { routeLabel } from '../../config/routes.ts'

/** Such routes are errors only if they are guards: an operator may put a route before all others to close a site for an hour. */
export function routeWarnings(site: Site): string[] {
  const reach = new RouteReach(site)
  return reach.entries.flatMap((entry) => {
    const { order, route } = entry
    const name = routeLabel(route, order)
    const covering = reach.covering(entry)
    if (covering !== undefined) {
      const other = routeLabel(covering.route, covering.order)
      return [`${name} is never reached: ${other} takes its requests`]
    }
    const why =
      route.scheme && reach.entrancesOf(route).length === 0
        ? `no listener accepts ${route.scheme}, and no trusted proxy (front.trustedProxies) can report it`
        : reach.faultOf(route)
    return why === undefined ? [] : [`${name} can never match: ${why}`]
  })
}
