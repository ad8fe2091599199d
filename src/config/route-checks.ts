/** Validation of routes, the modules of routes, listeners and schedules, and the names of tasks and worker classes. */
import { stat } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { parseUpstream } from '../base/address.ts'
import { isClassName } from '../base/identity.ts'
import type { RouteProblems } from '../route/option.ts'
import { mapOptions, OPTIONS } from '../route/options/list.ts'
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
import { type UpstreamsRoute, urlsOf, type WeighedEntry } from './routes.ts'
import { schedulesIn } from './schedules.ts'
import { classSchema } from './schema/classes.ts'
import { listenerSchema } from './schema/listeners.ts'
import { routeSchema } from './schema/routes.ts'
import type { ModuleName, Route } from './schema.ts'
import { upstreamWords } from './text/address-words.ts'
import { formatFile, type KeyPath } from './text/problems.ts'
import { normalUpstream } from './upstream-names.ts'

export interface CheckedRoutes {
  readonly routes: Route[]
  readonly tasks: Map<ModuleName, string>
  readonly classes: Map<ModuleName, string>
}

/** Yields each URL of the list of upstreams at `path`, with its position. */
function* urlsAt(entries: readonly WeighedEntry[], path: KeyPath): Generator<[string, KeyPath]> {
  for (const [index, entry] of entries.entries()) {
    const at: KeyPath = isText(entry) ? [...path, index] : [...path, index, 'url']
    const isList = !isText(entry) && typeof entry.url !== 'string'
    for (const [i, url] of urlsOf(entry).entries()) yield [url, isList ? [...at, i] : at]
  }
}

/** The settings of an upstream by its name, and the first route that has them. */
type UpstreamRules = Map<string, { readonly at: KeyPath; readonly text: string }>

/** Checks the routes that match the schema, and makes their paths of files absolute. */
export async function checkRoutes(document: ConfigDocument): Promise<CheckedRoutes> {
  const routes: Route[] = []
  const modules = new Modules(document)
  const seen = new Map<string, KeyPath>()
  const rules: UpstreamRules = new Map()
  const folder = dirname(document.file)
  for (const [path, value] of document.list('routes')) {
    const route = routeSchema.safeParse(value).data
    if (route === undefined) continue
    const at: KeyPath = [...path, 'path']
    for (const words of patternProblems(route)) document.add(at, words)
    checkPlaces(document, route, path)
    const urlRules = checkOptions(document, route, path)
    const same = seen.get(conditionsOf(route))
    if (same) document.add(at, `is never reached: routes[${same[1]}] matches the same requests`)
    else seen.set(conditionsOf(route), path)

    let checked: Route = route
    if ('task' in route) {
      checked = { ...route, task: await modules.add('task', route.task, path) }
    } else if ('worker' in route) {
      checked = { ...route, worker: await modules.add('worker', route.worker, path) }
    } else if ('files' in route) {
      if (!route.path.endsWith('/*')) {
        document.add(at, 'must end with `/*`, which is the name of the file')
      }
      checked = { ...route, files: resolve(folder, route.files) }
    } else if ('upstreams' in route) {
      checkEntries(document, route, path, urlRules)
      checkRules(document, route, path, rules)
      checked = withTlsFiles(route, folder)
    } else if ('redirect' in route && route.redirect.includes('//{host}') && !route.host) {
      const words =
        'has `{host}`, which requires `host` on the route; otherwise clients could choose the target'
      document.add([...path, 'redirect'], words)
    }
    routes.push(mapOptions(checked, 'mapFiles', (file) => resolve(folder, file)))
  }
  for (const [path, value] of document.list('listeners')) {
    const listener = listenerSchema.safeParse(value).data
    if (!listener || !('worker' in listener)) continue
    await modules.add('worker', listener.worker, path)
    for (const words of listenerKeyProblems(listener.key)) document.add([...path, 'key'], words)
  }
  for (const [path, { worker }] of schedulesIn(document)) await modules.add('worker', worker, path)
  for (const [path, options] of document.section('classes')) {
    const worker = classSchema.safeParse(options).data?.worker
    if (worker === undefined) continue
    const [, name] = path
    if (moduleName(worker) === name) await modules.add('worker', worker, path)
    else document.add([...path, 'worker'], `must be the file of a module called ${name}`)
  }
  return { routes, tasks: modules.tasks, classes: modules.classes }
}

export function checkUpstreams(
  document: ConfigDocument,
  upstreams: readonly WeighedEntry[],
  scheme: 'http' | 'tcp',
  path: KeyPath,
): void {
  for (const [url, at] of urlsAt(upstreams, path)) {
    if (parseUpstream(url, scheme) === undefined) document.add(at, upstreamWords(url, scheme))
  }
  const isNone = (entry: WeighedEntry): boolean => !isText(entry) && entry.weight === 0
  if (upstreams.length > 0 && upstreams.every(isNone)) {
    document.add(path, 'needs an entry whose weight is not 0')
  }
}

function checkEntries(
  document: ConfigDocument,
  { upstreams, forwarder }: UpstreamsRoute,
  path: KeyPath,
  urlRules: readonly UrlRule[],
): void {
  checkUpstreams(document, upstreams, 'http', [...path, 'upstreams'])
  const seen = new Set<string>()
  for (const [url, at] of urlsAt(upstreams, [...path, 'upstreams'])) {
    const normal = normalUpstream(url)
    const broken = urlRules.find(([pattern]) => !pattern.test(normal))
    if (forwarder === 'http-proxy' && !normal.startsWith('http://')) {
      document.add(at, 'must be `http://…` with `forwarder: http-proxy`')
    } else if (broken) document.add(at, broken[1])
    else if (seen.has(normal)) document.add(at, 'is in the list twice')
    seen.add(normal)
  }
  for (const [index, entry] of upstreams.entries()) {
    if (isText(entry)) continue
    const at: KeyPath = [...path, 'upstreams', index]
    if (entry.sendProxyProtocol && forwarder === 'http-proxy') {
      document.add([...at, 'sendProxyProtocol'], 'cannot be used with `forwarder: http-proxy`')
    }
    if (!entry.tls) continue
    if (urlsOf(entry).some((url) => !/^(https|h2):/.test(normalUpstream(url)))) {
      document.add([...at, 'tls'], 'is only allowed for `https://` and `h2://`')
    }
    if ((entry.tls.cert === undefined) !== (entry.tls.key === undefined)) {
      document.add([...at, 'tls'], 'needs both `cert` and `key`, or neither')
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
    checkPlainText: (keys, text) => checkPlainText(document, route, [...path, ...keys], text),
    checkServers: (keys, urls) => checkUpstreams(document, urls, 'http', [...path, ...keys]),
    checkUpstreams: (...rule) => urlRules.push(rule),
  }
  for (const option of OPTIONS) option.check?.(route, problems)
  return urlRules
}

function withTlsFiles(route: UpstreamsRoute, folder: string): UpstreamsRoute {
  const absolute = (file: string | undefined) => file && resolve(folder, file)
  const upstreams = route.upstreams.map((entry) => {
    if (isText(entry) || !entry.tls) return entry
    const { ca, cert, key } = entry.tls
    const files = { ca: absolute(ca), cert: absolute(cert), key: absolute(key) }
    return { ...entry, tls: { ...entry.tls, ...files } }
  })
  return { ...route, upstreams }
}

/** Routes can share an upstream, which has only one set of health, outlier and TLS settings. */
function checkRules(
  document: ConfigDocument,
  { upstreams, health, outliers }: UpstreamsRoute,
  path: KeyPath,
  rules: UpstreamRules,
): void {
  for (const entry of upstreams) {
    const { tls, sendProxyProtocol } = isText(entry) ? {} : entry
    for (const url of urlsOf(entry)) {
      for (const [name, value] of Object.entries({ health, outliers, tls, sendProxyProtocol })) {
        if (value === undefined) continue
        const text = JSON.stringify(value)
        const rule = `${name} ${normalUpstream(url)}`
        const other = rules.get(rule)
        if (other === undefined) rules.set(rule, { at: path, text })
        else if (other.text !== text) {
          const words = `differs from that of ${url} in routes[${other.at[1]}]; all routes must use the same for an upstream`
          document.add([...path, name], words)
          break
        }
      }
    }
  }
}

function isText(entry: WeighedEntry): entry is string {
  return typeof entry === 'string'
}

const SEGMENT = /^(?::[A-Za-z_][A-Za-z0-9_]*|[^:*?#\s\\]+)$/

function patternProblems(route: Route): string[] {
  const problems: string[] = []
  const segments = route.path.slice(1).split('/')
  const names = segments.filter((segment) => segment.startsWith(':'))
  for (const [index, segment] of segments.entries()) {
    const last = index === segments.length - 1
    if (last ? segment === '' || segment === '*' : false) continue
    const right = rightSegment(segment)
    if (segment === '*') problems.push('only the last segment may be `*`')
    else if (segment === '') problems.push('has an empty segment')
    else if (right !== undefined) problems.push(`has \`${segment}\`; write \`${right}\``)
    else if (!SEGMENT.test(segment)) {
      problems.push(`\`${segment}\` is not text, \`:name\` or a final \`*\``)
    }
  }
  if (new Set(names).size < names.length) problems.push('uses a name twice')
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
function conditionsOf({ path, host, scheme, methods, headers, query }: Route): string {
  return JSON.stringify([path.replace(/:[^/]+/g, ':'), host, scheme, methods, headers, query])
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
      return `another module is already called ${name}: ${formatFile(before)}`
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
