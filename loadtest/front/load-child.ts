/**
 * The clients that h2load lacks: new connections, WebSockets and TCP. A closed loop over raw sockets, which costs a
 * fraction of an HTTP client. Its argument is a `Shot`.
 */
import { openSync, writeSync } from 'node:fs'
import { connect as connectTls, createSecureContext } from 'node:tls'
import type { Connection } from '../../src/net/connection.ts'
import { nodeTransport } from '../../src/net/node-transport.ts'
import { openRing } from '../../src/net/ring/ring-transport.ts'
import { attachReader, DirectWriter } from '../../src/net/sockets.ts'
import type { Case } from './cases.ts'
import type { Shot } from './load.ts'

/** For connections that last, so that the load costs little. It connects more slowly than Node's sockets. */
const lasting = openRing() ?? nodeTransport

/** X25519 alone, so that all proxies do the same work: the OpenSSL of some has no ML-KEM. */
const TRUST = {
  rejectUnauthorized: false,
  servername: 'any.example',
  secureContext: createSecureContext({ ecdhCurve: 'X25519' }),
}

const shot = JSON.parse(process.argv[2]!) as Shot
const log = openSync(shot.log, 'a')
let unlogged = ''

function logRequest(isOk: boolean): void {
  if (unlogged === '') {
    setImmediate(() => {
      writeSync(log, unlogged)
      unlogged = ''
    })
  }
  unlogged += isOk ? '\t200\t\n' : '\t0\t\n'
}

/** Detects the end of an answer. */
interface Reader {
  /** Returns whether the answer is complete. */
  take(chunk: Buffer): boolean
  readonly ok: boolean
}

class HttpReader implements Reader {
  ok = true
  #left = 0

  take(chunk: Buffer): boolean {
    if (this.#left > 0) this.#left -= chunk.length
    else {
      const end = chunk.indexOf('\r\n\r\n')
      if (end < 0) throw new Error('incomplete response head')
      const head = chunk.toString('latin1', 0, end)
      this.ok = /^HTTP\/1\.1 (?:200|304)/.test(head)
      const length = Number(/\r\ncontent-length: *(\d+)/i.exec(head)?.[1] ?? 0)
      this.#left = length - (chunk.length - end - 4)
    }
    return this.#left <= 0
  }
}

/** Reads the protocol switch, if there is one, and then echoes of a known length. */
class EchoReader implements Reader {
  readonly ok = true
  readonly #bytes: number
  #left: number
  #switches: boolean

  constructor(bytes: number, switches: boolean) {
    this.#bytes = bytes
    this.#left = bytes
    this.#switches = switches
  }

  take(chunk: Buffer): boolean {
    if (this.#switches) {
      this.#switches = false
      const head = chunk.toString('latin1')
      if (!head.startsWith('HTTP/1.1 101') || !head.endsWith('\r\n\r\n')) throw new Error(head)
      return true
    }
    this.#left -= chunk.length
    if (this.#left > 0) return false
    this.#left = this.#bytes
    return true
  }
}

interface Talk {
  /** Sent once and answered once. Not counted. */
  readonly opening: string | undefined
  readonly message: Buffer
  readonly reader: () => Reader
}

function talkOf(of: Case, port: number): Talk {
  const host = `Host: 127.0.0.1:${port}\r\n`
  if (of.speaks === 'echo') {
    const message = Buffer.alloc(100, 'x')
    return { opening: undefined, message, reader: () => new EchoReader(100, false) }
  }
  if (of.speaks === 'websocket') {
    const opening = `GET ${of.path} HTTP/1.1\r\n${host}Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n`
    // Masked with zeros, which is valid.
    const message = Buffer.concat([Buffer.of(0x82, 0x80 | 100, 0, 0, 0, 0), Buffer.alloc(100, 'x')])
    return { opening, message, reader: () => new EchoReader(102, true) }
  }
  const lines = `${host}User-Agent: bench\r\nAccept: */*\r\nConnection: close\r\n`
  const message = Buffer.from(`GET ${of.path} HTTP/1.1\r\n${lines}\r\n`)
  return { opening: undefined, message, reader: () => new HttpReader() }
}

/** Uses one connection after another. */
function runClient(talk: Talk): void {
  const { case: of, port } = shot
  const reader = talk.reader()
  let isOpening = talk.opening !== undefined
  let isAnswered = false
  const place = { host: '127.0.0.1', port }
  const isTls = of.listener === 'https'
  const socket: Connection = isTls
    ? connectTls({ ...place, ...TRUST }).setNoDelay(true)
    : (of.closes ? nodeTransport : lasting).connect(place)
  const out = new DirectWriter(socket)
  socket.once(isTls ? 'secureConnect' : 'connect', () => out.write(talk.opening ?? talk.message))
  attachReader(socket, (chunk) => {
    try {
      if (!reader.take(chunk)) return
    } catch {
      socket.destroy()
      return
    }
    if (of.closes) {
      isAnswered = reader.ok
      return
    }
    if (!isOpening) logRequest(true)
    isOpening = false
    out.write(talk.message)
  })
  socket.on('end', () => socket.end())
  socket.on('error', () => {})
  socket.on('close', () => {
    logRequest(isAnswered)
    setImmediate(runClient, talk)
  })
}

for (let i = 0; i < shot.case.connections; i++) runClient(talkOf(shot.case, shot.port))
process.on('disconnect', () => process.exit(0))
