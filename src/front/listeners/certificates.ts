import { randomBytes } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import type { CertificateEnd } from '../../admin/api.ts'
import {
  type Certificate,
  type CertificateFiles,
  dateOf,
  expiresSoon,
  mayBeCut,
  readCaCertificates,
  readCertificate,
  replacementProblem,
  validityProblem,
} from '../../base/certificate.ts'
import { AriesError } from '../../base/errors.ts'
import { fileFingerprint } from '../../base/files.ts'
import type { Logger } from '../../base/log.ts'
import { upstreamTlsOf } from '../../config/backends.ts'
import { addressOf, tlsOf } from '../../config/routes.ts'
import type { Listener, Route } from '../../config/schema.ts'
import type { UpstreamTls } from '../upstreams/upstream-tls.ts'
import type { ClientAuth } from './client-auth.ts'

/** The part of a certificate that the shards need. */
export interface Served extends Pick<Certificate, 'cert' | 'key' | 'names'> {
  /** Unique in this process. */
  readonly id: number
}

export interface TlsTerms {
  /**
   * The first one is for clients that name no host, or an unknown one. Empty while the first one is
   * being obtained: handshakes fail.
   */
  readonly certificates: readonly Served[]
  readonly minVersion: 'TLSv1.2' | 'TLSv1.3'
  readonly ciphers?: string | undefined
  /** The ALPN protocols of a TCP listener, the preferred one first. */
  readonly alpn?: readonly string[] | undefined
  /** Requests without TLS are redirected to https. */
  readonly redirectHttp: boolean
  /** Undefined: clients need no certificates. */
  readonly clientAuth: ClientAuth | undefined
  /** The same in all shards, so that a client can resume its session at any of them. */
  readonly ticketKeys: Uint8Array
}

/** The parts of the configuration that use certificates. */
interface CertificateUsers {
  readonly listeners: readonly Listener[]
  readonly routes: readonly Route[]
}

/** Initial value, before the first load. */
const NOBODY: CertificateUsers = { listeners: [], routes: [] }

/** Interval of checks for replaced certificate files. */
const CHECK_MS = 2_000
/** Added for each file, so that watching thousands takes only a small part of a core. */
const CHECK_MS_PER_FILE = 0.5
/** Files that are read at a time. More would hold up the other users of the thread pool, and use up file descriptors. */
const BATCH_SIZE = 32
/** Refused certificates are checked again after this time: they, or the ones in use, may have changed validity. */
const RECHECK_MS = 60_000
const TICKET_KEYS_BYTES = 48
const DAY_MS = 86_400_000
/**
 * Lifetime of the session ticket keys, which can decrypt the connections of that time. Each process has its own (RFC
 * 9325 §3.4).
 */
const TICKET_KEYS_MS = DAY_MS

/** A certificate in use. */
export interface HeldCertificate {
  readonly files: CertificateFiles
  readonly certificate: Certificate
  /** Why the present files were refused; undefined if they are in use. */
  readonly refused: string | undefined
}

interface InUse {
  /** Name of its file, or `BY_ACME`. */
  readonly file: string
  readonly certificate: Certificate
}

/** Replaces the file name of a certificate that was obtained by ACME. */
const BY_ACME = 'by ACME'

/** The expiry date of a certificate in use. */
interface CertificatesDeps {
  readonly log: Logger
  /** Called when `terms` have changed. */
  readonly changed: () => void
}

/** The certificates of all listeners and of TLS to upstreams. Changed files are read again. */
export class Certificates {
  readonly #deps: CertificatesDeps
  #ticketKeys = newTicketKeys()
  #terms: Read['terms'] = new Map()
  #upstreams: ReadonlyMap<string, UpstreamTls> = new Map()
  /** By the names of their files. */
  #held: ReadonlyMap<string, HeldCertificate> = new Map()
  #issued: ReadonlyMap<string, Certificate> = new Map()
  #users = NOBODY
  #warnAgainMs = 0
  #recheckMs = 0
  #fingerprints: Fingerprints = new Map()
  /** The fingerprints of the files from which a certificate was read. */
  readonly #sources = new WeakMap<Certificate, string>()
  /** The certificates of authorities that are in use, by file. */
  #authorities: ReadonlyMap<string, string> = new Map()
  /** A file may be half written, so the next check reads it again. */
  #awaitsFile = false
  #isWatching = false
  #timer: NodeJS.Timeout | undefined
  #ticketTimer: NodeJS.Timeout | undefined

  /** `init`: the certificates of the previous process, which stay in use if the files are worse by now. */
  constructor(deps: CertificatesDeps, init: { certificates?: readonly HeldCertificate[] } = {}) {
    this.#deps = deps
    this.#held = new Map(init.certificates?.map((held) => [nameOf(held.files), held]))
  }

  /** By name of the listener. Listeners without TLS are missing. */
  get terms(): ReadonlyMap<string, TlsTerms> {
    const terms = new Map<string, TlsTerms>()
    for (const listener of this.#users.listeners) {
      const own = this.#terms.get(addressOf(listener))
      if (!own) continue
      // Certificates from files come first.
      const domains = tlsOf(listener)?.acme?.domains ?? []
      const issued = domains.flatMap((domain) => this.#issued.get(domain) ?? [])
      const certificates = [...own.certificates, ...issued.map(served)]
      terms.set(addressOf(listener), { ...own, certificates, ticketKeys: this.#ticketKeys })
    }
    return terms
  }

  /** By URL. Upstreams without TLS settings are missing. */
  get upstreams(): ReadonlyMap<string, UpstreamTls> {
    return this.#upstreams
  }

  get held(): readonly HeldCertificate[] {
    return [...this.#held.values()]
  }

  /** Replaces the certificates that were obtained by ACME, by domain. */
  setIssued(issued: ReadonlyMap<string, Certificate>): void {
    if (isDeepStrictEqual(issued, this.#issued)) return
    this.#issued = issued
    if (this.#isWatching) this.#deps.changed()
  }

  /** Notes about the certificates for the operator. */
  notes(): string[] {
    const nowMs = Date.now()
    return [
      ...this.held.flatMap(({ refused }) =>
        refused === undefined ? [] : [`${refused}; the old one stays in use`],
      ),
      ...this.#inUse().flatMap((each) => endOf(each, nowMs) ?? []),
    ]
  }

  ends(): CertificateEnd[] {
    return this.#inUse().map(({ file, certificate: { subject, fromMs, untilMs } }) => ({
      file,
      subject,
      fromMs,
      untilMs,
    }))
  }

  #inUse(): InUse[] {
    return [
      ...this.held.map(({ files, certificate }) => ({ file: files.cert, certificate })),
      ...Array.from(this.#issued.values(), (certificate) => ({ file: BY_ACME, certificate })),
    ]
  }

  /**
   * Reads all certificates. When a file cannot be used, throws `ARIES_E_CONFIG` and changes
   * nothing. When the file of a certificate in use was replaced by an unfit one, the old
   * certificate stays.
   */
  async load(users: CertificateUsers): Promise<void> {
    const fingerprints = await fingerprintsOf(users)
    this.#apply(await this.#read(users, fingerprints, this.#fingerprints))
    this.#users = users
    this.#fingerprints = fingerprints
    this.#checkLater()
  }

  /** Begins to watch the files. */
  start(): void {
    this.#isWatching = true
    this.#checkLater()
    this.#ticketTimer = setInterval(() => {
      this.#ticketKeys = newTicketKeys()
      this.#deps.changed()
    }, TICKET_KEYS_MS).unref()
  }

  stop(): void {
    this.#isWatching = false
    clearTimeout(this.#timer)
    clearInterval(this.#ticketTimer)
  }

  #checkLater(): void {
    clearTimeout(this.#timer)
    if (!this.#isWatching || this.#fingerprints.size === 0) return
    this.#timer = setTimeout(
      () => void this.#check(),
      CHECK_MS + CHECK_MS_PER_FILE * this.#fingerprints.size,
    ).unref()
  }

  async #check(): Promise<void> {
    const users = this.#users
    const fingerprints = await fingerprintsOf(users)
    const isLate = this.held.some(({ refused }) => refused) && Date.now() >= this.#recheckMs
    const earlier = this.#fingerprints
    const isDue = isLate || this.#awaitsFile || !isDeepStrictEqual(fingerprints, earlier)
    if (isDue && users === this.#users) {
      this.#fingerprints = fingerprints
      this.#awaitsFile = false
      try {
        const read = await this.#read(users, fingerprints, earlier)
        if (users !== this.#users) return
        if (this.#apply(read)) {
          this.#deps.log.info('certificates were replaced')
          this.#deps.changed()
        }
      } catch (thrown) {
        const { message } = thrown as Error
        this.#deps.log.warn(
          { why: message },
          'the certificates are not replaced, because the changed files cannot be used; the old certificates stay in use',
        )
      }
    }
    if (Date.now() >= this.#warnAgainMs) this.#warnOfExpiry()
    if (users === this.#users) this.#checkLater()
  }

  async #read(
    users: CertificateUsers,
    fingerprints: Fingerprints,
    earlier: Fingerprints,
  ): Promise<Read> {
    const chosen = new Map<string, Promise<HeldCertificate>>()
    const load = async (files: CertificateFiles, isServer: boolean): Promise<Certificate> => {
      const name = nameOf(files)
      const choice =
        chosen.get(name) ??
        this.#choose(
          files,
          isServer,
          `${fingerprints.get(files.cert)} ${fingerprints.get(files.key)}`,
          earlier,
        )
      chosen.set(name, choice)
      return (await choice).certificate
    }
    const authorities = new Map<string, string>()
    const loadAuthorities = async (file: string): Promise<string> => {
      const [before, now] = [this.#authorities.get(file), await readCaCertificates(file)]
      const text = before && (await this.#waitIfCut(file, before, now, earlier)) ? before : now
      authorities.set(file, text)
      return text
    }
    const read = await readAll(users, load, loadAuthorities)
    const held = await Promise.all(chosen.values())
    return { ...read, authorities, held: new Map(held.map((each) => [nameOf(each.files), each])) }
  }

  /** Returns whether the certificates `before` stay in use until the next check. */
  async #waitIfCut(
    file: string,
    before: string,
    now: string,
    earlier: Fingerprints,
  ): Promise<boolean> {
    if (!(await mayBeCut(file, earlier.get(file), before, now))) return false
    this.#awaitsFile = true
    return true
  }

  /** Reads the files. Keeps the certificate in use if the new one is worse. */
  async #choose(
    files: CertificateFiles,
    isServer: boolean,
    source: string,
    earlier: Fingerprints,
  ): Promise<HeldCertificate> {
    const held = this.#held.get(nameOf(files))
    const before = held?.certificate
    const nowMs = Date.now()
    const isUnfit = (it: Certificate): boolean => validityProblem(it, isServer, nowMs) !== undefined
    if (before && this.#sources.get(before) === source)
      return { files, certificate: before, refused: undefined }
    try {
      const read = await readCertificate(files)
      if (before && (await this.#waitIfCut(files.cert, before.cert, read.cert, earlier)))
        return { files, certificate: before, refused: undefined }
      const certificate = before && isDeepStrictEqual(read, before) ? before : read
      // A starting front accepts an unfit certificate, because it has no better one. A running front refuses it,
      // unless the one in use is unfit too.
      const isNeeded = before ? isUnfit(before) : this.#users === NOBODY
      const fault =
        validityProblem(certificate, isServer, nowMs) ??
        (before && isServer ? replacementProblem(before, certificate) : undefined)
      if (fault !== undefined && !isNeeded) throw unfit(files, fault)
      this.#sources.set(certificate, source)
      return { files, certificate, refused: undefined }
    } catch (thrown) {
      if (before === undefined) throw thrown
      // Perhaps a renewal has written only one of the two files so far. The next check finds both.
      const { message } = thrown as Error
      if (message !== held?.refused) {
        this.#deps.log.warn(
          { why: message },
          'certificate not replaced, keeping the old one, because the changed files cannot be used',
        )
      }
      return { files, certificate: before, refused: message }
    }
  }

  /** Returns whether other certificates than before are in use. */
  #apply({ terms, upstreams, held, authorities }: Read): boolean {
    const isSame = isDeepStrictEqual([terms, upstreams], [this.#terms, this.#upstreams])
    this.#terms = terms
    this.#upstreams = upstreams
    this.#held = held
    this.#authorities = authorities
    this.#recheckMs = Date.now() + RECHECK_MS
    if (!isSame) this.#warnOfExpiry()
    return !isSame
  }

  #warnOfExpiry(): void {
    const nowMs = Date.now()
    this.#warnAgainMs = nowMs + DAY_MS
    for (const each of this.#inUse()) {
      for (const words of endOf(each, nowMs) ?? []) this.#deps.log.warn(words)
    }
  }
}

/**
 * Returns a warning for each certificate that expires soon. Throws `ARIES_E_CONFIG` when a running
 * front would refuse one.
 */
export async function checkCertificates(users: CertificateUsers): Promise<string[]> {
  const warnings: string[] = []
  const nowMs = Date.now()
  await readAll(
    users,
    async (files, isServer) => {
      const certificate = await readCertificate(files)
      const fault = validityProblem(certificate, isServer, nowMs)
      if (fault !== undefined) throw unfit(files, fault)
      warnings.push(...(endOf({ file: files.cert, certificate }, nowMs) ?? []))
      return certificate
    },
    readCaCertificates,
  )
  return warnings
}

type Load = (files: CertificateFiles, isServer: boolean) => Promise<Certificate>
type LoadAuthorities = (file: string) => Promise<string>

interface Read {
  readonly terms: Map<string, Omit<TlsTerms, 'ticketKeys'>>
  readonly upstreams: Map<string, UpstreamTls>
  readonly held: Map<string, HeldCertificate>
  readonly authorities: Map<string, string>
}

async function readAll(
  { listeners, routes }: CertificateUsers,
  read: Load,
  readAuthorities: LoadAuthorities,
): Promise<Pick<Read, 'terms' | 'upstreams'>> {
  const [terms, upstreams] = await Promise.all([
    readListeners(listeners, read, readAuthorities),
    readUpstreams({ listeners, routes }, read, readAuthorities),
  ])
  return { terms, upstreams }
}

async function readListeners(
  listeners: readonly Listener[],
  read: Load,
  readAuthorities: LoadAuthorities,
): Promise<Read['terms']> {
  const terms: Read['terms'] = new Map()
  for (const listener of listeners) {
    const tls = tlsOf(listener)
    if (tls === undefined) continue
    const { certificates, minVersion, ciphers, alpn, redirectHttp = false, clientAuth } = tls
    const loaded = await inBatches(certificates, (files) => read(files, true))
    terms.set(addressOf(listener), {
      certificates: loaded.map(served),
      minVersion,
      ciphers,
      alpn,
      redirectHttp,
      clientAuth: clientAuth && { ...clientAuth, ca: await readAuthorities(clientAuth.ca) },
    })
  }
  return terms
}

export function newTicketKeys(): Uint8Array {
  return new Uint8Array(randomBytes(TICKET_KEYS_BYTES))
}

const servedParts = new WeakMap<Certificate, Served>()
let lastId = 0

function served(certificate: Certificate): Served {
  const { cert, key, names } = certificate
  return servedParts.getOrInsertComputed(certificate, () => ({ id: ++lastId, cert, key, names }))
}

async function inBatches<T, R>(all: readonly T[], map: (one: T) => Promise<R>): Promise<R[]> {
  const results: R[] = []
  for (let i = 0; i < all.length; i += BATCH_SIZE)
    results.push(...(await Promise.all(all.slice(i, i + BATCH_SIZE).map(map))))
  return results
}

async function readUpstreams(
  users: CertificateUsers,
  read: Load,
  readAuthorities: LoadAuthorities,
): Promise<Map<string, UpstreamTls>> {
  const all = new Map<string, UpstreamTls>()
  for (const [url, { ca, cert, key, serverName, verify }] of upstreamTlsOf(users)) {
    const own = cert && key ? await read({ cert, key }, false) : undefined
    const authorities = ca && (await readAuthorities(ca))
    all.set(url, { ca: authorities, cert: own?.cert, key: own?.key, serverName, verify })
  }
  return all
}

function nameOf({ cert, key }: CertificateFiles): string {
  return `${cert}\n${key}`
}

function unfit({ cert }: CertificateFiles, why: string): AriesError {
  return new AriesError('ARIES_E_CONFIG', `certificate ${cert} cannot be used: ${why}`)
}

/** A warning when the certificate is not valid or expires soon; otherwise undefined. */
function endOf({ file, certificate: it }: InUse, nowMs: number): [string] | undefined {
  const fault = validityProblem(it, false, nowMs)
  if (fault !== undefined)
    return [`the certificate ${file} of ${it.subject} is not valid: ${fault}; replace it`]
  if (!expiresSoon(it, nowMs)) return undefined
  return [
    `the certificate ${file} of ${it.subject} expires on ${dateOf(it.untilMs)}; check its renewal`,
  ]
}

/** By file. One changes when its file is written or replaced. */
type Fingerprints = ReadonlyMap<string, string>

async function fingerprintsOf({ listeners, routes }: CertificateUsers): Promise<Fingerprints> {
  const terms = listeners.flatMap((listener) => tlsOf(listener) ?? [])
  const pairs = terms.flatMap(({ certificates }) => certificates)
  const upstreams = [...upstreamTlsOf({ listeners, routes }).values()]
  const files = [
    ...pairs.flatMap(({ cert, key }) => [cert, key]),
    ...terms.map(({ clientAuth }) => clientAuth?.ca),
    ...upstreams.flatMap(({ ca, cert, key }) => [ca, cert, key]),
  ]
  const distinct = [...new Set(files)].filter((file) => file !== undefined)
  return new Map(
    await inBatches(distinct, async (file) => [file, await fileFingerprint(file)] as const),
  )
}
