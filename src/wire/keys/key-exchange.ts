/**
 * Members exchange the cluster keys over mutual TLS 1.3. The connection begins with `CONNECT` at a data port or an
 * admin port. Then each side sends one line of JSON.
 */
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import type { Server as HttpServer, IncomingMessage } from 'node:http'
import { connect, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { Server, TLSSocket } from 'node:tls'
import { type Address, formatAddress, isLoopback } from '../../base/address.ts'
import { AriesError, type ErrorBody, fromBody, toAriesError } from '../../base/errors.ts'
import { KEY_CHARACTERS_MIN, KEYS_MAX } from '../../base/keys.ts'
import {
  isNamed,
  type MemberCertificate,
  namesOf,
  type UsableCertificate,
} from '../../net/member-certificate.ts'

const TARGET = 'aries-keys:0'
const TIMEOUT_MS = 2_000
/** Limits for handshakes. Each costs a signature, and strangers can request them. */
const OPEN_MAX = 32
const HANDSHAKES_PER_SECOND_MAX = 100
const HANDSHAKES_PER_ADDRESS_MAX = 10
const LINE_BYTES_MAX = 16_384

/** Error code if the other side does not answer in time, or is over its limit of handshakes. */
export const NO_ANSWER = 'ETIMEDOUT'

export interface KeyMessage {
  /** Name of the cluster. Absent in requests of commands, which may not know it. */
  readonly cluster?: string | undefined
  /** The first one signs, all are accepted. Empty: the member has none. */
  readonly keys: readonly string[]
}

export class KeyExchangeServer {
  readonly #certificate: () => MemberCertificate | undefined
  readonly #answer: (received: KeyMessage) => KeyMessage
  readonly #open = new Set<Duplex>()
  /** Address → number of its handshakes in this second. */
  readonly #recent = new Map<string, number>()
  #recentTotal = 0
  #second = 0
  #server: Server | undefined
  #current: UsableCertificate | undefined

  /** `certificate` returns undefined while the configuration has none. `answer` may throw an `AriesError`. */
  constructor(
    certificate: () => MemberCertificate | undefined,
    answer: (received: KeyMessage) => KeyMessage,
  ) {
    this.#certificate = certificate
    this.#answer = answer
  }

  attach(server: HttpServer): void {
    server.on('connect', (request, socket, head) => {
      socket.on('error', () => socket.destroy())
      this.#accept(request, socket, head).catch(() => socket.destroy())
    })
  }

  async #accept({ url }: IncomingMessage, socket: Duplex, head: Buffer): Promise<void> {
    const certificate = this.#certificate()
    if (url !== TARGET || head.length > 0 || 'encrypted' in socket || certificate === undefined) {
      refuse(socket, '404 Not Found')
      return
    }
    if (!this.#admits((socket as Socket).remoteAddress ?? '')) {
      refuse(socket, '429 Too Many Requests')
      return
    }
    this.#open.add(socket)
    const limit = setTimeout(() => socket.destroy(), TIMEOUT_MS)
    socket.once('close', () => {
      clearTimeout(limit)
      this.#open.delete(socket)
    })
    try {
      this.#current = await certificate.current()
    } catch {
      // The member reports the reason itself.
      refuse(socket, '503 Service Unavailable')
      return
    }
    socket.write('HTTP/1.1 200 OK\r\n\r\n')
    this.#server ??= this.#start()
    this.#server.emit('connection', socket)
  }

  #admits(address: string): boolean {
    const second = Math.floor(performance.now() / 1_000)
    if (second !== this.#second) {
      this.#second = second
      this.#recentTotal = 0
      this.#recent.clear()
    }
    const used = this.#recent.get(address) ?? 0
    const addressMax = isLoopback(address) ? HANDSHAKES_PER_SECOND_MAX : HANDSHAKES_PER_ADDRESS_MAX
    if (
      this.#open.size >= OPEN_MAX ||
      this.#recentTotal >= HANDSHAKES_PER_SECOND_MAX ||
      used >= addressMax
    ) {
      return false
    }
    this.#recentTotal++
    this.#recent.set(address, used + 1)
    return true
  }

  #start(): Server {
    const { createServer } = process.getBuiltinModule('node:tls')
    const server = createServer({
      minVersion: 'TLSv1.3',
      requestCert: true,
      // `#serve` refuses invalid certificates itself, with a reason.
      rejectUnauthorized: false,
      SNICallback: (_, done) => done(null, this.#current!.context),
    })
    server.on('secureConnection', (socket) => {
      socket.on('error', () => socket.destroy())
      this.#serve(socket).catch(() => socket.destroy())
    })
    return server.on('tlsClientError', (_, socket) => socket.destroy())
  }

  async #serve(socket: TLSSocket): Promise<void> {
    const peer = socket.getPeerX509Certificate()
    // A resumed session counts as authorized, even if the client never had a certificate.
    const why =
      peer !== undefined && socket.authorized && !socket.isSessionReused()
        ? nameFault(peer, this.#current!)
        : `it is not valid here (${socket.authorizationError ?? 'no certificate was presented'})`
    if (why !== undefined) {
      socket.end(lineOf(new AriesError('ARIES_E_CERTIFICATE', why).toBody()))
      return
    }
    const received = messageOf(await readUntil(socket, '\n'))
    try {
      socket.end(lineOf(this.#answer(received)))
    } catch (thrown) {
      socket.end(lineOf(toAriesError(thrown).toBody()))
    }
  }
}

/**
 * Exchanges keys with the member at the address. Rejects with `ARIES_E_NODE_UNREACHABLE` if no
 * member does that there, with `ARIES_E_CERTIFICATE` if one side refuses the other's certificate,
 * and with `ARIES_E_CONFIG` if this member's certificate cannot be used.
 */
export async function exchangeKeys(
  to: Address,
  certificate: MemberCertificate,
  received: KeyMessage,
): Promise<KeyMessage> {
  const used = await certificate.current()
  const signal = AbortSignal.timeout(TIMEOUT_MS)
  const plain = connect(to).on('error', () => undefined)
  const timeoutError = Object.assign(new Error('the other member does not answer in time'), {
    code: NO_ANSWER,
  })
  const onTimeout = (): void => void plain.destroy(timeoutError)
  signal.addEventListener('abort', onTimeout)
  try {
    await openTunnel(plain, to)
    const socket = await secure(plain, used, to)
    socket.write(lineOf(received))
    const reply = await readUntil(socket, '\n')
    const refusal = fromBody(JSON.parse(reply))
    if (refusal === undefined) return messageOf(reply)
    const refuses =
      refusal.code === 'ARIES_E_CERTIFICATE'
        ? `refuses certificate ${used.files.cert}`
        : 'did not send the cluster key'
    const message = `${formatAddress(to.host, to.port)} ${refuses}: ${refusal.message}`
    throw new AriesError(refusal.code, message)
  } catch (thrown) {
    const error = toAriesError(thrown)
    if (error.code !== 'ARIES_E_INTERNAL') throw error
    const { message } = thrown as Error
    const text = `${formatAddress(to.host, to.port)} did not send the cluster key: ${message}`
    throw new AriesError('ARIES_E_NODE_UNREACHABLE', text, { cause: thrown })
  } finally {
    signal.removeEventListener('abort', onTimeout)
    plain.destroy()
  }
}

async function openTunnel(socket: Socket, to: Address): Promise<void> {
  await once(socket, 'connect')
  socket.write(`CONNECT ${TARGET} HTTP/1.1\r\nHost: ${formatAddress(to.host, to.port)}\r\n\r\n`)
  const answer = await readUntil(socket, '\r\n\r\n')
  if (answer.startsWith('HTTP/1.1 200 ')) return
  if (answer.startsWith('HTTP/1.1 404 ')) {
    const message = `${formatAddress(to.host, to.port)} cannot send the cluster key: its configuration has no \`certificate\``
    throw new AriesError('ARIES_E_CERTIFICATE', message)
  }
  const error = new Error(`the other member answers ${JSON.stringify(answer.split('\r\n')[0])}`)
  throw answer.startsWith('HTTP/1.1 429 ') ? Object.assign(error, { code: NO_ANSWER }) : error
}

async function secure(plain: Socket, used: UsableCertificate, to: Address): Promise<TLSSocket> {
  const { connect: connectTls } = process.getBuiltinModule('node:tls')
  let wrongName: string | undefined
  const socket = connectTls({
    socket: plain,
    secureContext: used.context,
    // The server ignores the name, but selects its certificate in the callback for it.
    servername: 'aries',
    rejectUnauthorized: true,
    checkServerIdentity: (_, { raw }) => {
      wrongName = nameFault(new X509Certificate(raw), used)
      return wrongName === undefined ? undefined : new Error(wrongName)
    },
  }).on('error', () => undefined)
  const onClose = (): void =>
    void socket.destroy(new Error('the other member closed the connection'))
  plain.once('close', onClose)
  try {
    await once(socket, 'secureConnect')
    return socket
  } catch (thrown) {
    const { code, message } = thrown as NodeJS.ErrnoException
    if (wrongName === undefined && !CERTIFICATE_FAULT.test(code ?? '')) throw thrown
    const why =
      wrongName ??
      `it cannot be verified with the certificate authorities in ${used.files.ca} (${message})`
    const text = `the certificate of ${formatAddress(to.host, to.port)} is refused: ${why}`
    throw new AriesError('ARIES_E_CERTIFICATE', text, { cause: thrown })
  }
}

/** The codes by which Node reports why OpenSSL did not accept a certificate. */
const CERTIFICATE_FAULT =
  /^(?:CERT_|UNABLE_TO_|SELF_SIGNED_|DEPTH_ZERO_|INVALID_|PATH_LENGTH|ERR_TLS_CERT)/

function nameFault(peer: X509Certificate, { members }: UsableCertificate): string | undefined {
  const names = namesOf(peer)
  if (isNamed(names, members)) return undefined
  return `it is for ${names.join(', ') || 'nobody'}, and members are ${members.join(', ')} (the names that \`certificate.names\` allows); add its name there, or issue it with an allowed name`
}

function refuse(socket: Duplex, status: string): void {
  socket.end(`HTTP/1.1 ${status}\r\nConnection: close\r\n\r\n`)
}

function lineOf(message: KeyMessage | ErrorBody): string {
  return `${JSON.stringify(message)}\n`
}

/** Reads up to `end`, after which the peer must wait for an answer. */
async function readUntil(socket: Duplex, end: string): Promise<string> {
  let bytes = Buffer.alloc(0)
  for (;;) {
    const chunk = socket.read() as Buffer | null
    if (chunk !== null) bytes = Buffer.concat([bytes, chunk])
    if (bytes.subarray(-end.length).toString() === end) return bytes.toString()
    if (bytes.length > LINE_BYTES_MAX)
      throw new Error('the other member sent too much data in the exchange of cluster keys')
    if (socket.readableEnded || socket.destroyed) {
      throw socket.errored ?? new Error('the other member closed the connection')
    }
    if (chunk === null) await Promise.race([once(socket, 'readable'), once(socket, 'close')])
  }
}

function messageOf(text: string): KeyMessage {
  const { cluster, keys } = Object(JSON.parse(text)) as { cluster?: unknown; keys?: unknown }
  const isName = cluster === undefined || typeof cluster === 'string'
  if (!isName || !Array.isArray(keys) || keys.length > KEYS_MAX || !keys.every(isKey)) {
    throw new Error('the other member sent something other than cluster keys')
  }
  return { cluster, keys }
}

function isKey(key: unknown): key is string {
  return typeof key === 'string' && key.length >= KEY_CHARACTERS_MIN
}
