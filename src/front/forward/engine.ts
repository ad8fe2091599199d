import type { TLSSocket } from 'node:tls'
import { isDeepStrictEqual } from 'node:util'
import { ArraySet } from '../../base/array-set.ts'
import { AriesError } from '../../base/errors.ts'
import { limitReached } from '../../base/limits.ts'
import { realWorld } from '../../base/world.ts'
import type { ConfigFile } from '../../config/schema.ts'
import type { Connection, Transport } from '../../net/connection.ts'
import { Deadlines } from '../../net/time.ts'
import { HEADER } from '../../wire/headers.ts'
import { PREFACE } from '../../wire/http2/frames.ts'
import type { Links } from '../../wire/links.ts'
import type { Silence } from '../../wire/repeating.ts'
import { readFirst } from '../listeners/first-bytes.ts'
import type { Admission } from '../listeners/listeners.ts'
import { RequestIds } from '../plan/client-request.ts'
import { fieldLines } from '../plan/field-lines.ts'
import { Forwarding } from '../plan/forwarding.ts'
import { timesOf } from '../plan/time-limits.ts'
import type {
  ClientConnection,
  ClientTracker,
  EngineContext,
  LastingResponse,
  OpenTunnel,
  RunningResponse,
} from './context.ts'
import { Http1Connection, replyHeadText } from './http1-client.ts'
import { Http2Connection } from './http2-client.ts'
import { errorReply, tooManyClients } from './replies.ts'
import { TruncationLog } from './truncation-log.ts'
import { UpstreamPools } from './upstream-pools.ts'

/** Length of the prefix that distinguishes HTTP/2 from HTTP/1. */
const DECISIVE_LENGTH = 'PRI '.length

/** Whether a connection begins as HTTP/2 with prior knowledge. Undefined: more bytes are needed. */
function detectHttp2(bytes: Buffer): { used: 0; isHttp2: boolean } | undefined {
  const begin = bytes.toString('latin1', 0, PREFACE.length)
  const isHttp2 = PREFACE.startsWith(begin)
  return isHttp2 && begin.length < DECISIVE_LENGTH ? undefined : { used: 0, isHttp2 }
}

interface EngineDeps
  extends Pick<EngineContext, 'planner' | 'log' | 'stats' | 'hooks' | 'recorder'> {
  readonly transport: Transport
  readonly links: Links
}

/** The settings, as the parts of the engine use them. */
function settingsOf(init: ConfigFile['front']) {
  return {
    init,
    limits: {
      uriBytesMax: init.uriBytesMax,
      headBytesMax: init.headBytesMax,
      headBytesLimit: 'front.headBytesMax',
      headTimeoutMs: init.headTimeoutMs,
      headTimeoutLimit: 'front.headTimeoutMs',
      idleTimeoutMs: init.idleTimeoutMs,
      lingerTimeoutMs: init.bodyIdleTimeoutMs,
      mixedLineEnds: init.mixedLineEnds,
    },
    bodyLimit: { bytesMax: init.bodyBytesMax, setting: 'front.bodyBytesMax' },
    times: timesOf(init),
    forwarding: new Forwarding(init.trustedProxies),
    requestIds: RequestIds.of(realWorld, init),
  }
}

/** Longest time for event streams and tunnels when the front stops: they may never end by themselves. */
export const LASTING_GRACE_MS = 3_000

/** The reverse proxy: takes client sockets, asks the planner, forwards. */
export class Engine implements ClientTracker {
  readonly #context: EngineContext
  readonly #clients = new ArraySet<ClientConnection>('clients')
  readonly #tunnels = new ArraySet<OpenTunnel>('tunnels')
  /** Connections whose HTTP version is not known yet. */
  #undetected = 0
  #isOver = false
  #whenEmpty: (() => void)[] = []
  /** See `awaitRunning`. */
  #awaited: RunningResponse[] = []
  #dismissing: NodeJS.Timeout | undefined
  #closingSinceMs: number | undefined

  /** `front`: its id, for the header `aries-node` of responses that name no node. Undefined: no header. */
  constructor(deps: EngineDeps, { front }: { readonly front?: string }, init: ConfigFile['front']) {
    const { transport, links, log } = deps
    const deadlines = new Deadlines()
    const nodePairs = front === undefined ? [] : [[HEADER.node, front] as const]
    this.#context = {
      ...settingsOf(init),
      clients: this,
      planner: deps.planner,
      log,
      hooks: deps.hooks,
      recorder: deps.recorder,
      stats: deps.stats,
      truncationLog: new TruncationLog(log),
      nodeLine: fieldLines(nodePairs),
      nodePairs,
      deadlines,
      pools: new UpstreamPools({ transport, links, deadlines }),
      lasting: new Set(),
      bufferedBytes: 0,
      lingering: 0,
      closing: false,
    }
  }

  /** Open connections use the new settings from their next request on. */
  setLimits(init: ConfigFile['front']): void {
    if (isDeepStrictEqual(init, this.#context.init)) return
    Object.assign(this.#context, settingsOf(init))
    for (const { peer } of this.#clients) peer.renew()
  }

  /**
   * Takes over a new client connection, from which nothing may have been read. `priorKnowledge`: the client may speak
   * HTTP/2 without ALPN.
   */
  accept(
    socket: Connection,
    priorKnowledge = false,
    admission: Admission = { isOver: false },
  ): void {
    if (!priorKnowledge || this.#isFull) {
      this.#accept(socket, (socket as TLSSocket).alpnProtocol === 'h2', admission)
      return
    }
    this.#undetected++
    socket.once('error', () => socket.destroy())
    const { idleTimeoutMs, headTimeoutMs } = this.#context.init
    const limits = {
      bytesMax: PREFACE.length,
      idleTimeoutMs,
      timeoutMs: headTimeoutMs,
      setting: 'front.headTimeoutMs',
      what: 'the first request',
    }
    readFirst(socket, limits, detectHttp2, (first) => {
      this.#undetected--
      if (first instanceof AriesError) socket.destroy()
      else this.#accept(socket, first.isHttp2, admission)
    })
  }

  /** How many more connections it takes. */
  get room(): number {
    const { stats, init } = this.#context
    return init.connectionsMax - stats.connections - this.#undetected
  }

  get #isFull(): boolean {
    return this.room <= 0
  }

  #accept(socket: Connection, http2: boolean, admission: Admission): void {
    const { stats, init } = this.#context
    if (this.#isOver || socket.destroyed) {
      socket.destroy()
      return
    }
    if (this.#isFull) {
      refuse(socket, init.connectionsMax, this.#context.nodeLine)
      return
    }
    stats.connectionsTotal++
    stats.connections++
    const Client = http2 ? Http2Connection : Http1Connection
    this.#clients.add(new Client(this.#context, socket, admission))
  }

  /**
   * Closes idle connections, lets exchanges in flight finish with `Connection: close`, and destroys the rest after
   * `graceMs`. Event streams and tunnels are cut after `LASTING_GRACE_MS`. Connections that were handed over are not
   * affected. `isGraceful`: an idle connection serves one more request, which its client may be sending now, and event
   * streams and tunnels get the whole `graceMs`. `finishMs`: running requests get at least this time, except for the
   * event streams of a GET, and an idle connection may send one more request for as long as those streams last.
   */
  async close(graceMs: number, isGraceful = false, finishMs = 0): Promise<void> {
    const context = this.#context
    context.closing = true
    clearInterval(this.#dismissing)
    this.#isOver = !isGraceful
    context.pools.close()
    for (const client of this.#clients) client.shutDown(isGraceful || finishMs > 0)
    if (!this.#isEmpty) await this.#whenClientsGone(graceMs, isGraceful, finishMs)
    context.truncationLog.flush()
    context.pools.destroy()
    context.deadlines.stop()
  }

  /**
   * Begins a stop during which new clients are still served. The connected clients are treated as in `close`, so that a
   * load balancer can send them elsewhere.
   */
  awaitRunning(): void {
    const clients = [...this.#clients]
    this.#awaited = clients.flatMap(({ exchanges }) => exchanges)
    for (const client of clients) client.dismiss(true)
    this.#dismissing = setInterval(() => {
      const open = new Set(this.#clients)
      for (const client of clients.filter((each) => open.has(each))) {
        client.dismiss(false)
        for (const exchange of client.exchanges)
          if (exchange.isEventStreamOfGet) exchange.abort(stopped(LASTING_GRACE_MS))
      }
    }, LASTING_GRACE_MS)
  }

  /** How many of the responses of `awaitRunning` still run. */
  countAwaited(): { streams: number; others: number } {
    this.#awaited = this.#awaited.filter((each) => !each.isOver && !each.isEventStreamOfGet)
    const streams = this.#awaited.filter((each) => this.#context.lasting.has(each)).length
    return { streams, others: this.#awaited.length - streams }
  }

  cutAwaited(waitedMs: number): void {
    const { streams, others } = this.countAwaited()
    if (streams + others === 0) return
    this.#reportCut(streams + others, waitedMs, 'finishTimeoutMs')
    for (const exchange of this.#awaited) exchange.abort(stopped(waitedMs))
  }

  /** Makes the clients of `admission` reconnect. Their running requests finish. */
  dismiss(admission: Admission): void {
    for (const client of this.#clients) {
      if (client.peer.admission === admission) client.dismiss(!admission.isOver)
    }
  }

  /** Gossip found the target dead. */
  targetDown(id: string): void {
    this.#context.pools.targetDown(id)
  }

  closeIdleOf(poolKey: string): void {
    this.#context.pools.closeIdleOf(poolKey)
  }

  /** That node is silent, and others can take its place. */
  targetSilent(id: string, silence: Silence): void {
    this.#context.pools.targetSilent(id, silence)
  }

  get tunnels(): OpenTunnel[] {
    return [...this.#tunnels]
  }

  get #isEmpty(): boolean {
    return this.#clients.size + this.#tunnels.size === 0
  }

  left(connection: ClientConnection): void {
    if (this.#clients.delete(connection)) this.#context.stats.connections--
    this.#checkEmpty()
  }

  tunnelBegan(tunnel: OpenTunnel): void {
    this.#tunnels.add(tunnel)
    this.#context.stats.connections++
  }

  tunnelEnded(tunnel: OpenTunnel): void {
    if (this.#tunnels.delete(tunnel)) this.#context.stats.connections--
    this.#checkEmpty()
  }

  async #whenClientsGone(graceMs: number, isGraceful: boolean, finishMs: number): Promise<void> {
    const lastingMs = isGraceful ? graceMs : Math.min(graceMs, LASTING_GRACE_MS)
    const timers: NodeJS.Timeout[] = []
    const nowMs = performance.now()
    this.#closingSinceMs ??= nowMs
    // A further call has shortened the times.
    const earlierMs = nowMs - this.#closingSinceMs
    const after = (ms: number, then: (ms: number) => void): void =>
      void timers.push(setTimeout(then, ms, ms && Math.round(earlierMs + ms)))
    if (finishMs > lastingMs) {
      after(lastingMs, (ms) => {
        const cutEndless = (): void => this.#cutLasting(ms, (each) => each.isEventStreamOfGet)
        cutEndless()
        // A request that still waits for its response may become an event stream or a tunnel.
        timers.push(setInterval(cutEndless, LASTING_GRACE_MS))
      })
    }
    after(Math.max(lastingMs, finishMs), (ms) => this.#cutLasting(ms, () => true))
    if (finishMs > 0) after(lastingMs, () => this.#closeIdle())
    if (finishMs > graceMs) {
      after(finishMs, (ms) => this.#cutAll(ms, 'finishTimeoutMs'))
    } else {
      const limit = isGraceful ? 'front.handoverTimeoutMs' : 'front.drainTimeoutMs'
      after(graceMs, (ms) => this.#cutAll(ms, limit))
    }
    await new Promise<void>((resolve) => this.#whenEmpty.push(resolve))
    timers.forEach(clearTimeout)
  }

  /** Cuts all tunnels, and the streamed responses that `isDue` chooses. */
  #cutLasting(waitedMs: number, isDue: (stream: LastingResponse) => boolean): void {
    const { lasting, log } = this.#context
    const streams = [...lasting].filter(isDue)
    if (streams.length + this.#tunnels.size === 0) return
    log.info(
      { streams: streams.length, tunnels: this.#tunnels.size },
      'the front is stopping, and closes the remaining streaming responses and tunnels, such as WebSockets',
    )
    for (const stream of streams) stream.abort(stopped(waitedMs))
    for (const tunnel of this.#tunnels) tunnel.destroy()
  }

  /** From here on, only the requests that run keep their connections. */
  #closeIdle(): void {
    this.#isOver = true
    for (const client of this.#clients) client.dismiss(false)
  }

  #cutAll(waitedMs: number, limit: string): void {
    this.#reportCut(this.#clients.size, waitedMs, limit)
    for (const client of this.#clients) client.destroy(stopped(waitedMs))
  }

  #reportCut(connections: number, waitedMs: number, limit: string): void {
    this.#context.log.warn(
      { connections, graceMs: waitedMs },
      'the front is stopping, and cuts off the requests that still run',
    )
    // Without a wait, the caller has its own reason.
    if (waitedMs > 0)
      limitReached(
        limit,
        `requests were cut off, because they still ran ${waitedMs} ms after the front began to stop`,
      )
  }

  #checkEmpty(): void {
    if (!this.#isEmpty) return
    for (const resolve of this.#whenEmpty.splice(0)) resolve()
  }
}

function stopped(waitedMs: number): string {
  return `the front stopped after waiting ${waitedMs} ms for the response to end`
}

/** Sends one small response without a parser: a refusal must cost less than the request would. */
function refuse(socket: Connection, connectionsMax: number, nodeLine: string): void {
  const reply = errorReply(tooManyClients(connectionsMax))
  socket.on('error', () => socket.destroy())
  socket.end(
    replyHeadText(reply.status, reply.headers, reply.body.length, undefined, true, nodeLine) +
      String(reply.body),
    () => socket.destroy(),
  )
}
