/** Lets another host of this machine read a file without a name: Linux has it at `/proc/<pid>/fd`. */
import { randomBytes } from 'node:crypto'
import {
  closeSync,
  constants,
  fstatSync,
  openSync,
  read,
  readSync,
  write,
  writeSync,
} from 'node:fs'
import { promisify } from 'node:util'
import { openTemporary } from '../../../base/files.ts'
import type { SectionProvider } from '../../../worker/sparse-sections.ts'

const SECRET_BYTES = 16
const PIECE_BYTES = 1024 * 1024

const readPiece = promisify(read)
const writePiece = promisify(write)

/** Proves to a host that it sees the files of this process, and not those of another machine or container. */
export interface FileProof {
  readonly pid: number
  readonly fd: number
  readonly secret: string
}

interface SharedFile {
  readonly fd: number
  /** Shows whether `fd` is still the same file. */
  readonly inode: string
  /** A new file may get the inode of a closed one, too. Absent: the system does not tell it. */
  readonly created?: string | undefined
}

/** A database in a file that other hosts of this machine can read. */
export interface SharedDatabase {
  readonly file: SharedFile
  /** See `encodeLogs`. */
  readonly logs: Uint8Array
}

/** What stands for the sections of a large database. */
export interface DatabaseSource extends SectionProvider {
  /** Undefined: the file is in use at the moment. */
  share(): SharedDatabase | undefined
}

let proof: FileProof | undefined

/** Undefined: the system does not show open files, or the disk is full. Workers can still move to another machine. */
export function fileProof(): FileProof | undefined {
  if (process.platform !== 'linux') return undefined
  try {
    proof ??= createProof()
  } catch {
    return undefined
  }
  return proof
}

function createProof(): FileProof {
  const secret = randomBytes(SECRET_BYTES)
  const fd = openTemporary()
  try {
    writeSync(fd, secret)
  } catch (error) {
    closeSync(fd)
    throw error
  }
  return { pid: process.pid, fd, secret: secret.toString('hex') }
}

/** Whether this process can read the files of the one with the proof. */
export function canRead({ pid, fd, secret }: FileProof): boolean {
  try {
    const file = openSync(pathOf(pid, fd), constants.O_RDONLY)
    try {
      const found = Buffer.alloc(SECRET_BYTES)
      readSync(file, found, 0, SECRET_BYTES, 0)
      return found.toString('hex') === secret
    } finally {
      closeSync(file)
    }
  } catch {
    return false
  }
}

export function sharedFile(fd: number): SharedFile {
  const { dev, ino, birthtimeNs, ctimeNs } = fstatSync(fd, { bigint: true })
  const inode = `${dev} ${ino}`
  // Without `statx`, Node reports the time of the last change instead.
  return birthtimeNs === ctimeNs ? { fd, inode } : { fd, inode, created: String(birthtimeNs) }
}

/**
 * Copies the file, in other threads. Not by `copyFile`, which truncates its target first: ext4 then writes all of it to the
 * disk at once, and commits of the store would wait for that. Stops when the copy is not wanted any more.
 */
export async function copyShared(
  pid: number,
  shared: SharedFile,
  to: number,
  isWanted: () => boolean,
): Promise<void> {
  const from = openSync(pathOf(pid, shared.fd), constants.O_RDONLY)
  try {
    const { inode, created } = sharedFile(from)
    if (inode !== shared.inode || created !== (shared.created ?? created)) {
      throw new Error(
        'the database cannot be copied, because the previous host process of the worker has closed it',
      )
    }
    const piece = Buffer.allocUnsafeSlow(PIECE_BYTES)
    for (let at = 0; isWanted();) {
      const { bytesRead } = await readPiece(from, piece, 0, PIECE_BYTES, at)
      if (bytesRead === 0) return
      for (let done = 0; done < bytesRead;) {
        done += (await writePiece(to, piece, done, bytesRead - done, at + done)).bytesWritten
      }
      at += bytesRead
    }
  } finally {
    closeSync(from)
  }
}

function pathOf(pid: number, fd: number): string {
  return `/proc/${pid}/fd/${fd}`
}
