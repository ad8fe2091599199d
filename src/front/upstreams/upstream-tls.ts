/** Connections to upstreams, with and without TLS. */

import { isIP, Socket } from 'node:net'
import { connect, createSecureContext, type SecureContext, type TLSSocket } from 'node:tls'
import { connectSecurely } from '../../net/member-tls.ts'
import { lookupOf, type UpstreamAddress } from './addresses.ts'

/** How the front verifies an upstream and authenticates to it. Certificates and keys are PEM. */
export interface UpstreamTls {
  /** Certificate authorities to trust; undefined: those of Node. */
  readonly ca?: string | undefined
  readonly cert?: string | undefined
  readonly key?: string | undefined
  /** Name for SNI that the certificate must match; undefined: the host. */
  readonly serverName?: string | undefined
  /** False: any certificate is accepted. */
  readonly verify: boolean
}

type Endpoint = Pick<UpstreamAddress, 'host' | 'port' | 'socketPath' | 'ips' | 'copy'>

/** Bytes to send before everything else, or a function that returns them when the socket has connected. */
export type First = Buffer | ((socket: Socket) => Buffer)

function sendFirst(socket: Socket, first: First): void {
  if (typeof first !== 'function') socket.write(first)
  else socket.prependOnceListener('connect', () => socket.write(first(socket)))
}

/** The server gets plain bytes. The way to the relay of a copy is encrypted, and is open at `secureConnect`. */
export function connectClear(endpoint: Endpoint, first?: First): Socket {
  const { copy } = endpoint
  const socket = copy?.relay
    ? connectSecurely(copy.relay, copy.relay.key, copy.id)
    : connectDirectly(endpoint)
  if (first !== undefined) sendFirst(socket, first)
  return socket
}

function connectDirectly({ host, port, socketPath, ips }: Endpoint): Socket {
  const socket = new Socket().setNoDelay()
  return socketPath === undefined
    ? socket.connect({ host, port, lookup: lookupOf(ips) })
    : socket.connect(socketPath)
}

const DEFAULT_TLS: UpstreamTls = { verify: true }

interface TlsSession {
  readonly ticket: Buffer
  /** When a certificate of its full handshake expires. A resumed handshake checks none, and gives a new ticket. */
  readonly untilMs: number
}

function chainEndMs(socket: TLSSocket): number {
  const chain = new Set([socket.getPeerCertificate(true)])
  // The loop also visits the issuers that it adds. A closed socket has no certificate.
  for (const each of chain) if (each?.issuerCertificate) chain.add(each.issuerCertificate)
  return Math.min(...Array.from(chain, (each) => Date.parse(each?.valid_to)))
}

/** Opens TLS connections to one upstream and resumes its TLS sessions. */
export class TlsConnector {
  readonly #address: Endpoint
  readonly #terms: UpstreamTls
  readonly #context: SecureContext
  readonly #sessions = new Map<string | undefined, TlsSession>()

  constructor(address: Endpoint, terms: UpstreamTls = DEFAULT_TLS) {
    const { ca, cert, key } = terms
    this.#address = address
    this.#terms = terms
    this.#context = createSecureContext({ ...(ca && { ca }), ...(cert && { cert, key }) })
  }

  /** Fails if the upstream does not agree to `h2`. `first`: bytes to send before the handshake. */
  connect(protocol: 'http/1.1' | 'h2' | undefined, first?: First): TLSSocket {
    const { host, port, ips } = this.#address
    const lookup = lookupOf(ips)
    const { serverName, verify } = this.#terms
    const last = this.#sessions.get(protocol)
    const session = last !== undefined && Date.now() < last.untilMs ? last.ticket : undefined
    const clear = first && new Socket()
    const socket = connect({
      host,
      port,
      lookup,
      servername: serverName ?? (isIP(host) === 0 ? host : ''),
      secureContext: this.#context,
      rejectUnauthorized: verify,
      ...(protocol && { ALPNProtocols: [protocol] }),
      ...(session && { session }),
      ...(clear && { socket: clear }),
    })
    if (clear) sendFirst(clear.connect({ host, port, lookup }), first!)
    socket.setNoDelay(true)
    let untilMs = Number.POSITIVE_INFINITY
    // Node emits `session` only after this event.
    socket.once('secureConnect', () => {
      if (socket.isSessionReused()) untilMs = last!.untilMs
      else if (verify) untilMs = chainEndMs(socket)
    })
    socket.on('session', (ticket) => this.#sessions.set(protocol, { ticket, untilMs }))
    if (protocol === 'h2') {
      socket.prependOnceListener('secureConnect', () => {
        if (socket.alpnProtocol !== 'h2') {
          socket.destroy(
            new Error(
              'the upstream does not support HTTP/2 (ALPN); write `https://` in place of `h2://`',
            ),
          )
        }
      })
    }
    return socket
  }
}

const TLS_FAULT =
  /^(ERR_TLS|ERR_SSL|EPROTO|CERT_|CRL_|SELF_SIGNED|DEPTH_ZERO|UNABLE_TO|INVALID_)|_CERT|_CA$/

/** Whether a connection failed in the TLS handshake, not while it was being opened. */
export function isTlsFault({ code = '' }: NodeJS.ErrnoException): boolean {
  return TLS_FAULT.test(code)
}
