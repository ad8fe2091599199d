/** Describes routes so that those of two releases can be compared. Pure. */
import { hash } from 'node:crypto'
import { relative, sep } from 'node:path'
import { protects } from '../../config/loose-matches.ts'
import { positionOf } from '../../config/routes.ts'
import type { RouteTerms } from '../../config/schema/push.ts'
import type { Config, Route } from '../../config/schema.ts'
import { accessRulesOf } from '../../route/options/access.ts'

/** `root`: the folder of the release. */
export function routeTermsOf(
  { routes, listeners }: Pick<Config, 'routes' | 'listeners'>,
  root: string,
): RouteTerms[] {
  const idOf = (value: unknown): string =>
    hash('sha256', JSON.stringify(value).replaceAll(root, ''), 'base64')
  // Listeners keep clients out, too.
  const entrances = idOf(
    listeners.flatMap((each) =>
      'http' in each ? [[each.http, each.name, each.tls?.clientAuth]] : [],
    ),
  )
  return Array.from(Map.groupBy(routes, positionOf), ([position, all]) => {
    const route = all[0]!
    const { listener, scheme, methods, headers, cookies, query } = route
    const further = [listener, scheme, methods, headers, cookies, query]
    const paths = [...new Set(all.map(({ path }) => path))]
    const hosts = [...new Set(all.map(({ host }) => host?.toLowerCase().replace(/\.$/, '') ?? '*'))]
    return {
      position,
      paths,
      hosts: hosts.some((host) => host.startsWith('*')) ? undefined : hosts,
      takesReads: methods?.some((method) => method === 'GET' || method === 'HEAD') ?? true,
      isUnconditional: [route.host, ...further].every((each) => each === undefined),
      conditions: idOf([entrances, paths, hosts, further]),
      access: protects(route) ? idOf(accessRulesOf(route) ?? 'nobody') : undefined,
      files: filesOf(route, paths, root),
    }
  })
}

function filesOf(route: Route, paths: readonly string[], root: string): RouteTerms['files'] {
  if (!('files' in route || 'upstreams' in route)) return undefined
  const folder = 'files' in route ? route.files : route.tryFiles
  if (folder === undefined || !(folder + sep).startsWith(root + sep)) return undefined
  const prefix = paths.length === 1 ? /^([\w.~/-]*)\/\*$/.exec(paths[0]!)?.[1] : undefined
  const [naming, urlPrefix] = 'files' in route ? ['files', prefix] : ['tryFiles', '']
  return {
    folder: relative(root, folder),
    naming: route.rewrite ?? naming,
    urlPrefix: route.rewrite === undefined ? urlPrefix : undefined,
  }
}
