import type { Connector } from './connector.ts'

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

/** `started` tells a server from others, also behind one address. */
export const SERVER_COLUMNS = `pg_is_in_recovery() AS standby,
  current_setting('transaction_read_only') = 'on' AS read_only,
  extract(epoch FROM pg_postmaster_start_time())::text AS started`

export interface Server {
  readonly hostIndex: number
  readonly started: unknown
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
 * would wait for its own timeout, long after a standby has taken over.
 */
export class PrimarySearch {
  readonly #deps: PrimarySearchDeps
  /** Ends the check that is under way, by the index of its host. */
  readonly #checks = new Map<number, () => void>()
  #silentTicks = 0
  #timer: NodeJS.Timeout | undefined

  constructor(deps: PrimarySearchDeps) {
    this.#deps = deps
  }

  onCall(): void {
    this.#timer ??= setInterval(() => this.#tick(), TICK_MS).unref()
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
    const current = this.#deps.current()
    if (current === undefined || !this.#deps.isNeeded()) this.#rest()
    else if (++this.#silentTicks === SILENT_TICKS) void this.#check(current.hostIndex)
    else if (this.#silentTicks === SILENT_TICKS + HEAD_START_TICKS) {
      this.#silentTicks = SILENT_TICKS
      this.checkAll()
    }
  }

  async #check(hostIndex: number): Promise<void> {
    if (this.#checks.has(hostIndex)) return
    const { connector, onPrimary } = this.#deps
    const { connectTimeoutMs, needsReadWrite } = connector.options
    const config = { application_name: 'aries-search', query_timeout: connectTimeoutMs }
    const client = new connector.Client(config, hostIndex)
    client.on('error', () => undefined)
    this.#checks.set(hostIndex, () => client.connection.stream.destroy())
    try {
      await client.connect()
      const { standby, read_only, started } = (await client.query(`SELECT ${SERVER_COLUMNS}`))
        .rows[0]
      if (standby || (needsReadWrite && read_only)) return
      if (onPrimary({ hostIndex, started })) this.#silentTicks = -REST_TICKS
    } catch {
      // The calls report why the store cannot be reached.
    } finally {
      this.#checks.delete(hostIndex)
      void client.end().catch(() => undefined)
    }
  }
}
