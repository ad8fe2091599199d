/** Access control of the admin API. */
import { createHash, timingSafeEqual } from 'node:crypto'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { isIP } from 'node:net'
import { isLoopback } from '../base/address.ts'
import { AriesError } from '../base/errors.ts'
import { adminTokens, matchesInConstantTime, withSpellings } from '../base/keys.ts'
import { DEV } from '../config/running.ts'
import type { Config } from '../config/schema.ts'
import { isOfOtherUser, otherUserRefused } from '../net/local-user.ts'
import { canBeRead } from '../net/member-tls.ts'
import { HEADER } from '../wire/headers.ts'
import type { Operation } from './operation.ts'

interface GuardInit {
  readonly terms: () => Pick<Config, 'admin' | 'encryption'>
  /** Keys of the cluster. None: the API belongs to the user of the member. */
  readonly keys: () => readonly string[]
  readonly isMember: (host: string) => boolean
}

type GuardedRequest = Pick<IncomingMessage, 'headers' | 'httpVersion' | 'socket'>

export class Guard {
  readonly #init: GuardInit

  constructor(init: GuardInit) {
    this.#init = init
  }

  /** Throws `ARIES_E_UNAUTHORIZED` when the request is not allowed, and sets the challenge header on `response`. */
  admit(operation: Operation, request: GuardedRequest, response: ServerResponse): void {
    if (isAboutReleases(operation) && canBeRead(request.socket)) {
      throw new AriesError(
        'ARIES_E_UNAUTHORIZED',
        'releases need TLS between machines, and this request came over a connection without TLS; use `aries push`, `aries rollback` or `aries releases`, which connect with TLS',
      )
    }
    const mustEncrypt = this.#init.terms().encryption !== 'preferred' && !this.#isForAll(operation)
    if (mustEncrypt && canBeRead(request.socket))
      throw new AriesError('ARIES_E_UNAUTHORIZED', PLAIN_REFUSED)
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
    if (this.#init.keys().length > 0 || isAboutReleases(operation))
      throw new AriesError('ARIES_E_UNAUTHORIZED', wordsFor(operation))
    throw isDirect(request) && this.#init.terms().admin.loopback !== false
      ? otherUserRefused()
      : new AriesError('ARIES_E_UNAUTHORIZED', LOGIN_NEEDED)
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
    if (isAboutReleases(operation) || !isDirect(request)) return false
    const hasKey = this.#init.keys().length > 0
    if (loopback === false && (hasKey || password !== '')) return false
    if (isForPassword(operation)) return true
    // Jobs run code, so no setting lets them do without the key.
    if (hasKey && isAboutJobs(operation)) return false
    // Under `aries dev`, a job can be any program.
    if (loopback === true && !(process.env[DEV] === '1' && isAboutJobs(operation))) return true
    // The key of `aries dev` may come from a file `.env`, which neither a browser nor a command reads.
    return (!hasKey || process.env[DEV] === '1') && !isOfOtherUser(request.socket)
  }

  /** Whether `Host` is a name that a third party cannot resolve to this machine (DNS rebinding). */
  #hasTrustedHost({ headers }: GuardedRequest): boolean {
    // Every browser sends a `Host`; some health checks do not.
    if (headers.host === undefined) return true
    const host = hostOf(headers.host)
    return isIP(host) !== 0 || host === 'localhost' || this.#init.isMember(host)
  }
}

const PLAIN_REFUSED =
  'this member refuses plain connections from other machines, which would show a password or token to the network; `aries` encrypts with the cluster key, and browsers need `admin.tls` and https; `encryption: preferred` allows plain connections'
const LOGIN_NEEDED =
  'this member has no cluster key, and this request needs a login, as does each one that comes through a proxy; `admin.password` gives read access, and a `key` all access'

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

const FORWARDED =
  /^(?:forwarded|via|cdn-loop|x-forwarded(?:-.+)?|x-real-ip|.+-(?:client|connecting)-ip|x-(?:original|envoy)-.+)$/

/** Whether the client itself runs on this machine, as far as the request tells. */
function isDirect(request: GuardedRequest): boolean {
  return isLocal(request.socket.remoteAddress) && !isByProxy(request)
}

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
