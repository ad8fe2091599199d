/** Finds out on one connection to a data server how long its writes take now, or whether it could be promoted at once. */
import { readFile } from 'node:fs/promises'
import { Socket } from 'node:net'
import { homedir } from 'node:os'
import { join } from 'node:path'
import pg from 'pg'
import { HARMLESS_WRITES, LATE_MS, type TestResult } from './plan.ts'

/** The server is asked at this pace while no link is suspect, while that harms no write, and after a failure. */
const IDLE_GAP_MS = 1_000
const LATE_WINDOW_MS = 10_000
/** A broken connection would otherwise look like a stuck write for many minutes after its link has healed. */
const TIMEOUT_MS = 10_000
/** It needs more than one packet to the primary, to the standby and back. */
const TEXT = 'x'.repeat(2_000)
/** A message in the write-ahead log is committed like a row, but needs no table and no right. */
const TEST = `SELECT writes, $1::text AS echo,
    CASE WHEN $1 <> '' AND writes THEN pg_logical_emit_message(true, 'aries-watcher', $1::text) END,
    (pg_last_wal_receive_lsn() - '0/0')::float8 AS received, (pg_last_wal_replay_lsn() - '0/0')::float8 AS replayed
  FROM (SELECT NOT current_setting('transaction_read_only')::boolean AS writes) AS settings`
/** A commit that waits for the standby outlives its connection, and takes one of the server's. */
const END_EARLIER = `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
  WHERE usename = current_user AND wait_event = 'SyncRep'`

interface Answer {
  readonly writes: boolean
  /** Positions in the log of a standby. */
  readonly received: number | null
  readonly replayed: number | null
}

export class ServerTest {
  readonly #pool: pg.Pool
  #socket: Socket | undefined
  #startMs = Number.NEGATIVE_INFINITY
  #isRunning = false
  #failure: string | undefined
  #answer: Answer | undefined
  #isReplaying = false
  #quickWrites = 0
  /** When the late writes of the last seconds have ended. */
  #lateMs: number[] = []

  constructor(host: string, port: number) {
    this.#pool = new pg.Pool({
      host,
      port,
      user: 'aries_watcher',
      password: passwordOfServers,
      database: 'postgres',
      application_name: 'aries-watcher',
      // Nodes take this session for a sign that the monitor answers, so it must not outlast the tests.
      options: `-c idle_session_timeout=${TIMEOUT_MS}`,
      // The certificates of set-up.sh are self-signed.
      ssl: { rejectUnauthorized: false },
      stream: () => {
        this.#socket = new Socket()
        return this.#socket
      },
      max: 1,
      idleTimeoutMillis: 0,
      connectionTimeoutMillis: TIMEOUT_MS,
      query_timeout: TIMEOUT_MS,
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
      lateWrites: this.#lateMs.length,
      isReplaying: this.#isReplaying,
    }
  }

  /** Begins the next test, if it is due. `isUrgent`: a link is suspect, and a primary gets a write. */
  next(isUrgent: boolean): void {
    if (!isUrgent) this.#quickWrites = 0
    this.#lateMs = this.#lateMs.filter((ms) => performance.now() - ms < LATE_WINDOW_MS)
    const isHarmless = this.#quickWrites >= HARMLESS_WRITES && this.#lateMs.length === 0
    // A standby's answer must stay fresh, and costs no write.
    const isIdle = !isUrgent || this.#failure !== undefined || (isHarmless && this.#answer?.writes)
    const gapMs = isIdle ? IDLE_GAP_MS : 0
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
      if (this.#failure !== undefined) await this.#pool.query(END_EARLIER)
      const answer = (await this.#pool.query<Answer>(TEST, [text])).rows[0]!
      // A promotion waits for the replay, which a query on the standby can hold up for half a minute.
      this.#isReplaying = (answer.replayed ?? -1) >= (this.#answer?.received ?? Infinity)
      this.#answer = answer
      this.#failure = undefined
    } catch (error) {
      this.#failure = (error as Error).message
      this.#isReplaying = false
      // A server that refuses the test says nothing about its link.
      if (error instanceof pg.DatabaseError) this.#answer = undefined
    }
    if (performance.now() - this.#startMs >= LATE_MS) this.#lateMs.push(performance.now())
    else if (text !== '' && this.#failure === undefined) this.#quickWrites++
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
