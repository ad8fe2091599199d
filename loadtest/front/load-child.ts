/**
 * The load of the benchmark `front` in its own process: a closed loop over raw sockets, which costs a
 * fraction of an HTTP client. It receives a case by IPC and answers with the results.
 */
import { connect as connectH2 } from 'node:http2'
import { connect as connectTls, createSecureContext } from 'node:tls'
import type { Connection } from '../../src/net/connection.ts'
import { nodeTransport } from '../../src/net/node-transport.ts'
import { openRing } from '../../src/net/ring/ring-transport.ts'
import { attachReader, DirectWriter } from '../../src/net/sockets.ts'
import type { Case } from './cases.ts'

/** For connections that last, so that the load costs little. It connects more slowly than Node's sockets. */
const lasting = openRing() ?? nodeTransport

/** X25519 alone, so that all proxies do the same work: the OpenSSL of some has no ML-KEM. */
const TRUST = {
  rejectUnauthorized: false,
  servername: 'any.example',
  secureContext: createSecureContext({ ecdhCurve: 'X25519' }),
}

export interface Shot {
  readonly case: Case
  readonly port: number
  readonly ms: number
}

export interface Hits {
  readonly count: number
  readonly errors: number
  readonly seconds: number
  readonly p50Ms: number
  readonly p99Ms: number
}

/** More latencies than this are not kept. A long run of the cheapest case has fewer. */
const LATENCIES_MAX = 2_000_000
const LATENCIES = new Float64Array(LATENCIES_MAX)
const GIVE_UP_MS = 10_000

let count = 0
let errors = 0
let untilMs = 0

function noted(sinceMs: number): void {
  if (count < LATENCIES_MAX) LATENCIES[count] = performance.now() - sinceMs
  count++
}

function goesOn(): boolean {
  return performance.now() < untilMs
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
  const close = of.closes ? 'Connection: close\r\n' : ''
  const more = of.headers.map((line) => `${line}\r\n`).join('')
  const lines = `${host}${more || 'User-Agent: bench\r\nAccept: */*\r\n'}${close}`
  const head =
    of.uploadBytes > 0
      ? `POST ${of.path} HTTP/1.1\r\n${lines}Content-Length: ${of.uploadBytes}\r\n\r\n`
      : `GET ${of.path} HTTP/1.1\r\n${lines}\r\n`
  const message = Buffer.from(head + 'x'.repeat(of.uploadBytes), 'latin1')
  return { opening: undefined, message, reader: () => new HttpReader() }
}

/** Uses one connection after another. Resolves when the time is over. */
function lane({ case: of, port }: Shot, talk: Talk): Promise<void> {
  return new Promise((resolve) => {
    let socket: Connection
    let out: DirectWriter
    let reader = talk.reader()
    let sinceMs = 0
    let opened = false
    let answered = false
    const send = (): void => {
      if (!goesOn()) {
        socket.destroy()
        return
      }
      answered = false
      sinceMs = performance.now()
      out.write(talk.message)
    }
    const read = (chunk: Buffer): void => {
      let isWhole: boolean
      try {
        isWhole = reader.take(chunk)
      } catch {
        socket.destroy()
        return
      }
      if (!isWhole) return
      if (talk.opening !== undefined && !opened) {
        opened = true
        send()
        return
      }
      answered = true
      if (!reader.ok) errors++
      if (of.closes) return
      noted(sinceMs)
      send()
    }
    const begin = (): void => {
      reader = talk.reader()
      opened = false
      answered = false
      if (of.closes) sinceMs = performance.now()
      const started = (): void => {
        if (talk.opening !== undefined) out.write(talk.opening)
        else if (of.closes) out.write(talk.message)
        else send()
      }
      const place = { host: '127.0.0.1', port }
      if (of.listener === 'https') {
        socket = connectTls({ ...place, ...TRUST }, started).setNoDelay(true)
      } else {
        socket = (of.closes ? nodeTransport : lasting).connect(place)
        socket.once('connect', started)
      }
      out = new DirectWriter(socket)
      attachReader(socket, read)
      socket.on('end', () => socket.end())
      socket.on('error', () => {
        if (goesOn()) errors++
      })
      socket.on('close', () => {
        if (of.closes) {
          if (answered) noted(sinceMs)
          else errors++
        } else if (goesOn()) errors++
        if (!goesOn()) resolve()
        else setImmediate(begin)
      })
    }
    begin()
  })
}

async function laneH2({ case: of, port }: Shot): Promise<void> {
  const session = connectH2(`https://127.0.0.1:${port}`, TRUST)
  const lines = of.headers.length > 0 ? of.headers : ['User-Agent: bench']
  const pairs = lines.flatMap((line) => /^(.*?): (.*)$/.exec(line)!.slice(1))
  const stream = (): Promise<void> =>
    new Promise((resolve) => {
      const begin = (): void => {
        const sinceMs = performance.now()
        const request = session.request([':path', of.path, ...pairs])
        let ok = false
        request.on('response', (headers) => {
          ok = headers[':status'] === 200
        })
        request.on('error', () => {
          ok = false
        })
        request.on('close', () => {
          if (ok) noted(sinceMs)
          else errors++
          if (goesOn() && !session.destroyed) begin()
          else resolve()
        })
        request.resume()
      }
      begin()
    })
  session.on('error', () => errors++)
  await Promise.all(Array.from({ length: of.streams }, stream))
  session.destroy()
}

async function fire(shot: Shot): Promise<Hits> {
  const { case: of, port, ms } = shot
  const startedMs = performance.now()
  count = 0
  errors = 0
  untilMs = startedMs + ms
  const talk = talkOf(of, port)
  const run = of.speaks === 'h2' ? () => laneH2(shot) : () => lane(shot, talk)
  const lanes = Promise.all(Array.from({ length: of.connections }, run))
  let hung: NodeJS.Timeout | undefined
  const late = new Promise<'late'>((resolve) => {
    hung = setTimeout(() => resolve('late'), ms + GIVE_UP_MS)
  })
  if ((await Promise.race([lanes, late])) === 'late') errors++
  clearTimeout(hung)
  const seconds = (performance.now() - startedMs) / 1_000
  const sorted = LATENCIES.subarray(0, Math.min(count, LATENCIES_MAX)).slice().sort()
  const at = (q: number): number => sorted[Math.max(0, Math.ceil(q * sorted.length) - 1)] ?? 0
  return { count, errors, seconds, p50Ms: at(0.5), p99Ms: at(0.99) }
}

process.on('message', (shot: Shot) => {
  void fire(shot).then((hits) => process.send!(hits))
})
process.on('disconnect', () => process.exit(0))
process.send!('ready')
