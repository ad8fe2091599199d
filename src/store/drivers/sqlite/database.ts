/** The file of the store: opens it, runs transactions on it, and explains its errors. */
import { existsSync, realpathSync, type Stats, statSync } from 'node:fs'
import { dirname } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { pathToFileURL } from 'node:url'
import { crc32 } from 'node:zlib'
import { AriesError, toAriesError } from '../../../base/errors.ts'
import { closeToOthers, createPrivateFile, ensureFolder } from '../../../base/files.ts'
import { StoreRefusal } from '../../common.ts'
import { migrate } from './migrate.ts'

/** Size in bytes to which the write-ahead log is truncated when it restarts. */
const WAL_BYTES_KEPT = 16 * 1024 * 1024

/** Read-only, read-write, or created if missing: https://www.sqlite.org/uri.html. */
export type OpenMode = 'ro' | 'rw' | 'rwc'

/**
 * Opens the file. Writers also migrate the schema, and wait for the lock to do so. With `ro` and
 * `rw` a missing file is an error, even if it disappears during the call: a new, empty file would
 * be mistaken for the store.
 */
export function openDatabase(path: string, mode: OpenMode): DatabaseSync {
  if (mode === 'rwc') {
    ensureFolder(dirname(path), 'ARIES_E_STORE')
    createPrivateFile(path)
  } else if (!existsSync(path)) {
    throw new AriesError('ARIES_E_STORE', 'the file was moved or removed while it was being opened')
  }
  const url = pathToFileURL(path)
  url.searchParams.set('mode', mode)
  const db = new DatabaseSync(url, { timeout: 0 })
  if (mode === 'ro') return db
  try {
    // SQLite gives new files beside the database the mode of the database.
    const real = realpathSync(path)
    for (const ending of ['', '-wal', '-shm', '-lock']) closeToOthers(real + ending)
    enableWal(db)
    db.exec(
      `PRAGMA synchronous = FULL; PRAGMA secure_delete = ON; PRAGMA journal_size_limit = ${WAL_BYTES_KEPT}`,
    )
    inTransaction(db, () => migrate(db))
  } catch (error) {
    db.close()
    throw error
  }
  return db
}

function enableWal(db: DatabaseSync): void {
  const mode = retryWhileLocked(() => db.prepare('PRAGMA journal_mode = WAL').get())?.[
    'journal_mode'
  ]
  if (mode === 'wal') return
  throw new AriesError(
    'ARIES_E_STORE',
    'the file system does not support a write-ahead log (WAL); put the SQLite file on a local disk',
  )
}

/**
 * Identifies the database file that was opened. Writes to a file that was moved, removed or replaced since would be
 * lost.
 */
export class OpenFile {
  readonly #path: string
  readonly #opened: Stats

  constructor(path: string) {
    this.#path = path
    this.#opened = statSync(path)
  }

  /** Unique among the files of this machine while this one is open. */
  get id(): number {
    return crc32(`${this.#opened.dev} ${this.#opened.ino}`)
  }

  /** Throws `ARIES_E_STORE` when the path no longer leads to the open file. */
  check(): void {
    const now = statSync(this.#path, { throwIfNoEntry: false })
    if (now?.ino === this.#opened.ino && now.dev === this.#opened.dev) return
    throw new AriesError(
      'ARIES_E_STORE',
      `the file was ${now ? 'replaced' : 'moved or removed'} while it was open; nothing is written until that same file, not a copy, is moved back`,
    )
  }
}

// SQLite's own busy handler sleeps up to 100 ms between attempts, which can starve one of several busy processes. Here
// a process that waits for the lock of another retries after a fraction of a millisecond, and the pause grows slowly
// with the waiting time. After it got the lock, it pauses before each of its next transactions. Otherwise it would get
// the lock again, because it is awake while the others sleep.

/** Maximum time to wait for the lock, in milliseconds. */
const BUSY_DEADLINE_MS = 5_000
const BRIEF_MS = 10
const PAUSE_MIN_MS = 0.04
const PAUSE_MAX_MS = 0.3
/** The pause grows by this part of the time waited. */
const PAUSE_GROWTH = 0.02
/** Pause before a transaction after contention, and the number of transactions that pause. */
const YIELD_MS = 0.15
const YIELDS_MAX = 16

// Result codes, https://www.sqlite.org/rescode.html
const SQLITE_BUSY = 5
const SQLITE_FULL = 13
const SQLITE_PROTOCOL = 15

const sleeper = new Int32Array(new SharedArrayBuffer(4))
let yieldsLeft = 0

/**
 * Runs `work` as one write transaction. Without `durable`, its changes reach the disk with the next durable one. Throws
 * a `StoreRefusal` if the store has certainly none of them.
 */
export function inTransaction<T>(db: DatabaseSync, work: () => T, durable = true): T {
  if (yieldsLeft > 0) {
    yieldsLeft--
    pause(YIELD_MS)
  }
  if (!durable) retryWhileLocked(() => db.exec('PRAGMA synchronous = NORMAL'))
  let isCommitting = false
  try {
    try {
      db.exec('BEGIN IMMEDIATE')
    } catch (error) {
      if (!isBusy(error)) throw error
      retryWhileLocked(() => db.exec('BEGIN IMMEDIATE'))
      yieldsLeft = YIELDS_MAX
    }
    const result = work()
    isCommitting = true
    db.exec('COMMIT')
    return result
  } catch (error) {
    if (db.isTransaction) db.exec('ROLLBACK')
    // After a failed sync the log has the whole transaction, which comes back when SQLite next recovers the log.
    const isUndone = !isCommitting || resultCode(error) === SQLITE_FULL
    const { code, message } = failureOf(error)
    throw isUndone && code === 'ARIES_E_STORE' ? new StoreRefusal(message) : error
  } finally {
    if (!durable) retryWhileLocked(() => db.exec('PRAGMA synchronous = FULL'))
  }
}

/** Repeats `call` while other processes hold the lock. Throws `ARIES_E_STORE` after a time. */
export function retryWhileLocked<T>(call: () => T): T {
  const startMs = performance.now()
  for (;;) {
    try {
      return call()
    } catch (error) {
      if (!isBusy(error)) throw error
      const waitedMs = performance.now() - startMs
      if (waitedMs >= BUSY_DEADLINE_MS) {
        throw new AriesError(
          'ARIES_E_STORE',
          `the database was locked by another process for ${BUSY_DEADLINE_MS} ms`,
          { cause: error },
        )
      }
      const pauseMs = Math.min(PAUSE_MAX_MS, PAUSE_MIN_MS + waitedMs * PAUSE_GROWTH)
      pause(pauseMs * (0.5 + Math.random()))
    }
  }
}

/** Repeats `call` until it has got the locks that it needs, but not for so long that commits wait noticeably. */
export function repeatBriefly(call: () => boolean): boolean {
  for (const untilMs = performance.now() + BRIEF_MS; performance.now() < untilMs;) {
    if (call()) return true
    pause(PAUSE_MAX_MS * (0.5 + Math.random()))
  }
  return false
}

function pause(ms: number): void {
  Atomics.wait(sleeper, 0, 0, ms)
}

function isBusy(error: unknown): boolean {
  const code = resultCode(error)
  // PROTOCOL means that a race for the locks of the log was lost.
  return code === SQLITE_BUSY || code === SQLITE_PROTOCOL
}

/** SQLite's primary result code, the low byte of the extended one. 0: not an SQLite error. */
function resultCode(error: unknown): number {
  return ((error as { errcode?: number }).errcode ?? 0) & 0xff
}

const NO_ACCESS = 'Aries needs write access to the file and its folder'
const DAMAGED = 'stop all nodes and replace the file with a backup, see docs/guides/storage.md'

/** Advice by result code, where SQLite's message is not enough. */
const ADVICE: ReadonlyMap<number, string> = new Map([
  [8, NO_ACCESS],
  [14, NO_ACCESS],
  [11, DAMAGED],
  [26, DAMAGED],
])

/** Error of an SQLite call, with advice for the operator. */
export function failureOf(error: unknown): AriesError {
  const failure = toAriesError(error, 'ARIES_E_STORE')
  const advice = ADVICE.get(resultCode(error))
  if (advice === undefined) return failure
  return new AriesError(failure.code, `${failure.message}; ${advice}`, { cause: error })
}
