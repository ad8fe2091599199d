/** Finds out how long writes take now, on one connection to the primary. */
import { readFile } from 'node:fs/promises'
import { Socket } from 'node:net'
import { homedir } from 'node:os'
import { join } from 'node:path'
import pg from 'pg'

/** Between writes, the connection is checked at this pace, and opened again after a failure. */
const IDLE_GAP_MS = 1_000
/** It needs more than one packet to the primary, to the standby and back. */
const TEXT = 'x'.repeat(2_000)
/** A message in the write-ahead log is committed like a row, but needs no table and no right. */
const TEST = `SELECT read_only, $1::text AS echo,
    CASE WHEN $1 <> '' AND NOT read_only THEN pg_logical_emit_message(true, 'aries-watcher', $1::text) END
  FROM (SELECT current_setting('transaction_read_only')::boolean AS read_only) AS settings`

export class WriteTest {
  readonly #pool: pg.Pool
  #socket: Socket | undefined
  #startMs = Number.NEGATIVE_INFINITY
  #isRunning = false
  #failure: string | undefined
  #isWritable = false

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

  /**
   * For how long the running test has waited. It is 0 unless the primary has taken writes at its last answer: a failover
   * would lift an operator's read-only setting.
   */
  get waitedMs(): number {
    return this.#isRunning && this.#isWritable ? performance.now() - this.#startMs : 0
  }

  /** Begins the next test, if it is due. */
  next(writes: boolean): void {
    const gapMs = writes && this.#failure === undefined ? 0 : IDLE_GAP_MS
    if (this.#isRunning || performance.now() - this.#startMs < gapMs) return
    void this.#run(writes ? TEXT : '')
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
      const { rows } = await this.#pool.query<{ read_only: boolean }>(TEST, [text])
      this.#isWritable = !rows[0]!.read_only
      this.#failure = undefined
    } catch (error) {
      this.#failure = (error as Error).message
      // A server that refuses the test says nothing about its link.
      if (error instanceof pg.DatabaseError) this.#isWritable = false
    }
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
