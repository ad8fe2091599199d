/** Steady clients of every kind. None repeats a request, and each connects again when its connection ends. */
import { on, once } from 'node:events'
import { Agent, type IncomingMessage, request } from 'node:http'
import { finished } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { WebSocket } from 'ws'
import { PORTS } from '../../test/addresses/rig.ts'

const PAUSE_MS = 200
/** A client whose connection is open and silent for this long hangs. It gives up then; a browser would not. */
export const PATIENCE_MS = 15_000
const CLIENTS_OF_A_WAY = 3

const WAYS = ['GET', 'POST', 'event stream', 'WebSocket'] as const
type Way = (typeof WAYS)[number]

export interface Harm {
  /** Requests without a response of status 200. */
  failed: number
  /** Event streams and WebSockets that have ended. */
  closed: number
  hung: number
  /** The longest time for which one client got nothing, less its usual pause. */
  outageMs: number
}

const noHarm = (): Harm => ({ failed: 0, closed: 0, hung: 0, outageMs: 0 })

class Client {
  readonly kind: string
  harm = noHarm()
  servedMs = 0
  readonly #way: Way
  readonly #url: string
  readonly #agent = new Agent({ keepAlive: true, keepAliveMsecs: 60_000 })

  constructor(address: string, way: Way) {
    this.kind = `upstream ${way}`
    this.#way = way
    this.#url = `http://${address}:${PORTS.http}/upstream/1`
  }

  async run(stopped: AbortSignal): Promise<void> {
    for (await sleep(Math.random() * PAUSE_MS); !stopped.aborted; await sleep(PAUSE_MS)) {
      const patience = new AbortController()
      const timer = setTimeout(() => patience.abort(), PATIENCE_MS)
      let wasOpen = false
      try {
        for await (const _ of this.#responses(AbortSignal.any([stopped, patience.signal]))) {
          wasOpen = true
          timer.refresh()
          this.harm.outageMs = Math.max(
            this.harm.outageMs,
            performance.now() - this.servedMs - PAUSE_MS,
          )
          this.servedMs = performance.now()
        }
      } catch {
        this.harm[!wasOpen ? 'failed' : patience.signal.aborted ? 'hung' : 'closed']++
      }
      clearTimeout(timer)
    }
    this.#agent.destroy()
  }

  async *#responses(signal: AbortSignal): AsyncGenerator {
    if (this.#way === 'GET' || this.#way === 'POST') {
      const response = await this.#ask('', { method: this.#way, agent: this.#agent, signal })
      yield await finished(response.resume())
      return
    }
    if (this.#way === 'WebSocket') yield* this.#echoes(signal)
    else yield* await this.#ask('?events', { agent: false, signal })
    throw new Error('it has ended')
  }

  async *#echoes(signal: AbortSignal): AsyncGenerator {
    const ws = new WebSocket(this.#url).on('error', () => {})
    try {
      await once(ws, 'open', { signal })
      ws.send('1')
      for await (const message of on(ws, 'message', { signal, close: ['close'] })) {
        yield message
        setTimeout(() => ws.send('1'), PAUSE_MS)
      }
    } finally {
      ws.terminate()
    }
  }

  async #ask(query: string, options: object): Promise<IncomingMessage> {
    const sent = request(this.#url + query, options).on('error', () => {})
    const [response] = (await once(sent.end(), 'response')) as [IncomingMessage]
    if (response.statusCode !== 200) throw new Error(`status ${response.resume().statusCode}`)
    return response
  }
}

export class Traffic {
  readonly #clients: Client[]
  readonly #stopped = new AbortController()

  constructor(address: string) {
    this.#clients = WAYS.flatMap((way) =>
      Array.from({ length: CLIENTS_OF_A_WAY }, () => new Client(address, way)),
    )
    for (const client of this.#clients) void client.run(this.#stopped.signal)
  }

  /** Resolves with true when each client has been served from now on, or with false after the time. */
  async isServedWithin(timeoutMs: number): Promise<boolean> {
    const startMs = performance.now()
    while (this.#clients.some(({ servedMs }) => servedMs < startMs + PAUSE_MS)) {
      if (performance.now() - startMs > timeoutMs) return false
      await sleep(50)
    }
    return true
  }

  /** The harm to each kind since the last call. */
  takeHarm(): (Harm & { traffic: string })[] {
    return Array.from(
      Map.groupBy(this.#clients, ({ kind }) => kind),
      ([traffic, clients]) => {
        const sum = noHarm()
        for (const client of clients) {
          for (const key of ['failed', 'closed', 'hung'] as const) sum[key] += client.harm[key]
          sum.outageMs = Math.max(sum.outageMs, Math.round(client.harm.outageMs))
          client.harm = noHarm()
        }
        return { traffic, ...sum }
      },
    )
  }

  stop(): void {
    this.#stopped.abort()
  }
}
