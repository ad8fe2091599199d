import type { DatabaseSync } from 'node:sqlite'
import { repeatBriefly, retryWhileLocked } from './database.ts'

const DELAY_MS = 1_000
/** Writes to a log that has to grow again are slower, so it is not emptied for each removal. */
const INTERVAL_MS = 10_000
/** A larger file would delay the stop of a node by seconds. */
const REBUILT_BYTES_MAX = 64 * 1024 * 1024
const SIZE = 'SELECT page_count * page_size AS bytes FROM pragma_page_count, pragma_page_size'

/**
 * Erases what `secure_delete` leaves of removed data. The log keeps earlier versions of pages until new ones happen to
 * cover them. And a row that SQLite has moved to another page may have a copy in the unused middle of the first.
 */
export class Eraser {
  readonly #db: DatabaseSync
  #erasedMs = Number.NEGATIVE_INFINITY
  #rebuilds = false
  #timer: NodeJS.Timeout | undefined

  constructor(db: DatabaseSync) {
    this.#db = db
  }

  /** Empties the log. */
  eraseSoon(): void {
    if (this.#timer !== undefined) return
    const delayMs = Math.max(DELAY_MS, this.#erasedMs + INTERVAL_MS - performance.now())
    this.#timer = setTimeout(() => {
      this.#timer = undefined
      if (this.#isLogHeld() || !this.#erase()) this.eraseSoon()
    }, delayMs)
  }

  /** The last node has left: nobody waits if the file is rebuilt at the end. */
  rebuildAtClose(): void {
    this.#rebuilds = true
  }

  /** SQLite removes the log only if this is the last connection to the file. */
  close(): void {
    clearTimeout(this.#timer)
    if (this.#rebuilds) this.#rebuild()
    if (this.#rebuilds || this.#timer !== undefined) this.#erase()
  }

  #rebuild(): void {
    try {
      if (Number(this.#db.prepare(SIZE).get()?.['bytes']) > REBUILT_BYTES_MAX) return
      retryWhileLocked(() => this.#db.exec('VACUUM'))
    } catch {
      // The disk is full, for example. The file is as it was.
    }
  }

  /** Whether a reader, such as a backup, still needs the log. Waiting for it would only hold up commits. */
  #isLogHeld(): boolean {
    try {
      const pages = this.#db.prepare('PRAGMA wal_checkpoint(PASSIVE)').get()
      return pages?.['checkpointed'] !== pages?.['log']
    } catch {
      return false
    }
  }

  /** False when another process is using the log, or the disk is full. */
  #erase(): boolean {
    try {
      // This copies most pages while others can still write.
      this.#db.exec('PRAGMA wal_checkpoint(PASSIVE)')
      const isDone = repeatBriefly(
        () => this.#db.prepare('PRAGMA wal_checkpoint(TRUNCATE)').get()?.['busy'] === 0,
      )
      if (isDone) this.#erasedMs = performance.now()
      return isDone
    } catch {
      return false
    }
  }
}
