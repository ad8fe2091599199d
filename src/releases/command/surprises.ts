/** What a push would bring to the machines, or take from them, although its user may not expect that. */
import { join } from 'node:path'
import { type Ledger, outcomeWithoutCommand } from '../shared/ledger.ts'
import { isFile, type Manifest } from '../shared/manifest.ts'
import { ignoredNames, lacksCommit } from './git.ts'
import type { Packed } from './pack.ts'
import { isWithin, type ProjectSettings } from './project-settings.ts'

const NAMED_MAX = 50

/** Names the files that Git ignores, outside packages and served folders. `before`: the running release, whose files are known. */
export function ignoredLines(
  { folder, servedFolders }: ProjectSettings,
  { manifest }: Packed,
  before: Manifest | undefined,
): string[] {
  const known = new Set(before?.entries.map(([path]) => path))
  const files = manifest.entries
    .filter(isFile)
    .map(([path]) => path)
    .filter((path) => !known.has(path) && !/(?:^|\/)node_modules\//.test(path))
    .filter((path) => !servedFolders.some((served) => isWithin(served, join(folder, path))))
  const names = ignoredNames(folder, files).map((name) => name.replaceAll('\n', '?'))
  if (names.length === 0) return []
  const more = names.length > NAMED_MAX ? ` and ${names.length - NAMED_MAX} more` : ''
  return [
    `warning: the release has files that Git ignores: ${names.slice(0, NAMED_MAX).join(', ')}${more}; list those with secrets in .ariesignore`,
  ]
}

/** Names the commit of the running release if the push would take its changes back. `commit`: that of the push. */
export function staleLines(
  { folder, release }: Packed,
  commit: string | undefined,
  { history, accepted }: Ledger,
): string[] {
  const running = history.findLast((each) => outcomeWithoutCommand(each) === 'accepted')
  const [own, theirs] = [commit, running?.commit].map((each) => each?.replace(/\+$/, ''))
  if (!own || !theirs || own === theirs || release === accepted) return []
  if (!lacksCommit(folder, theirs)) return []
  return [
    `warning: this checkout lacks the commit ${theirs} of the running release (${running!.kind} by ${running!.by}), so this push may take its changes back; to keep them, merge that commit and push again`,
  ]
}

/** A release does not record the environment, because the secrets of that environment are variables of the machines, too. */
export function environmentLines({ projectFile }: ProjectSettings): string[] {
  const environment = process.env['CLOUDFLARE_ENV']
  if (!projectFile || !environment) return []
  return [
    `warning: CLOUDFLARE_ENV=${environment} applies only to the build on this computer; to run that environment, set CLOUDFLARE_ENV for the members, as in /etc/aries/environment`,
  ]
}
