/** `ctx.storage` */

import type { SectionState } from '../worker/state.ts'
import { settings } from './settings.ts'
import { AsyncStorage, type StorageParts } from './storage/async-storage.ts'
import { KeyValues } from './storage/key-values.ts'
import { SyncKvStorage } from './storage/kv-storage.ts'
import { SqlStorage } from './storage/sql-storage.ts'
import { DurableObjectTransaction } from './storage/transaction.ts'
import { has } from './wrangler/compatibility.ts'

/** `deleteAll` also deletes the alarm. */
const DELETES_ALARM = {
  since: '2026-02-24',
  on: 'delete_all_deletes_alarm',
  off: 'delete_all_preserves_alarm',
}

const NO_BOOKMARKS =
  'Aries does not support storage bookmarks; `aries checkpoint` copies an object, and `aries recover` restores it'

export class DurableObjectStorage extends AsyncStorage {
  readonly kv: SyncKvStorage
  readonly sql: SqlStorage
  #transactions = 0

  constructor(init: Omit<StorageParts, 'entries' | 'kv'>) {
    const entries = new KeyValues(init.worker.state as SectionState)
    const kv = new SyncKvStorage(entries)
    super({ ...init, entries, kv })
    this.kv = kv
    this.sql = new SqlStorage(init.worker.sql)
  }

  deleteAll(): Promise<void> {
    const { worker, entries } = this.stored
    return this.inTime('deleteAll', () => {
      if (this.#transactions > 0) throw new Error('Cannot call deleteAll() within a transaction')
      if (has(DELETES_ALARM, settings.compatibility)) worker.setAlarm(null)
      entries.deleteAll()
      SqlStorage.deleteAll(this.sql, (worker.state as SectionState).databaseBytes > 0)
    })
  }

  transactionSync<T>(run: () => T): T {
    this.#transactions++
    try {
      return this.allOrNothing(run)
    } finally {
      this.#transactions--
    }
  }

  /** No other event runs during the transaction. */
  transaction<T>(run: (transaction: DurableObjectTransaction) => Promise<T>): Promise<T> {
    return this.stored.order.transaction(async (undo) => {
      this.#transactions++
      const transaction = new DurableObjectTransaction(this.stored, undo)
      try {
        const value = await run(transaction)
        DurableObjectTransaction.end(transaction)
        return value
      } catch (error) {
        transaction.rollback()
        throw error
      } finally {
        this.#transactions--
      }
    })
  }

  /** Resolves when all earlier changes are stored. Responses and messages wait for that in any case. */
  async sync(): Promise<void> {
    const { order } = this.stored
    await order.whenDurable()
    await new Promise<void>((resolve) => order.goOn(resolve))
  }

  async getCurrentBookmark(): Promise<never> {
    throw new Error(NO_BOOKMARKS)
  }

  async getBookmarkForTime(): Promise<never> {
    throw new Error(NO_BOOKMARKS)
  }

  async onNextSessionRestoreBookmark(): Promise<never> {
    throw new Error(NO_BOOKMARKS)
  }

  protected override check(): void {}
}
