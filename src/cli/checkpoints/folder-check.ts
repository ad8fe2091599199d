/** Finds the checkpoints in a folder, and checks that none of a backup is missing. */
import { existsSync, statSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { count } from '../../admin/text.ts'
import { AriesError } from '../../base/errors.ts'
import { isSystemFile } from '../../base/text.ts'
import { remark } from '../terminal/output.ts'
import { PART } from './file.ts'
import { digestOf, MANIFEST, readManifest } from './manifest.ts'

export const ENDING = '.checkpoint'
/** What systems keep at the top of a disk, often unreadable for its user. No class has such a name. */
const OF_A_DISK = /^(?:\..*|lost\+found|\$RECYCLE\.BIN|System Volume Information)$/i
const NAMES_SHOWN_MAX = 3

/** Paths of the files in a folder and below it, without those that systems add. */
export async function filesIn(folder: string): Promise<string[]> {
  const files: string[] = []
  for (const entry of await readdir(folder, { withFileTypes: true })) {
    if (isSystemFile(entry.name)) continue
    const path = join(folder, entry.name)
    const target = entry.isSymbolicLink() ? statSync(path, { throwIfNoEntry: false }) : entry
    if (!target?.isDirectory()) files.push(path)
    else if (!OF_A_DISK.test(entry.name)) for (const file of await filesIn(path)) files.push(file)
  }
  return files
}

/**
 * The checkpoints to recover from a backup, from the folder of one of its classes, or from a folder that has backups.
 * Throws `ARIES_E_CHECKPOINT` if a backup is incomplete.
 */
export async function checkpointsIn(path: string): Promise<string[]> {
  const folder = resolve(path)
  const found = await filesIn(folder)
  const backups = found.filter((file) => basename(file) === MANIFEST).map(dirname)
  const listed = new Set<string>()
  const add = async (backup: string, prefix = ''): Promise<void> => {
    for (const file of await checkedFiles(backup, prefix)) listed.add(file)
  }
  for (const backup of backups) await add(backup)
  const parent = dirname(folder)
  if (backups.length === 0 && existsSync(join(parent, MANIFEST))) {
    backups.push(parent)
    await add(parent, `${basename(folder)}/`)
  }
  const isOfBackup = (file: string): boolean => backups.includes(join(file, '../..'))
  const others = found.filter((file) => !listed.has(file))
  const parts = others.filter((file) => file.endsWith(ENDING + PART) && !isOfBackup(file))
  if (parts.length > 0) {
    throw incomplete(folder, `it has unfinished files (${some(parts)})`, `its *${PART} files`)
  }
  const unlisted = others.filter((file) => file.endsWith(ENDING))
  const strays = unlisted.filter(isOfBackup)
  if (strays.length > 0) remark(`not part of the backup, and not recovered: ${some(strays)}`)
  const loose = unlisted.filter((file) => !isOfBackup(file))
  if (loose.length > 0)
    remark(
      `no ${MANIFEST} lists ${some(loose)}, so it is unknown whether workers are missing from the backup`,
    )
  if (backups.length === 0 && loose.length === 0) {
    throw new AriesError(
      'ARIES_E_FILE',
      `${folder} has no files that end with ${ENDING}; name a folder that \`aries checkpoint --all\` has written`,
    )
  }
  return [...listed, ...loose].toSorted()
}

/** The files of a backup whose names begin with `prefix`. */
async function checkedFiles(backup: string, prefix: string): Promise<string[]> {
  const todo = `${join(backup, MANIFEST)} and any *${PART} files`
  const digests = await readManifest(backup)
  if (digests === undefined) {
    throw incomplete(
      backup,
      '`aries checkpoint --all`, or a copy of the folder, did not finish',
      todo,
    )
  }
  const files: string[] = []
  const bad: string[] = []
  for (const [name, digest] of digests) {
    if (!name.startsWith(prefix)) continue
    const file = join(backup, name)
    files.push(file)
    if (!existsSync(file) || (await digestOf(file)) !== digest) bad.push(name)
  }
  if (bad.length === 0) return files
  const why = `of ${count(files.length, 'file')}, ${some(bad)} ${bad.length === 1 ? 'is' : 'are'} missing or changed`
  throw incomplete(backup, why, todo)
}

function incomplete(backup: string, why: string, toRemove: string): AriesError {
  return new AriesError(
    'ARIES_E_CHECKPOINT',
    `the backup ${backup} is incomplete: ${why}; to recover the workers that it has, remove ${toRemove}`,
  )
}

function some(names: readonly string[]): string {
  const shown = names.slice(0, NAMES_SHOWN_MAX).join(', ')
  const more = names.length - NAMES_SHOWN_MAX
  return more > 0 ? `${shown} and ${more} more` : shown
}
