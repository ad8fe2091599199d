/** Identities of clients with certificates, at listeners with `clientAuth`. */
import { hash } from 'node:crypto'
import type { TLSSocket } from 'node:tls'
import type { Connection } from '../../net/connection.ts'
import type { ClientIdentity } from '../plan/request.ts'

export interface ClientAuth {
  /** The authorities (PEM). */
  readonly ca: string
  readonly verify: 'required' | 'optional'
  readonly subjectHeader?: string | undefined
}

const identities = new WeakMap<Connection, ClientIdentity>()

export function identityOf(socket: Connection): ClientIdentity | undefined {
  return identities.get(socket)
}

/** Call it after the handshake. A client without a valid certificate gets an HTTP error that names the fault. */
export function setIdentity(socket: TLSSocket, terms: ClientAuth): void {
  const certificate = socket.getPeerX509Certificate()
  if (certificate !== undefined && socket.authorized) {
    const { subjectHeader } = terms
    const subject = subjectText(certificate.subject)
    const { issuer, subjectAltName } = certificate
    const login = { user: subject || subjectAltName, credentials: `${issuer}\n${subjectAltName}` }
    identities.set(socket, subjectHeader ? { login, header: [subjectHeader, subject] } : { login })
  } else if (terms.verify === 'required') {
    const why = certificate && String(socket.authorizationError)
    const fault = why ? `is not valid: ${why}` : 'is missing'
    identities.set(socket, { fault: `the certificate of the client ${fault}` })
  }
}

/**
 * The subject in one line, as OpenSSL and nginx write it (RFC 2253): `CN=ann,O=Shop`. Node has a line for
 * each part, in the opposite order.
 */
function subjectText(subject: string): string {
  const text = subject.split('\n').reverse().join(',')
  return Buffer.from(text.replace(/\p{Cc}/gu, ' ')).toString('latin1')
}

/**
 * TLS options for client certificates. The session context prevents that a client resumes a session of another
 * listener and bypasses the check.
 */
export function clientAuthOptions(terms: ClientAuth | undefined) {
  if (terms === undefined) return {}
  return { ca: terms.ca, sessionIdContext: hash('sha256', `client-auth ${terms.ca}`).slice(0, 32) }
}
