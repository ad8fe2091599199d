import { lstatSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { projectFileIn } from './project.ts'

/**
 * Finds the nearest `config/aries.yaml` or project file in `folder` or its parents. Without one, it takes
 * `aries.yaml` in `folder` itself, if that exists. An unreadable file also counts, because a file further up
 * belongs to something else.
 */
export function findConfig(folder: string): string | undefined {
  for (let at = resolve(folder); ; at = dirname(at)) {
    const own = join(at, 'config/aries.yaml')
    const file = exists(own) ? own : projectFileIn(at)
    if (file !== undefined) return file
    if (at === dirname(at)) break
  }
  const single = resolve(folder, 'aries.yaml')
  return exists(single) ? single : undefined
}

/** The folder of the configuration, or the one above `config/`. */
export function projectFolderOf(configFile: string): string {
  const folder = dirname(configFile)
  return basename(folder) === 'config' ? dirname(folder) : folder
}

function exists(file: string): boolean {
  try {
    lstatSync(file)
    return true
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    return code !== 'ENOENT' && code !== 'ENOTDIR'
  }
}
