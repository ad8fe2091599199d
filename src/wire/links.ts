/**
 * The connections of this thread to processes of other members, except those of gossip. Requests to
 * one process share a link (see `MuxLink`). Bulk data has a connection of its own, and so has what
 * must not queue behind other data.
 */
import type { Duplex } from 'node:stream'
import type { buildConnector } from 'undici'
import { type Address, formatAddress, isLoopback } from '../base/address.ts'
import type { TlsKey, Tokens } from '../base/keys.ts'
import { asSocket, type Connection, type Transport } from '../net/connection.ts'
import { keepAlive } from '../net/keep-alive.ts'
import { connectSecurely } from '../net/member-tls.ts'
import { removeHandler, setHandler } from '../net/sockets.ts'
import { resetWhenStuck } from '../net/stuck-path.ts'
import { afterRunning, cachedNowMs } from '../net/time.ts'
import { HEADER, type HostAddress, LINK_PROTOCOL } from './headers.ts'
import { Fields } from './http1/fields.ts'
import { HeadFinder } from './http1/request-head.ts'
import { MuxLink, type MuxStream } from './link.ts'
import { watchLink } from './link-watch.ts'

/** Pause before another attempt to open a link. */
const RETRY_MS = 10_000
const LINK_TIMEOUT_MS = 5_000
/** How long requests wait for a plain link. After that they get dedicated connections. */
const LINK_WAIT_MS = 200
/**
 * Part of the connect timeout for which requests wait for an encrypted link. A dedicated connection
 * would cost the other process half a millisecond and several turns of its event loop.
 */
const TLS_WAIT_FRACTION = 0.7
/** Long, because a busy process is slow to complete a handshake, and another attempt would take longer. */
const TLS_LINK_TIMEOUT_MS = 15_000
const ANSWER_BYTES_MAX = 8_192
const LINKS_MAX = 64
const WITNESSES_PER_THREAD = 4
/** Links that are still open this long after `close` are destroyed. */
const CLOSE_MS = 1_000

/** No connection could be opened, so nothing was sent. */
export class Unreachable extends Error {
  /** The system's error code. `ECONNREFUSED`: nothing listens there. */
  readonly code: string | undefined

  constructor({ host, port }: Address, why: NodeJS.ErrnoException) {
    super(`${formatAddress(host, port)} cannot be reached: ${why.code ?? why.message}`)
    this.code = why.code
  }
}

export interface ConnectionOptions {
  /**
   * False: a stream of a link. `unless-encrypted`: a stream if the connection would be encrypted,
   * because a TLS handshake costs a busy process several turns of its event loop.
   */
  readonly ownConnection: boolean | 'unless-encrypted'
  /** Value of `Upgrade`. Undefined: HTTP. */
  readonly protocol?: string
  /** Header lines for the upgrade, each with its CR LF. */
  readonly lines?: string
  /** Until the upgrade is complete, or without one the connection. */
  readonly timeoutMs: number
}

interface ConnectHandlers {
  readonly opened: (stream: Duplex) => void
  readonly failed: (error: Unreachable) => void
}

export class Links {
  readonly #transport: Transport
  readonly #tokens: LinkTokens
  readonly #processes = new Map<string, ProcessLinks>()
  #isClosed = false

  constructor(transport: Transport, tokens: LinkTokens) {
    this.#transport = transport
    this.#tokens = tokens
  }

  /** Value of `aries-auth`; empty for none. */
  get token(): string {
    return this.#tokens.sent
  }

  get authHeader(): Readonly<Record<string, string>> {
    return this.token === '' ? {} : { [HEADER.auth]: this.token }
  }

  /** Opens a connection of its own, which emits `connect`. */
  connect(to: Address): Connection {
    return connectTo(to, this.#transport, this.#tokens)
  }

  /** Opens a stream to that process. Undefined: no link to it is open yet. */
  open(to: HostAddress): MuxStream | undefined {
    return this.#processOf(to).open()
  }

  hasOpen(to: HostAddress): boolean {
    return this.#processOf(to).isOpen
  }

  /** If the link to that process is encrypted, opens it now, so that no request waits for the handshake. */
  prepare(to: HostAddress): void {
    if (keyFor(to.host, this.#tokens) !== undefined) this.#processOf(to)
  }

  /**
   * Calls `then` when a request to that process should begin: at once, or when the link that is
   * being opened is open, has failed or takes too long. `timeoutMs`: the connect timeout of the
   * request.
   */
  afterOpening(to: HostAddress, timeoutMs: number, then: () => void): void {
    const isPlain = keyFor(to.host, this.#tokens) === undefined
    // A plain connection is open sooner than a link, so the first request gets one. Later ones wait for the link,
    // because a failover brings many at once.
    const key = `${to.host}:${to.port}`
    const processLinks = isPlain ? this.#processes.get(key) : this.#processOf(to)
    if (processLinks === undefined) then()
    else processLinks.afterOpening(timeoutMs, then)
  }

  /**
   * Opens a stream or connection. Returns a function that cancels. The stream has a listener for
   * errors.
   */
  reach(to: HostAddress, options: ConnectionOptions, handlers: ConnectHandlers): () => void {
    const { protocol, lines = '', timeoutMs } = options
    const isPlain = keyFor(to.host, this.#tokens) === undefined
    const ownConnection =
      options.ownConnection === 'unless-encrypted' ? isPlain : options.ownConnection
    let stream: Duplex | undefined
    let stopWaiting: (() => void) | undefined
    let isDone = false
    const end = (): void => {
      isDone = true
      stopWaiting?.()
    }
    const fail = (why: Error): void => {
      if (isDone) return
      end()
      stream?.destroy()
      handlers.failed(new Unreachable(to, why))
    }
    const succeed = (): void => {
      if (isDone) return
      end()
      keepAlive(stream!)
      resetWhenStuck(stream!)
      handlers.opened(stream!)
    }
    const begin = (): void => {
      if (isDone) return
      const shared = ownConnection ? undefined : this.open(to)
      stream = shared ?? this.connect(to)
      stream.on('error', fail)
      if (protocol !== undefined) {
        const switched = (_: Fields, rest: Buffer): void => {
          removeHandler(stream!)
          if (rest.length > 0) stream!.unshift(rest)
          succeed()
        }
        requestUpgrade(stream, { to, protocol, lines, token: this.token }, switched, fail)
      } else if (shared) succeed()
      else stream.once('connect', () => succeed())
    }
    if (ownConnection) begin()
    else this.#processOf(to).afterOpening(timeoutMs, begin)
    if (!isDone) stopWaiting = afterRunning(timeoutMs, () => fail(new Error('it does not answer')))
    return () => {
      end()
      stream?.destroy()
    }
  }

  /** Opens the connections of undici to processes of `node`. */
  connector(
    node: string,
    options: ConnectionOptions,
    opened?: (stream: Duplex) => void,
  ): buildConnector.connector {
    return ({ hostname: host, port }, done) => {
      this.reach({ node, host, port: Number(port || 80) }, options, {
        opened: (stream) => {
          opened?.(stream)
          // undici accepts the connection only after its call has returned.
          queueMicrotask(() => asSocket(stream as Connection, (socket) => done(null, socket)))
        },
        failed: (error) => done(error, null),
      })
    }
  }

  /** Gossip found the node dead. TCP may notice it much later, even when the node is back. */
  nodeDown(node: string): void {
    for (const processLinks of this.#processes.values())
      if (processLinks.to.node === node) processLinks.close()
  }

  /** Like `nodeDown`, for the process at this address. */
  addressDown({ host, port }: Address): void {
    this.#processes.get(`${host}:${port}`)?.close()
  }

  /** Closes the links after their last stream. Others can be opened. */
  closeOpen(): void {
    for (const processLinks of this.#processes.values()) processLinks.close()
  }

  close(): void {
    this.#isClosed = true
    this.closeOpen()
    setTimeout(() => this.destroy(), CLOSE_MS).unref()
  }

  destroy(): void {
    this.#isClosed = true
    for (const processLinks of this.#processes.values()) processLinks.destroy()
  }

  #processOf(to: HostAddress): ProcessLinks {
    const key = `${to.host}:${to.port}`
    let processLinks = this.#processes.get(key)
    if (processLinks === undefined) {
      for (const [other, { isIdle }] of this.#processes) if (isIdle) this.#processes.delete(other)
      processLinks = new ProcessLinks(to, this.#transport, this.#tokens)
      this.#processes.set(key, processLinks)
    }
    if (!this.#isClosed) processLinks.extend()
    return processLinks
  }
}

type LinkTokens = Pick<Tokens, 'sent' | 'tlsKey'>

function connectTo({ host, port }: Address, transport: Transport, tokens: LinkTokens): Connection {
  const key = keyFor(host, tokens)
  if (key === undefined) return transport.connect({ host, port })
  const socket = connectSecurely({ host, port }, key)
  return socket.once('secureConnect', () => transport.readFor(socket))
}

/** Undefined: the connection is plain. */
function keyFor(host: string, { tlsKey }: LinkTokens): TlsKey | undefined {
  return tlsKey === undefined || isLoopback(host) ? undefined : tlsKey
}

/** The links to one process, up to one for each of its threads. */
class ProcessLinks {
  readonly to: HostAddress
  readonly #transport: Transport
  readonly #tokens: LinkTokens
  readonly #links = new Set<MuxLink>()
  #threads = 1
  #opening: Connection | undefined
  #retryAtMs = 0
  /** Requests that wait for the link that is being opened. */
  readonly #waiting = new Set<() => void>()
  #isWorthWaiting = false

  constructor(to: HostAddress, transport: Transport, tokens: LinkTokens) {
    this.to = to
    this.#transport = transport
    this.#tokens = tokens
  }

  get isOpen(): boolean {
    for (const link of this.#links) if (link.isOpen) return true
    return false
  }

  get isIdle(): boolean {
    return this.#links.size === 0 && this.#opening === undefined && cachedNowMs() >= this.#retryAtMs
  }

  /** Opens a stream on the link that has the fewest. */
  open(): MuxStream | undefined {
    let least: MuxLink | undefined
    for (const link of this.#links) {
      if (link.isOpen && (least === undefined || link.size < least.size)) least = link
    }
    return least?.open()
  }

  afterOpening(timeoutMs: number, then: () => void): void {
    if (!this.#isWorthWaiting || this.isOpen) {
      then()
      return
    }
    const begin = (): void => {
      clearTimeout(timer)
      if (this.#waiting.delete(begin)) then()
    }
    const timer = setTimeout(begin, timeoutMs * TLS_WAIT_FRACTION)
    this.#waiting.add(begin)
  }

  /** Opens another link only when all have streams, because each link starts a thread in the other process. */
  extend(): void {
    if (this.#opening !== undefined || cachedNowMs() < this.#retryAtMs) return
    let open = 0
    for (const link of this.#links) {
      if (!link.isOpen) continue
      if (link.size === 0) return
      open++
    }
    if (open < this.#threads) this.#connect(undefined)
  }

  close(): void {
    this.#opening?.destroy()
    for (const link of this.#links) link.close()
  }

  destroy(): void {
    this.#opening?.destroy()
    for (const link of this.#links) link.destroy()
  }

  /**
   * `interrupted`: a link that closed with requests in flight. If the process has ended its thread
   * because of one of them, it reports which ones had begun.
   */
  #connect(interrupted: { name: string; streams: readonly MuxStream[] } | undefined): void {
    const { to } = this
    const socket = connectTo(to, this.#transport, this.#tokens)
    const isSecure = 'encrypted' in socket
    this.#opening = socket
    this.#isWorthWaiting = true
    const settle = (): void => {
      this.#isWorthWaiting = false
      for (const begin of this.#waiting) begin()
    }
    const timers = [
      ...(isSecure ? [] : [setTimeout(settle, LINK_WAIT_MS)]),
      setTimeout(() => socket.destroy(), isSecure ? TLS_LINK_TIMEOUT_MS : LINK_TIMEOUT_MS),
    ]
    const end = (processed: number, hasSurvived: boolean): void => {
      timers.forEach(clearTimeout)
      this.#opening = undefined
      for (const stream of interrupted?.streams ?? []) {
        stream.isProcessAlive = hasSurvived
        if (stream.request !== undefined && stream.request > processed) stream.refused()
        else stream.destroy()
      }
      settle()
    }
    const lines = interrupted ? `${HEADER.link}: ${interrupted.name}\r\n` : ''
    requestUpgrade(
      socket,
      { to, protocol: LINK_PROTOCOL, lines, token: this.#tokens.sent },
      (fields, rest) => {
        this.#threads = Math.min(Number(fields.get(HEADER.threads) ?? 1) || 1, LINKS_MAX)
        this.#opened(socket, rest, fields.get(HEADER.link))
        end(Number(fields.get(HEADER.begun) ?? Number.POSITIVE_INFINITY), true)
      },
      () => {
        socket.destroy()
        this.#retryAtMs = performance.now() + RETRY_MS
        end(Number.POSITIVE_INFINITY, false)
      },
    )
  }

  #opened(socket: Connection, head: Buffer, name: string | undefined): void {
    const onClose = (): void => void this.#links.delete(link)
    const onLost = (streams: readonly MuxStream[]): void => {
      if (name !== undefined && streams.length > 0 && this.#opening === undefined) {
        this.#connect({ name, streams })
      } else for (const stream of streams) stream.destroy()
    }
    const link = new MuxLink(socket, { onClose, onLost }, head)
    this.#links.add(link)
    void watchLink(link, () => this.#witness(threadOf(name)))
  }

  /**
   * Opens another link to that thread, which carries no requests. A pool gives a connection to the
   * thread that has the fewest, so those that reach another thread stay open meanwhile.
   */
  async #witness(thread: string | undefined): Promise<MuxLink | undefined> {
    const others: MuxLink[] = []
    let found: MuxLink | undefined
    while (found === undefined && others.length < this.#threads * WITNESSES_PER_THREAD) {
      const opened = await this.#openSpare()
      if (opened === undefined) break
      if (opened.thread === thread) found = opened.link
      else others.push(opened.link)
    }
    for (const link of others) link.destroy()
    return found
  }

  #openSpare(): Promise<{ link: MuxLink; thread: string | undefined } | undefined> {
    const { to } = this
    const socket = connectTo(to, this.#transport, this.#tokens).unref()
    const timer = setTimeout(() => socket.destroy(), LINK_TIMEOUT_MS).unref()
    return new Promise((resolve) => {
      requestUpgrade(
        socket,
        { to, protocol: LINK_PROTOCOL, lines: '', token: this.#tokens.sent },
        (fields, rest) => {
          clearTimeout(timer)
          const link = new MuxLink(socket, { onClose: () => undefined }, rest)
          resolve({ link, thread: threadOf(fields.get(HEADER.link)) })
        },
        () => {
          socket.destroy()
          resolve(undefined)
        },
      )
    })
  }
}

/** A pool names a link after its thread, with a number. Other processes have one thread, and no names. */
function threadOf(linkName: string | undefined): string | undefined {
  return linkName?.slice(0, linkName.lastIndexOf('-'))
}

interface Upgrade {
  readonly to: Address
  readonly protocol: string
  readonly lines: string
  readonly token: string
}

/** The handler of the stream stays until it is replaced. */
function requestUpgrade(
  stream: Duplex,
  { to, protocol, lines, token }: Upgrade,
  switched: (fields: Fields, rest: Buffer) => void,
  failed: (why: Error) => void,
): void {
  const finder = new HeadFinder()
  let read: Buffer = Buffer.alloc(0)
  const onDisconnect = (): void => failed(new Error('it closed the connection'))
  setHandler(stream, {
    data: (chunk) => {
      read = Buffer.concat([read, chunk])
      try {
        const end = finder.find(read)
        if (end < 0 && read.length <= ANSWER_BYTES_MAX) return
        const text = read.toString('latin1', 0, end)
        const fields = new Fields(text, text.indexOf('\r\n') + 2)
        const status = text.slice(9, 12)
        const isSwitched = status === '101' && fields.get('upgrade') === protocol
        if (isSwitched) switched(fields, read.subarray(end))
        else failed(new Error(`it answered ${status}`))
      } catch (thrown) {
        failed(thrown as Error)
      }
    },
    ended: onDisconnect,
    drained: () => undefined,
    finished: () => undefined,
    failed,
    closed: onDisconnect,
  })
  const auth = token === '' ? '' : `${HEADER.auth}: ${token}\r\n`
  stream.write(
    `GET / HTTP/1.1\r\nHost: ${formatAddress(to.host, to.port)}\r\nConnection: Upgrade\r\nUpgrade: ${protocol}\r\n${auth}${lines}\r\n`,
  )
}
