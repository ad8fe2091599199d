import { access, constants, opendir, readdir, realpath, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { EncodingError, readText } from '../../base/text.ts'
import { pathHint } from '../../config/paths.ts'
import { isForOneFile, routeLabel } from '../../config/routes.ts'
import type { Config, Route } from '../../config/schema.ts'
import { isBelow, isWithin } from './file-finder.ts'

type Kind = 'file' | 'page' | 'folder'

/**
 * Lists the folders and files of routes that are missing on this machine or not readable. Only fronts need them.
 * It looks at one path at a time, and calls `onPath` before.
 */
export async function missingFiles(
  { routes, file: source, pushedFiles }: Pick<Config, 'routes' | 'file' | 'pushedFiles'>,
  onPath: (path: string) => void = () => {},
): Promise<string[]> {
  const known = new Map<string, string | undefined>()
  const faultOf = async (path: string, kind: Kind): Promise<string | undefined> => {
    const key = `${kind} ${path}`
    onPath(path)
    if (!known.has(key)) known.set(key, await pathFault(path, kind, source))
    return known.get(key)
  }
  const lines: string[] = []
  for (const [i, route] of routes.entries()) {
    const folder = 'files' in route ? await faultOf(route.files, 'folder') : undefined
    const faults = [folder]
    for (const file of Object.values(route.errorPages ?? {}))
      faults.push(await faultOf(file, 'page'))
    if ('files' in route && route.fallback !== undefined && folder === undefined) {
      faults.push(await faultOf(join(route.files, route.fallback), 'file'))
    }
    if ('tryFiles' in route && route.tryFiles)
      faults.push(
        (await faultOf(route.tryFiles, 'folder')) ??
          (await linkFault(route.tryFiles, pushedFiles?.links)),
      )
    if ('files' in route && isForOneFile(route) && folder === undefined) {
      faults.push(await faultOf(join(route.files, route.index), 'file'))
    }
    lines.push(...faults.flatMap((each) => (each ? [`${routeLabel(route, i)}: ${each}`] : [])))
  }
  return lines
}

/** Whether the folder of the route is missing or empty, or lacks the one file that the route needs. */
export async function lacksFiles(route: Route, links: readonly string[] = []): Promise<boolean> {
  const folder = 'files' in route ? route.files : 'tryFiles' in route && route.tryFiles
  if (!folder) return false
  const needed = 'files' in route && (isForOneFile(route) ? route.index : route.fallback)
  try {
    if (needed) return !(await stat(join(folder, needed))).isFile()
    // The release makes its linked folders, and those above them, by itself.
    for await (const entry of await opendir(folder)) {
      const path = join(folder, entry.name)
      if (!entry.name.startsWith('.') && !links.some((link) => isWithin(link, [path]))) return false
    }
  } catch {
    // The folder or the file is missing.
  }
  return true
}

async function pathFault(path: string, kind: Kind, source: string): Promise<string | undefined> {
  try {
    const found = await stat(path).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT' && error.code !== 'ENOTDIR') throw error
    })
    const isThere = kind === 'folder' ? found?.isDirectory() : found?.isFile()
    if (!isThere)
      return `there is no ${kind === 'folder' ? kind : 'file'} ${path}${pathHint(path, source)}`
    if (kind === 'page') await readText(path, 'html')
    else await access(path, kind === 'file' ? constants.R_OK : constants.X_OK)
    return undefined
  } catch (error) {
    return error instanceof EncodingError ? error.message : `this user cannot read ${path}`
  }
}

/** Looks only at the top of the folder, where frameworks link their uploads, because the tree may be huge. */
async function linkFault(
  folder: string,
  linked: readonly string[] = [],
): Promise<string | undefined> {
  try {
    const root = await realpath(folder)
    for (const entry of await readdir(root, { withFileTypes: true })) {
      if (!entry.isSymbolicLink() || entry.name.startsWith('.')) continue
      const link = join(folder, entry.name)
      if (linked.includes(link)) continue
      const target = await realpath(link).catch(() => root)
      if (!isBelow(`${target}/`, root))
        return `the link ${link} leads out of the folder, so \`tryFiles\` ignores it; serve its target with a route of its own`
    }
  } catch {
    // A folder that cannot be listed shows no links.
  }
  return undefined
}
