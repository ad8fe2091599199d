/**
 * Remembers what was found in files, so that an unchanged file need not be read again. As in Git's index, a file counts as
 * unchanged if its inode, size, modification time and change time are the same. No program can set the change time.
 */
import { hash } from 'node:crypto'
import * as fs from 'node:fs'
import { bytesOf, type Entry } from './manifest.ts'

/** ext4, XFS, Btrfs, ZFS, F2FS, bcachefs and overlays. FAT has no change time, that of a shared folder may be old or made up, and tmpfs flushes no mapping. */
const LOCAL_FILE_SYSTEMS = [
  0xef53, 0x58465342, 0x9123683e, 0x2fc12fc1, 0xf2f52010, 0xca451a4e, 0x794c7630,
]
/** Two changes within one tick of the kernel's clock get the same time. */
export const TICK_MS = 50
/** The same for a file system that stores whole seconds. */
const COARSE_TICK_MS = 2_000
/** A write sets the times when it begins, and copies at least this fast. */
const WRITTEN_BYTES_PER_MS = 50_000
const HASH_LENGTH = 64
const LARGE = { entries: 1_000, bytes: 16 * 1024 ** 2 }

type Row<T> = readonly [
  name: string,
  device: number,
  inode: number,
  bytes: number,
  modifiedMs: number,
  changedMs: number,
  found: T,
]

/** A smaller release is read in a few milliseconds, so nothing is remembered about it. */
export function isLarge(entries: readonly Entry[]): boolean {
  return entries.length >= LARGE.entries || bytesOf(entries) >= LARGE.bytes
}

export class FileMemo<T> {
  readonly #terms: string
  readonly #rows = new Map<string, Row<T>>()
  /** Those that `get` has confirmed, or `set` has added. */
  readonly #current: Row<T>[] = []
  readonly #isLocal = new Map<number, boolean>()
  readonly #quietMs: number

  /**
   * `terms`: all else that the findings depend on. A `file` with other terms, of another user, or with any damage counts as empty.
   * `quietMs`: a file is remembered only if it was modified at least so long before it was read.
   */
  constructor(terms: string, file?: string, quietMs = 0) {
    this.#quietMs = quietMs
    this.#terms = terms
    try {
      if (file === undefined) return
      const { uid, mode } = fs.statSync(file)
      if (uid !== process.getuid?.() || mode & 0o022) return
      const all = fs.readFileSync(file)
      const text = all.subarray(HASH_LENGTH)
      if (all.toString('latin1', 0, HASH_LENGTH) !== this.#checksumOf(text)) return
      for (const row of JSON.parse(text.toString()) as Row<T>[]) this.#rows.set(row[0], row)
    } catch {
      // The files are read.
    }
  }

  /** What was found in the file, if it has not changed since. */
  get(name: string, path: string): T | undefined {
    const row = this.#rows.get(name)
    const stats = row && fs.lstatSync(path, { throwIfNoEntry: false })
    if (!stats) return undefined
    const { dev, ino, size, mtimeMs, ctimeMs } = stats
    const isSame =
      row[1] === dev &&
      row[2] === ino &&
      row[3] === size &&
      row[4] === mtimeMs &&
      row[5] === ctimeMs
    if (!isSame) return undefined
    this.#current.push(row)
    return row[6]
  }

  /** `readMs`: the time of day before `stats` were taken and the file was read. */
  set(name: string, path: string, stats: fs.Stats, readMs: number, found: T): void {
    const { dev, ino, size, mtimeMs, ctimeMs } = stats
    const mayChangeUnseen =
      readMs - ctimeMs < (ctimeMs % 1_000 === 0 ? COARSE_TICK_MS : TICK_MS) ||
      Math.abs(readMs - mtimeMs) < this.#quietMs + size / WRITTEN_BYTES_PER_MS
    if (mayChangeUnseen || !this.#isLocal.getOrInsertComputed(dev, () => isOnLocalDisk(path)))
      return
    const row: Row<T> = [name, dev, ino, size, mtimeMs, ctimeMs, found]
    this.#rows.set(name, row)
    this.#current.push(row)
  }

  save(file: string): void {
    const text = Buffer.from(JSON.stringify([...new Set(this.#current)]))
    saveCache(file, Buffer.concat([Buffer.from(this.#checksumOf(text)), text]))
  }

  #checksumOf(text: Buffer): string {
    return hash('sha256', hash('sha256', text) + this.#terms)
  }
}

/** Never throws. Readers compare a hash, so a power cut or a second writer does no harm. */
export function saveCache(file: string, content: Buffer): void {
  try {
    fs.rmSync(file, { force: true })
    fs.writeFileSync(file, content, { mode: 0o600, flag: 'wx' })
  } catch {
    // The next push takes longer.
  }
}

function isOnLocalDisk(path: string): boolean {
  try {
    const { type } = fs.statfsSync(path)
    // macOS numbers its file systems when it starts, and has APFS at the root.
    return process.platform === 'darwin'
      ? type === fs.statfsSync('/').type
      : LOCAL_FILE_SYSTEMS.includes(type)
  } catch {
    return false
  }
}
