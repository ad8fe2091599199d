/** What Git knows about a project. Outside of a repository, or without Git, it knows nothing. */
import { spawnSync } from 'node:child_process'
import { posix } from 'node:path'

const TIMEOUT_MS = 10_000
/** The exit code with which Git says no. Its errors have other codes. */
const NO = 1
/** A folder that Git ignores stands for its files if they are more. */
const FILES_OF_FOLDER_MAX = 5

/** With a `+` if files differ from the commit. */
export function commitOf(folder: string): string | undefined {
  const head = git(folder, ['rev-parse', '--short=10', 'HEAD'])
  const changes = head.code === 0 ? git(folder, ['status', '--porcelain', '.']) : head
  if (changes.code !== 0) return undefined
  return `${head.output.trim()}${changes.output === '' ? '' : '+'}`
}

/** Whether the checkout was made without the commit. A shallow clone cannot tell. */
export function lacksCommit(folder: string, commit: string): boolean {
  if (!/^[\da-f]+$/.test(commit)) return false
  const { code } = git(folder, ['merge-base', '--is-ancestor', commit, 'HEAD'])
  if (code === 0 || code === null) return false
  return git(folder, ['rev-parse', '--is-shallow-repository']).output.trim() === 'false'
}

/** Those of the files that Git ignores. */
function ignoredAmong(folder: string, files: readonly string[]): string[] {
  if (files.length === 0) return []
  // Without the dot, Git would read a colon at the beginning of a name as an option.
  const input = files.map((path) => `./${path}\0`).join('')
  const args = ['check-ignore', '--stdin', '-z']
  let { code, output } = git(folder, args, input)
  // With its index, Git refuses the files of a submodule.
  if (code !== 0 && code !== NO) ({ code, output } = git(folder, [...args, '--no-index'], input))
  return code === 0
    ? output
        .split('\0')
        .slice(0, -1)
        .map((path) => path.slice(2))
    : []
}

/** The ignored files for a message. A folder that Git ignores as a whole stands for many files. */
export function ignoredNames(folder: string, files: readonly string[]): string[] {
  const ignored = ignoredAmong(folder, files)
  const folders = new Set(ignoredAmong(folder, [...new Set(ignored.flatMap(foldersOf))]))
  const groups = Map.groupBy(ignored, (path) => foldersOf(path).find((each) => folders.has(each)))
  return [...groups].flatMap(([top, paths]) =>
    top && paths.length > FILES_OF_FOLDER_MAX ? [`${top}/ (${paths.length} files)`] : paths,
  )
}

/** The outermost folder comes first. */
function foldersOf(path: string): string[] {
  const parent = posix.dirname(path)
  return parent === '.' ? [] : [...foldersOf(parent), parent]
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
