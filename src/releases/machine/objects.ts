/** The folder `objects/` of a machine, and which of its contents are still as they were pushed. It blocks. */
import { createHash } from 'node:crypto'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { FileMemo } from '../shared/file-memo.ts'
import { type Entry, isFile } from '../shared/manifest.ts'
import { objectOf } from './room.ts'

const CHUNK = Buffer.allocUnsafe(256 * 1024)

export class Objects {
  readonly #folder: string
  readonly #folderId: string
  readonly #memoFile: string
  #memo: FileMemo<true> | undefined

  /** `folderId` changes with each boot, so all files are read again after a power cut or a restore. */
  constructor(folder: string, folderId: string) {
    this.#folder = join(folder, 'objects')
    this.#folderId = folderId
    this.#memoFile = join(folder, 'objects.checked')
  }

  pathOf(entry: Entry): string {
    return `${this.#folder}/${objectOf(entry)}`
  }

  isAsPushed(path: string, entry: Entry): boolean {
    this.#memo ??= new FileMemo(this.#folderId, this.#memoFile)
    return isAsPushed(path, entry, this.#memo)
  }

  /** An entry for each content that the machine lacks. It forgets a content that was edited in a release. */
  lackedOf(entries: readonly Entry[]): Entry[] {
    const files = new Map(entries.filter(isFile).map((entry) => [objectOf(entry), entry]))
    const lacked = [...files.values()].filter((each) => !this.isAsPushed(this.pathOf(each), each))
    for (const entry of lacked) fs.rmSync(this.pathOf(entry), { force: true })
    return lacked
  }

  /** Reads all files below `root`, because damage of the disk changes no time, and remembers the intact ones. Returns the others. */
  readAll(root: string, entries: readonly Entry[]): Entry[] {
    this.#memo = new FileMemo(this.#folderId)
    const damaged = entries.filter(
      (each) => isFile(each) && !this.isAsPushed(`${root}/${each[0]}`, each),
    )
    this.#memo.save(this.#memoFile)
    return damaged
  }
}

function isAsPushed(path: string, entry: Entry, memo: FileMemo<true>): boolean {
  const [, , bytes, content] = entry
  const name = objectOf(entry)
  let file: number | undefined
  try {
    if (memo.get(name, path)) return true
    const readMs = Date.now()
    const stats = fs.lstatSync(path, { throwIfNoEntry: false })
    // The spare folder may have the same content with another mode.
    if (!stats?.isFile() || stats.size !== bytes) return false
    if (Boolean(stats.mode & 0o100) !== (entry[1] === 'program')) return false
    file = fs.openSync(path, 'r')
    const hash = createHash('sha256')
    for (let read = fs.readSync(file, CHUNK); read > 0; read = fs.readSync(file, CHUNK))
      hash.update(CHUNK.subarray(0, read))
    if (hash.digest('hex') !== content) return false
    memo.set(name, path, stats, readMs, true)
    return true
  } catch {
    return false
  } finally {
    if (file !== undefined) fs.closeSync(file)
  }
}
