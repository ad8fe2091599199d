import { moduleName } from '../config/module-name.ts'
import { listOf, urlsOf } from '../config/routes.ts'
import type { Config, Route } from '../config/schema.ts'
import type { RouteInfo } from './api.ts'

export function describeRoutes({ routes }: Pick<Config, 'routes'>): RouteInfo[] {
  return routes.map((route) => ({ ...matchOf(route), ...targetsOf(route) }))
}

/** Leaves out the values of headers and parameters, which may be secrets. */
function matchOf(route: Route): Pick<RouteInfo, 'path' | 'host' | 'conditions'> {
  const { path, host, scheme, methods = [], headers = {}, query = {} } = route
  const conditions = [
    ...(scheme ? [scheme] : []),
    ...methods,
    ...listOf(route.listener).map((name) => `listener ${name}`),
    ...Object.keys(route.cookies ?? {}).map((name) => `cookie ${name}`),
    ...Object.keys(headers).map((name) => `header ${name}`),
    ...Object.keys(query).map((name) => `parameter ${name}`),
  ]
  return { path, ...(host && { host }), ...(conditions.length > 0 && { conditions }) }
}

function targetsOf(route: Route): Pick<RouteInfo, 'kind' | 'targets'> {
  if ('task' in route) return { kind: 'task', targets: [moduleName(route.task)] }
  if ('worker' in route) return { kind: 'worker', targets: [moduleName(route.worker)] }
  if ('files' in route) return { kind: 'files', targets: [route.files] }
  if ('redirect' in route) return { kind: 'redirect', targets: [route.redirect] }
  if ('respond' in route) return { kind: 'respond', targets: [String(route.respond.status)] }
  if (route.program) return { kind: 'command', targets: [route.program.name] }
  return { kind: 'upstreams', targets: route.upstreams.flatMap(urlsOf) }
}
