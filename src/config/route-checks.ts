/** Validation of routes, the modules of routes, listeners and schedules, and the names of tasks and worker classes. */
import { stat } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { isClassName } from '../base/identity.ts'
import type { RouteProblems } from '../route/option.ts'
import { mapOptions, OPTIONS } from '../route/options/list.ts'
import { type Backends, checkUpstreams, urlsAt } from './backend-checks.ts'
import { entriesOf } from './backends.ts'
import type { ConfigDocument } from './document.ts'
import { moduleName } from './module-name.ts'
import { pathHint } from './paths.ts'
import {
  checkPlaces,
  checkPlainText,
  hasPlaceholder,
  listenerKeyProblems,
  rightSegment,
} from './placeholder-checks.ts'
import type { UpstreamsRoute } from './routes.ts'
import { schedulesIn } from './schedules.ts'
import { classSchema } from './schema/classes.ts'
import { listenerSchema } from './schema/listeners.ts'
import type { ModuleName, Route } from './schema.ts'
import { singleRoutes } from './single-routes.ts'
import { isRegexPath, keyParts, namesIn } from './text/key-parts.ts'
import { formatFile, type KeyPath } from './text/problems.ts'
import { normalUpstream } from './upstream-names.ts'
import type { UserFiles } from './user-files.ts'

export interface CheckedRoutes {
  readonly routes: Route[]
  readonly tasks: Map<ModuleName, string>
  readonly classes: Map<ModuleName, string>
}

/** The settings of an upstream by its name, and the first route that has them. */
type UpstreamRules = Map<string, { readonly at: KeyPath; readonly text: string }>

/** Checks the routes that match the schema, and makes their paths of files absolute. */
export async function checkRoutes(
  document: ConfigDocument,
  backends: Backends,
  userFiles: UserFiles,
): Promise<CheckedRoutes> {
  const routes: Route[] = []
  const modules = new Modules(document)
  const seen = new Map<string, KeyPath>()
  const rules: UpstreamRules = new Map()
  const folder = dirname(document.file)
  for (const { route, path, at, listHasRest } of singleRoutes(document, backends)) {
    for (const words of patternProblems(route)) document.add(at, words)
    checkPlaces(document, route, path, listHasRest)
    const urlRules = checkOptions(document, route, path)
    const same = seen.get(conditionsOf(route))
    if (same === path) document.add(at, 'has a path or host twice; remove the duplicate')
    else if (same)
      document.add(
        at,
        `is never reached: routes[${same[1]}] matches the same requests; remove one of the two routes`,
      )
    else seen.set(conditionsOf(route), path)

    let checked: Route = route
    if ('task' in route) {
      checked = { ...route, task: await modules.add('task', route.task, path) }
    } else if ('worker' in route) {
      checked = { ...route, worker: await modules.add('worker', route.worker, path) }
    } else if ('files' in route) {
      if (!route.path.endsWith('/*') && !isRegexPath(route.path) && route.rewrite === undefined) {
        document.add(
          at,
          'must end with `/*` in a route with `files`, because the rest of the path selects the file; to serve one file, use `file` instead',
        )
      }
      checked = { ...route, files: resolve(folder, route.files) }
    } else if ('upstreams' in route) {
      checkEntries(document, route, path, urlRules)
      if (route.backend === undefined) checkRules(document, route, path, rules)
      if (route.tryFiles) checked = { ...route, tryFiles: resolve(folder, route.tryFiles) }
    } else if (
      'redirect' in route &&
      route.redirect.includes('//{host}') &&
      !route.host &&
      !route.anyHost
    ) {
      const words =
        'has `{host}`, which requires `host` on the route; otherwise clients could choose the target; to allow that, set `anyHost: true`'
      document.add([...path, 'redirect'], words)
    }
    checked = await userFiles.addTo(checked, path)
    routes.push(mapOptions(checked, 'mapFiles', (file) => resolve(folder, file)))
  }
  for (const [path, value] of document.list('listeners')) {
    const listener = listenerSchema.safeParse(value).data
    if (!listener || !('worker' in listener)) continue
    await modules.add('worker', listener.worker, path)
    for (const words of listenerKeyProblems(listener.key)) document.add([...path, 'key'], words)
  }
  for (const [path, entry] of schedulesIn(document))
    if ('worker' in entry) await modules.add('worker', entry.worker, path)
  for (const [path, options] of document.section('classes')) {
    const worker = classSchema.safeParse(options).data?.worker
    if (worker === undefined) continue
    const [, name] = path
    if (moduleName(worker) === name) await modules.add('worker', worker, path)
    else
      document.add(
        [...path, 'worker'],
        `must be the file of a module called ${name}, because a class is named after its file; rename the file or the entry of \`classes\``,
      )
  }
  return { routes, tasks: modules.tasks, classes: modules.classes }
}

/** The classes that have a route, and no route that takes a part of the key from the path. */
export function classesWithFixedKey(routes: readonly Route[]): Set<ModuleName> {
  const fixed = new Set<ModuleName>()
  const variable = new Set<ModuleName>()
  for (const route of routes) {
    if (!('worker' in route)) continue
    const isFixed = keyParts(route.key ?? ':key', route.path).every(
      (part) => typeof part === 'string',
    )
    const classes = isFixed ? fixed : variable
    classes.add(moduleName(route.worker))
  }
  return fixed.difference(variable)
}

/** Checks what the route at `path` requires of its upstreams. */
function checkEntries(
  document: ConfigDocument,
  route: UpstreamsRoute,
  path: KeyPath,
  urlRules: readonly UrlRule[],
): void {
  const { upstreams, forwarder, backend, program } = route
  const base = backend === undefined ? path : ['backends', backend]
  for (const [url, at] of urlsAt(upstreams, [...base, 'upstreams'])) {
    const normal = program ? `${program.protocol}:` : normalUpstream(url)
    const broken = urlRules.find(([pattern]) => !pattern.test(normal))
    if (program && forwarder === 'http-proxy') {
      document.add([...path, 'forwarder'], 'cannot be used with a command; remove it')
    } else if (program && broken) {
      document.add([...base, 'command'], 'needs `protocol: h2c` in an entry of `backends` for gRPC')
    } else if (forwarder === 'http-proxy' && !normal.startsWith('http://')) {
      document.add(at, 'must be `http://…` with `forwarder: http-proxy`')
    } else if (broken) document.add(at, broken[1])
  }
  for (const [index, entry] of entriesOf(route).entries()) {
    if (entry.sendProxyProtocol && forwarder === 'http-proxy') {
      document.add(
        [...base, 'upstreams', index, 'sendProxyProtocol'],
        'cannot be used with `forwarder: http-proxy`',
      )
    }
  }
}

/** A pattern that the URLs of a route's upstreams must match, and the problem of one that does not. */
type UrlRule = readonly [pattern: RegExp, words: string]

/** Runs the checks of all options. Returns their rules for the upstreams. */
function checkOptions(document: ConfigDocument, route: Route, path: KeyPath): UrlRule[] {
  const urlRules: UrlRule[] = []
  const problems: RouteProblems = {
    path: route.path,
    has: (key) => key in route,
    add: (keys, words) => document.add([...path, ...keys], words),
    addUnlessStored: (keys, words) => document.addUnlessStored([...path, ...keys], words),
    checkPlainText: (keys, text) => checkPlainText(document, route, [...path, ...keys], text),
    checkServers: (keys, urls) => checkUpstreams(document, urls, 'http', [...path, ...keys]),
    checkUpstreams: (...rule) => urlRules.push(rule),
  }
  for (const option of OPTIONS) option.check?.(route, problems)
  return urlRules
}

/** Routes can share an upstream, which has only one set of health, outlier and TLS settings. */
function checkRules(
  document: ConfigDocument,
  route: UpstreamsRoute,
  path: KeyPath,
  rules: UpstreamRules,
): void {
  for (const { urls, health, outliers, tls, sendProxyProtocol } of entriesOf(route)) {
    for (const url of urls) {
      for (const [name, value] of Object.entries({ health, outliers, tls, sendProxyProtocol })) {
        if (value === undefined) continue
        const text = JSON.stringify(value)
        const rule = `${name} ${normalUpstream(url)}`
        const other = rules.get(rule)
        if (other === undefined) rules.set(rule, { at: path, text })
        else if (other.text !== text) {
          const words = `differs from that of ${url} in routes[${other.at[1]}]; all routes must use the same value for one upstream`
          document.add([...path, name], words)
          break
        }
      }
    }
  }
}

const SEGMENT = /^(?::[A-Za-z_][A-Za-z0-9_]*|[^:*?#\s\\]+)$/

function patternProblems(route: Route): string[] {
  const problems: string[] = []
  const segments = isRegexPath(route.path)
    ? [...namesIn(route.path)]
    : route.path.slice(1).split('/')
  const names = segments.filter((segment) => segment.startsWith(':'))
  for (const [index, segment] of segments.entries()) {
    const last = index === segments.length - 1
    if (last ? segment === '' || segment === '*' : false) continue
    const right = rightSegment(segment)
    if (segment === '*') problems.push('only the last segment may be `*`')
    else if (segment === '') problems.push('has an empty segment; replace `//` with `/`')
    else if (right !== undefined) problems.push(`has \`${segment}\`; write \`${right}\``)
    else if (!SEGMENT.test(segment)) {
      problems.push(
        `\`${segment}\` is not text, \`:name\` or a final \`*\`; a name has letters, digits and \`_\`, but no digit first, and text cannot contain a space or any of \`:*?#\\\``,
      )
    }
  }
  if (new Set(names).size < names.length)
    problems.push('uses a name twice; give each placeholder its own name')
  if ('worker' in route) {
    const keys = names.filter((name) => name === ':key').length
    if (route.key !== undefined && keys > 0 && !hasPlaceholder(route.key, ':key', route.path)) {
      problems.push(
        'has a segment `:key`, but `key` of the route also sets the worker key; remove one of them',
      )
    } else if (route.key === undefined && keys !== 1) {
      problems.push('needs exactly one segment `:key` for the worker key, or `key` on the route')
    }
  }
  return problems
}

/** The conditions of a route as text. The names of its segments do not matter. */
function conditionsOf({
  path,
  host,
  listener,
  scheme,
  methods,
  headers,
  cookies,
  query,
}: Route): string {
  const pattern = isRegexPath(path) ? path : path.replace(/:[^/]+/g, ':')
  return JSON.stringify([pattern, host, listener, scheme, methods, headers, cookies, query])
}

class Modules {
  readonly tasks = new Map<ModuleName, string>()
  readonly classes = new Map<ModuleName, string>()
  readonly #document: ConfigDocument

  constructor(document: ConfigDocument) {
    this.#document = document
  }

  /** Registers the module of the route at `path` and returns its absolute path. */
  async add(kind: 'task' | 'worker', named: string, path: KeyPath): Promise<string> {
    const file = resolve(dirname(this.#document.file), named)
    const words = (await moduleProblem(file, this.#document.file)) ?? this.#nameProblem(kind, file)
    if (words) this.#document.add([...path, kind], words)
    return file
  }

  #nameProblem(kind: 'task' | 'worker', file: string): string | undefined {
    const name = moduleName(file)
    const [same, other] = kind === 'task' ? [this.tasks, this.classes] : [this.classes, this.tasks]
    if (!isClassName(name)) {
      return `\`${name}\` is not a valid name: use a letter, then up to 62 letters, digits, - or _`
    }
    const before = same.get(name)
    if (before !== undefined && before !== file) {
      return `another module is already called ${name}: ${formatFile(before)}; rename one of the two files`
    }
    if (other.get(name) === file)
      return 'a module must be either a task or a worker class, not both'
    same.set(name, file)
    return undefined
  }
}

async function moduleProblem(file: string, configFile: string): Promise<string | undefined> {
  try {
    return (await stat(file)).isFile() ? undefined : `${formatFile(file)} is not a file`
  } catch {
    return `there is no file ${formatFile(file)}${pathHint(file, configFile)}`
  }
}
