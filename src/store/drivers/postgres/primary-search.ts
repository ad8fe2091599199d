import { setTimeout as sleep } from 'node:timers/promises'
import type pg from 'pg'
import type { Connector } from './connector.ts'
import { unlessWithheld } from './rights.ts'
import { SET_ISOLATION } from './settings.ts'

/** Waits are counted in ticks, because a busy process reads its answers late. */
const TICK_MS = 100
/** A call is late after so many ticks. The other hosts are then watched, which costs the server in use nothing. */
const LATE_TICKS = 3
/** Ticks without an answer before the server in use is checked. Earlier checks would add connections to a server that is only overloaded. */
const SILENT_TICKS = 14
/** Further ticks before any other primary may take its place, so that a server that is only slow can say so first. */
const HEAD_START_TICKS = 4
/** A slow server that is still the primary is spared further connections for this many ticks. */
const REST_TICKS = 10
/** The least ticks between two connections to a host that is watched. */
const RECONNECT_TICKS = 2
/** After a failure, the hosts are watched until no call has run for so many ticks. */
const IDLE_TICKS = 20

/** A check repeats its question on the same connection, which costs a server far less than a new one. */
const QUESTION_PAUSE_MS = 40
/** Then it ends, because the name of the host may lead to another server by now. */
const CHECK_MS_MAX = 2_000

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

interface Check {
  readonly end: () => void
  /** Whether the next answer counts even if the server was not promoted after the one in use. */
  takesAnyPrimary: boolean
}

interface PrimarySearchDeps {
  readonly connector: Connector
  /** The server in use. Undefined before the first connection. */
  readonly current: () => Server | undefined
  /** Whether a call has failed to reach the server, and none has had an answer since. */
  readonly isLost: () => boolean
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
  /** The checks that are under way, by the index of their host. */
  readonly #checks = new Map<number, Check>()
  /** The tick from which `#watch` may connect again, by the index of the host. */
  readonly #reconnectTicks = new Map<number, number>()
  /** The running calls, the oldest first. */
  readonly #calls = new Set<Call>()
  #ticks = 0
  #silentTicks = 0
  #lastCallTick = 0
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
    this.#lastCallTick = this.#ticks
  }

  onAnswer(): void {
    this.#silentTicks = Math.min(this.#silentTicks, 0)
  }

  checkAll(): void {
    for (const hostIndex of this.#deps.connector.options.urls.keys()) this.#ask(hostIndex)
  }

  stop(): void {
    this.#rest()
    for (const { end } of this.#checks.values()) end()
  }

  #rest(): void {
    clearInterval(this.#timer)
    this.#timer = undefined
    this.#silentTicks = 0
    this.#reconnectTicks.clear()
  }

  #tick(): void {
    this.#ticks++
    const current = this.#deps.current()
    const isLost = this.#deps.isLost()
    const [oldest] = this.#calls
    if (current === undefined || (oldest === undefined && !isLost)) {
      this.#rest()
      return
    }
    const waitedTicks = this.#ticks - (oldest?.startTick ?? this.#ticks)
    const isFailing =
      isLost && (oldest !== undefined || this.#ticks - this.#lastCallTick < IDLE_TICKS)
    for (const hostIndex of this.#deps.connector.options.urls.keys()) {
      if (isFailing || (waitedTicks >= LATE_TICKS && hostIndex !== current.hostIndex))
        this.#watch(hostIndex)
    }
    if (++this.#silentTicks < SILENT_TICKS) {
      // The server answers other calls, but its address may lead to another server by now.
      if (waitedTicks % (SILENT_TICKS + REST_TICKS) === SILENT_TICKS) this.#ask(current.hostIndex)
    } else if (this.#silentTicks === SILENT_TICKS) this.#ask(current.hostIndex)
    else if (this.#silentTicks === SILENT_TICKS + HEAD_START_TICKS) {
      this.#silentTicks = SILENT_TICKS
      this.checkAll()
    }
  }

  /** Waits for a server that was promoted after the one in use, or for the return of that one. */
  #watch(hostIndex: number): void {
    if (this.#checks.has(hostIndex) || this.#ticks < (this.#reconnectTicks.get(hostIndex) ?? 0))
      return
    void this.#check(hostIndex, false)
  }

  #ask(hostIndex: number): void {
    const check = this.#checks.get(hostIndex)
    if (check === undefined) void this.#check(hostIndex, true)
    else check.takesAnyPrimary = true
  }

  async #check(hostIndex: number, takesAnyPrimary: boolean): Promise<void> {
    const { connector } = this.#deps
    const before = this.#deps.current()
    const { connectTimeoutMs } = connector.options
    const config = { application_name: 'aries-search', query_timeout: connectTimeoutMs }
    const client = new connector.Client(config, hostIndex)
    client.on('error', () => undefined)
    const check = { end: () => client.connection.stream.destroy(), takesAnyPrimary }
    this.#checks.set(hostIndex, check)
    this.#reconnectTicks.set(hostIndex, this.#ticks + RECONNECT_TICKS)
    try {
      await client.connect()
      const endMs = performance.now() + CHECK_MS_MAX
      while (!(await this.#findsPrimary(client, check))) {
        if (performance.now() >= endMs) return
        await sleep(QUESTION_PAUSE_MS)
      }
      this.#silentTicks = -REST_TICKS
      if (this.#deps.current()?.started === before?.started)
        this.#reconnectTicks.set(hostIndex, this.#ticks + REST_TICKS)
    } catch {
      // The calls report why the store cannot be reached.
    } finally {
      this.#checks.delete(hostIndex)
      void client.end().catch(() => undefined)
    }
  }

  async #findsPrimary(client: pg.Client, check: Check): Promise<boolean> {
    const server = await primaryOf(this.#deps.connector, client).catch((error: unknown) => {
      if (error instanceof NotPrimary) return undefined
      throw error
    })
    const { takesAnyPrimary } = check
    check.takesAnyPrimary = false
    if (server === undefined) return false
    const { hostIndex, timeline } = this.#deps.current() ?? server
    const isWanted = takesAnyPrimary || server.hostIndex === hostIndex || server.timeline > timeline
    return isWanted && this.#deps.onPrimary(server)
  }
}
