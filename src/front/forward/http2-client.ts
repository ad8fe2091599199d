import {
  constants,
  performServerHandshake,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2'
import type { Socket } from 'node:net'
import { KEEP_ALIVE_MS, keepAlive } from '../../net/keep-alive.ts'
import { SendProgress } from '../../net/send-progress.ts'
import { NEVER, type Timed } from '../../net/time.ts'
import { FIELDS_MAX, LINGER_MS } from '../../wire/http1/grammar.ts'
import {
  BODIES_WINDOW_BYTES_MAX,
  BODY_WINDOW_BYTES_MAX,
  CONTROL_FRAMES_BURST,
  CONTROL_FRAMES_PER_SECOND,
  COOKIE_CRUMBS_MAX,
  EARLY_RESET_MS,
  END_STREAM,
  HEAD_BLOCK_BYTES_MAX,
  LINE_OVERHEAD_BYTES,
  ROUND_TRIP_MS_MAX,
  USELESS_FRAMES_MAX,
  WAITING_BODIES,
} from '../http2/limits.ts'
import type { Admission } from '../listeners/listeners.ts'
import type { ClientConnection, EngineContext } from './context.ts'
import { ClientStream, type StreamConnection } from './http2-client-stream.ts'
import { Peer } from './peer.ts'

/** A token bucket: limits the rate of an event, with a burst. */
class TokenBucket {
  readonly #burst: number
  readonly #perSecond: number
  #tokens: number
  #atMs = 0

  constructor(burst: number, perSecond: number) {
    this.#burst = burst
    this.#perSecond = perSecond
    this.#tokens = burst
  }

  /** Returns false when nothing is left. */
  take(nowMs: number): boolean {
    const earned = ((nowMs - this.#atMs) * this.#perSecond) / 1_000
    this.#tokens = Math.min(this.#burst, this.#tokens + earned)
    this.#atMs = nowMs
    if (this.#tokens < 1) return false
    this.#tokens -= 1
    return true
  }

  refund(): void {
    if (this.#tokens < this.#burst) this.#tokens += 1
  }
}

/**
 * Controls how much a client may send before its targets have taken it. The window grows while
 * bodies are taken as fast as they arrive, so that a long round trip does not slow them down. It
 * does not grow while a body has to wait.
 */
class UploadWindow {
  readonly #session: ServerHttp2Session
  /** Window of one body. */
  #bytes: number
  #received = 0
  #sinceMs = 0

  /** `bytes`: the first window of one body, as in the settings of the session. */
  constructor(session: ServerHttp2Session, bytes: number) {
    this.#session = session
    this.#bytes = bytes
    session.setLocalWindowSize(connectionWindow(bytes))
  }

  forwarded(bytes: number, nowMs: number): void {
    this.#received += bytes
    if (this.#received < this.#bytes) return
    const isFast = nowMs - this.#sinceMs < ROUND_TRIP_MS_MAX
    this.#received = 0
    this.#sinceMs = nowMs
    if (!isFast || this.#bytes >= BODY_WINDOW_BYTES_MAX || this.#session.closed) return
    this.#bytes = Math.min(2 * this.#bytes, BODY_WINDOW_BYTES_MAX)
    this.#session.settings({ initialWindowSize: this.#bytes })
    this.#session.setLocalWindowSize(connectionWindow(this.#bytes))
  }
}

/** Window of the whole connection. It is larger, so that a paused body does not block the others. */
function connectionWindow(bytes: number): number {
  return Math.max(bytes, Math.min(WAITING_BODIES * bytes, BODIES_WINDOW_BYTES_MAX))
}

/** The highest possible stream id. */
const LAST_STREAM = 2 ** 31 - 1
/** Time in which requests arrive that the client sent before it received the GOAWAY. */
const ROUND_TRIP_MS = 1_000

/** One HTTP/2 connection of a client, with its limits and its end. */
export class Http2Connection implements ClientConnection, StreamConnection, Timed {
  readonly peer: Peer
  deadlineMs: number
  abortReason: string | undefined
  readonly #engine: EngineContext
  readonly #session: ServerHttp2Session
  readonly #controlFrames = new TokenBucket(CONTROL_FRAMES_BURST, CONTROL_FRAMES_PER_SECOND)
  readonly #resets: TokenBucket
  #hadFrameThisTurn = false
  readonly #window: UploadWindow
  #streams = 0
  /** The client has not acknowledged the last settings or ping. */
  #awaitsAck = false
  readonly #progress: SendProgress

  constructor(engine: EngineContext, socket: Socket, admission: Admission) {
    this.#engine = engine
    this.peer = new Peer(engine, socket, admission, this)
    this.deadlineMs = engine.deadlines.after(engine.init.idleTimeoutMs)
    // HTTP/2 has no use for a half-closed connection, and node:http2 would not notice that the
    // client has gone.
    socket.allowHalfOpen = false
    keepAlive(socket)
    this.#progress = new SendProgress(socket)
    const session = performServerHandshake(socket, optionsOf(engine.init))
    this.#session = session
    const { resetsBurst, resetsPerSecond, windowBytes } = engine.init.http2
    this.#resets = new TokenBucket(resetsBurst, resetsPerSecond)
    this.#window = new UploadWindow(session, windowBytes)
    session.on('stream', (stream, _headers, flags, raw) => this.#stream(stream, flags, raw))
    session.on('ping', () => this.#controlFrame())
    session.on('remoteSettings', () => this.#controlFrame())
    session.on('goaway', () => this.#awaitEnd())
    session.on('error', () => {})
    session.once('close', () => this.#closed())
    engine.deadlines.add(this)
  }

  /**
   * Sends GOAWAY, which names the last request that is still served. `isGraceful`: sends one without a last request
   * first, because requests may be on their way (RFC 9113 §6.8).
   */
  shutDown(isGraceful = false): void {
    if (this.#session.closed || this.#session.destroyed) return
    if (isGraceful) {
      this.#session.goaway(0, LAST_STREAM)
      setTimeout(() => this.shutDown(), ROUND_TRIP_MS).unref()
      return
    }
    this.#session.close()
    this.#awaitEnd()
  }

  dismiss(isGraceful: boolean): void {
    this.shutDown(isGraceful)
  }

  destroy(why: string): void {
    this.abortReason = why
    // Without an error, node:http2 ends the streams first, and their responses would look complete.
    this.#session.destroy(new Error(why))
  }

  expired(): void {
    this.deadlineMs = NEVER
    if (!this.#session.closed && this.#streams > 0) this.#probe()
    else if (!this.#session.closed) this.shutDown()
    else if (this.#streams === 0 || this.#awaitsAck) this.destroy('the client does not respond')
    else this.#awaitEnd()
  }

  bodyForwarded(bytes: number): void {
    this.#window.forwarded(bytes, this.#engine.deadlines.nowMs)
  }

  /** Each answered request offsets a cancelled one, because clients that race requests cancel many. */
  answered(): void {
    this.#resets.refund()
  }

  cancelled(ms: number): void {
    if (ms < EARLY_RESET_MS && !this.#resets.take(this.#engine.deadlines.nowMs)) {
      this.#refuseFlood('too many cancelled requests')
    }
  }

  /**
   * One side has sent GOAWAY. Running requests may finish, but the client must acknowledge settings
   * now and then. When the client breaks the protocol in this state, node:http2 stops reading, ends
   * no stream, and does not notice that the client leaves. It also sends no more pings, so settings
   * take their place.
   */
  #awaitEnd(): void {
    const { deadlines, init } = this.#engine
    this.deadlineMs = deadlines.after(this.#streams === 0 ? LINGER_MS : init.bodyIdleTimeoutMs)
    if (this.#streams === 0 || this.#session.destroyed) return
    this.#awaitsAck = true
    this.#session.settings({}, () => {
      this.#awaitsAck = false
    })
  }

  /**
   * Checks whether the client still responds, after a time without a new stream. TCP keep-alive is not enough,
   * because a proxy in between may answer for a vanished client. A client that slowly reads a large response receives
   * the ping late.
   */
  #probe(): void {
    const { deadlines } = this.#engine
    const isMoving = !this.#awaitsAck || this.#progress.hasProgressed()
    if (isMoving === undefined) this.deadlineMs = deadlines.nowMs
    else if (isMoving) this.deadlineMs = deadlines.after(KEEP_ALIVE_MS)
    else this.destroy('the client does not respond')
    if (this.#awaitsAck) return
    this.#progress.restart()
    this.#awaitsAck = true
    this.#session.ping(() => {
      this.#awaitsAck = false
    })
  }

  #stream(stream: ServerHttp2Stream, flags: number, raw: readonly string[]): void {
    if (!this.peer.isAdmitted) {
      // The client may repeat the request on a new connection (RFC 9113 §8.7).
      stream.on('error', () => {}).close(REFUSED_STREAM)
      this.shutDown()
      return
    }
    this.#streams++
    if (!this.#session.closed) this.deadlineMs = this.#engine.deadlines.after(KEEP_ALIVE_MS)
    const bodyEnded = (flags & END_STREAM) !== 0
    new ClientStream(this.#engine, stream, this, bodyEnded).begin(raw)
  }

  streamClosed(): void {
    if (--this.#streams > 0) return
    const { deadlines, init } = this.#engine
    this.deadlineMs = deadlines.after(this.#session.closed ? LINGER_MS : init.idleTimeoutMs)
  }

  /**
   * Counts a PING or SETTINGS frame. gRPC clients measure the connection with pings all the time,
   * but wait for each acknowledgement. So one frame per turn of the event loop is free.
   */
  #controlFrame(): void {
    if (this.#hadFrameThisTurn) {
      const isFlood = !this.#controlFrames.take(this.#engine.deadlines.nowMs)
      if (isFlood) this.#refuseFlood('too many control frames')
      return
    }
    this.#hadFrameThisTurn = true
    setImmediate(() => {
      this.#hadFrameThisTurn = false
    })
  }

  #refuseFlood(why: string): void {
    if (!this.#session.destroyed) this.#session.destroy(new Error(why), ENHANCE_YOUR_CALM)
  }

  #closed(): void {
    this.#engine.deadlines.delete(this)
    this.peer.left()
    this.#engine.clients.left(this)
  }
}

const { NGHTTP2_ENHANCE_YOUR_CALM: ENHANCE_YOUR_CALM, NGHTTP2_REFUSED_STREAM: REFUSED_STREAM } =
  constants

/** Includes the pseudo-headers, and the lines into which a client may split its cookies. */
const LINES_MAX = 5 + FIELDS_MAX + COOKIE_CRUMBS_MAX
const NO_LIMIT = 2 ** 31

function optionsOf({ headBytesMax, http2 }: EngineContext['init']) {
  return {
    settings: {
      maxConcurrentStreams: http2.streamsMax,
      initialWindowSize: http2.windowBytes,
      // More than the front accepts. A client with many short lines must be able to send them, and
      // a client over the limit must get a response.
      maxHeaderListSize: headBytesMax + LINES_MAX * LINE_OVERHEAD_BYTES,
      enableConnectProtocol: true,
    },
    maxHeaderListPairs: LINES_MAX,
    maxSendHeaderBlockLength: HEAD_BLOCK_BYTES_MAX,
    maxSessionMemory: http2.sessionMemoryMb,
    maxSessionInvalidFrames: USELESS_FRAMES_MAX,
    // `cancelled` counts only the resets that cost something.
    streamResetBurst: NO_LIMIT,
    streamResetRate: NO_LIMIT,
    // A header that a target sends twice is passed on twice.
    strictSingleValueFields: false,
  }
}
