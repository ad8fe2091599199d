/** Access control of the admin API. */
import { createHash, timingSafeEqual } from 'node:crypto'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { isIP } from 'node:net'
import { isLoopback } from '../base/address.ts'
import { AriesError } from '../base/errors.ts'
import { adminTokens, matchesInConstantTime, withSpellings } from '../base/keys.ts'
import type { Logger } from '../base/log.ts'
import type { Config } from '../config/schema.ts'
import { canBeRead, plainRefused } from '../net/member-tls.ts'
import { HEADER } from '../wire/headers.ts'
import type { Operation } from './operation.ts'

interface GuardInit {
  readonly terms: () => Pick<Config, 'admin' | 'encryption'>
  /** Keys of the cluster. None: only the password protects the API. */
  readonly keys: () => readonly string[]
  readonly isMember: (host: string) => boolean
}

type GuardedRequest = Pick<IncomingMessage, 'headers' | 'httpVersion' | 'socket'>

export class Guard {
  readonly #log: Logger
  readonly #init: GuardInit
  #hasWarned = false

  constructor(deps: { readonly log: Logger }, init: GuardInit) {
    this.#log = deps.log
    this.#init = init
  }

  /** Throws `ARIES_E_UNAUTHORIZED` when the request is not allowed, and sets the challenge header on `response`. */
  admit(operation: Operation, request: GuardedRequest, response: ServerResponse): void {
    const mustEncrypt = this.#init.terms().encryption === 'required' && !this.#isForAll(operation)
    if (mustEncrypt && canBeRead(request.socket)) throw plainRefused()
    if (isAboutReleases(operation) && canBeRead(request.socket)) {
      throw new AriesError(
        'ARIES_E_UNAUTHORIZED',
        'releases need TLS between machines, and this request came over a connection without TLS; use `aries push`, `aries rollback` or `aries releases`, which connect with TLS',
      )
    }
    const isAuthenticated = this.#hasKey(request) || this.#hasPassword(operation, request)
    const why = refusalOfPage(request, isAuthenticated || this.#hasTrustedHost(request))
    if (why !== undefined) {
      // A login would not help here, but a Basic challenge would make a browser ask for one.
      response.setHeader('www-authenticate', KEY_CHALLENGE)
      throw new AriesError('ARIES_E_UNAUTHORIZED', why)
    }
    if (isAuthenticated || this.#isOpen(operation, request)) return
    const canLogIn = this.#init.terms().admin.password !== '' && isForPassword(operation)
    response.setHeader(
      'www-authenticate',
      canLogIn ? [PASSWORD_CHALLENGE, KEY_CHALLENGE] : KEY_CHALLENGE,
    )
    throw new AriesError('ARIES_E_UNAUTHORIZED', wordsFor(operation))
  }

  /** Whether a request that was admitted may also use `operation`. */
  allows(operation: Operation, request: GuardedRequest): boolean {
    return (
      this.#hasKey(request) ||
      this.#hasPassword(operation, request) ||
      this.#isOpen(operation, request)
    )
  }

  #hasKey({ headers }: GuardedRequest): boolean {
    const keys = this.#init.keys()
    const shown = headers[HEADER.auth]?.toString() ?? credentials(headers.authorization, 'bearer')
    return (
      shown !== undefined &&
      keys.length > 0 &&
      matchesInConstantTime(adminTokens(withSpellings(keys)), shown)
    )
  }

  #hasPassword(operation: Operation, { headers }: GuardedRequest): boolean {
    const { password } = this.#init.terms().admin
    const shown = credentials(headers.authorization, 'basic')
    if (password === '' || shown === undefined || !isForPassword(operation)) return false
    const text = Buffer.from(shown, 'base64').toString()
    return isSameText(text.slice(text.indexOf(':') + 1), password)
  }

  #isForAll(operation: Operation): boolean {
    return this.#init.terms().admin.open.some((path) => operation.http === `GET ${path}`)
  }

  #isOpen(operation: Operation, request: GuardedRequest): boolean {
    const { password, loopback } = this.#init.terms().admin
    if (this.#isForAll(operation)) return true
    if (isAboutReleases(operation)) return false
    const hasKey = this.#init.keys().length > 0
    // Jobs run code and their output may be secret: they need the key, even from loopback.
    if (isAboutJobs(operation) && hasKey) return false
    const isForwarded = isByProxy(request)
    if (!hasKey && password === '') {
      if (isForwarded) this.#warn()
      return true
    }
    return loopback && !isForwarded && isLocal(request.socket.remoteAddress)
  }

  /** Whether `Host` is a name that a third party cannot resolve to this machine (DNS rebinding). */
  #hasTrustedHost({ headers }: GuardedRequest): boolean {
    // Every browser sends a `Host`; some health checks do not.
    if (headers.host === undefined) return true
    const host = hostOf(headers.host)
    return isIP(host) !== 0 || host === 'localhost' || this.#init.isMember(host)
  }

  #warn(): void {
    if (this.#hasWarned) return
    this.#hasWarned = true
    this.#log.warn(
      'a proxy forwards requests to the admin port, so every client of that proxy can use the admin API without a login; set a `key` or `admin.password`',
    )
  }
}

const KEY_CHALLENGE = 'Bearer realm="Aries"'
const PASSWORD_CHALLENGE = 'Basic realm="Aries", charset="UTF-8"'

/** Why a request is refused: it comes from a web page, or has neither credentials nor a trusted `Host`. */
function refusalOfPage({ headers }: GuardedRequest, isAuthenticated: boolean): string | undefined {
  if (isAuthenticated && headers.origin === undefined) return undefined
  return 'the admin API refuses this request: its `Host` must be an IP address, localhost or a host of the cluster file, and it must not come from another web page'
}

function wordsFor(operation: Operation): string {
  const how =
    'set ARIES_CLUSTER_KEY, or run `aries` where it can read the configuration and its key file'
  if (isAboutJobs(operation)) return `jobs need the key of the cluster: ${how}`
  if (isAboutReleases(operation)) return `releases need the key of the cluster: ${how}`
  const log = isForPassword(operation) ? '; browsers log in with `admin.password`' : ''
  return `this request needs the key of the cluster: ${how}${log}`
}

function isAboutJobs(operation: Operation): boolean {
  return operation.http.includes(' /api/jobs')
}

function isAboutReleases(operation: Operation): boolean {
  return operation.http.includes(' /api/releases')
}

/** The password shows the page and the lists, but no state of workers and no output. */
function isForPassword(operation: Operation): boolean {
  return operation.http.startsWith('GET ') && !operation.isPrivate && !isAboutJobs(operation)
}

const FORWARDED = /^(?:forwarded|via|x-forwarded(?:-.+)?|x-real-ip|x-client-ip|x-original-.+)$/

/** Whether a proxy on this machine forwarded the request. The remote address is then the proxy's own. */
function isByProxy({ headers, httpVersion }: GuardedRequest): boolean {
  // By default nginx adds no header, but it speaks HTTP/1.0 to its servers.
  if (httpVersion === '1.0') return true
  // Other proxies keep the `Host` that their client sent.
  if (headers.host !== undefined && !isLoopback(hostOf(headers.host))) return true
  return Object.keys(headers).some((name) => FORWARDED.test(name))
}

function isLocal(address: string | undefined): boolean {
  return address !== undefined && isLoopback(address.replace(/^::ffff:/i, ''))
}

function hostOf(header: string): string {
  return header
    .replace(/:\d*$/, '')
    .replace(/^\[|\]$/g, '')
    .toLowerCase()
}

function credentials(header: string | undefined, scheme: string): string | undefined {
  const [name, value] = header?.trim().split(/ +/) ?? []
  return name?.toLowerCase() === scheme ? value : undefined
}

function isSameText(a: string, b: string): boolean {
  const digest = (text: string): Buffer => createHash('sha256').update(text).digest()
  return timingSafeEqual(digest(a), digest(b))
}
