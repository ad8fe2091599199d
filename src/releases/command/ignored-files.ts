/** A file that Git ignores may be a secret or a build. Only the project can say which, so a push stops until it has. */
import { existsSync, globSync, realpathSync } from 'node:fs'
import { posix, relative } from 'node:path'
import { isFile } from '../shared/manifest.ts'
import { ANY_FILE, foldersOf, ignoredAmong } from './git.ts'
import { IGNORE_FILE, ignoreRulesIn, type Packed } from './pack.ts'
import { isOwn, type ProjectSettings } from './project-settings.ts'

const NAMED_MAX = 50
/** An ignored folder stands for its files if they are more. */
const FILES_OF_FOLDER_MAX = 5
const MODULE = /\.[cm]?[jt]sx?$/
/** Marks a virtual environment, which has the packages of a Python project. */
const VENV_MARK = 'pyvenv.cfg'

const BUILDS =
  'dist build out lib target vendor public/build public/assets .next .nuxt .output .svelte-kit .open-next'.split(
    ' ',
  )
/** What tools write beside a build, and no server needs. */
const BY_PRODUCTS = [
  '/*.tsbuildinfo',
  '/next-env.d.ts',
  '/coverage/',
  '__pycache__/',
  '/.yarn/install-state.gz',
]

/** Says which ignored files the project has yet to list. Undefined: none. */
export function unlistedText({ named }: ProjectSettings, packed: Packed): string | undefined {
  const { folder, manifest } = packed
  const files = manifest.entries.flatMap((each) => (isFile(each) && isOwn(each[0]) ? each[0] : []))
  const folders = [...new Set(files.flatMap(foldersOf))]
  const ignored = ignoredAmong(folder, [
    ...files,
    ...folders.flatMap((each) => [each, each + ANY_FILE]),
  ])
  // With the rule `dist/*`, Git keeps a folder for its `.gitkeep`.
  const withSources = new Set(
    files.filter((path) => !ignored.has(path) && !/\/\.[^/]*$/.test(path)).flatMap(foldersOf),
  )
  const isIgnored = (path: string): boolean =>
    ignored.has(path) || (ignored.has(path + ANY_FILE) && !withSources.has(path))
  const wanted = new Set(
    files.flatMap((path) => (posix.basename(path) === VENV_MARK ? foldersOf(path).slice(-1) : [])),
  )
  for (const file of named.filter((each) => existsSync(each))) {
    const path = relative(folder, realpathSync.native(file))
    // A built module imports the other files of its build.
    const build = MODULE.test(path) ? foldersOf(path).find(isIgnored) : undefined
    wanted.add(build ?? (isIgnored(`${path}/`) ? `${path}/` : path))
  }
  const rules = ignoreRulesIn(folder)
  const isListed = (path: string): boolean => wanted.has(path) || rules.test(path).unignored
  const unlisted = files.filter(
    (path) => ignored.has(path) && ![...foldersOf(path), path].some(isListed),
  )
  if (unlisted.length === 0) return undefined
  const names = [...Map.groupBy(unlisted, (path) => foldersOf(path).find(isIgnored))].flatMap(
    ([top, paths]) => (top && paths.length > FILES_OF_FOLDER_MAX ? top : paths),
  )
  const lines = names.toSorted().slice(0, NAMED_MAX).map(patternOf)
  return [
    'Git ignores these files, so they may be secret, but a push would store them on every machine, where a route may serve them:',
    ...lines.map((line) => `  ${line}`),
    ...(names.length > NAMED_MAX ? [`  and ${names.length - NAMED_MAX} more`] : []),
    `list each in ${IGNORE_FILE}, in the top folder of the project: \`${lines[0]}\` leaves it out, and \`!${lines[0]}\` sends it, as a build needs`,
  ].join('\n')
}

/** The line of an ignore file for this path. */
function patternOf(path: string): string {
  return `/${path.replace(/[\\*[]| $/g, '\\$&').replace(/\p{Cc}/gu, '?')}`
}

/** For `aries init`: an ignore file that lists the usual output of builds, if Git ignores any of that. */
export function firstIgnoreFile(folder: string): Record<string, string> {
  const exampleOf = (line: string): string =>
    line.replace(/^\//, '').replace('*', 'tsconfig').replace(/\/$/, `/${ANY_FILE}`)
  // A client or a workspace has a build of its own.
  const all = globSync('{*,*/*}/package.json', { cwd: folder, exclude: ['**/node_modules/**'] })
  const inner = [...new Set(all).difference(ignoredAmong(folder, all))]
    .toSorted()
    .flatMap((file) => ['dist', 'build'].map((name) => `${posix.dirname(file)}/${name}`))
  const lines = [...[...BUILDS, ...inner].map((path) => `/${path}/`), ...BY_PRODUCTS]
  const ignored = ignoredAmong(folder, lines.map(exampleOf))
  const found = lines
    .filter((line) => ignored.has(exampleOf(line)))
    .map((line) => (BY_PRODUCTS.includes(line) ? line : `!${line}`))
  const head =
    '# `aries push` leaves these files out. It sends those with a `!`, although Git ignores them.'
  return found.length === 0 ? {} : { [IGNORE_FILE]: [head, ...found, ''].join('\n') }
}
