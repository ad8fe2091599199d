/** Identities of clients with certificates, at listeners with `clientAuth`. */
import { X509Certificate } from 'node:crypto'
import type { Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import type { Connection } from '../../net/connection.ts'
import type { HeaderPairs } from '../../route/headers.ts'
import type { ClientIdentity } from '../../route/request.ts'
import { subjectOf } from './subject.ts'

export interface ClientAuth {
  /** The authorities (PEM). */
  readonly ca: string
  readonly verify: 'required' | 'optional'
  readonly subjectHeader?: string | undefined
  readonly certificateHeader?: string | undefined
  readonly chainHeader?: string | undefined
  readonly certificateFormat?: 'rfc9440' | 'pem' | undefined
}

/** The names of the request headers that describe a client's certificate. */
export function identityHeaders(terms: ClientAuth | undefined): string[] {
  // A target that reads one header of RFC 9440 trusts the other, too (section 2.4).
  const standard =
    (terms?.certificateHeader ?? terms?.chainHeader) ? ['Client-Cert', 'Client-Cert-Chain'] : []
  return [...standard, terms?.subjectHeader, terms?.certificateHeader, terms?.chainHeader].filter(
    (name) => name !== undefined,
  )
}

/** Most certificates whose sessions can be resumed. */
const CHECKED_MAX = 10_000

const identities = new WeakMap<Connection, ClientIdentity>()

export function identityOf(socket: Connection): ClientIdentity | undefined {
  return identities.get(socket)
}

/** Why a raw TCP client must not be served. Its session may have been resumed just as its certificate expired. */
export function certificateFaultOf(socket: Connection): string | undefined {
  const { fault, untilMs = Number.POSITIVE_INFINITY } = identities.get(socket) ?? {}
  return fault ?? (Date.now() < untilMs ? undefined : 'the certificate of the client has expired')
}

/**
 * The client certificates of one listener in one shard. OpenSSL checks a certificate only in a full handshake: a
 * resumed session repeats the old result, has no chain, and gets a new ticket. So this class remembers until when
 * each result holds, and says when the tickets must become invalid.
 */
export class ClientChecks {
  readonly #terms: ClientAuth
  readonly #authorities: readonly X509Certificate[]
  readonly #acceptedMs = new WeakMap<Socket, number>()
  /** Fingerprint → the time at which its chain expires. */
  readonly #checked = new Map<string, number>()
  /** From then on, a ticket may carry a result that is out of date. */
  #ticketsUntilMs = Number.POSITIVE_INFINITY

  constructor(terms: ClientAuth) {
    this.#terms = terms
    this.#authorities = terms.ca.split(/(?=-----BEGIN )/).map((pem) => new X509Certificate(pem))
  }

  /** Call it before the handshake. Returns whether the keys of the tickets must be replaced first. */
  begin(raw: Socket): boolean {
    const nowMs = Date.now()
    this.#acceptedMs.set(raw, nowMs)
    if (this.#checked.size >= CHECKED_MAX) this.#checked.clear()
    else if (nowMs < this.#ticketsUntilMs) return false
    this.#ticketsUntilMs = Number.POSITIVE_INFINITY
    return true
  }

  /** Call it after the handshake. A client without a valid certificate gets an HTTP error that names the fault. */
  finish(socket: TLSSocket, raw: Socket | undefined): void {
    const identity = this.#identify(socket, (raw && this.#acceptedMs.get(raw)) ?? 0)
    identities.set(socket, identity)
    const { untilMs = Number.POSITIVE_INFINITY } = identity
    this.#ticketsUntilMs = Math.min(this.#ticketsUntilMs, untilMs)
  }

  #identify(socket: TLSSocket, acceptedMs: number): ClientIdentity {
    const certificate = socket.getPeerX509Certificate()
    if (certificate === undefined) return this.#refused('is missing')
    if (!socket.authorized) {
      const [untilMs] = comingMs(certificate.validFromDate, acceptedMs)
      const refused = this.#refused(`is not valid: ${socket.authorizationError}`)
      return untilMs === undefined ? refused : { ...refused, untilMs }
    }
    const { fingerprint256, issuer, subjectAltName } = certificate
    if (!socket.isSessionReused()) {
      this.#checked.set(fingerprint256, this.#chainEndMs(certificate, acceptedMs))
    }
    const untilMs = this.#checked.get(fingerprint256) ?? 0
    const subject = subjectOf(certificate)
    const login = { user: subject || subjectAltName, credentials: `${issuer}\n${subjectAltName}` }
    const headers = this.#headersOf(certificate, subject)
    return { untilMs, login, ...(headers.length > 0 && { headers }) }
  }

  #headersOf(certificate: X509Certificate, subject: string): HeaderPairs {
    const { subjectHeader, certificateHeader, chainHeader, certificateFormat } = this.#terms
    const encode = (all: readonly X509Certificate[]): string =>
      certificateFormat === 'pem'
        ? encodeURIComponent(all.join(''))
        : all.map(({ raw }) => `:${raw.toString('base64')}:`).join(', ')
    const sent = new Set([certificate])
    for (const { issuerCertificate } of sent) if (issuerCertificate) sent.add(issuerCertificate)
    const headers: [string, string][] = []
    if (subjectHeader) headers.push([subjectHeader, subject])
    if (certificateHeader) headers.push([certificateHeader, encode([certificate])])
    if (chainHeader && sent.size > 1) headers.push([chainHeader, encode([...sent].slice(1))])
    return headers
  }

  #refused(why: string): ClientIdentity {
    const isRequired = this.#terms.verify === 'required'
    return isRequired ? { fault: `the certificate of the client ${why}` } : {}
  }

  /**
   * Node does not tell which chain OpenSSL has verified. So all possible issuers count, except those that had expired
   * before the handshake. A time that is too early only costs a new handshake.
   */
  #chainEndMs(certificate: X509Certificate, acceptedMs: number): number {
    const chain = new Set([certificate])
    // The loop also visits the issuers that it adds. `issuerCertificate` is the next one that the client has sent.
    for (const each of chain) {
      if (each.issuerCertificate) chain.add(each.issuerCertificate)
      for (const authority of this.#authorities)
        if (each.checkIssued(authority)) chain.add(authority)
    }
    const endsMs = [...chain].flatMap(({ validToDate }) => comingMs(validToDate, acceptedMs))
    return Math.min(certificate.validToDate.getTime(), ...endsMs)
  }
}

/** The times after `nowMs` at which OpenSSL may find that `date` has passed. It counts in seconds. */
function comingMs(date: Date, nowMs: number): number[] {
  return [date.getTime(), date.getTime() + 1_000].filter((ms) => ms > nowMs)
}
