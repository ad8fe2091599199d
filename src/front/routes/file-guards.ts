/**
 * Finds the guard of a file that a client requests under another of its names: without `index.html` or its extension,
 * as a precompressed copy, as the fallback, through a link, or from another route whose folder contains it.
 */
import { join } from 'node:path'
import { foldedPath, pathsUpFrom, RealPaths } from '../../base/real-paths.ts'
import { ANY, guardsOf, hasSameAccess, isPublic, lostGuard, patternOf } from '../../config/gaps.ts'
import { protects } from '../../config/loose-matches.ts'
import { isMatch } from '../../config/route-reach.ts'
import { isForOneFile } from '../../config/routes.ts'
import { isRegexPath } from '../../config/text/key-parts.ts'
import { fillTemplate, type PathMatcher } from '../../config/text/path-pattern.ts'
import { compilePath, decodePath } from '../../config/text/path-regex.ts'
import { encodePath } from '../../route/path-spelling.ts'
import type { RequestHead } from '../../route/request.ts'
import { encodeName, type FoundContent, isWithin } from '../files/file-finder.ts'
import type { CompiledRoute, RouteTable } from './routes.ts'

/** How a route serves its folder. */
interface Serving {
  readonly route: CompiledRoute
  readonly order: number
  readonly guards: ReturnType<typeof guardsOf>
  /** Matches the names that it serves, which begin with `/` and are percent-encoded. */
  readonly pattern: PathMatcher
  /** What all these names begin with: a folder without its final slash, or the only file. */
  readonly stem: string
  /** The path of `stem` on the disk. */
  readonly base: string
  readonly index: string
  readonly extensions: readonly string[]
  /** It serves all that is below `base`. */
  readonly isWhole: boolean
}

interface Name {
  readonly text: string
  /** It lacks the index or the extension. Only a refusal counts for it: other routes may mean something else by it. */
  readonly isShort: boolean
}

/** What may guard a file against the requests of one route. */
export interface Suspects {
  /** A route whose folder has the file, and that asks more of clients. */
  readonly owner: CompiledRoute | undefined
  /** Its names in the folder of the route. */
  readonly names: readonly Name[]
  /** Its paths at other routes, each with the order of that route. */
  readonly paths: readonly (Name & { readonly order: number })[]
}

interface Folders {
  /** By real path, in the spelling of `foldedPath`. */
  readonly servings: ReadonlyMap<string, readonly Serving[]>
  readonly baseOf: (serving: Serving) => string
}

export class FileGuards {
  readonly #table: RouteTable
  readonly #orders: ReadonlyMap<CompiledRoute, number>
  readonly #servings = new Map<CompiledRoute, Serving>()
  readonly #folders: RealPaths<Folders>
  /** As long as the finder caches a file. */
  readonly #suspects = new WeakMap<FoundContent, Map<CompiledRoute, Suspects>>()

  /** Undefined if no route guards anything. */
  static of(table: RouteTable): FileGuards | undefined {
    const hasGuard = table.routes.some((route) => protects(route) || route.needsCertificate)
    return hasGuard ? new FileGuards(table) : undefined
  }

  constructor(table: RouteTable) {
    this.#table = table
    this.#orders = new Map(table.routes.map((route, order) => [route, order]))
    for (const [route, order] of this.#orders) {
      const serving = servingOf(route, order)
      if (serving) this.#servings.set(route, serving)
    }
    const all = [...this.#servings.values()].flatMap(withExtensions)
    this.#folders = new RealPaths(
      all.map(({ base }) => base),
      (known) => {
        const baseOf = ({ base }: Serving): string => foldedPath(known.get(base)!.real)
        return { servings: Map.groupBy(all, baseOf), baseOf }
      },
    )
  }

  suspectsOf(route: CompiledRoute, found: FoundContent): Suspects | Promise<Suspects> {
    return (
      this.#suspects.get(found)?.get(route) ??
      this.#folders.current().then((folders) => {
        const suspects = suspectsOf(this.#servings.get(route)!, found, folders)
        this.#suspects.getOrInsertComputed(found, () => new Map()).set(route, suspects)
        return suspects
      })
    )
  }

  /** `asked`: the name that `route` has made of the path of the request. Throws like `RouteTable.match`. */
  guardOf(
    head: RequestHead,
    route: CompiledRoute,
    asked: string,
    { owner, names, paths }: Suspects,
  ): CompiledRoute | undefined {
    for (const { text, isShort } of names) {
      const path = text === asked ? undefined : pathFor(text, asked, head.path)
      const guard = path && this.#guardAt(head, path, isShort, this.#orders.get(route)!, route)
      if (guard && (isRefusal(guard) || !hasSameAccess(guard, route))) return guard
    }
    for (const { text, isShort, order } of paths) {
      const guard = this.#guardAt(head, text, isShort, order, route)
      if (guard && (isRefusal(guard) || lostGuard(guardsOf(guard), guardsOf(route)))) return guard
    }
    return owner
  }

  /** The protected route that would take the request if it had this path. `before`: the order that it must precede. */
  #guardAt(
    head: RequestHead,
    target: string,
    isShort: boolean,
    before: number,
    asking: CompiledRoute,
  ): CompiledRoute | undefined {
    const route = this.#table.matchAs(head, { target })?.route
    if (route === undefined || this.#orders.get(route)! >= before || !protects(route))
      return undefined
    if (isShort && !isRefusal(route)) return undefined
    if (this.#servings.has(route)) return route
    const pattern = PATTERNS.getOrInsertComputed(route, () => compilePath(route.path))
    // `/:user` of an application and a refusal of `\.html$` are not about one file. They would close the home page, too.
    const isGeneral =
      (!isRefusal(route) && pattern.segments.includes(undefined)) ||
      ['/', `/${this.#servings.get(asking)!.index}`].some((home) => isMatch(pattern, home, true))
    return isGeneral ? undefined : route
  }
}

const PATTERNS = new WeakMap<CompiledRoute, PathMatcher>()

export function isRefusal(route: CompiledRoute): boolean {
  return route.kind === 'respond' && route.respond.status >= 400
}

function servingOf(route: CompiledRoute, order: number): Serving | undefined {
  if (route.kind !== 'files' && route.kind !== 'upstreams') return undefined
  const folder = route.kind === 'files' ? route.files : route.tryFiles
  if (folder === undefined) return undefined
  const usesPath = route.kind === 'upstreams' || isRegexPath(route.path)
  const template = route.rewrite?.replace(/\$[1-9].*/, '*') ?? (usesPath ? route.path : '/*')
  const isRegex = isRegexPath(template)
  const pattern = isRegex ? compilePath(template) : patternOf(template)
  const stem = isRegex ? '' : encodePath(template).replace(/\/[^/]*[:*].*|\/$/, '')
  return {
    route,
    order,
    guards: guardsOf(route),
    pattern,
    stem,
    base: join(folder, decodePath(stem)),
    index: route.kind === 'files' ? route.index : 'index.html',
    extensions: (route.kind === 'files' && route.extensions) || [],
    isWhole: isMatch(pattern, `${stem}/${ANY}/${ANY}`),
  }
}

/** A route for the one name `/report` serves `report.html`, too, if it has that extension. */
function withExtensions(serving: Serving): Serving[] {
  const { pattern, stem, base, extensions } = serving
  const endings = pattern.only === stem ? extensions.map((each) => `.${each}`) : []
  return ['', ...endings].map((end) => ({
    ...serving,
    stem: stem + encodeName(end),
    base: base + end,
  }))
}

function suspectsOf(own: Serving, found: FoundContent, { servings, baseOf }: Folders): Suspects {
  const { route } = own
  const names = namesOf(encodeName(found.name), own)
  const paths = new Map<string, Suspects['paths'][number]>()
  let owner: CompiledRoute | undefined
  // A route for one file names it on purpose.
  if (route.kind === 'files' && isForOneFile(route)) return { owner, names: [], paths: [] }
  const isEntry = [own.index, 'fallback' in route && route.fallback].includes(found.name.slice(1))
  const ownBase = baseOf(own)
  const end = found.kind === 'listed' ? '/' : ''
  const places = new Set([
    // A route may guard only the original of this precompressed copy.
    found.path.replace(COMPRESSED, ''),
    ...pathsUpFrom(found.path),
  ])
  for (const place of isPublic(route) ? [] : places) {
    const base = foldedPath(place)
    const rest = isWithin(found.path, [place])
      ? found.path.slice(place.replace(/\/$/, '').length)
      : ''
    const isInside = isWithin(ownBase, [base])
    for (const other of servings.get(base) ?? []) {
      const isGuarded =
        other.route.methods?.includes('GET') !== false &&
        lostGuard(other.guards, own.guards) !== undefined
      const isOtherSite = (other.route.host ?? route.host) !== route.host
      if (other.route.position === route.position || (isOtherSite && !isGuarded)) continue
      const itsNames = namesOf(other.stem + encodeName(rest + end), other).filter(({ text }) =>
        isMatch(other.pattern, text, true),
      )
      if (itsNames.length === 0) continue
      // A route for a part of a guarded folder, or for all of it, is an exception. So is the page that an app starts from.
      const isException =
        (isInside && (other.isWhole || own.order < other.order)) || (isEntry && rest + end === '')
      if (isGuarded && !isException) owner ??= other.route
      // A route for a part of a folder publishes that part, whatever hides it at the route for the whole.
      if ((isInside && ownBase !== base) || isOtherSite) continue
      for (const { text, isShort } of itsNames) {
        const path = pathAt(other, text)
        if (path) paths.set(path, { text: path, isShort, order: other.order })
      }
    }
  }
  return { owner, names, paths: [...paths.values()] }
}

const COMPRESSED = /\.(?:br|gz|zst)$/i

/** The names under which a route gives the content of the file `name`. */
function namesOf(name: string, { index, extensions }: Serving): Name[] {
  const plain = name.replace(COMPRESSED, '')
  const endings = [encodeName(index), ...extensions.map((each) => `.${encodeName(each)}`)]
  const short = endings.flatMap((ending, i) =>
    plain.endsWith(i === 0 ? `/${ending}` : ending) ? plain.slice(0, -ending.length) : [],
  )
  return [...new Set([name, plain, ...short])].map((text) => ({
    text,
    isShort: short.includes(text),
  }))
}

/** The path of the request for a name. Undefined if it cannot be told. */
function pathAt({ route, pattern }: Serving, name: string): string | undefined {
  if (isRegexPath(route.path)) return 'rewrite' in route && route.rewrite ? undefined : name
  const parts = pattern.match(name)
  return parts && fillTemplate(encodePath(route.path), parts, '')
}

/** The path that gives `name`, if `path` has given `asked`. */
function pathFor(name: string, asked: string, path: string): string | undefined {
  let shared = 0
  while (shared < asked.length && asked.at(-1 - shared) === path.at(-1 - shared)) shared++
  const start = asked.slice(0, asked.length - shared)
  return name.startsWith(start)
    ? path.slice(0, path.length - shared) + name.slice(start.length)
    : undefined
}
