/** Mistakes in the paths of a configuration. */
import { existsSync } from 'node:fs'
import { dirname, join, relative, resolve, sep } from 'node:path'

const FOREIGN: readonly (readonly [RegExp, string])[] = [
  [/^(?:[A-Z]:(?:\\|$)|\\\\)/i, 'this system has no drives or shares; write a path with /'],
  // Between double quotes, YAML reads `\n` and `\a` as control characters.
  [/[\\\p{Cc}]/u, 'write / for \\'],
  [/^(?:~|%\w+%)$/, `write a variable as \`$\{HOME}\``],
]

/**
 * Tells how to write a path that is meant for Windows or a shell. Here it would name a new file with an odd name. If
 * that exists, it is meant.
 */
export function foreignPathHint(path: string): string | undefined {
  if (process.platform === 'win32') return undefined
  let at: string = sep
  for (const name of resolve(path).split(sep)) {
    at = join(at, name)
    const hint = FOREIGN.find(([pattern]) => pattern.test(name))?.[1]
    if (hint && !existsSync(at)) return hint
  }
  return undefined
}

/**
 * Returns a hint if the missing file has a foreign path, or exists relative to the parent folder of the configuration,
 * where most projects have their files. Otherwise returns an empty string.
 */
export function pathHint(missing: string, configFile: string): string {
  const foreign = foreignPathHint(missing)
  if (foreign) return `; ${foreign}`
  const folder = dirname(configFile)
  const relativePath = relative(folder, missing)
  if (relativePath.startsWith('..') || !existsSync(join(folder, '..', relativePath))) return ''
  return `; paths begin at the folder of the configuration: write \`../${relativePath.replaceAll(sep, '/')}\``
}
