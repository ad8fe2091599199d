/** Finds the other releases from which a route may serve a file to open pages. `asset-list.ts` writes what it reads. */
import { readFile } from 'node:fs/promises'
import { basename, dirname, join, posix } from 'node:path'
import type { AssetList, KeptAssets, PushedFiles, RouteTerms } from '../../config/schema/push.ts'
import { compilePath } from '../../config/text/path-regex.ts'
import { encodePath } from '../../route/path-spelling.ts'
import { renewRegexSteps } from '../../route/regex.ts'

export interface OtherRelease {
  readonly root: string
  readonly routes: readonly RouteTerms[]
  /** Relative to `root`, without links. */
  readonly assets: ReadonlySet<string>
}

/** By file. Such a file does not change while its front runs. */
const known = new Map<string, Promise<OtherRelease>>()

/** The other releases whose assets are served, the newest first. */
export async function otherReleases({
  root,
  keptFolder,
  keepAssetsMs,
}: PushedFiles): Promise<OtherRelease[]> {
  // The list is not cached, because a quick push changes it just before another front serves the new pages.
  const list = JSON.parse(await readFile(join(keptFolder, 'list.json'), 'utf8')) as AssetList
  const files = list
    .filter(
      ({ release, endedAtMs }) =>
        release !== basename(root) && Date.now() < endedAtMs + keepAssetsMs,
    )
    .map(({ release }) => join(keptFolder, `${release}.json`))
  for (const file of known.keys()) if (!files.includes(file)) known.delete(file)
  const read = async (file: string): Promise<OtherRelease> => {
    try {
      const { routes, assets } = JSON.parse(await readFile(file, 'utf8')) as KeptAssets
      return { root: join(dirname(root), basename(file, '.json')), routes, assets: new Set(assets) }
    } catch {
      known.delete(file)
      return { root, routes: [], assets: new Set() }
    }
  }
  return Promise.all(files.map((file) => known.get(file) ?? known.set(file, read(file)).get(file)!))
}

/**
 * Whether the routes of another release gave the file `name` to each client whose request for it has now reached `route`.
 * False if that is not certain.
 */
export function gaveAlike(
  others: readonly RouteTerms[],
  running: readonly RouteTerms[],
  route: RouteTerms,
  name: string,
): boolean {
  const admitsAll = (other: RouteTerms, own: RouteTerms): boolean =>
    other.conditions === own.conditions && (other.access ?? own.access) === own.access
  const at = others.findIndex(
    (other) =>
      admitsAll(other, route) &&
      other.files?.folder === route.files?.folder &&
      other.files?.naming === route.files?.naming,
  )
  if (at === -1) return false
  const passed = running.slice(0, running.indexOf(route))
  // A request that has passed a running route would have passed the same route of the other release.
  return others
    .slice(0, at)
    .every((other) => passed.some((own) => admitsAll(other, own)) || !mayTake(other, route, name))
}

/** Whether a running route before `route` takes every request for the file. */
export function isHidden(running: readonly RouteTerms[], route: RouteTerms, name: string): boolean {
  return running
    .slice(0, running.indexOf(route))
    .some((own) => own.isUnconditional && pathOf(route, name) && mayTake(own, route, name))
}

function mayTake(other: RouteTerms, route: RouteTerms, name: string): boolean {
  const { hosts } = other
  if (!other.takesReads) return false
  if (hosts && route.hosts?.every((host) => !hosts.includes(host))) return false
  const path = pathOf(route, name)
  renewRegexSteps()
  return path === undefined || other.paths.some((each) => compilePath(each).matchLoosely(path))
}

/** The path of the requests for a file. Undefined: the route has several paths, or rewrites them. */
function pathOf({ files }: RouteTerms, name: string): string | undefined {
  if (files?.urlPrefix === undefined) return undefined
  return encodePath(posix.join('/', files.urlPrefix, name).replaceAll('%', '%25'))
}
