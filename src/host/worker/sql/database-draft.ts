/** The file of a database before SQLite opens it, written section by section: it need not fit into memory. */
import { closeSync, existsSync, ftruncateSync, mkdirSync, openSync, readSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync, type DatabaseSyncOptions } from 'node:sqlite'
import { writeAll } from '../../../base/files.ts'
import { release } from '../../../base/garbage.ts'
import type { SectionState } from '../../../worker/state.ts'
import { FileDatabase, fileErrorOf } from './file-database.ts'
import { applyPatches, LOG_MODE_AT, PAGE_BYTES } from './page-patches.ts'
import {
  decodeLogs,
  encodeLogs,
  GROUP_BYTES,
  type Group,
  type Log,
  PageSections,
  pageCountOf,
  readGroup,
  rebuildSection,
} from './page-sections.ts'
import { makeFolder, removeFolder } from './private-folder.ts'
import { nameOf, positionOf } from './section-names.ts'
import { copyShared, type DatabaseSource, type SharedDatabase, sharedFile } from './shared-file.ts'

let emptyDatabase: Uint8Array | undefined

/** A database without tables, as a file. */
export function emptyImage(): Uint8Array {
  if (emptyDatabase) return emptyDatabase
  const db = new DatabaseSync(':memory:')
  db.exec(`
    PRAGMA page_size = ${PAGE_BYTES}; PRAGMA auto_vacuum = INCREMENTAL;
    BEGIN IMMEDIATE; PRAGMA user_version = 0; COMMIT`)
  const image = db.serialize()
  db.close()
  for (const at of LOG_MODE_AT) image[at] = 2
  emptyDatabase = image
  return image
}

/** Closes the files of drafts that were garbage-collected without `close`. */
const leakedDrafts = new FinalizationRegistry<() => void>((close) => close())

// Used within one call.
const image = new Uint8Array(GROUP_BYTES)
const page = new Uint8Array(PAGE_BYTES)

export class DatabaseDraft implements DatabaseSource {
  readonly #folder = makeFolder()
  readonly #path = join(this.#folder, 'db')
  #descriptor = openSync(this.#path, 'wx+', 0o600)
  /** By group. */
  #logs: (Log | undefined)[] = []
  /** Sections that arrived before others of the same log. */
  readonly #outOfOrder = new Map<string, Uint8Array>()
  #isClosed = false
  #isCopying = false

  constructor() {
    leakedDrafts.register(this, closer(this.#file, this.#folder), this)
  }

  /** Throws when the draft is closed, because another file may have its number by now. */
  get #file(): number {
    if (this.#isClosed)
      throw new Error('the file of the database is closed, because its worker has been closed')
    return this.#descriptor
  }

  /** Adds a section, or a new value of one, and frees its memory. `bytesBefore`: the size of its old value. */
  set(section: string, value: Uint8Array, bytesBefore = 0): void {
    const { group, no } = positionOf(section)
    const log = this.#logs[group]
    if (no > 0 && no > (log?.last ?? -1) + 1) {
      this.#outOfOrder.set(section, value)
      return
    }
    if (no === 0) {
      image.fill(0)
      applyPatches(value, image)
      this.setGroup(group, { image, log: { last: 0, pagesBytes: value.length, grownBytes: 0 } })
    } else {
      this.#read(image, group * GROUP_BYTES)
      applyPatches(value, image)
      const grownBytes = log!.grownBytes + value.length - (no === log!.last ? bytesBefore : 0)
      this.setGroup(group, { image, log: { ...log!, last: no, grownBytes } })
    }
    // Sections without bytes may be the same object.
    if (value.length > 0) release(value)
    this.#addNext(group, no + 1)
  }

  remove(section: string): void {
    this.#outOfOrder.delete(section)
    const { group, no } = positionOf(section)
    // Its pages remove the log.
    if (no > 0) return
    this.#logs[group] = undefined
    while (this.#logs.length > 0 && !this.#logs.at(-1)) this.#logs.pop()
  }

  setGroup(group: number, { image, log }: Group): void {
    this.#logs[group] = log
    this.#write(image, group * GROUP_BYTES)
  }

  /** Copies the database from the file of another host on this machine. Returns its logs. */
  async copy(pid: number, { file, logs }: SharedDatabase): Promise<readonly Log[]> {
    this.#isCopying = true
    try {
      await copyShared(pid, file, this.#file, () => !this.#isClosed)
    } catch (error) {
      throw fileErrorOf(error) ?? error
    } finally {
      this.#isCopying = false
      if (this.#isClosed) closer(this.#descriptor, this.#folder)()
    }
    if (this.#isClosed)
      throw new Error('the copy is not needed any more, so copying the database was cancelled')
    const copiedLogs = decodeLogs(logs)
    this.#logs = [...copiedLogs]
    return copiedLogs
  }

  share(): SharedDatabase | undefined {
    const logs = encodeLogs(this.#logs as Log[])
    return this.#isClosed ? undefined : { file: sharedFile(this.#file), logs }
  }

  build(section: string): Uint8Array {
    const read = (first: number, into: Uint8Array): void => {
      this.#read(into, (first - 1) * PAGE_BYTES)
    }
    return rebuildSection(section, { pageCount: pageCountOf(this.#read(page, 0)), read })
  }

  /** Opens the database, which takes the file over. `state` has the sections, or their names. */
  open(
    state: SectionState,
    options: DatabaseSyncOptions,
  ): { readonly paged: FileDatabase; readonly sections: PageSections } {
    try {
      if (this.#outOfOrder.size > 0)
        throw new Error(
          'the database of the worker cannot be restored, because sections of it are missing from the state that was read or received',
        )
      if (!existsSync(this.#path)) this.#recreateFile()
      if (this.#logs.length === 0) this.#write(emptyImage(), 0)
      const pageCount = this.#logs.length > 0 ? pageCountOf(this.#read(page, 0)) : 0
      ftruncateSync(this.#file, Math.max(1, pageCount) * PAGE_BYTES)
      const sections = new PageSections(state, this.#logs as Log[], pageCount)
      const paged = new FileDatabase(this.#path, this.#file, options)
      this.#isClosed = true
      leakedDrafts.unregister(this)
      removeFolder(this.#folder)
      return { paged, sections }
    } catch (error) {
      // The state may have no other copy of its sections. The next statement tries again.
      if (state.source !== this) this.close()
      throw error
    }
  }

  /** Makes a file that every SQLite opens. It ends with `close`. Undefined: there is no database. */
  finish(): string | undefined {
    if (this.#logs.length === 0) return undefined
    ftruncateSync(this.#file, pageCountOf(this.#read(page, 0)) * PAGE_BYTES)
    for (const at of LOG_MODE_AT) this.#write(Uint8Array.of(1), at)
    return this.#path
  }

  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    leakedDrafts.unregister(this)
    // Otherwise another file could get the number of this one, and the rest of the copy.
    if (!this.#isCopying) closer(this.#descriptor, this.#folder)()
  }

  /** Another process has removed the folder, because it looked like one of a killed process. */
  #recreateFile(): void {
    const lost = this.#file
    mkdirSync(this.#folder, { recursive: true, mode: 0o700 })
    this.#descriptor = openSync(this.#path, 'wx+', 0o600)
    leakedDrafts.unregister(this)
    leakedDrafts.register(this, closer(this.#file, this.#folder), this)
    for (let at = 0; readSync(lost, image, 0, image.length, at) > 0; at += image.length) {
      this.#write(image, at)
    }
    closeSync(lost)
  }

  #addNext(group: number, no: number): void {
    if (this.#outOfOrder.size === 0) return
    const next = nameOf(group, no)
    const value = this.#outOfOrder.get(next)
    if (!value) return
    this.#outOfOrder.delete(next)
    this.set(next, value)
  }

  #read(into: Uint8Array, position: number): Uint8Array {
    const bytes = readSync(this.#file, into, 0, into.length, position)
    into.fill(0, bytes)
    return into
  }

  #write(bytes: Uint8Array, position: number): void {
    try {
      writeAll(this.#file, bytes, position)
    } catch (error) {
      throw fileErrorOf(error) ?? error
    }
  }
}

function closer(file: number, folder: string): () => void {
  return () => {
    closeSync(file)
    removeFolder(folder)
  }
}

/** Copies the database in the state, a group with each step. */
export function* copyGroups(state: SectionState, draft: DatabaseDraft): Generator<void> {
  for (let group = 0; ; group++) {
    const found = readGroup(group, (name) => state.reserved(name))
    if (!found) return
    draft.setGroup(group, found)
    yield
  }
}

export function draftOf(state: SectionState): DatabaseDraft {
  const draft = new DatabaseDraft()
  for (const _ of copyGroups(state, draft));
  return draft
}
