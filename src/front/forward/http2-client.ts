import type { TLSSocket } from 'node:tls'
import { limitReached } from '../../base/limits.ts'
import type { Connection } from '../../net/connection.ts'
import { KEEP_ALIVE_MS, keepAlive } from '../../net/keep-alive.ts'
import { SendProgress } from '../../net/send-progress.ts'
import { Outbox, type StreamHandler, setHandler } from '../../net/sockets.ts'
import { NEVER, type Timed } from '../../net/time.ts'
import { FIELDS_MAX, LINGER_MS } from '../../wire/http1/grammar.ts'
import { FIELD_OVERHEAD_BYTES, type RequestFields } from '../../wire/http2/fields.ts'
import type { FrameSink } from '../../wire/http2/frame-writer.ts'
import {
  ENHANCE_YOUR_CALM,
  INTERNAL_ERROR,
  type Limit,
  REFUSED_STREAM,
  SETTINGS_TIMEOUT,
} from '../../wire/http2/frames.ts'
import { Session, type SessionHandler, type SessionLimits } from '../../wire/http2/session.ts'
import type { Stream } from '../../wire/http2/stream.ts'
import type { Admission } from '../listeners/listeners.ts'
import type { ClientConnection, EngineContext } from './context.ts'
import type { Exchange } from './exchange.ts'
import { ClientStream, type StreamConnection } from './http2-client-stream.ts'
import { Peer } from './peer.ts'

/** Time in which requests arrive that the client sent before it received the GOAWAY. */
const ROUND_TRIP_MS = 1_000
/** Bodies of one turn. More would delay the responses that come next. */
const TURN_BYTES_MAX = 262_144
/**
 * Heads and control frames that may wait for a client that does not read. Above that, it is not read either. Not
 * earlier, because a client may read only after it has written.
 */
const BACKLOG_BYTES_MAX = 1_048_576
/** Input that is read and dropped after the session, so that no reset overtakes its last frames. */
const DROPPED_BYTES_MAX = 16_777_216
/** More cookies than browsers keep for a site. Each may have a field of its own (RFC 9113 §8.2.3). */
const COOKIES_MAX = 512
const PSEUDO_HEADERS_MAX = 5

const LIMIT_NAMES: Readonly<Record<Limit, string>> = {
  streams: 'front.http2.streamsMax',
  memory: 'front.http2.sessionMemoryMb',
  resets: 'front.http2.resetsPerSecond',
  head: 'front.headBytesMax',
  frames: 'fixed.http2Frames',
  protocol: 'fixed.http2Protocol',
}

function limitsOf({ headBytesMax, http2, moveTls }: EngineContext['init']): SessionLimits {
  const fieldsMax = PSEUDO_HEADERS_MAX + FIELDS_MAX + COOKIES_MAX
  return {
    ...http2,
    // Browsers then open WebSockets by HTTP/1.1, whose connections can move.
    hidesConnect: moveTls,
    fieldsMax,
    // More than the front accepts. A client with many short lines must be able to send them, and a client over the
    // limit must get a response.
    listBytesMax: headBytesMax + fieldsMax * FIELD_OVERHEAD_BYTES,
    memoryBytesMax: http2.sessionMemoryMb * 1_000_000,
  }
}

/** Connections that have written something in this turn of the event loop. All their frames leave in one write. */
let unflushed: Http2Connection[] = []

function flushAll(): void {
  const all = unflushed
  unflushed = []
  for (const connection of all) connection.flush()
}

/** One HTTP/2 connection of a client. It joins a `Session` to its socket, and has its time limits. */
export class Http2Connection
  implements ClientConnection, StreamConnection, StreamHandler, SessionHandler, FrameSink, Timed
{
  readonly peer: Peer
  deadlineMs: number
  abortReason: string | undefined
  readonly #engine: EngineContext
  readonly #socket: Connection
  readonly #out: Outbox
  readonly #session: Session
  /** Streams that got a part of their body in this read. */
  readonly #fed: ClientStream[] = []
  /** The deadline without that of an incomplete head. */
  #untilMs: number
  #progress: SendProgress | undefined
  /** When the client last took something, once the session is over. */
  #movedMs = 0
  #isEnding = false
  #isLingering = false
  #droppedBytes = 0
  #isFlushScheduled = false
  #flushedBytes = 0
  /** The socket has asked to wait for `drained`. */
  #isBlocked = false
  /** Written since then. */
  #backlogBytes = 0

  constructor(engine: EngineContext, socket: Connection, admission: Admission) {
    this.#engine = engine
    this.#socket = socket
    this.peer = new Peer(engine, socket, admission, this)
    this.#untilMs = this.deadlineMs = engine.deadlines.after(engine.init.idleTimeoutMs)
    socket.setNoDelay(true)
    keepAlive(socket)
    // RFC 9113 §9.2.1.
    if ('encrypted' in socket) (socket as TLSSocket).disableRenegotiation()
    this.#out = new Outbox(socket)
    this.#session = new Session(this, this, limitsOf(engine.init))
    setHandler(socket, this)
    engine.deadlines.add(this)
    socket.resume()
  }

  get exchanges(): readonly Exchange[] {
    return this.#session.streams.flatMap(({ handler }) =>
      handler instanceof ClientStream ? (handler.exchange ?? []) : [],
    )
  }

  // Calls from the engine.

  shutDown(isGraceful = false): void {
    if (!isGraceful) {
      this.#session.end()
      return
    }
    this.#session.announceEnd()
    setTimeout(() => this.#session.end(), ROUND_TRIP_MS).unref()
  }

  dismiss(isGraceful: boolean): void {
    this.shutDown(isGraceful)
  }

  destroy(why: string, code = INTERNAL_ERROR): void {
    this.abortReason = why
    this.#session.fail(code, why)
    this.#out.flush()
    this.#socket.destroy()
  }

  // Events of the socket.

  data(chunk: Buffer): void {
    if (this.#isLingering) {
      this.#droppedBytes += chunk.length
      if (this.#droppedBytes > DROPPED_BYTES_MAX) this.#socket.destroy()
      return
    }
    this.#session.receive(chunk, this.#engine.deadlines.nowMs)
    const fed = this.#fed
    while (fed.length > 0) fed.pop()!.flushBody()
    this.#setDeadline(this.#untilMs)
  }

  /** HTTP/2 has no use for a half-closed connection. */
  ended(): void {
    this.#session.close()
    this.flush()
  }

  drained(): void {
    if (this.isBacklogged) this.#socket.resume()
    this.#isBlocked = false
    this.#backlogBytes = 0
    this.#session.drained()
  }

  finished(): void {}

  failed(): void {
    this.#socket.destroy()
  }

  closed(): void {
    this.#session.close()
    this.#engine.deadlines.delete(this)
    this.peer.left()
    this.#engine.clients.left(this)
  }

  // Events of the session and its streams.

  request(stream: Stream, fields: RequestFields): void {
    if (this.peer.isAdmitted) {
      new ClientStream(this.#engine, this, stream).start(fields)
      return
    }
    // The client may repeat the request on a new connection (RFC 9113 §8.7).
    stream.reset(REFUSED_STREAM)
    this.#session.end()
  }

  changed(): void {
    const { isOver, isEnding, streamCount } = this.#session
    const { deadlines, init } = this.#engine
    if (isOver) this.#scheduleFlush()
    else if (!isEnding) {
      this.#setDeadline(deadlines.after(streamCount > 0 ? KEEP_ALIVE_MS : init.idleTimeoutMs))
    } else if (!this.#isEnding) {
      this.#isEnding = true
      this.#probe()
    }
  }

  limited(limit: Limit, what: string): void {
    limitReached(LIMIT_NAMES[limit], `HTTP/2: ${what}`)
  }

  get dataMs(): number {
    return this.#session.dataMs
  }

  wake(): void {
    if (!this.#session.isOver) this.#session.writer.ping()
  }

  fed(stream: ClientStream): void {
    this.#fed.push(stream)
  }

  // Writing.

  get isFull(): boolean {
    return this.#isBlocked || this.#out.bytes - this.#flushedBytes >= TURN_BYTES_MAX
  }

  get isBacklogged(): boolean {
    return this.#backlogBytes > BACKLOG_BYTES_MAX
  }

  text(text: string): void {
    this.#out.text(text)
    this.#scheduleFlush()
  }

  piece(piece: Buffer): void {
    this.#out.piece(piece)
  }

  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return
    this.#isFlushScheduled = true
    if (unflushed.push(this) === 1) setImmediate(flushAll)
  }

  flush(): void {
    this.#isFlushScheduled = false
    if (this.#socket.destroyed || this.#isLingering) return
    const bytes = this.#out.bytes - this.#flushedBytes
    this.#flushedBytes += bytes
    const isReady = this.#out.flush()
    if (this.#session.isOver) this.#linger()
    else if (this.#isBlocked) {
      this.#backlogBytes += bytes
      if (this.isBacklogged) this.#socket.pause()
    } else if (!isReady) this.#isBlocked = true
    else if (bytes >= TURN_BYTES_MAX) this.#session.drained()
  }

  // Time limits.

  #setDeadline(untilMs: number): void {
    const { headSinceMs, isOver } = this.#session
    this.#untilMs = untilMs
    this.deadlineMs = Math.min(
      untilMs,
      isOver ? NEVER : headSinceMs + this.#engine.init.headTimeoutMs,
    )
  }

  expired(): void {
    const session = this.#session
    if (session.isOver) this.#closeWhenReceived()
    else if (this.#untilMs > this.#engine.deadlines.nowMs) {
      limitReached(
        'front.headTimeoutMs',
        'HTTP/2: a connection was closed: a request head did not arrive in time',
      )
      session.fail(ENHANCE_YOUR_CALM, 'a request head did not arrive within front.headTimeoutMs')
    } else if (session.streamCount === 0) session.end()
    else if (!session.awaitsAck) this.#probe()
    else {
      // A client that slowly reads a large response receives the probe late.
      const isMoving = this.#sendProgress.hasProgressed()
      if (isMoving === true) this.#awaitAck()
      else if (isMoving === false) {
        const limit = this.#isEnding ? 'front.bodyIdleTimeoutMs' : 'fixed.http2Silence'
        limitReached(limit, 'HTTP/2: a connection was closed: the client does not respond')
        this.destroy('the client does not respond', SETTINGS_TIMEOUT)
      }
    }
  }

  /**
   * Checks whether the client still responds. TCP keep-alive is not enough, because a proxy in between may answer for
   * a vanished client.
   */
  #probe(): void {
    this.#sendProgress.restart()
    this.#session.probe()
    this.#awaitAck()
  }

  #awaitAck(): void {
    const { deadlines, init } = this.#engine
    this.#setDeadline(deadlines.after(this.#isEnding ? init.bodyIdleTimeoutMs : KEEP_ALIVE_MS))
  }

  get #sendProgress(): SendProgress {
    this.#progress ??= new SendProgress(this.#socket)
    return this.#progress
  }

  /** Ends the server's side, and waits for the client to close its own. */
  #linger(): void {
    const { deadlines } = this.#engine
    this.#isLingering = true
    this.#movedMs = deadlines.nowMs
    this.#setDeadline(deadlines.after(LINGER_MS))
    this.#out.end()
    this.#socket.resume()
  }

  /** A client sends while it reads. If the socket were closed by then, the reset would destroy the rest of its responses. */
  #closeWhenReceived(): void {
    if (!this.#isLingering) return
    const { deadlines, init } = this.#engine
    const progress = this.#sendProgress
    const isMoving = progress.hasProgressed()
    if (isMoving === undefined) return
    if (isMoving) this.#movedMs = deadlines.nowMs
    const isStuck = deadlines.nowMs - this.#movedMs >= init.bodyIdleTimeoutMs
    if (isStuck && !progress.isReceived)
      limitReached('front.bodyIdleTimeoutMs', 'HTTP/2: a client did not read its last responses')
    if (progress.isReceived || isStuck) this.#socket.destroy()
    else this.#setDeadline(deadlines.after(LINGER_MS))
  }
}
