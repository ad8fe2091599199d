/** The port for Prometheus and for the health checks of a cloud, which lets the admin port stay closed. */
import type { RequestListener, Server } from 'node:http'
import { isIPv6, type Socket } from 'node:net'
import { plainAddress, subnetsOf } from '../base/address.ts'
import { closeNow, listenOn } from '../base/listen.ts'
import type { Logger } from '../base/log.ts'
import { DEV } from '../config/running.ts'
import type { Config } from '../config/schema.ts'
import { createLimitedServer } from './request-limit.ts'

const CHECK_INTERVAL_MS = 1_000
const CONNECTIONS_MAX = 1_000
const PATHS = /^\/(?:readyz|metrics)(?:\?|$)/

interface MonitoringDeps {
  readonly log: Logger
  readonly terms: () => Config['admin']['monitoring']
  /** Asks for no login. */
  readonly serve: RequestListener
}

/** Follows the configuration. A port that is taken does not stop the member. */
export class MonitoringPort {
  #problem: string | undefined
  readonly #deps: MonitoringDeps
  #server: Server | undefined
  /** The settings that `#server` was opened with. */
  #opened: string | undefined
  #timer: NodeJS.Timeout | undefined
  #turn = Promise.resolve()

  constructor(deps: MonitoringDeps) {
    this.#deps = deps
  }

  get problem(): string | undefined {
    return this.#problem && `its monitoring port is not open: ${this.#problem}`
  }

  start(adminPort: number): Promise<void> {
    if (process.env[DEV] === '1') return this.#turn
    const follow = () => this.#change(this.#deps.terms(), adminPort)
    this.#timer = setInterval(() => void follow(), CHECK_INTERVAL_MS).unref()
    return follow()
  }

  stop(): Promise<void> {
    clearInterval(this.#timer)
    return this.#change(undefined, 0)
  }

  #change(terms: Config['admin']['monitoring'], adminPort: number): Promise<void> {
    this.#turn = this.#turn.then(async () => {
      if (JSON.stringify(terms) === this.#opened && this.#problem === undefined) return
      this.#opened = JSON.stringify(terms)
      if (this.#server) await closeNow(this.#server)
      this.#server = undefined
      try {
        if (terms) this.#server = await this.#listen(terms.from, adminPort + terms.portOffset)
        this.#problem = undefined
      } catch (error) {
        const why = `${(error as Error).message}; change \`admin.monitoring.portOffset\``
        if (why !== this.#problem) this.#deps.log.warn({ why }, 'the monitoring port is not open')
        this.#problem = why
      }
    })
    return this.#turn
  }

  async #listen(from: readonly string[], port: number): Promise<Server> {
    const allowed = subnetsOf(from)
    const server = createLimitedServer((request, response) => {
      if (PATHS.test(request.url ?? '')) this.#deps.serve(request, response)
      else response.writeHead(404, { connection: 'close' }).end()
    })
    server.maxConnections = CONNECTIONS_MAX
    server.on('connection', (socket: Socket) => {
      const address = plainAddress(socket.remoteAddress ?? '')
      if (!allowed.check(address, isIPv6(address) ? 'ipv6' : 'ipv4')) socket.destroy()
    })
    const listen = (host: string) => listenOn(server, { host, port }, 'monitoring port')
    // The machine may have no IPv6.
    await listen('::').catch(() => listen('0.0.0.0'))
    return server
  }
}
