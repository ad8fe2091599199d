/** The `NodeLock` of an SQLite store: the lock of an empty database beside it, which programs for backups do not open. */
import { realpathSync } from 'node:fs'
import type { DatabaseSync } from 'node:sqlite'
import { pathToFileURL } from 'node:url'
import { closeToOthers } from '../../../base/files.ts'
import type { NodeLock } from '../../store.ts'
import type { OpenMode } from './database.ts'

/** Another node that starts has the lock to itself for a moment. */
const BUSY_MS = 100

export class LockFile implements NodeLock {
  readonly lapseMs = 0
  readonly #store: string
  #held: DatabaseSync | undefined

  /** `store`: the path of its file. */
  constructor(store: string) {
    this.#store = store
  }

  async hold(): Promise<boolean> {
    this.#held ??= this.#lock(
      'rwc',
      `PRAGMA busy_timeout = ${BUSY_MS}; BEGIN; SELECT * FROM sqlite_schema`,
    )
    return this.#held !== undefined
  }

  /**
   * A node may still hold a file that was removed, so a missing one is not created. A user who may only read the file gets
   * no exclusive lock and no error, so a write follows, which the close takes back.
   */
  async isFree(): Promise<boolean> {
    const db = this.#lock(
      'rw',
      'PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE; PRAGMA user_version = 1',
    )
    db?.close()
    return db !== undefined
  }

  close(): void {
    this.#held?.close()
    this.#held = undefined
  }

  #lock(mode: OpenMode, statements: string): DatabaseSync | undefined {
    let db: DatabaseSync | undefined
    try {
      const file = `${realpathSync(this.#store)}-lock`
      const url = pathToFileURL(file)
      url.searchParams.set('mode', mode)
      // Only nodes take the lock, and hosts open the store, too.
      db = new (process.getBuiltinModule('node:sqlite').DatabaseSync)(url)
      // Any reader could take the lock, and keep nodes from starting.
      closeToOthers(file)
      db.exec(statements)
      return db
    } catch {
      db?.close()
      return undefined
    }
  }
}
