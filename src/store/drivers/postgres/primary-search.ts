import type pg from 'pg'
import type { Connector } from './connector.ts'
import { unlessWithheld } from './rights.ts'
import { SET_ISOLATION } from './settings.ts'

const TICK_MS = 200
/**
 * Ticks without an answer before the server is checked. Ticks, because a busy process reads its answers late. No failover
 * is quicker, and earlier checks would add connections to a server that is only overloaded.
 */
const SILENT_TICKS = 7
/** Further ticks before the other hosts are checked, so that a server that is only slow can say so first. */
const HEAD_START_TICKS = 2
/** A slow server that is still the primary is spared further connections for this many ticks. */
const REST_TICKS = 5

/** Ticks between two checks whether a standby was promoted, while a call waits for a server that still answers. */
const PROMOTION_TICKS = 2

const READ_ONLY = "current_setting('transaction_read_only') = 'on' AS read_only"
/** `started` tells a server from others, also behind one address. */
const SERVER = `SELECT pg_is_in_recovery() AS standby, ${READ_ONLY},
  extract(epoch FROM pg_postmaster_start_time())::text AS started`
/** For a user who may not call those functions. */
const SERVER_BY_SETTINGS = `SELECT current_setting('in_hot_standby') = 'on' AS standby, ${READ_ONLY}`

export interface Server {
  readonly hostIndex: number
  readonly started: unknown
  /** Each promotion of a standby raises it. NaN: unknown, so neither earlier nor later than another timeline. */
  readonly timeline: number
}

/** The name of a file of the write-ahead log begins with the timeline, in eight hexadecimal digits. */
const TIMELINE = 'SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8) AS timeline'

/** The server answers, but takes no writes. */
export class NotPrimary extends Error {}

/** The server of a new connection. Rejects if it is not a primary that takes writes. */
export async function primaryOf(connector: Connector, client: pg.Client): Promise<Server> {
  const { needsReadWrite, urls } = connector.options
  const { standby, read_only, started } =
    (await unlessWithheld(rowOf(client, SERVER))) ?? (await rowOf(client, SERVER_BY_SETTINGS))
  // After a failover, the host name may lead to the old server for a while.
  if (standby) throw new NotPrimary('the server is a standby, and Aries needs the primary')
  if (needsReadWrite && read_only)
    throw new NotPrimary('the server is read-only, and Aries needs to write')
  // Some rented servers do not have these functions.
  const result = urls.length > 1 ? await client.query(TIMELINE).catch(() => undefined) : undefined
  const timeline = Number.parseInt(result?.rows[0].timeline, 16)
  const hostIndex = connector.hostOf(client)
  return { hostIndex, started: started ?? `host ${hostIndex}, timeline ${timeline}`, timeline }
}

/** The connection does not have its settings yet, and a standby refuses every query if the default level is serializable. */
async function rowOf(client: pg.Client, text: string): Promise<pg.QueryResultRow> {
  const results = (await client.query(`${SET_ISOLATION}; ${text}`)) as unknown as pg.QueryResult[]
  return results[1]!.rows[0]
}

interface Call {
  readonly startTick: number
}

interface PrimarySearchDeps {
  readonly connector: Connector
  /** The server in use. Undefined before the first connection. */
  readonly current: () => Server | undefined
  /** Whether calls are waiting or failing. */
  readonly isNeeded: () => boolean
  /** Returns false if that server must not be used. */
  readonly onPrimary: (server: Server) => boolean
}

/**
 * Looks for the primary while calls get no answer. A machine that has lost its power resets no connection, so each call
 * would wait for its own timeout, long after a standby has taken over. A primary that has been replaced without knowing
 * it still answers reads and says that it is the primary, while its commits wait for the standby that was promoted.
 */
export class PrimarySearch {
  readonly #deps: PrimarySearchDeps
  /** Ends the check that is under way, by the index of its host. */
  readonly #checks = new Map<number, () => void>()
  /** The running calls, the oldest first. */
  readonly #calls = new Set<Call>()
  #ticks = 0
  #silentTicks = 0
  #timer: NodeJS.Timeout | undefined

  constructor(deps: PrimarySearchDeps) {
    this.#deps = deps
  }

  onCall(): Call {
    this.#timer ??= setInterval(() => this.#tick(), TICK_MS).unref()
    const call = { startTick: this.#ticks }
    this.#calls.add(call)
    return call
  }

  onCallEnd(call: Call): void {
    this.#calls.delete(call)
  }

  onAnswer(): void {
    this.#silentTicks = Math.min(this.#silentTicks, 0)
  }

  checkAll(): void {
    for (const hostIndex of this.#deps.connector.options.urls.keys()) void this.#check(hostIndex)
  }

  stop(): void {
    this.#rest()
    for (const end of this.#checks.values()) end()
  }

  #rest(): void {
    clearInterval(this.#timer)
    this.#timer = undefined
    this.#silentTicks = 0
  }

  #tick(): void {
    this.#ticks++
    const current = this.#deps.current()
    if (current === undefined || !this.#deps.isNeeded()) this.#rest()
    else if (++this.#silentTicks < SILENT_TICKS) this.#checkForPromotion(current)
    else if (this.#silentTicks === SILENT_TICKS) void this.#check(current.hostIndex)
    else if (this.#silentTicks === SILENT_TICKS + HEAD_START_TICKS) {
      this.#silentTicks = SILENT_TICKS
      this.checkAll()
    }
  }

  /** The server in use answers, so only a server that was promoted after it may take its place. */
  #checkForPromotion(current: Server): void {
    const [oldest] = this.#calls
    const lateTicks = this.#ticks - (oldest?.startTick ?? this.#ticks) - SILENT_TICKS
    if (lateTicks < 0) return
    // Its address may lead to another server by now.
    if (lateTicks % (SILENT_TICKS + REST_TICKS) === 0) void this.#check(current.hostIndex)
    if (lateTicks % PROMOTION_TICKS !== 0) return
    for (const hostIndex of this.#deps.connector.options.urls.keys()) {
      if (hostIndex === current.hostIndex) continue
      void this.#check(hostIndex, ({ timeline }) => timeline > current.timeline)
    }
  }

  async #check(hostIndex: number, isWanted?: (server: Server) => boolean): Promise<void> {
    if (this.#checks.has(hostIndex)) return
    const { connector, onPrimary } = this.#deps
    const { connectTimeoutMs } = connector.options
    const config = { application_name: 'aries-search', query_timeout: connectTimeoutMs }
    const client = new connector.Client(config, hostIndex)
    client.on('error', () => undefined)
    this.#checks.set(hostIndex, () => client.connection.stream.destroy())
    try {
      await client.connect()
      const server = await primaryOf(connector, client)
      if (isWanted?.(server) === false) return
      if (onPrimary(server)) this.#silentTicks = -REST_TICKS
    } catch {
      // The calls report why the store cannot be reached.
    } finally {
      this.#checks.delete(hostIndex)
      void client.end().catch(() => undefined)
    }
  }
}
