/**
 * A database in hidden sections of a worker's state. The pages form groups, each with a log of patches: a turn adds
 * what it changed. When a log has grown by half, the present pages replace it.
 */
import { RECORD_BYTES_MAX } from '../../../store/arguments.ts'
import { type SectionState, turnTooLarge } from '../../../worker/state.ts'
import { applyPatches, PAGE_BYTES, PatchWriter, patchesOf } from './page-patches.ts'
import type { DatabaseChanges, PagedDatabase } from './paged-database.ts'
import { nameOf, positionOf } from './section-names.ts'

const GROUP_PAGES = 16
export const GROUP_BYTES = GROUP_PAGES * PAGE_BYTES
/** A turn adds to the last section of a log up to this size. The SQLite store keeps longer values on extra pages. */
const SECTION_BYTES_MAX = 900
/** A log is not replaced before it has grown by this much. */
const GROWTH_BYTES_MIN = 8 * 1024
/** Offset of the number of pages in the first page (SQLite's file header). */
const PAGE_COUNT_AT = 28

export interface Log {
  /** Number of the last section. The first is 0. */
  last: number
  /** Size of the first section, which has whole pages. The others have only differences. */
  pagesBytes: number
  /** Size of the others. */
  grownBytes: number
}

export interface Group {
  /** Its pages as they are now. */
  readonly image: Uint8Array
  readonly log: Log
}

const LOG_FIELDS = 3

/** Logs of all groups, for another host. */
export function encodeLogs(logs: readonly Log[]): Uint8Array {
  const fields = new Uint32Array(LOG_FIELDS * logs.length)
  for (const [i, { last, pagesBytes, grownBytes }] of logs.entries()) {
    fields.set([last, pagesBytes, grownBytes], LOG_FIELDS * i)
  }
  return new Uint8Array(fields.buffer)
}

export function decodeLogs(bytes: Uint8Array): Log[] {
  const fields = new Uint32Array(Uint8Array.from(bytes).buffer)
  return Array.from({ length: fields.length / LOG_FIELDS }, (_, i) => {
    const [last, pagesBytes, grownBytes] = fields.subarray(LOG_FIELDS * i)
    return { last: last!, pagesBytes: pagesBytes!, grownBytes: grownBytes! }
  })
}

/** The pages that a turn changed. */
type ChangedPages = DatabaseChanges & Pick<PagedDatabase, 'page' | 'pageBefore'>

/** `size` counts only the sections of the author. */
export function hasDatabase({ size, sections }: SectionState): boolean {
  return size < sections.size && sections.has(nameOf(0, 0))
}

/** The present pages of a group, with its log. The next call overwrites the pages. */
export function readGroup(
  group: number,
  sectionOf: (name: string) => Uint8Array | undefined,
): Group | undefined {
  const pages = sectionOf(nameOf(group, 0))
  if (!pages) return undefined
  image.fill(0)
  applyPatches(pages, image)
  const log: Log = { last: 0, pagesBytes: pages.length, grownBytes: 0 }
  for (;;) {
    const patches = sectionOf(nameOf(group, log.last + 1))
    if (!patches) return { image, log }
    applyPatches(patches, image)
    log.last++
    // The real size of an empty section is not known here: its patches are in the store.
    log.grownBytes += Math.max(patches.length, SECTION_BYTES_MAX)
  }
}

/** Reads the size of the database, in pages, from its first group. */
export function pageCountOf(firstGroup: Uint8Array): number {
  return new DataView(firstGroup.buffer, firstGroup.byteOffset).getUint32(PAGE_COUNT_AT)
}

// Shared by all databases, because they are only used within one call.
const image = new Uint8Array(GROUP_BYTES)
const writer = new PatchWriter(GROUP_PAGES)
const EMPTY = new Uint8Array()

export class PageSections {
  /** Receives the changes. */
  state: SectionState
  readonly #logs: Log[]
  /** Sections that no turn adds to any more. Their memory can be freed. */
  #finished: string[] = []
  /** Size of the database in the sections. */
  #pageCount: number

  /** `logs`: one for each group. */
  constructor(state: SectionState, logs: Log[], pageCount: number) {
    this.state = state
    this.#logs = logs
    this.#pageCount = pageCount
  }

  get logs(): readonly Log[] {
    return this.#logs
  }

  /** Writes the changes of the running turn into its state. */
  write(changed: ChangedPages): void {
    const { pageCount } = changed
    // An earlier call may have thrown, for another database too.
    writer.clear()
    const pages = new Set(changed.pages)
    // Also pages that SQLite has reserved without writing them.
    for (let page = this.#pageCount + 1; page <= pageCount; page++) pages.add(page)
    let bytes = 0
    const groups = Map.groupBy(pages, (page) => Math.floor((page - 1) / GROUP_PAGES))
    for (const [group, inGroup] of groups) {
      for (const page of inGroup) {
        if (page > pageCount) continue
        const before = page > this.#pageCount ? undefined : changed.pageBefore(page)
        writer.add((page - 1) % GROUP_PAGES, before, changed.page(page))
      }
      const patches = writer.take()
      bytes += patches.length
      // Checked here, before the patches fill the memory.
      if (bytes > RECORD_BYTES_MAX) throw turnTooLarge()
      if (patches.length > 0) this.#add(group, patches, changed)
    }
    this.#pageCount = pageCount
    while ((this.#logs.length - 1) * GROUP_PAGES >= pageCount) {
      const { last } = this.#logs.pop()!
      this.#removeSections(this.#logs.length, 0, last)
    }
  }

  /** The first group from this one on that has differences besides its pages. */
  nextLog(from: number): number | undefined {
    for (let group = from; group < this.#logs.length; group++) {
      if (this.#logs[group]?.last) return group
    }
    return undefined
  }

  /** Replaces the log of a group by its present pages. */
  replaceLog(group: number, page: ChangedPages['page']): void {
    this.#replace(group, this.#logs[group]!, { pageCount: this.#pageCount, page })
  }

  /** Returns the sections that were finished since the last call. */
  takeFinished(): string[] {
    const finished = this.#finished
    this.#finished = []
    return finished
  }

  #add(group: number, patches: Uint8Array, changed: ChangedPages): void {
    const log = this.#logs[group]
    if (!log) {
      this.#setFinished(nameOf(group, 0), patches)
      this.#logs[group] = { last: 0, pagesBytes: patches.length, grownBytes: 0 }
      return
    }
    if (log.grownBytes + patches.length > Math.max(log.pagesBytes / 2, GROWTH_BYTES_MIN)) {
      this.#replace(group, log, changed)
      return
    }
    log.grownBytes += patches.length
    const last = log.last === 0 ? EMPTY : this.state.reserved(nameOf(group, log.last))!
    // An empty section has patches that are not in memory.
    if (last.length > 0 && last.length + patches.length <= SECTION_BYTES_MAX) {
      const both = new Uint8Array(last.length + patches.length)
      both.set(last)
      both.set(patches, last.length)
      this.state.setReserved(nameOf(group, log.last), both)
    } else {
      if (log.last > 0) this.#finished.push(nameOf(group, log.last))
      this.state.setReserved(nameOf(group, ++log.last), patches)
    }
  }

  #replace(
    group: number,
    log: Log,
    { pageCount, page }: Pick<ChangedPages, 'pageCount' | 'page'>,
  ): void {
    const pages = patchesOfGroup(group, pageCount, page)
    this.#setFinished(nameOf(group, 0), pages)
    this.#removeSections(group, 1, log.last)
    this.#logs[group] = { last: 0, pagesBytes: pages.length, grownBytes: 0 }
  }

  #setFinished(section: string, pages: Uint8Array): void {
    this.state.setReserved(section, pages)
    this.#finished.push(section)
  }

  #removeSections(group: number, from: number, to: number): void {
    for (let no = from; no <= to; no++) this.state.setReserved(nameOf(group, no), undefined)
  }
}

interface PageFile {
  readonly pageCount: number
  /** Reads pages in a row, from this one on. */
  read(first: number, into: Uint8Array): void
}

/** Makes a section again from the file: the first of a group gets all its pages, the others are empty. */
export function rebuildSection(section: string, file: PageFile): Uint8Array {
  const { group, no } = positionOf(section)
  const first = group * GROUP_PAGES + 1
  const pages = Math.min(GROUP_PAGES, file.pageCount - first + 1)
  if (no > 0 || pages <= 0) return EMPTY
  file.read(first, image)
  return patchesOf(image, pages)
}

function patchesOfGroup(
  group: number,
  pageCount: number,
  pageOf: (page: number) => Uint8Array,
): Uint8Array {
  const first = group * GROUP_PAGES + 1
  for (let page = first; page < first + GROUP_PAGES && page <= pageCount; page++) {
    writer.add(page - first, undefined, pageOf(page))
  }
  return writer.take()
}
