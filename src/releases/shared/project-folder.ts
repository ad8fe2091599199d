import { basename, dirname } from 'node:path'

/** Names a machine's folder of releases, and keeps a push from packing that folder. */
export const FOLDER_MARK = '.aries-releases'

/** The folder of the configuration, or the one above `config/`. */
export function projectFolderOf(configFile: string): string {
  const folder = dirname(configFile)
  return basename(folder) === 'config' ? dirname(folder) : folder
}
