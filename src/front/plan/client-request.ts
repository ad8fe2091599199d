import type { Random } from '../../base/world.ts'
import type { ConfigFile } from '../../config/schema.ts'
import { NEVER } from '../../net/time.ts'
import { type ConnectionLogin, logsConnectionIn } from '../../route/connection-login.ts'
import { grpcTimeoutMs, webTypeFor } from '../../route/grpc.ts'
import type { HeaderPairs } from '../../route/headers.ts'
import { RESPELLED, Spelling } from '../../route/path-spelling.ts'
import type { ClientIdentity, RequestHead, ValueTest } from '../../route/request.ts'
import type { TimeLimit } from '../../route/step.ts'
import { HEADER } from '../../wire/headers.ts'
import { Fields } from '../../wire/http1/fields.ts'
import { EXPECT, HOST, kindTable, OTHER } from '../../wire/http1/grammar.ts'
import { ParsedRequest } from '../../wire/http1/request-head.ts'
import { credentialsIn, formatHolder, keyHolder } from '../../wire/idempotency-holder.ts'
import { senderHeadersIn } from '../../wire/sender-headers.ts'
import {
  type Forwarding,
  forwardedElement,
  isForwarded,
  passedOnLines,
  reportedHost,
  type Scheme,
  schemeOf,
} from './forwarding.ts'
import type { Recording } from './recording.ts'
import type { Target } from './target.ts'
import type { ForwardTimes } from './time-limits.ts'
import { randomHex, Traces } from './traces.ts'

/** The sender of a connection's requests: the client, or a proxy in front of this one. */
export interface Sender {
  readonly address: string
  readonly scheme: Scheme
  /** Undefined: the sender is not trusted, and its headers about the client are ignored. */
  readonly trust: Forwarding | undefined
  /** `X-Forwarded-…` lines for an untrusted sender. */
  readonly lines: string
  /** Undefined: the listener asks for no certificates. */
  readonly identity?: ClientIdentity | undefined
  readonly init: Pick<ConfigFile['front'], 'connectTo' | 'forwarded' | 'via' | 'uriBytesMax'>
  readonly admission?: { readonly listener?: string | undefined }
  /** The login of the client at `address`. `begins`: creates it if there is none. */
  loginOf?(address: string, begins: boolean): ConnectionLogin | undefined
}

/** Unary calls of the Connect protocol have the type of their message, without `connect+`. */
const MESSAGES = /^application\/(?:grpc|connect\+)/

/** Methods with `Max-Forwards`. */
const LIMITED: ReadonlySet<string> = new Set(['TRACE', 'OPTIONS'])

const REQUEST_KEPT = kindTable((kind) => kind === OTHER || kind === HOST)
const REQUEST_KEPT_EXPECT = kindTable((kind) => REQUEST_KEPT[kind] === 1 || kind === EXPECT)
const REQUEST_KEPT_NO_HOST = kindTable((kind) => kind === OTHER)

/** Methods that usually have no body. For others, a missing length is sent as 0 (RFC 9110 §8.6). */
const BODILESS: ReadonlySet<string> = new Set(['GET', 'HEAD', 'DELETE', 'OPTIONS', 'TRACE'])

/**
 * Offers in `Upgrade` that the front ignores: the protocols between members, which a target would open on the
 * authority of the front, and those that would carry further requests past the routes.
 */
const NEVER_OFFERED = /^(?:aries-|(?:h2c?|http|tls)(?:\/|$))/i

/** A client's request: its head, as the client sent it and as a target gets it. */
export class ClientRequest extends ParsedRequest implements RequestHead {
  readonly sender: Sender
  readonly spelling: Spelling | undefined
  readonly remoteAddress: string
  readonly scheme: Scheme
  /** HTTP version that the client used. */
  readonly version: '1.0' | '1.1' | '2.0'
  readonly isGrpc: boolean
  /** The bodies are streams of messages with pauses of any length: gRPC, gRPC-Web, Connect. */
  readonly carriesMessages: boolean
  /** Limit for the time between two pieces of the request body, or of a response with a length. */
  readonly idleLimit: TimeLimit
  /** Limit for the time until the head of the response. */
  readonly responseLimit: TimeLimit
  /** The limit for pauses in the request body that applies now. It changes when the response is a stream. */
  pauseLimit: TimeLimit
  /** Set when the request begins, and again by its route. */
  times!: ForwardTimes
  /** Deadline of the whole exchange, on the clock of `Deadlines`. */
  untilMs = NEVER
  /** Bytes of the body that have arrived. */
  bytesIn = 0
  /** Path and query for the target, when they differ from `target`. */
  rewritten: string | undefined
  /** Hops that a TRACE or OPTIONS may still take; undefined when there is no limit (RFC 9110 §7.6.2). */
  readonly maxForwards: number | undefined
  /** Names of headers that HTTP/2 must not index, because the client has said so. */
  neverIndexed: readonly string[] | undefined
  /** See `RequestIds`. */
  requestId: string | undefined
  traceId: string | undefined
  /** Span id of the sender, when it sent one. */
  parentId: string | undefined
  /** Flags of the trace (W3C Trace Context §3.2.2.5): 1 when it is sampled. */
  traceFlags = 0
  guarded: readonly string[] = []
  route: RequestHead['route']
  login: RequestHead['login']
  namedCredentials: string | undefined
  recording: Recording | undefined
  translation: RequestHead['translation']
  /** `Host` for the target, when it differs from the client's. Empty: the target's own address. */
  sentHost: string | undefined
  connectionLogin: ConnectionLogin | undefined
  #pairs: [string, string][] | undefined

  /** `http2`: `text` was made from an HTTP/2 request. Throws the `AriesError` to answer with. */
  constructor(text: string, sender: Sender, http2 = false) {
    super(text, undefined, sender.init.connectTo.length > 0, sender.init.uriBytesMax)
    const { address, scheme, trust } = sender
    this.sender = sender
    if (this.upgrade !== undefined && NEVER_OFFERED.test(this.upgrade)) this.upgrade = undefined
    if (RESPELLED.test(this.path)) {
      this.spelling = new Spelling(this.path)
      this.target = this.spelling.sent + this.target.slice(this.path.length)
      this.path = this.spelling.sent
    }
    this.remoteAddress = trust ? trust.clientOf(this.fields, address) : address
    this.version = http2 ? '2.0' : this.minorVersion === 1 ? '1.1' : '1.0'
    const type = http2 || this.hasBody ? this.fields.get('content-type') : undefined
    this.carriesMessages = type !== undefined && MESSAGES.test(type)
    this.idleLimit = this.carriesMessages ? 'tunnelIdleTimeoutMs' : 'bodyIdleTimeoutMs'
    this.responseLimit = this.carriesMessages ? 'tunnelIdleTimeoutMs' : 'responseTimeoutMs'
    this.pauseLimit = this.idleLimit
    this.isGrpc = http2 && this.carriesMessages && !type!.includes('connect+')
    const hops = LIMITED.has(this.method) ? this.fields.get('max-forwards') : undefined
    this.maxForwards = hops !== undefined && /^\d{1,9}$/.test(hops) ? Number(hops) : undefined
    this.scheme = trust ? schemeOf(this.fields, scheme) : scheme
  }

  /** Deadline that the client of a gRPC service sets, counted from the arrival of the request. */
  get timeoutMs(): number | undefined {
    return grpcTimeoutMs(this.fields.get('grpc-timeout'))
  }

  /** The content type with which the front reports its errors as a `grpc-status`. Undefined: it sends JSON. */
  get grpcType(): string | undefined {
    return (
      this.translation?.type ?? webTypeFor(this) ?? (this.isGrpc ? 'application/grpc' : undefined)
    )
  }

  get isOfUnknownClient(): boolean {
    return this.sender.trust?.isProxy(this.fields, this.remoteAddress) ?? isForwarded(this.fields)
  }

  get identity(): ClientIdentity | undefined {
    return this.sender.identity
  }

  get listener(): string | undefined {
    return this.sender.admission?.listener
  }

  get credentials(): string {
    const list = (name: string): string | undefined =>
      this.headers
        .flatMap(([each, value]) => (each.toLowerCase() === name ? [value] : []))
        .join() || undefined
    return this.namedCredentials ?? credentialsIn({ list })
  }

  findConnectionLogin(): ConnectionLogin | undefined {
    const forServer = this.fields.list('authorization')
    // A route can set it.
    const forProxy = this.fields.list('proxy-authorization')
    const begins =
      (forServer !== undefined && logsConnectionIn(forServer)) ||
      (forProxy !== undefined && logsConnectionIn(forProxy))
    this.connectionLogin = this.sender.loginOf?.(this.remoteAddress, begins)
    return this.connectionLogin
  }

  get publicHost(): string {
    const reported = this.sender.trust && reportedHost(this.fields, this.route?.host)
    return reported ?? this.host
  }

  header(name: string): string | undefined {
    return name === 'host' && this.host !== '' ? this.host : this.fields.get(name)
  }

  hasHeader(name: string, value: string | ValueTest): boolean {
    if (typeof value !== 'string') {
      return name === 'host' ? value(this.host) : this.fields.some(name, value)
    }
    return name === 'host' ? this.header(name) === value : this.fields.has(name, value)
  }

  setHeader(name: string, value: string | undefined): void {
    this.fields.remove(name.toLowerCase())
    if (value !== undefined) this.fields.add(name, value)
    this.#pairs = undefined
  }

  /** Removes guarded headers from the trailers, because some servers merge trailers into the headers. */
  passable(trailers: string): string {
    if (trailers === '' || this.guarded.length === 0) return trailers
    const fields = new Fields(`${trailers}\r\n`, 0)
    for (const name of this.guarded) fields.remove(name)
    return fields
      .pairs()
      .map(([name, value]) => `${name}: ${value}\r\n`)
      .join('')
  }

  get bytes(): number {
    return this.fields.text.length
  }

  get headers(): HeaderPairs {
    this.#pairs ??= this.fields.pairs()
    return this.#pairs
  }

  get passedHeaders(): HeaderPairs {
    const own = this.fields.copy(REQUEST_KEPT_NO_HOST, this.connection.nominated)
    const lines = `Host: ${this.host}\r\n${own}${this.#aboutClient()}\r\n`
    return new Fields(lines, 0, Number.POSITIVE_INFINITY).pairs()
  }

  /**
   * The head for `target`. `askContinue`: forward `Expect: 100-continue`, because no body byte has arrived yet.
   * `isAuthenticated`: the connection needs no token.
   */
  textFor(target: Target, askContinue: boolean, isAuthenticated = false): string {
    const host = this.sentHost ?? this.host
    const hostReplaced = this.hostReplaced || this.sentHost !== undefined
    const keep = hostReplaced
      ? REQUEST_KEPT_NO_HOST
      : this.expectContinue && askContinue
        ? REQUEST_KEPT_EXPECT
        : REQUEST_KEPT
    let out = `${this.method} ${this.rewritten ?? this.target} HTTP/1.1\r\n`
    if (host === '') out += `Host: ${authorityOf(target)}\r\n`
    else if (hostReplaced) out += `Host: ${host}\r\n`
    out += this.fields.copy(keep, this.connection.nominated)
    if (hostReplaced && this.expectContinue && askContinue) out += 'Expect: 100-continue\r\n'
    if (this.maxForwards !== undefined) out += `Max-Forwards: ${this.maxForwards - 1}\r\n`
    if (this.chunked) out += 'Transfer-Encoding: chunked\r\n'
    else if (this.contentLength >= 0) out += `Content-Length: ${this.contentLength}\r\n`
    else if (!BODILESS.has(this.method)) out += 'Content-Length: 0\r\n'
    out += this.#aboutClient()
    if (this.upgrade !== undefined) out += `Connection: Upgrade\r\nUpgrade: ${this.upgrade}\r\n`
    if (target.lines !== undefined) out += target.lines
    if (target.process !== undefined) {
      out += this.#holderLine()
      if (this.sender.trust !== undefined) out += `${HEADER.client}: ${this.remoteAddress}\r\n`
    }
    if (target.token && !isAuthenticated) out += `${HEADER.auth}: ${target.token}\r\n`
    return `${out}\r\n`
  }

  /** Tells a worker whose `Idempotency-Key` it is, if the front knows more than the headers show. */
  #holderLine(): string {
    const { login, sender, fields, namedCredentials } = this
    // That of a proxy says nothing about its clients.
    const certificate = sender.trust === undefined ? sender.identity?.login : undefined
    const key = (login ?? certificate ?? namedCredentials) && fields.list('idempotency-key')
    if (key === undefined) return ''
    const credentials = [
      login?.credentials ?? namedCredentials ?? credentialsIn(fields),
      certificate,
    ]
    const user = login?.user ?? certificate?.user ?? ''
    const headers =
      namedCredentials ?? (login?.coversHeaders ? undefined : senderHeadersIn(fields.flat()))
    const holder = keyHolder(key, user, JSON.stringify(credentials), headers)
    return `${HEADER.holder}: ${formatHolder(holder)}\r\n`
  }

  /** The lines about the client and its path. */
  #aboutClient(): string {
    const { address, scheme, trust, init } = this.sender
    const element = init.forwarded ? forwardedElement(address, scheme, this.host) : undefined
    let lines: string
    if (trust !== undefined) {
      lines = passedOnLines(this.fields, address, scheme, this.host, element)
    } else {
      lines = this.sender.lines
      // HTTP/1.0 requests may have no host.
      if (this.host !== '') lines += `X-Forwarded-Host: ${this.host}\r\n`
      if (element !== undefined) lines += `Forwarded: ${element}\r\n`
    }
    return init.via === undefined ? lines : `${lines}Via: ${this.version} ${init.via}\r\n`
  }
}

/** The address for `Host`, without the zone of an IPv6 address and without a default port. */
function authorityOf({ host, port, socketPath, secure }: Target): string {
  const name = host.includes(':') ? `[${host.split('%', 1)[0]}]` : host
  const isDefaultPort = socketPath !== undefined || port === (secure === true ? 443 : 80)
  return isDefaultPort ? name : `${name}:${port}`
}

type IdSettings = Pick<ConfigFile['front'], 'requestId' | 'trace'>

const REQUEST_ID = 'x-request-id'
/** Ids that are accepted from a client or proxy: safe in logs and headers. */
const ID = /^[!-~]{1,128}$/
/** Odd, so that its multiples differ until the counter wraps. */
const STEP = 0x9e3779b1
/** A number from `COUNT_MAX + 1` to twice that has eight hexadecimal digits. */
const COUNT_MAX = 0x0fffffff

/**
 * Assigns a request its id and its position in a trace. The front creates the id if the client sends none, and
 * forwards it to targets, workers and the access log. `of` returns undefined when both are off.
 */
export class RequestIds {
  readonly #random: Random
  readonly #keeps: IdSettings['requestId']
  /** Undefined: requests have no traces. */
  readonly #traces: Traces | undefined
  #prefix = ''
  #count = 0

  constructor({ random }: { random: Random }, { requestId, trace }: IdSettings) {
    this.#random = random
    this.#keeps = requestId
    this.#traces = trace && new Traces(random, trace.sample)
  }

  static of(deps: { random: Random }, settings: IdSettings): RequestIds | undefined {
    return settings.requestId || settings.trace ? new RequestIds(deps, settings) : undefined
  }

  /** `isTrusted`: a trusted proxy sent the request. Any client may continue a trace. */
  mark(head: ClientRequest, isTrusted: boolean): void {
    if (this.#keeps) {
      // `list` joins several lines to a value that is not a valid id.
      const sent = head.fields.list(REQUEST_ID)
      if (sent !== undefined && (isTrusted || this.#keeps === 'keep') && ID.test(sent)) {
        head.requestId = sent
      } else {
        head.fields.remove(REQUEST_ID)
        head.requestId = this.#nextId()
        head.fields.add('X-Request-Id', head.requestId)
      }
    }
    this.#traces?.mark(head)
  }

  /** A random prefix and a scrambled counter. That costs a quarter of a fully random id. */
  #nextId(): string {
    if (this.#count === 0) this.#prefix = randomHex(this.#random, 3)
    this.#count = (this.#count + 1) & COUNT_MAX
    return this.#prefix + (COUNT_MAX + 1 + (Math.imul(this.#count, STEP) & COUNT_MAX)).toString(16)
  }

  /** An id for input that is not a valid request. Undefined when requests get no ids. */
  newId(): string | undefined {
    return this.#keeps ? this.#nextId() : undefined
  }
}
