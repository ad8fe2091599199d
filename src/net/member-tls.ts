/**
 * Encrypts connections between members: TLS 1.3 with a pre-shared key (RFC 8446 §2.2). Both sides
 * prove that they have the cluster key, so there are no certificates. The handshake also exchanges
 * fresh keys (`psk_dhe_ke`), so the cluster key does not decrypt recorded traffic.
 */
import type { Server as HttpServer } from 'node:http'
import type { Socket, SocketConstructorOpts } from 'node:net'
import type { Duplex } from 'node:stream'
import type {
  ConnectionOptions,
  SecureContext,
  SecureContextOptions,
  Server,
  TLSSocket,
} from 'node:tls'
import { type Address, isLoopback } from '../base/address.ts'
import { AriesError } from '../base/errors.ts'
import type { TlsKey, Tokens } from '../base/keys.ts'
import { belowTls } from './reset.ts'

/** It takes 9 MB and 20 ms in each process and thread, so only those that encrypt load it. */
function loadTls(): typeof import('node:tls') {
  return process.getBuiltinModule('node:tls')
}

/** OpenSSL combines pre-shared keys with this cipher suite. */
const TLS_OPTIONS: SecureContextOptions = {
  minVersion: 'TLSv1.3',
  maxVersion: 'TLSv1.3',
  ciphers: 'TLS_AES_128_GCM_SHA256',
  // The default also exchanges a post-quantum key, which takes twice the time. The pre-shared key protects against quantum
  // computers, too.
  ecdhCurve: 'X25519',
}
let clientContext: SecureContext | undefined
/** The type of the first record of a handshake. No HTTP request begins with it. */
const HANDSHAKE = 22
const HANDSHAKE_TIMEOUT_MS = 15_000
/** Time until the first byte. */
const SILENCE_TIMEOUT_MS = 60_000

/**
 * Data that is written before the end of the handshake is only sent if the other side has the key.
 */
export function connectSecurely(
  { host, port }: Address,
  key: TlsKey,
  servername?: string,
): TLSSocket {
  const psk = Buffer.from(key.secret, 'hex')
  const { connect, createSecureContext } = loadTls()
  clientContext ??= createSecureContext(TLS_OPTIONS)
  const options: ConnectionOptions & SocketConstructorOpts = {
    secureContext: clientContext,
    host,
    port,
    ...(servername && { servername }),
    allowHalfOpen: true,
    pskCallback: () => ({ psk, identity: key.id }),
    // A server without the key could send a certificate instead.
    rejectUnauthorized: true,
    checkServerIdentity: () => new Error('the other member does not have the cluster key'),
  }
  return connect(options).setNoDelay(true)
}

export function beginsTls(first: Buffer): boolean {
  return first[0] === HANDSHAKE
}

/** Whether others can read the connection: it is plain and leaves this machine. */
export function canBeRead(
  socket: Duplex & { readonly remoteAddress?: string | undefined },
): boolean {
  const { remoteAddress } = socket
  return !('encrypted' in socket) && remoteAddress !== undefined && !isLoopback(remoteAddress)
}

export function plainRefused(): AriesError {
  const why = 'this member refuses plain connections from other machines'
  return new AriesError('ARIES_E_UNAUTHORIZED', why)
}

interface Pem {
  readonly cert: string
  readonly key: string
}

export class TlsAcceptor {
  readonly #tokens: Pick<Tokens, 'tlsKeys'>
  readonly #accepted: (socket: TLSSocket) => void
  /** Begins with the first client. */
  #server: Server | undefined
  #certificate: Pem | undefined
  readonly #pending = new Set<Duplex>()

  /** `accepted`: the client has one of the keys. All others are disconnected. */
  constructor(tokens: Pick<Tokens, 'tlsKeys'>, accepted: (socket: TLSSocket) => void) {
    this.#tokens = tokens
    this.#accepted = accepted
  }

  /** For clients without the key, such as browsers. Undefined: they are refused. */
  setCertificate(certificate: Pem | undefined): void {
    this.#certificate = certificate
    this.#server?.setSecureContext({ ...TLS_OPTIONS, ...certificate })
  }

  #start(): Server {
    const server = loadTls().createServer({
      ...TLS_OPTIONS,
      ...this.#certificate,
      handshakeTimeout: HANDSHAKE_TIMEOUT_MS,
      pskCallback: (_, identity) => {
        const key = this.#tokens.tlsKeys.find(({ id }) => id === identity)
        return key === undefined ? null : Buffer.from(key.secret, 'hex')
      },
    })
    server.on('secureConnection', (socket) => {
      this.#pending.delete(belowTls(socket))
      this.#accepted(socket)
    })
    return server.on('tlsClientError', (_, socket) => socket.destroy())
  }

  /** `socket`: everything that the client has sent can be read from it. */
  accept(socket: Socket): void {
    this.#pending.add(socket)
    socket.once('close', () => this.#pending.delete(socket))
    this.#server ??= this.#start()
    this.#server.emit('connection', socket)
  }

  /** Calls `plain` if the client sends something else than a handshake. */
  acceptAny(socket: Socket, plain: () => void): void {
    const cut = (): void => void socket.destroy()
    const timer = setTimeout(cut, SILENCE_TIMEOUT_MS)
    const end = (): void => {
      clearTimeout(timer)
      this.#pending.delete(socket)
      socket.off('data', begin).off('error', cut).off('end', cut).off('close', end)
    }
    const begin = (first: Buffer): void => {
      end()
      socket.pause()
      socket.unshift(first)
      if (beginsTls(first)) this.accept(socket)
      else {
        plain()
        socket.resume()
      }
    }
    this.#pending.add(socket)
    socket.on('data', begin).on('error', cut).on('end', cut).on('close', end)
  }

  close(): void {
    for (const socket of this.#pending) socket.destroy()
  }
}

/** Makes an HTTP server of Node accept encrypted connections too, at the same port. */
export function acceptTls(server: HttpServer, tokens: Pick<Tokens, 'tlsKeys'>): TlsAcceptor {
  const [serve] = server.listeners('connection') as ((this: HttpServer, socket: Socket) => void)[]
  const acceptor = new TlsAcceptor(tokens, (socket) => serve!.call(server, socket))
  server.removeAllListeners('connection')
  server.on('connection', (socket) => acceptor.acceptAny(socket, () => serve!.call(server, socket)))
  return acceptor
}
