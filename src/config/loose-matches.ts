/** On a protected route, an expression ignores case and a slash at the end. This finds where that takes other paths along. */
import { accessRulesOf } from '../route/options/access.ts'
import { renewRegexSteps } from '../route/regex.ts'
import { positionOf } from './routes.ts'
import type { Route } from './schema.ts'
import { isRegexPath } from './text/key-parts.ts'
import { PathRegex } from './text/path-regex.ts'

/** A final slash after something that also matches the names of files. */
const ANY_FOLDER = /(?:^~|(?:\.|\[\^\/\])[*+]\)?)\/\$$/
/** Longer examples could use up the steps of an expression. */
const EXAMPLE_LENGTH_MAX = 100

export function looseMatchWarnings(routes: readonly Route[]): string[] {
  return routes.flatMap((route, i) => {
    if (!isRegexPath(route.path) || !protects(route)) return []
    const pattern = new PathRegex(route.path)
    const isTaken = (other: Route): boolean => {
      if (isRegexPath(other.path) || !/\*$|\/:/.test(other.path) || protects(other)) return false
      if (route.host && other.host && route.host !== other.host) return false
      const example = other.path.replace(/\*$|(?<=\/):\w+/g, 'x').slice(0, EXAMPLE_LENGTH_MAX)
      renewRegexSteps()
      return pattern.matchLoosely(example) !== undefined && pattern.match(example) === undefined
    }
    const later = routes.findIndex((other, j) => j > i && isTaken(other))
    if (later < 0 && !ANY_FOLDER.test(route.path)) return []
    const what =
      later < 0 ? 'the paths of files' : `paths of routes[${positionOf(routes[later]!, later)}]`
    return `routes[${positionOf(route, i)}].path: also covers ${what}, because a protected route ignores case and a slash at the end; to serve those paths without protection, put a route for them before this route`
  })
}

export function protects(route: Route): boolean {
  if ('respond' in route && route.respond.status >= 400) return true
  return accessRulesOf(route) !== undefined
}
