/** Finds out on one connection to a data server how long its writes take now, or whether it could be promoted at once. */
import { readFile } from 'node:fs/promises'
import { Socket } from 'node:net'
import { homedir } from 'node:os'
import { join } from 'node:path'
import pg from 'pg'
import { LATE_MS, type TestResult } from './plan.ts'

/** While no link is suspect, the server is asked at this pace. So is a server that has failed. */
const IDLE_GAP_MS = 1_000
/** It needs more than one packet to the primary, to the standby and back. */
const TEXT = 'x'.repeat(2_000)
/**
 * A message in the write-ahead log is committed like a row, but needs no table and no right. A promotion waits for the
 * replay, which a query with a lock can hold up for half a minute.
 */
const TEST = `SELECT writes, $1::text AS echo,
    CASE WHEN $1 <> '' AND writes THEN pg_logical_emit_message(true, 'aries-watcher', $1::text) END,
    CASE WHEN pg_is_in_recovery() THEN NOT EXISTS (SELECT FROM pg_locks WHERE NOT granted)
      AND pg_last_wal_receive_lsn() - pg_last_wal_replay_lsn() < 16e6 END AS replays
  FROM (SELECT NOT current_setting('transaction_read_only')::boolean AS writes) AS settings`

interface Answer {
  readonly writes: boolean
  readonly replays: boolean | null
}

export class ServerTest {
  readonly #pool: pg.Pool
  #socket: Socket | undefined
  #startMs = Number.NEGATIVE_INFINITY
  #isRunning = false
  #failure: string | undefined
  #answer: Answer | undefined
  #quickWrites = 0

  constructor(host: string, port: number) {
    this.#pool = new pg.Pool({
      host,
      port,
      user: 'aries_watcher',
      password: passwordOfServers,
      database: 'postgres',
      application_name: 'aries-watcher',
      // The certificates of set-up.sh are self-signed.
      ssl: { rejectUnauthorized: false },
      stream: () => {
        this.#socket = new Socket()
        return this.#socket
      },
      max: 1,
      idleTimeoutMillis: 0,
      connectionTimeoutMillis: 10_000,
      keepAlive: true,
      keepAliveInitialDelayMillis: 5_000,
    }).on('error', () => {})
  }

  /** Why the last test has failed, if it has. */
  get failure(): string | undefined {
    return this.#failure
  }

  get result(): TestResult {
    // A failover would lift an operator's read-only setting, so such a server is never late.
    const isWaiting = this.#isRunning && this.#answer?.writes
    return {
      waitedMs: isWaiting ? performance.now() - this.#startMs : 0,
      quickWrites: this.#quickWrites,
      isReplaying: this.#answer?.replays === true && this.#failure === undefined,
    }
  }

  /** Begins the next test, if it is due. `isUrgent`: a link is suspect, and a primary gets a write. */
  next(isUrgent: boolean): void {
    const gapMs = isUrgent && this.#failure === undefined ? 0 : IDLE_GAP_MS
    if (!isUrgent) this.#quickWrites = 0
    if (this.#isRunning || performance.now() - this.#startMs < gapMs) return
    void this.#run(isUrgent ? TEXT : '')
  }

  stop(): void {
    void this.#pool.end()
    // A silent server would keep a running test open for minutes.
    this.#socket?.destroy()
  }

  async #run(text: string): Promise<void> {
    this.#isRunning = true
    this.#startMs = performance.now()
    try {
      this.#answer = (await this.#pool.query<Answer>(TEST, [text])).rows[0]
      this.#failure = undefined
    } catch (error) {
      this.#failure = (error as Error).message
      // A server that refuses the test says nothing about its link.
      if (error instanceof pg.DatabaseError) this.#answer = undefined
    }
    const isQuick = this.#failure === undefined && performance.now() - this.#startMs < LATE_MS
    this.#quickWrites = text !== '' && isQuick ? this.#quickWrites + 1 : 0
    this.#isRunning = false
  }
}

/** `set-up.sh` gives the watcher's role the password that the servers use among themselves. */
async function passwordOfServers(): Promise<string> {
  const file = join(homedir(), '.pgpass')
  const [, password] = /:pgautofailover_replicator:(.+)$/m.exec(await readFile(file, 'utf8')) ?? []
  if (password === undefined) throw new Error(`${file} has no line for pgautofailover_replicator`)
  return password
}
