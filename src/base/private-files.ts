/** Recognises the files of Aries itself, which no served folder may give away under any name. */
import type { Stats } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { foldedPath, pathsUpFrom, type RealPath, RealPaths } from './real-paths.ts'

/** Absolute paths. */
export interface PrivatePaths {
  readonly files: readonly string[]
  readonly folders: readonly string[]
}

/** `path` and `root`, the served folder, are real paths. */
export type IsPrivate = (path: string, stats: Stats, root: string) => boolean

/** What rotations, SQLite, editors and drafts append to the name of a file. */
const APPENDED =
  /(?:[-._](?:\d[\dt:]*|wal|shm|journal|lock|gz|br|zst|bz2|xz|lz4|zip|new|old|bak|backup|orig|save|tmp|dpkg|dist)|~)$/
/** A number or date before the extension, as in `access-20270108.log`. */
const INSERTED = /[-._]\d[-\dt:._]*(?=\.[a-z]+$)/

export function privateFiles({ files, folders }: PrivatePaths): RealPaths<IsPrivate> {
  return new RealPaths([...files, ...files.map(dirname), ...folders], (known) => {
    const at = (path: string): RealPath => known.get(path)!
    // A link has its copies beside it, and its target has others.
    const names = files.flatMap((file) => [
      at(file).real,
      join(at(dirname(file)).real, basename(file)),
    ])
    const privateNames = new Set(names.map(foldedPath))
    const ids = new Set(files.flatMap((file) => idOf(at(file).stats) ?? []))
    const privateFolders = new Set(folders.map((folder) => foldedPath(at(folder).real)))
    return (path, stats, root) => {
      const folded = foldedPath(path)
      // The served folder may itself be a part of a release.
      const top = foldedPath(root)
      for (const folder of pathsUpFrom(folded)) {
        if (privateFolders.has(folder) && !top.startsWith(`${folder}/`)) return true
      }
      if (stats.isDirectory()) return false
      return ids.has(idOf(stats)!) || originalsOf(folded).some((name) => privateNames.has(name))
    }
  })
}

/** Is the same for hard links and mounts of a file. With the time, it differs for a file that reuses an inode. */
function idOf(stats: Stats | undefined): string | undefined {
  return stats?.size ? `${stats.dev} ${stats.ino} ${stats.birthtimeMs}` : undefined
}

/** The path, and those of which it may be a copy or a companion. */
function originalsOf(path: string): string[] {
  const paths = [path]
  while (APPENDED.test(paths.at(-1)!)) paths.push(paths.at(-1)!.replace(APPENDED, ''))
  return [...paths, paths.at(-1)!.replace(INSERTED, '')]
}
