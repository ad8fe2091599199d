/** Three servers that read each request to its end and then answer it: ours, Node's and nghttpd. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { performServerHandshake } from 'node:http2'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Duplex } from 'node:stream'
import { commandEnv } from '../../../loadtest/front/pinned.ts'
import type { RequestFields } from '../../../src/wire/http2/fields.ts'
import * as h2 from '../../../src/wire/http2/frames.ts'
import { encodeStatus } from '../../../src/wire/http2/hpack.ts'
import { Session } from '../../../src/wire/http2/session.ts'
import type { Stream } from '../../../src/wire/http2/stream.ts'
import { frame } from '../../helpers/http2-frames.ts'
import { freePort, isListening } from '../../helpers/ports.ts'
import type { Teardown } from '../../helpers/teardown.ts'
import { until } from '../../helpers/until.ts'
import { times } from '../http2-sessions.ts'
import { assertEmpty } from './application.ts'
import { framesOf, LIMITS, requestOf } from './encoder.ts'

/** What a server has made of some frames. */
export class Outcome {
  /** The code with which the connection has ended. */
  end: number | undefined
  readonly resets: [id: number, code: number][] = []
  readonly answered: number[] = []
  /** Unknown of nghttpd. */
  readonly heads: RequestFields[] = []
  /** Of the requests that are whole. Of nghttpd, only the body of a POST is known. */
  readonly bodies: { body: string; trailers: readonly string[] }[] = []
}

export const PING = frame(h2.PING, 0, 0, Buffer.from('sentinel'))

abstract class Server {
  protected outcome = new Outcome()
  protected pongs = 0
  /** The bodies of the responses. */
  readonly responses = new Map<number, string>()
  #rest: Buffer = Buffer.alloc(0)

  protected read(bytes: Buffer): void {
    const { outcome, responses } = this
    const { frames, rest } = framesOf(Buffer.concat([this.#rest, bytes]))
    this.#rest = rest
    for (const { type, flags, stream, payload } of frames) {
      if (type === h2.PING && payload.equals(PING.subarray(9))) this.pongs++
      if (type === h2.RST_STREAM) outcome.resets.push([stream, payload.readUInt32BE(0)])
      if (type === h2.GOAWAY && payload.readUInt32BE(4) > 0) outcome.end ??= payload.readUInt32BE(4)
      if (type <= h2.HEADERS && flags & h2.END_STREAM) outcome.answered.push(stream)
      if (type !== h2.DATA) continue
      responses.set(stream, (responses.get(stream) ?? '') + payload.toString('latin1'))
    }
  }

  protected take(): Outcome {
    const { outcome } = this
    this.outcome = new Outcome()
    return outcome
  }
}

export class OurServer extends Server {
  readonly isFull = false
  readonly session: Session
  /** The streams that are open. */
  readonly open = new Set<number>()
  readonly #output: Buffer[] = []
  readonly #whole: Stream[] = []

  constructor() {
    super()
    this.session = new Session(this, this, LIMITS)
  }

  text(text: string): void {
    this.piece(Buffer.from(text, 'latin1'))
  }

  piece(piece: Buffer): void {
    this.#output.push(piece)
  }

  changed(): void {}

  request(stream: Stream, head: RequestFields): void {
    let body = ''
    this.outcome.heads.push({ ...head, neverIndexed: undefined })
    this.open.add(stream.id)
    stream.handler = {
      data: (piece) => {
        body += piece.toString('latin1')
      },
      ended: (trailers) => {
        this.outcome.bodies.push({ body, trailers })
        this.#whole.push(stream)
      },
      drained() {},
      closed: () => this.open.delete(stream.id),
    }
    if (stream.isRequestWhole) stream.handler.ended([])
  }

  step(chunks: readonly Buffer[]): Outcome {
    for (const chunk of chunks) this.session.receive(chunk, 0)
    for (const stream of this.#whole.splice(0)) stream.respond(encodeStatus(200), true)
    this.read(Buffer.concat(this.#output.splice(0)))
    if (this.session.isOver) this.outcome.end ??= h2.NO_ERROR
    return this.take()
  }

  close(): void {
    this.session.close()
    assertEmpty(this.session)
  }
}

export abstract class PeerServer extends Server {
  abstract readonly name: 'node' | 'nghttpd'
  #wake = () => {}

  protected abstract write(bytes: Buffer): void
  abstract close(): void

  protected override read(bytes: Buffer): void {
    super.read(bytes)
    this.#wake()
  }

  protected closed(): void {
    this.outcome.end ??= h2.NO_ERROR
    this.#wake()
  }

  /** The answer to a PING overtakes other frames, so a second one follows it. */
  async step(bytes: Buffer): Promise<Outcome> {
    for (const sent of [Buffer.concat([bytes, PING]), PING]) {
      const { pongs } = this
      if (this.outcome.end === undefined) this.write(sent)
      while (this.pongs === pongs && this.outcome.end === undefined) {
        await new Promise<void>((resolve) => {
          this.#wake = resolve
        })
      }
    }
    return this.take()
  }
}

export class NodeServer extends PeerServer {
  readonly name = 'node'
  readonly #socket = new Duplex({
    read() {},
    write: (chunk: Buffer, _, done) => {
      this.read(chunk)
      done()
    },
  })
  readonly #session = performServerHandshake(this.#socket, {
    maxHeaderListPairs: LIMITS.fieldsMax,
    settings: { enableConnectProtocol: true, maxHeaderListSize: LIMITS.listBytesMax },
  })

  constructor() {
    super()
    const session = this.#session
    this.#socket.on('error', () => {})
    session.on('error', () => {})
    this.#socket.on('finish', () => this.closed()).on('close', () => this.closed())
    session.on('stream', (stream, _: unknown, __: unknown, raw?: string[]) => {
      const got = { body: '', trailers: [] as string[] }
      const pairs = times(raw!.length / 2, (at) => [raw![2 * at]!, raw![2 * at + 1]!] as const)
      this.outcome.heads.push(requestOf(pairs))
      stream.on('error', () => {})
      stream.on('data', (piece: Buffer) => {
        got.body += piece.toString('latin1')
      })
      stream.on('trailers', (_: unknown, __: unknown, trailers?: string[]) => {
        got.trailers = trailers!
      })
      stream.on('end', () => {
        if (stream.closed || stream.destroyed) return
        this.outcome.bodies.push(got)
        stream.respond({}, { endStream: true })
      })
    })
  }

  protected write(bytes: Buffer): void {
    // In a later turn, because Node is still inside its write when its answer is read.
    setImmediate(() => this.#socket.push(bytes))
  }

  close(): void {
    this.#session.destroy()
    this.#socket.destroy()
  }
}

export class Nghttpd extends PeerServer {
  readonly name = 'nghttpd'
  readonly #socket

  constructor(port: number) {
    super()
    this.#socket = connect({ host: '127.0.0.1', port, noDelay: true })
    this.#socket.on('data', (chunk: Buffer) => this.read(chunk))
    this.#socket.on('error', () => {}).on('close', () => this.closed())
  }

  protected write(bytes: Buffer): void {
    this.#socket.write(bytes)
  }

  close(): void {
    this.#socket.destroy()
  }
}

/** Returns its port. It has no files, and sends the body of a POST back. */
export async function startNghttpd(t: Teardown): Promise<number> {
  const folder = mkdtempSync(join(tmpdir(), 'aries-nghttpd-'))
  const port = await freePort()
  const args = ['--no-tls', '--echo-upload', '-a', '127.0.0.1', '-d', folder, String(port)]
  const child = spawn('nghttpd', args, { stdio: 'ignore', env: commandEnv() })
  const ended = once(child, 'close')
  t.teardown(async () => {
    child.kill('SIGKILL')
    await ended
    rmSync(folder, { recursive: true })
  })
  await until('nghttpd to listen', () => isListening(port))
  return port
}
