import { accessSync, constants, existsSync, readdirSync, realpathSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { EncodingError, readTextSync } from '../../base/text.ts'
import { pathHint } from '../../config/paths.ts'
import { routeLabel } from '../../config/routes.ts'
import type { Config } from '../../config/schema.ts'
import { isBelow } from './file-finder.ts'

/** Lists the folders and files of routes that are missing on this machine or not readable. Only fronts need them. */
export function missingFiles({ routes, file: source }: Pick<Config, 'routes' | 'file'>): string[] {
  const faultOf = (path: string, kind: 'file' | 'page' | 'folder'): string | undefined => {
    try {
      const found = statSync(path, { throwIfNoEntry: false })
      const isThere = kind === 'folder' ? found?.isDirectory() : found?.isFile()
      if (!isThere)
        return `there is no ${kind === 'folder' ? kind : 'file'} ${path}${pathHint(path, source)}`
      if (kind === 'page') readTextSync(path, 'html')
      else accessSync(path, kind === 'file' ? constants.R_OK : constants.X_OK)
      return undefined
    } catch (error) {
      return error instanceof EncodingError ? error.message : `this user cannot read ${path}`
    }
  }
  return routes.flatMap((route, i) => {
    const folder = 'files' in route ? faultOf(route.files, 'folder') : undefined
    const faults = [
      folder,
      ...Object.values(route.errorPages ?? {}).map((file) => faultOf(file, 'page')),
    ]
    if ('files' in route && route.fallback !== undefined && folder === undefined) {
      faults.push(faultOf(join(route.files, route.fallback), 'file'))
    }
    if ('tryFiles' in route && route.tryFiles)
      faults.push(faultOf(route.tryFiles, 'folder') ?? linkFault(route.tryFiles))
    if (
      'files' in route &&
      route.rewrite === `/${encodeURIComponent(route.index)}` &&
      folder === undefined
    ) {
      faults.push(faultOf(join(route.files, route.index), 'file'))
    }
    return faults.flatMap((each) => (each ? [`${routeLabel(route, i)}: ${each}`] : []))
  })
}

/** Looks only at the top of the folder, where frameworks link their uploads, because the tree may be huge. */
function linkFault(folder: string): string | undefined {
  try {
    const root = realpathSync(folder)
    const link = readdirSync(root, { withFileTypes: true })
      .filter((entry) => entry.isSymbolicLink() && !entry.name.startsWith('.'))
      .map(({ name }) => join(folder, name))
      .find((path) => existsSync(path) && !isBelow(`${realpathSync(path)}/`, root))
    return (
      link &&
      `the link ${link} leads out of the folder, so \`tryFiles\` ignores it; serve its target with a route of its own`
    )
  } catch {
    return undefined
  }
}
