/** Turns routes as they are written into routes with one path, one host and their own upstreams. */
import { basename, dirname } from 'node:path'
import { suggest } from '../base/suggest.ts'
import type { Backends } from './backend-checks.ts'
import type { ConfigDocument } from './document.ts'
import { listOf, nameOfRoute } from './routes.ts'
import { routeSchema } from './schema/routes.ts'
import type { Route, WrittenRoute } from './schema.ts'
import { hasRest, REGEX_MARK } from './text/key-parts.ts'
import type { KeyPath } from './text/problems.ts'

/** Leaves out the routes that do not match the schema. `path` leads to the route in the file, and `at` to its path. */
export function* singleRoutes(
  document: ConfigDocument,
  backends: Backends,
): Generator<{ route: Route; path: KeyPath; at: KeyPath; listHasRest: boolean }> {
  for (const [position, [path, value]] of document.list('routes').entries()) {
    const written = routeSchema.safeParse(value).data
    if (written === undefined) continue
    for (const name of listOf(written.listener)) checkListenerName(document, name, path)
    const resolved = withTarget(written, path, backends)
    const listHasRest = listOf(written.path).some(
      (each) => typeof each === 'string' && hasRest(each),
    )
    let name: string | undefined
    for (const host of [written.host].flat()) {
      for (const [i, pattern] of listOf(written.path).entries()) {
        const text = typeof pattern === 'string' ? pattern : REGEX_MARK + pattern.regex
        const route = { ...resolved, path: text, host, position }
        name ??= nameOfRoute(route)
        const at = Array.isArray(written.path) ? [...path, 'path', i] : [...path, 'path']
        yield { route: { ...route, name }, path, at, listHasRest }
      }
    }
  }
}

function withTarget(route: WrittenRoute, path: KeyPath, backends: Backends) {
  if ('command' in route) {
    // Fronts get the routes, and need neither the line nor the variables.
    const {
      command: _command,
      env: _env,
      capacity: _capacity,
      behindFirewall: _,
      probes: _probes,
      ...rest
    } = route
    return { ...rest, ...backends.ofCommand(route, path) }
  }
  if ('upstreams' in route || 'backend' in route)
    return { ...route, ...backends.of(route, 'http', path) }
  if (!('file' in route)) return route
  const { file, ...rest } = route
  const name = basename(file)
  return { ...rest, files: dirname(file), index: name, rewrite: `/${encodeURIComponent(name)}` }
}

function checkListenerName(document: ConfigDocument, name: string, path: KeyPath): void {
  const names = document.list('listeners').flatMap(([, value]) => {
    const { http, name } = Object(value) as Record<string, unknown>
    return http !== undefined && typeof name === 'string' ? name : []
  })
  if (names.includes(name)) return
  const meant = suggest(name, names)
  const hint = meant
    ? `did you mean \`${meant}\`?`
    : `add \`name: ${name}\` to one of the listeners`
  document.add([...path, 'listener'], `no HTTP listener is called ${name}; ${hint}`)
}
