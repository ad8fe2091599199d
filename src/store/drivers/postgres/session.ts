import pg from 'pg'
import { AriesError } from '../../../base/errors.ts'
import type { Logger } from '../../../base/log.ts'
import { StoreAway, StoreRefusal } from '../../common.ts'
import { type Connector, isWrongPassword } from './connector.ts'
import { isCancelledWait, waitForStandby } from './durable.ts'
import { isOfPooler, poolerAdvice } from './pooler.ts'
import { NotPrimary, PrimarySearch, primaryOf, type Server } from './primary-search.ts'
import { applySettings } from './settings.ts'
import { CONNECTIONS_KEPT } from './url.ts'

/** Extra time after the statement timeout. A server that is silent for longer is gone. */
const SILENCE_MS = 2_000
/** How long calls wait for an unreachable server. After that, each call tries once and fails. */
export const UNREACHABLE_MS_MAX = 5_000
const BACKOFF_MIN_MS = 20
const BACKOFF_MAX_MS = 250

const BIGINT_OID = 20
/** The server reports a change of this setting with its next answer. */
const READ_ONLY = 'default_transaction_read_only'

/** A statement. Named statements are parsed and planned once for each connection. */
export interface Statement {
  readonly name?: string
  readonly text: string
}

export type Row = Record<string, unknown>

/**
 * Outcome of a failed attempt. `rolled-back`: by the server. `unreachable`: nothing was sent.
 * `unknown`: the connection was lost, and the work may have been done. `final`: a retry cannot help.
 */
type Failure = 'rolled-back' | 'unreachable' | 'unknown' | 'final'

interface SessionInit {
  readonly description: string
  /** Accepts a new connection, or rejects with the reason why it cannot be used. */
  readonly check: (client: pg.ClientBase) => Promise<void>
  /** Called before the first call to a server that has restarted, or to another one. */
  readonly serverChanged: () => void
}

/**
 * Runs statements on a pool of connections and retries while the server restarts. Work that was
 * certainly not done is repeated with growing pauses. The caller decides about work that may have
 * been done.
 */
export class Session {
  readonly connections: number
  readonly #pool: pg.Pool
  readonly #connector: Connector
  readonly #log: Logger
  readonly #description: string
  /** The generation in which each connection was made. */
  readonly #generations = new WeakMap<pg.ClientBase, number>()
  #generation = 0
  /** Connections whose last write may be on the primary server only. */
  readonly #unconfirmed = new WeakSet<pg.ClientBase>()
  readonly #search: PrimarySearch
  readonly #serverChanged: () => void
  /** Each ends the pause of a call between two attempts. */
  readonly #pauses = new Set<() => void>()
  #server: Server | undefined
  #formerServer: Server | undefined
  /** A connection has worked. */
  #hasWorked = false
  #lostAtMs: number | undefined
  #running = 0
  #closed = false
  /** Resolves the wait of `close` when no call is running. */
  #onIdle: (() => void) | undefined

  constructor(
    deps: { log: Logger; connector: Connector; connectionsMax?: number | undefined },
    init: SessionInit,
  ) {
    const { options, Client } = deps.connector
    this.#connector = deps.connector
    this.#log = deps.log
    this.connections = deps.connector.connections(deps.connectionsMax)
    this.#description = init.description
    this.#serverChanged = init.serverChanged
    this.#search = new PrimarySearch({
      connector: deps.connector,
      current: () => this.#server,
      isLost: () => this.#lostAtMs !== undefined,
      onPrimary: (server) => {
        // A primary that was cut off and replaced may return before it has learned of that.
        const { hostIndex, timeline } = this.#server ?? server
        if (server.started === this.#formerServer?.started && !(server.timeline > timeline))
          return false
        if (server.hostIndex !== hostIndex && server.timeline < timeline) return false
        this.#useServer(server)
        this.#connector.abandonOtherHosts(server.hostIndex)
        this.#endPauses()
        return true
      },
    })
    this.#pool = new pg.Pool({
      Client,
      application_name: 'aries',
      max: this.connections,
      min: Math.min(CONNECTIONS_KEPT, this.connections),
      connectionTimeoutMillis: options.connectTimeoutMs,
      query_timeout: options.statementTimeoutMs + SILENCE_MS,
      onConnect: (client) => this.#accept(client as pg.Client, init),
      types: { getTypeParser: parserOf },
    })
    // Errors also reject the running query. Without a listener they would end the process.
    this.#pool.on('connect', (client) => client.on('error', () => undefined))
    // An idle connection that ends is replaced when needed.
    this.#pool.on('error', (error) => this.#log.debug({ reason: error.message }, 'store lost'))
  }

  async #accept(client: pg.Client, { check }: SessionInit): Promise<void> {
    const { options } = this.#connector
    const server = await primaryOf(this.#connector, client)
    if (
      server.started === this.#formerServer?.started &&
      server.timeline < this.#server!.timeline
    ) {
      throw new Error(
        'the server has been replaced by its standby; restart the server if it is to be the primary again',
      )
    }
    if (options.needsReadWrite) {
      // A process that only reads would stay with the old server, whose data no longer changes.
      client.connection.on('parameterStatus', ({ parameterName, parameterValue }) => {
        if (parameterName === READ_ONLY && parameterValue === 'on') this.renew()
      })
    }
    await applySettings(client, options, await this.#connector.poolingOf(client))
    await check(client)
    client.on('notice', (notice) => {
      if (isCancelledWait(notice)) this.#unconfirmed.add(client)
    })
    this.#useServer(server, client)
    this.#generations.set(client, this.#generation)
  }

  /** If it is another server, no call goes on waiting for the one before. `client` is connected to the new one. */
  #useServer(server: Server, client?: pg.Client): void {
    const before = this.#server
    this.#server = server
    this.#connector.useHost(server.hostIndex)
    if (before === undefined || before.started === server.started) return
    this.#formerServer = before
    this.renew()
    this.#connector.destroyAll(client)
    this.#endPauses()
    this.#serverChanged()
  }

  #pause(pauseMs: number): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        clearTimeout(timer)
        this.#pauses.delete(end)
        resolve()
      }
      const timer = setTimeout(end, pauseMs)
      this.#pauses.add(end)
    })
  }

  #endPauses(): void {
    for (const end of this.#pauses) end()
  }

  /** See `Store.findPrimary`. */
  findPrimary(): void {
    if (!this.#closed) this.#search.checkAll()
  }

  /** Returns the rows of a statement that is safe to repeat. */
  query(statement: Statement, values: unknown[]): Promise<Row[]> {
    return this.use(async (client) => (await client.query({ ...statement, values })).rows)
  }

  /** Repeats `work` while the server is unreachable. `repeated`: an earlier attempt may have succeeded. */
  async use<T>(work: (client: pg.PoolClient, repeated: boolean) => Promise<T>): Promise<T> {
    if (this.#closed)
      throw new AriesError(
        'ARIES_E_STORE',
        'the connection to the store is closed, because this process is stopping; the store itself needs no action',
      )
    this.#running++
    const call = this.#search.onCall()
    try {
      return await this.#repeat(work)
    } finally {
      this.#search.onCallEnd(call)
      this.#running--
      if (this.#running === 0) this.#onIdle?.()
    }
  }

  /** Like `use`, for long work. A pool that was made smaller grows for it, or commits would have to wait. */
  async useLong<T>(work: (client: pg.PoolClient) => Promise<T>): Promise<T> {
    const more = this.connections < this.#connector.options.connections ? 1 : 0
    this.#pool.options.max += more
    try {
      return await this.use(work)
    } finally {
      this.#pool.options.max -= more
    }
  }

  /** Uses only connections that are made from now on. */
  renew(): void {
    this.#generation++
  }

  /** Finishes running calls, with their repetitions, and refuses new ones. */
  async close(): Promise<void> {
    this.#closed = true
    if (this.#running > 0) {
      await new Promise<void>((resolve) => {
        this.#onIdle = resolve
      })
    }
    this.#search.stop()
    await this.#pool.end()
  }

  async #repeat<T>(work: (client: pg.PoolClient, repeated: boolean) => Promise<T>): Promise<T> {
    const startMs = performance.now()
    const formerServer = this.#formerServer
    let hasFollowed = false
    let untriedHosts = this.#hasWorked ? 0 : this.#connector.options.urls.length - 1
    let triedPasswords = 0
    let repeated = false
    let unknownSinceMs: number | undefined
    for (let pauseMs = BACKOFF_MIN_MS; ; pauseMs = Math.min(pauseMs * 2, BACKOFF_MAX_MS)) {
      let client: pg.PoolClient | undefined
      try {
        client = await this.#connect()
        const result = await work(client, repeated)
        if (this.#unconfirmed.has(client)) {
          // The work is done, so no failure from here on is a refusal.
          repeated = true
          await this.#confirm(client)
        }
        client.release()
        this.#markReachable()
        return result
      } catch (thrown) {
        const error = thrown as Error
        const failure = this.#classify(error, client !== undefined)
        const isUndone: boolean =
          failure === 'final' ? await hasRolledBack(client, error) : failure !== 'unknown'
        // The state of the connection is unknown, so it is not reused.
        client?.release(true)
        repeated ||= !isUndone
        if (isWrongPassword(error) && ++triedPasswords < this.#connector.passwordCount) continue
        if (failure === 'final') throw this.#error(error, repeated, StoreRefusal)
        if (!hasFollowed && formerServer !== this.#formerServer) {
          // The new server gets its attempt at once, however long the old one was away.
          hasFollowed = true
          continue
        }
        // A new process begins with the first host, which is the standby after a failover. That is no outage.
        if (error instanceof NotPrimary && untriedHosts-- > 0) continue
        let sinceMs = failure === 'rolled-back' ? startMs : this.#markUnreachable(error)
        if (failure === 'unknown') {
          // A statement that always breaks its connection must end, although other calls get answers.
          unknownSinceMs ??= performance.now()
          sinceMs = Math.min(sinceMs, unknownSinceMs)
        }
        if (performance.now() - sinceMs >= UNREACHABLE_MS_MAX)
          throw this.#error(error, repeated, StoreAway)
      }
      await this.#pause(pauseMs * (0.5 + Math.random() / 2))
    }
  }

  /** Waits for the standby once more. A second cancellation leaves the outcome in doubt. */
  async #confirm(client: pg.ClientBase): Promise<void> {
    this.#unconfirmed.delete(client)
    await waitForStandby(client)
    if (!this.#unconfirmed.has(client)) return
    const why =
      'the wait for the synchronous standby was cancelled, so a failover may lose the write'
    throw new AriesError('ARIES_E_STORE', `${this.#description}: ${why}`)
  }

  async #connect(): Promise<pg.PoolClient> {
    for (;;) {
      const { hostIndex: turn } = this.#connector
      const client = await this.#pool.connect().catch((error: unknown) => {
        this.#connector.skipHost(turn)
        throw error
      })
      if (this.#generations.get(client) === this.#generation) return client
      client.release(true)
    }
  }

  #classify(error: Error, connected: boolean): Failure {
    const failure = classify(error, connected)
    if (connected || failure !== 'final' || error instanceof AriesError) return failure
    // Nothing of the call was sent, so the error is not about the call. Settings that have worked are not wrong now:
    // a password changes in the server and in the configuration one after the other, or the database is closed for a while.
    return this.#hasWorked ? 'unreachable' : 'final'
  }

  /** Records that the server is unreachable, and returns since when. */
  #markUnreachable(error: Error): number {
    if (this.#lostAtMs !== undefined) return this.#lostAtMs
    this.#log.warn(
      { store: this.#description, reason: reasonOf(error) },
      'store lost: this process cannot reach PostgreSQL, and keeps trying',
    )
    this.#lostAtMs = performance.now()
    return this.#lostAtMs
  }

  #markReachable(): void {
    this.#hasWorked = true
    this.#search.onAnswer()
    if (this.#lostAtMs === undefined) return
    const lostMs = Math.round(performance.now() - this.#lostAtMs)
    this.#lostAtMs = undefined
    this.#log.info({ store: this.#description, lostMs }, 'store back')
  }

  #error(error: Error, mayBeDone: boolean, Refusal: typeof StoreRefusal): AriesError {
    if (error instanceof AriesError) return error
    const text = `${this.#description}: ${reasonOf(error)}`
    if (!mayBeDone) return new Refusal(text, { cause: error })
    return new AriesError('ARIES_E_STORE', text, { cause: error })
  }
}

// SQLSTATE codes, https://www.postgresql.org/docs/current/errcodes-appendix.html
/** The server refused the work or rolled it back. A retry may succeed, possibly elsewhere. */
const ROLLED_BACK = new Set([
  '40001', // serialization failure
  '40P01', // deadlock detected
  '53300', // too many connections
  '25006', // read-only transaction: after a failover, or while the disk is full
  '25P03', // idle in transaction for too long, for example in a suspended process
  '55P03', // lock not available
])
/** The server is stopping, was killed, is starting, or closed an idle connection. */
const UNREACHABLE = /^(08...|57P01|57P02|57P03|57P05)$/

/** The user, the password or the database of the URL is wrong, or the user lacks a right. */
const WRONG_SETTINGS = /^(28...|3D000|42501)$/
/** The server lacks resources, an operator has stepped in, or the server has a fault. */
const SERVER_TROUBLE = /^(5[3578]|XX)...$/

/**
 * Whether the server has undone the statement that failed. It has if it goes on answering. A full disk can also make it
 * end while it commits, with the same code; the word for the severity is in the language of the server.
 */
async function hasRolledBack(client: pg.PoolClient | undefined, error: Error): Promise<boolean> {
  if (client === undefined) return true
  if (!(error instanceof pg.DatabaseError)) return false
  return client.query('').then(
    () => true,
    () => false,
  )
}

function reasonOf(error: Error): string {
  const message = error.message === '' ? error.name : error.message
  const advice = poolerAdvice(error)
  return advice === undefined
    ? message
    : `${message} (PgBouncer or another pooler: ${advice.message})`
}

function classify(error: Error, connected: boolean): Failure {
  const lost = connected ? 'unknown' : 'unreachable'
  if (error instanceof AriesError || poolerAdvice(error)?.isFinal) return 'final'
  if (error instanceof pg.DatabaseError) {
    const code = error.code ?? ''
    if (!connected && WRONG_SETTINGS.test(code)) return 'final'
    // Each proxy has codes of its own for an outage, such as 08P01, 58000 or XX000. None of them
    // says what the server has done with a statement.
    if (isOfPooler(error)) return lost
    if (ROLLED_BACK.has(code)) return 'rolled-back'
    if (!connected && SERVER_TROUBLE.test(code)) return lost
    if (!UNREACHABLE.test(code)) return 'final'
  }
  return lost
}

/** Parses epochs, turn numbers and times as numbers, because they stay far below 2^53. */
const parserOf = ((oid: number, format?: 'text') =>
  oid === BIGINT_OID
    ? Number
    : pg.types.getTypeParser(oid, format)) as typeof pg.types.getTypeParser
