import { constants, getFips } from 'node:crypto'
import type { Socket } from 'node:net'
import {
  createSecureContext,
  createServer,
  type SecureContext,
  type SecureContextOptions,
  type Server,
  TLSSocket,
} from 'node:tls'
import { isDeepStrictEqual } from 'node:util'
import { AriesError } from '../../base/errors.ts'
import { limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { compareNaturally } from '../../base/natural-order.ts'
import type { Connection } from '../../net/connection.ts'
import { HeadFinder } from '../../wire/http1/request-head.ts'
import { CHALLENGE_PROTOCOL, type Challenge } from '../acme/challenge.ts'
import type { ShardStats } from '../metrics/metrics.ts'
import { CertificateNames, optionsOf } from './certificate-names.ts'
import { newTicketKeys, type Served, type TlsTerms } from './certificates.ts'
import { ClientChecks } from './client-auth.ts'
import { CLIENT_HELLO_BYTES_MAX, type ClientHello, parseClientHello } from './client-hello.ts'
import { readFirst } from './first-bytes.ts'
import { knownPeer, setPeer } from './intake.ts'
import { redirectPlain, refusePlain } from './plain-http.ts'
import { TurnQueue } from './turn-queue.ts'

/** For the timers of a handshake's steps. `accept` limits the whole, because a server of Node cannot change its limit. */
const UNLIMITED_MS = 2 ** 31 - 1
/** Most concurrent handshakes. Further connections are closed. */
const HANDSHAKES_MAX = 2_000
/**
 * A handshake takes up to milliseconds. When all clients connect again, as after the move of a virtual IP, one turn for all would
 * take seconds. The shard would serve nobody else meanwhile, and count as hanging, so that the address would move again.
 */
const HANDSHAKES_PER_TURN = 32
/** Contexts take about a millisecond and 30 kB each, so they are made on demand, and the latest are kept. */
const CONTEXTS_MAX = 2_000
/** So many new certificates get theirs at once, so that a reload fails if OpenSSL refuses one. */
const EAGER_CONTEXTS_MAX = 16
/** Protocols inside TLS, the preferred one first. */
const PROTOCOLS = ['h2', 'http/1.1', 'http/1.0']

/**
 * Node's groups for the key exchange, in another order: it prefers P-384, which costs nearly three times as much. Those
 * before the slash resist quantum computers, and are worth another round trip.
 */
const GROUPS = 'X25519MLKEM768:SecP384r1MLKEM1024/X25519:P-256:P-384:P-521'

/** Before 3.5, OpenSSL knows neither ML-KEM nor the slash, and its own order is good. */
function groupOptions(): Pick<SecureContextOptions, 'ecdhCurve'> {
  const isOld = compareNaturally(process.versions.openssl, '3.5') < 0
  return isOld || getFips() === 1 ? {} : { ecdhCurve: GROUPS }
}

export interface TlsDeps {
  readonly log: Logger
  readonly stats: Pick<ShardStats, 'tlsFailures'>
  /** The time that a handshake may take from now on. */
  readonly handshakeTimeoutMs: () => number
  /** The handshake has succeeded. */
  readonly onClient: (socket: Connection) => void
  /** Returns the handshake for a client whose connection may move to another machine. */
  readonly movableHandshake: (socket: Socket) => MovableHandshake | undefined
}

/** Only for TLS 1.3 without client certificates. `protocol`: of ALPN. */
export type MovableHandshake = (context: SecureContext, protocol?: string) => Promise<Connection>

/** The TLS settings for a server name. */
interface NameContext {
  /** Undefined: the default certificates of `server`. */
  readonly context: SecureContext | undefined
  readonly server: Server
  readonly options: SecureContextOptions
}

/** The TLS of one listener: takes raw connections and passes on those with a successful handshake. */
export class TlsTerminator {
  readonly #deps: TlsDeps
  readonly #server: Server
  #terms: TlsTerms | undefined
  #clientChecks: ClientChecks | undefined
  /** By domain. */
  #challenges: ReadonlyMap<string, SecureContext> = new Map()
  #names = new CertificateNames([])
  /** By `idOf` their certificates; the least recently used comes first. */
  readonly #contexts = new Map<string, NameContext>()
  /** What all contexts have in common. */
  #options: Omit<SecureContextOptions, 'cert' | 'key'> = {}
  #defaultsId = ''
  readonly #isHttp: boolean
  readonly #alpn: readonly string[] | undefined
  /** The raw connection of each running handshake → the function that ends its time limit. */
  readonly #handshakes = new Map<Socket | undefined, () => void>()
  readonly #starts = new TurnQueue(HANDSHAKES_PER_TURN)
  #defaults: NameContext | undefined
  /** Made when the first movable connection needs them. */
  readonly #movableContexts = new WeakMap<NameContext, SecureContext>()
  #http2 = true
  #whenSettled: (() => void)[] = []

  /** `alpn`: the protocols of a TCP listener. */
  constructor(deps: TlsDeps, isHttp = true, alpn?: readonly string[]) {
    this.#alpn = alpn
    this.#isHttp = isHttp
    this.#deps = deps
    this.#server = this.#createServer()
  }

  #createServer(context: SecureContextOptions = {}): Server {
    const server = createServer({
      ...context,
      // A client that supports none of them gets an alert (RFC 7301 §3.2).
      ...(this.#isHttp && {
        ALPNCallback: ({ protocols }: { protocols: string[] }) => this.#protocolFor(protocols),
      }),
      ...(this.#alpn && { ALPNProtocols: [...this.#alpn] }),
      handshakeTimeout: UNLIMITED_MS,
      // Requests of clients without a valid certificate are answered with the reason.
      rejectUnauthorized: false,
      SNICallback: (name, done) => done(null, this.#contextFor(name)?.context),
    })
    server.on('secureConnection', (socket) => {
      const raw = rawOf(socket)
      this.#clientChecks?.finish(socket, raw)
      this.#secured(socket, raw)
    })
    server.on('tlsClientError', (error: NodeJS.ErrnoException, socket) => {
      const raw = rawOf(socket)
      if (error.code === 'ERR_SSL_HTTP_REQUEST' && raw !== undefined) refusePlain(raw)
      else socket.destroy()
      this.#failed(error)
    })
    return server
  }

  #protocolFor(offered: readonly string[]): string | undefined {
    return PROTOCOLS.find((one) => offered.includes(one) && (this.#http2 || one !== 'h2'))
  }

  #secured(socket: Connection, raw: Socket | undefined): void {
    socket.ref()
    socket.allowHalfOpen = true
    const peer = raw && knownPeer(raw)
    if (peer) setPeer(socket, peer)
    this.#deps.onClient(socket)
    this.#handshakes.get(raw)?.()
  }

  #failed(error: Error): void {
    this.#deps.stats.tlsFailures++
    this.#deps.log.debug({ why: error.message }, 'TLS handshake failed')
  }

  /** Applies to new handshakes. Another `clientAuth` or `alpn` needs another terminator. */
  set(terms: TlsTerms, http2: boolean): void {
    this.#http2 = http2
    // Called at each reload, even if nothing has changed here.
    if (isDeepStrictEqual(terms, this.#terms)) return
    const known = new Set(this.#terms?.certificates)
    this.#terms = terms
    const { minVersion, ciphers, certificates, clientAuth } = terms
    this.#clientChecks ??= clientAuth && new ClientChecks(clientAuth)
    // Only the shard that has checked a client's certificate can tell whether its session is still valid.
    const ticketKeys = Buffer.from(clientAuth ? newTicketKeys() : terms.ticketKeys)
    const rest = {
      ...groupOptions(),
      minVersion,
      ticketKeys,
      ...(ciphers && { ciphers }),
      ...(clientAuth && { ca: clientAuth.ca }),
      // A resumed session has no chain.
      ...(clientAuth?.chainHeader && { secureOptions: constants.SSL_OP_NO_TICKET }),
    }
    askForCertificates(this.#server, clientAuth !== undefined)
    if (!isDeepStrictEqual(rest, this.#options)) this.#contexts.clear()
    this.#options = rest
    this.#names = new CertificateNames(certificates)
    const firstName = certificates[0]?.names[0]
    const defaults = firstName === undefined ? certificates.slice(0, 1) : this.#names.of(firstName)
    const options = { ...optionsOf(defaults), ...rest }
    this.#server.setSecureContext(options)
    this.#defaults = { context: undefined, server: this.#server, options }
    this.#defaultsId = idOf(defaults)
    const added = certificates.filter((each) => !known.has(each))
    for (const each of added.slice(0, EAGER_CONTEXTS_MAX)) this.#contextOf([each])
  }

  #contextOf(served: readonly Served[]): NameContext {
    const id = idOf(served)
    if (id === this.#defaultsId) return this.#defaults!
    const contexts = this.#contexts
    const context =
      contexts.get(id) ?? this.#createContext({ ...optionsOf(served), ...this.#options })
    contexts.delete(id)
    contexts.set(id, context)
    if (contexts.size > CONTEXTS_MAX) contexts.delete(contexts.keys().next().value!)
    return context
  }

  /**
   * Node's `SNICallback` supports one certificate for each name. A name with certificates for several kinds of keys
   * gets its own server, and OpenSSL chooses the first certificate that the client can verify.
   */
  #createContext(options: SecureContextOptions & ReturnType<typeof optionsOf>): NameContext {
    if (options.cert.length === 1) {
      return { context: createSecureContext(options), server: this.#server, options }
    }
    const server = this.#createServer(options)
    askForCertificates(server, this.#terms?.clientAuth !== undefined)
    return { context: undefined, server, options }
  }

  setChallenges(challenges: readonly Challenge[]): void {
    this.#challenges = new Map(
      challenges.flatMap((each) =>
        each.type === 'tls-alpn-01' ? [[each.domain, createSecureContext(each)]] : [],
      ),
    )
  }

  /** The encrypted connection keeps the client address that a proxy reported for `socket`. */
  accept(socket: Socket): void {
    if (this.#handshakes.size >= HANDSHAKES_MAX) {
      limitReached(
        'fixed.tlsHandshakes',
        `a connection was refused, because ${HANDSHAKES_MAX} TLS handshakes are already running`,
      )
      this.#deps.stats.tlsFailures++
      socket.destroy()
      return
    }
    this.#beginHandshake(socket)
    if (this.#clientChecks?.begin(socket) === true) this.#endSessions()
    // Does not keep a stopping shard alive.
    socket.unref()
    // Inherited by the encrypted socket. A client that half-closes during the handshake has disconnected.
    socket.allowHalfOpen = false
    const movable = this.#clientChecks ? undefined : this.#deps.movableHandshake(socket)
    socket.on('error', () => socket.destroy())
    // The work comes with the ClientHello.
    socket.once('readable', () => this.#starts.run(() => this.#start(socket, movable)))
  }

  #start(socket: Socket, movable: MovableHandshake | undefined): void {
    if (socket.destroyed) return
    const needsNoHello =
      this.#challenges.size === 0 && !this.#names.hasChoices && movable === undefined
    if (needsNoHello && this.#terms?.redirectHttp !== true) this.#server.emit('connection', socket)
    else this.#acceptRead(socket, movable)
  }

  /** Clients that come with an earlier ticket get a full handshake. */
  #endSessions(): void {
    const keys = Buffer.from(newTicketKeys())
    this.#options = { ...this.#options, ticketKeys: keys }
    const others = Array.from(this.#contexts.values(), ({ server }) => server)
    for (const server of new Set([this.#server, ...others])) server.setTicketKeys(keys)
  }

  /**
   * Reads the ClientHello before TLS does. Needed for ACME challenges (which depend on ALPN), for names with their
   * own server, for connections that may move, and for redirecting plain HTTP.
   */
  #acceptRead(socket: Socket, movable: MovableHandshake | undefined): void {
    readFirst(socket, HELLO_LIMITS, readHello, (read) => {
      if (read instanceof AriesError) {
        this.#deps.stats.tlsFailures++
        socket.destroy()
        return
      }
      if ('plain' in read) {
        if (this.#terms?.redirectHttp === true) redirectPlain(socket, read.plain)
        else refusePlain(socket)
        return
      }
      const { alpn = [], serverName = '', offersTls13, limitsRecords } = read.hello ?? {}
      const secureContext = alpn.includes(CHALLENGE_PROTOCOL)
        ? this.#challenges.get(serverName)
        : undefined
      const named = this.#contextFor(serverName) ?? this.#defaults!
      const protocol = this.#isHttp
        ? this.#protocolFor(alpn)
        : this.#alpn?.find((each) => alpn.includes(each))
      // OpenSSL sends the alert to a client that has none of the listener's protocols.
      const isRefused = alpn.length > 0 && !protocol && (this.#isHttp || this.#alpn !== undefined)
      const isHttp2 = this.#isHttp && protocol === 'h2'
      if (secureContext !== undefined) this.#answer(socket, secureContext)
      else if (movable && offersTls13 && !limitsRecords && !isRefused && !isHttp2) {
        movable(this.#movableContext(named), protocol).then(
          (secured) => this.#secured(secured, socket),
          (error: Error) => this.#failed(error),
        )
      } else named.server.emit('connection', socket)
    })
  }

  #movableContext(named: NameContext): SecureContext {
    const context =
      this.#movableContexts.get(named) ??
      createSecureContext({ honorCipherOrder: true, ...named.options, minVersion: 'TLSv1.3' })
    this.#movableContexts.set(named, context)
    return context
  }

  /** Answers an ACME challenge. The handshake itself is the answer, so the connection then closes. */
  #answer(socket: Socket, secureContext: SecureContext): void {
    const options = { isServer: true, secureContext, ALPNProtocols: [CHALLENGE_PROTOCOL] }
    const secured = new TLSSocket(socket, options)
    secured.on('error', () => secured.destroy())
    secured.once('secure', () => secured.end())
    secured.resume()
  }

  /** Resolves when no handshake is running. */
  settled(): Promise<void> {
    if (this.#handshakes.size === 0) return Promise.resolve()
    return new Promise((resolve) => this.#whenSettled.push(resolve))
  }

  /** Counts the handshake until it succeeds or its connection closes, and limits its time. */
  #beginHandshake(socket: Socket): void {
    const timer = setTimeout(() => {
      limitReached('front.headTimeoutMs', 'a TLS handshake took too long')
      socket.destroy()
    }, this.#deps.handshakeTimeoutMs()).unref()
    const end = (): void => {
      clearTimeout(timer)
      socket.off('close', end)
      this.#handshakes.delete(socket)
      if (this.#handshakes.size > 0) return
      for (const resolve of this.#whenSettled.splice(0)) resolve()
    }
    socket.on('close', end)
    this.#handshakes.set(socket, end)
  }

  /** Undefined: the default certificates of the listener. */
  #contextFor(name: string): NameContext | undefined {
    const lower = name.toLowerCase().replace(/\.$/, '')
    try {
      const served = this.#names.of(lower)
      return served.length === 0 ? undefined : this.#contextOf(served)
    } catch (thrown) {
      this.#deps.log.warn(
        { name: lower, why: (thrown as Error).message },
        'certificate cannot be used, so TLS handshakes for its name may fail; correct the cause in the field `why`',
      )
      return undefined
    }
  }
}

const HELLO_LIMITS = {
  bytesMax: CLIENT_HELLO_BYTES_MAX,
  timeoutMs: UNLIMITED_MS,
  setting: 'front.headTimeoutMs',
  what: 'the ClientHello',
}

function idOf(served: readonly Served[]): string {
  return served.map(({ id }) => id).join()
}

type Hello =
  | { readonly used: 0; readonly hello: ClientHello | undefined }
  | { readonly used: number; readonly plain: string }

/** Parses a plain HTTP request, or a ClientHello, whose bytes are left for TLS. TLS refuses invalid ones. */
function readHello(bytes: Buffer): Hello | undefined {
  if (/^[A-Z]/.test(bytes.toString('latin1', 0, 1))) {
    const end = new HeadFinder(true).find(bytes)
    return end < 0 ? undefined : { used: bytes.length, plain: bytes.toString('latin1', 0, end) }
  }
  try {
    const hello = parseClientHello(bytes)
    return hello && { used: 0, hello }
  } catch {
    return { used: 0, hello: undefined }
  }
}

/** Node reads this property for each handshake, but has no type for it. */
function askForCertificates(server: Server, isRequested: boolean): void {
  Object.assign(server, { requestCert: isRequested })
}

/** The connection below TLS. Node has no public API for it. */
function rawOf(socket: Socket): Socket | undefined {
  return (socket as Socket & { _parent?: Socket })._parent
}
