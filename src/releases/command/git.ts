/** What Git knows about a project. */
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync, statSync } from 'node:fs'
import { dirname, join, posix, relative } from 'node:path'
import ignore, { type Ignore } from 'ignore'
import { decodeText } from '../../base/text.ts'

const TIMEOUT_MS = 10_000
/** The exit code with which Git says no. Its errors have other codes. */
const NO = 1
/** Only a rule for all files of a folder matches this name. */
export const ANY_FILE = 'any file of this folder'

/** With a `+` if files differ from the commit. */
export function commitOf(folder: string): string | undefined {
  const head = git(folder, ['rev-parse', '--short=10', 'HEAD'])
  const changes = head.code === 0 ? git(folder, ['status', '--porcelain', '.']) : head
  if (changes.code !== 0) return undefined
  return `${head.output.trim()}${changes.output === '' ? '' : '+'}`
}

/**
 * Whether the checkout was made without the changes of the commit, which it may also have got by a rebase or a squash.
 * A shallow clone can tell only if it has a common ancestor.
 */
export function lacksCommit(folder: string, commit: string): boolean {
  if (!/^[\da-f]+$/.test(commit)) return false
  if (git(folder, ['merge-base', commit, 'HEAD']).code !== 0)
    return git(folder, ['rev-parse', '--is-shallow-repository']).output.trim() === 'false'
  if (!/^\+/m.test(git(folder, ['cherry', 'HEAD', commit]).output)) return false
  const changedBy = (range: string): Set<string> =>
    namesIn(git(folder, ['diff', '--name-only', '--no-renames', '-z', range]).output)
  return !changedBy(`HEAD...${commit}`).isDisjointFrom(changedBy(`HEAD..${commit}`))
}

/**
 * Those of the paths that Git ignores. That of a folder ends with a slash. The files `.gitignore` also count where Git
 * is missing, has no repository, or distrusts its owner, so that a build server judges as a laptop does.
 */
export function ignoredAmong(folder: string, paths: readonly string[]): Set<string> {
  const tracked = namesIn(git(folder, ['ls-files', '-z', '--recurse-submodules']).output)
  const asked = [ANY_FILE, ...paths]
  const ignored = ignoredByGit(folder, asked) ?? ignoredByFiles(topOf(folder), folder, asked)
  // A repository that ignores the whole project, as that of a home folder may, says nothing about its files.
  if (ignored.has(ANY_FILE) && tracked.size === 0) return ignoredByFiles(folder, folder, paths)
  return ignored.difference(tracked)
}

function ignoredByGit(folder: string, paths: readonly string[]): Set<string> | undefined {
  // Without the dot, Git would read a colon at the beginning of a name as an option. With the slash, `a/*` would match `a/`.
  const byName = new Map(paths.map((path) => [`./${path.replace(/\/$/, '')}`, path]))
  const input = [...byName.keys(), ''].join('\0')
  // With its index, Git refuses the files of a submodule.
  const { code, output } = git(folder, ['check-ignore', '--stdin', '-z', '--no-index'], input)
  if (code !== 0 && code !== NO) return undefined
  return new Set(Array.from(namesIn(output), (name) => byName.get(name)!))
}

/** By the files `.gitignore` from `top` downwards. The nearest file with a matching rule decides. */
function ignoredByFiles(top: string, folder: string, paths: readonly string[]): Set<string> {
  const rulesIn = new Map<string, Ignore>()
  const verdicts = new Map<string, boolean>()
  const isIgnored = (path: string): boolean =>
    verdicts.getOrInsertComputed(path, () => {
      const above = foldersOf(path)
      if (above.length > 0 && isIgnored(above.at(-1)!)) return true
      const matches = ['', ...above].map((base) =>
        rulesIn
          .getOrInsertComputed(base, () => rulesOf(join(top, base, '.gitignore')))
          .test(path.slice(base.length)),
      )
      return matches.findLast(({ ignored, unignored }) => ignored || unignored)?.ignored ?? false
    })
  return new Set(paths.filter((path) => isIgnored(join(relative(top, folder), path))))
}

function rulesOf(file: string): Ignore {
  const rules = ignore({ ignorecase: false, allowRelativePaths: true })
  const isFile = existsSync(file) && statSync(file).isFile()
  return isFile ? rules.add(decodeText(readFileSync(file))) : rules
}

/** The top of the repository, or else the project itself. */
function topOf(project: string, folder = project): string {
  if (existsSync(join(folder, '.git'))) return folder
  return folder === dirname(folder) ? project : topOf(project, dirname(folder))
}

/** The folders above a path, each with a slash at its end. The outermost comes first. */
export function foldersOf(path: string): string[] {
  const parent = posix.dirname(path)
  return parent === '.' ? [] : [...foldersOf(parent), `${parent}/`]
}

function namesIn(output: string): Set<string> {
  return new Set(output.split('\0').slice(0, -1))
}

function git(cwd: string, args: readonly string[], input = '') {
  const options = {
    cwd,
    input,
    encoding: 'utf8',
    timeout: TIMEOUT_MS,
    maxBuffer: Infinity,
  } as const
  const { status, stdout } = spawnSync('git', args, options)
  return { code: status, output: (stdout as string | null) ?? '' }
}
