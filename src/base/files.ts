/** Creates folders and temporary files, and notices changes of files. */

import { randomUUID } from 'node:crypto'
import {
  accessSync,
  chmodSync,
  closeSync,
  constants,
  existsSync,
  mkdirSync,
  openSync,
  statfsSync,
  statSync,
  unlinkSync,
  writeSync,
} from 'node:fs'
import { stat } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { AriesError, type ErrorCode } from './errors.ts'
import { inFolder } from './file-calls.ts'
import { ownEnvironment } from './project-variables.ts'

export function ensureFolder(folder: string, code: ErrorCode = 'ARIES_E_CONFIG'): void {
  try {
    mkdirSync(folder, { recursive: true })
  } catch (error) {
    throw new AriesError(code, `${folder} cannot be a folder: ${reasonOf(error)}`)
  }
}

/** Creates an empty file that only this user can read, unless the file exists. */
export function createPrivateFile(path: string): void {
  try {
    // Closing a descriptor of an existing file would release the locks that this process has on it.
    closeSync(openSync(path, 'wx', 0o600))
  } catch {
    // Whoever opens the file next reports the reason.
  }
}

/**
 * Closes a file that is open to all users. Its group keeps the rights that somebody must have chosen: those to a file
 * that it may write, or that is closed to the others already.
 */
export function closeToOthers(path: string): void {
  try {
    const { mode } = statSync(path)
    if ((mode & 0o007) !== 0) chmodSync(path, mode & ((mode & 0o020) === 0 ? 0o700 : 0o770))
  } catch {
    // The file is missing, or only its owner can change the mode.
  }
}

/** Types of file systems in memory, as `statfs` returns them on Linux: tmpfs and ramfs. */
const IN_MEMORY: ReadonlySet<number> = new Set([0x01021994, 0x858458f6])
const USUAL_FOLDER = '/tmp'
/** On Linux it is on a disk, also where `/tmp` is not (Filesystem Hierarchy Standard 5.15). */
const DISK_FOLDER = '/var/tmp'

export function isInMemory(folder: string): boolean {
  try {
    return IN_MEMORY.has(statfsSync(folder).type)
  } catch {
    return false
  }
}

/** The folder for temporary files that may be large: `TMPDIR`, or else one on a disk if the system has it. */
export function temporaryFolder(): string {
  // `os.tmpdir` would follow the variables of the project.
  const { TMPDIR, TMP, TEMP } = ownEnvironment()
  const chosen = TMPDIR || TMP || TEMP
  if (chosen) return resolve(chosen)
  if (!isInMemory(USUAL_FOLDER)) return USUAL_FOLDER
  const isFit =
    existsSync(DISK_FOLDER) && !isInMemory(DISK_FOLDER) && folderProblem(DISK_FOLDER) === undefined
  return isFit ? DISK_FOLDER : USUAL_FOLDER
}

/** Opens a new file without a name. The system deletes it when the descriptor is closed. `ax+`: for appending. */
export function openTemporary(flags: 'ax+' | 'wx+' = 'wx+'): number {
  const path = join(temporaryFolder(), `aries-${randomUUID()}`)
  const file = openSync(path, flags, 0o600)
  unlinkSync(path)
  return file
}

/** Writes all of the bytes. A nearly full disk takes only a part at a time. */
export function writeAll(file: number, bytes: Uint8Array, position: number): void {
  for (let done = 0; done < bytes.length;) {
    done += writeSync(file, bytes, done, bytes.length - done, position + done)
  }
}

/** Why this user cannot write to the folder, which need not exist yet. Creates nothing. */
export function folderProblem(folder: string): string | undefined {
  let existing = folder
  while (!existsSync(existing)) existing = dirname(existing)
  try {
    accessSync(`${existing}/.`, constants.W_OK | constants.X_OK)
    return undefined
  } catch (error) {
    return reasonOf(error)
  }
}

export function reasonOf(error: unknown): string {
  const { code, message } = error as NodeJS.ErrnoException
  if (code === 'ENOTDIR' || code === 'EEXIST') return 'a file exists where a folder is needed'
  if (code === 'EACCES' || code === 'EPERM') return 'this user has no permission to write there'
  if (code === 'EROFS') return 'the file system is read-only'
  return message
}

/** A fingerprint of the file that changes when the file is written, replaced, created or removed. */
export async function fileFingerprint(file: string): Promise<string> {
  try {
    const { ino, size, mtimeMs } = await inFolder(dirname(file), () => stat(file))
    return `${ino} ${size} ${mtimeMs}`
  } catch {
    return 'absent'
  }
}

/** A copy over a network may stall. A file that is overwritten in place counts as complete after this time without a write. */
export const STILL_MS = 5_000

/** Whether two fingerprints are of one file, which was not replaced by renaming another. */
export function isSameFile(before: string | undefined, now: string): boolean {
  return now !== 'absent' && before?.split(' ')[0] === now.split(' ')[0]
}

/** Whether the file was overwritten in place so recently that its writer may not have finished. */
export function mayBeWritten(before: string | undefined, now: string): boolean {
  return isSameFile(before, now) && Math.abs(Date.now() - Number(now.split(' ')[2])) < STILL_MS
}
