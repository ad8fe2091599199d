/** Finds the migrations of a D1 database, as `wrangler d1 migrations apply` does. */
import { globSync, statSync } from 'node:fs'
import { join, posix, resolve, sep } from 'node:path'
import { isSystemFile, readTextSync } from '../../base/text.ts'

export interface Migration {
  /** The path within `migrations_dir`. The database remembers it when the migration has run. */
  readonly name: string
  readonly text: string
}

interface MigrationsInit {
  readonly migrations_dir?: string | undefined
  readonly migrations_pattern?: string | undefined
}

/** In the order in which they run. `project`: the folder of the wrangler file. */
export function migrationsOf(init: MigrationsInit, project: string): Migration[] {
  const folder = resolve(project, folderOf(init))
  return namesIn(folder, patternOf(init) ?? [])
    .sort(inOrder)
    .map((name) => ({ name, text: withoutTransaction(readTextSync(join(folder, name), 'sql')) }))
}

/** The pattern within `migrations_dir`. Undefined: it is not within that folder, which wrangler refuses. */
export function patternOf(init: MigrationsInit): string | undefined {
  if (init.migrations_pattern === undefined) return '*.sql'
  const [folder, pattern] = [folderOf(init), normalized(init.migrations_pattern)]
  if (folder === '.') return pattern
  return pattern.startsWith(`${folder}/`) ? pattern.slice(folder.length + 1) : undefined
}

function folderOf(init: MigrationsInit): string {
  return normalized(init.migrations_dir ?? 'migrations')
}

function normalized(path: string): string {
  return posix.normalize(path.replaceAll('\\', '/')).replace(/(?<=.)\/$/, '')
}

function namesIn(folder: string, pattern: string | readonly string[]): string[] {
  return globSync(pattern, { cwd: folder })
    .filter((name) => statSync(join(folder, name), { throwIfNoEntry: false })?.isFile())
    .filter((name) => !isSystemFile(name))
    .map((name) => name.replaceAll(sep, '/'))
}

/** Compares folder by folder: by the number at the start of the name, then by the name. Names without one come last. */
function inOrder(a: string, b: string): number {
  const [ones, others] = [a.split('/'), b.split('/')]
  const at = ones.findIndex((part, i) => part !== others[i])
  const [one = '', other = ''] = [ones[at], others[at]]
  return numberOf(one) - numberOf(other) || (one < other ? -1 : 1)
}

function numberOf(name: string): number {
  const number = Number.parseInt(name, 10)
  return Number.isNaN(number) ? Number.POSITIVE_INFINITY : number
}

/** A dump of SQLite has a transaction of its own, and each migration runs in one anyway. */
function withoutTransaction(text: string): string {
  return text.replace(/(?<=^|[;\n])\s*BEGIN TRANSACTION;(.*[;\n])\s*COMMIT;/s, '$1')
}
