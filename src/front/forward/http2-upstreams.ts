import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect,
  constants,
  sensitiveHeaders,
} from 'node:http2'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { toAriesError } from '../../base/errors.ts'
import { limitError, limitReached } from '../../base/limits.ts'
import { keepAlive } from '../../net/keep-alive.ts'
import { type Deadlines, NEVER, type Timed } from '../../net/time.ts'
import { FIELD_OVERHEAD_BYTES } from '../../wire/http2/fields.ts'
import { END_STREAM, ENHANCE_YOUR_CALM, PROTOCOL_ERROR } from '../../wire/http2/frames.ts'
import {
  HEAD_BLOCK_BYTES_MAX,
  PROBE_MS,
  RETIRED_SESSIONS_MAX,
  SESSION_IDLE_MS,
  SESSION_MEMORY_MB,
  SILENCE_MS_MAX,
  TARGET_SESSION_WINDOW_BYTES,
  TARGET_SESSIONS_MAX,
  TARGET_STREAMS_MAX,
  TARGET_WINDOW_BYTES,
} from '../http2/limits.ts'
import { ResetPacer } from '../http2/reset-pacer.ts'
import { isComplete, watchEnd } from '../http2/stream-end.ts'
import { parseResponse, requestHeaders, trailerHeaders } from '../http2/target-heads.ts'
import { trailerLines } from '../http2/trailers.ts'
import type { ClientRequest } from '../plan/client-request.ts'
import type { ParsedResponse } from '../plan/response-head.ts'
import type { Target } from '../plan/target.ts'
import { ConnectionQueue, type PoolWaiter } from './connection-queue.ts'
import { nameOf } from './failures.ts'
import {
  failure,
  RESPONSE_HEAD_BYTES_MAX,
  type UpstreamLink,
  type UpstreamUser,
} from './upstream-connection.ts'

/** As with HTTP/1.1, only the size of a response head is limited. */
const LINES_MAX = 65_536

const OPTIONS = {
  settings: {
    enablePush: false,
    initialWindowSize: TARGET_WINDOW_BYTES,
    maxHeaderListSize: RESPONSE_HEAD_BYTES_MAX + LINES_MAX * FIELD_OVERHEAD_BYTES,
  },
  maxHeaderListPairs: LINES_MAX,
  maxSendHeaderBlockLength: HEAD_BLOCK_BYTES_MAX,
  maxSessionMemory: SESSION_MEMORY_MB,
  strictSingleValueFields: false,
  // Otherwise a field whose value ends in a blank is dropped.
  strictFieldWhitespaceValidation: false,
}

/** One HTTP/2 connection to a target. */
class UpstreamSession implements Timed {
  readonly target: Target
  deadlineMs: number
  connecting = true
  /** Connecting took too long. That fails no request, because each has its own time limit. */
  isLate = false
  /** Whether it carried an earlier stream. */
  reused = false
  readonly #startedMs = performance.now()
  readonly #pool: Http2Pool
  readonly #deadlines: Deadlines
  readonly #session: ClientHttp2Session
  readonly #streams = new Set<UpstreamStream>()
  readonly #socket: Socket
  readonly #resets: ResetPacer
  #isClosed = false
  /** `late`: the target has not acknowledged the probe within `PROBE_MS`. */
  #probe: 'none' | 'sent' | 'late' = 'none'
  #nextProbeMs = 0
  /** From a GOAWAY: the last stream that the target began to process. */
  #lastStreamId = Number.POSITIVE_INFINITY

  /** `socket`: still connecting, for at most `timeoutMs`. */
  constructor(
    { target, socket, timeoutMs }: { target: Target; socket: Socket; timeoutMs: number },
    pool: Http2Pool,
    deadlines: Deadlines,
  ) {
    this.target = target
    this.#pool = pool
    this.#socket = socket
    this.#resets = new ResetPacer(deadlines)
    this.#deadlines = deadlines
    this.deadlineMs = deadlines.after(timeoutMs)
    const scheme = target.secure === true ? 'https' : 'http'
    const session = connect(`${scheme}://localhost`, { ...OPTIONS, createConnection: () => socket })
    this.#session = session
    session.once('connect', () => session.setLocalWindowSize(TARGET_SESSION_WINDOW_BYTES))
    // A server that answers with settings speaks HTTP/2, and they limit the number of streams.
    session.once('remoteSettings', () => {
      // No pings: servers of gRPC refuse clients that send one each minute.
      keepAlive(socket)
      this.#opened()
    })
    session.on('goaway', (_code, lastStreamId) => {
      this.#lastStreamId = lastStreamId
    })
    let error: Error | undefined
    session.on('error', (thrown) => {
      error = thrown
    })
    socket.on('error', (thrown) => {
      error = thrown
    })
    session.once('close', () => this.#closed(error))
    deadlines.add(this)
    deadlines.add(this.#resets)
  }

  /** It finishes its streams, and gets no new ones for now. */
  get isRetired(): boolean {
    return this.#resets.isStrained || this.#probe === 'late' || this.#session.closed
  }

  /** Bodies that the target has not read fill the window of the connection, so another body would wait for them. */
  get isCongested(): boolean {
    return this.#streams.size > 0 && this.#session.state.remoteWindowSize === 0
  }

  get hasRoom(): boolean {
    if (this.connecting || this.isRetired || this.#session.destroyed) return false
    const { maxConcurrentStreams = TARGET_STREAMS_MAX } = this.#session.remoteSettings
    return this.#streams.size < Math.min(maxConcurrentStreams, TARGET_STREAMS_MAX)
  }

  open(): UpstreamStream {
    const stream = new UpstreamStream(this, this.#deadlines)
    this.#streams.add(stream)
    if (this.#probe === 'none') this.deadlineMs = NEVER
    return stream
  }

  /** Opens no new streams, and closes after the last running one. */
  close(): void {
    if (!this.#session.closed) this.#session.close()
  }

  destroy(): void {
    this.#session.destroy()
  }

  targetDown(): void {
    for (const stream of Array.from(this.#streams)) stream.targetDown()
    if (this.#streams.size === 0) this.destroy()
  }

  expired(): void {
    this.deadlineMs = NEVER
    this.isLate = this.connecting
    if (this.connecting)
      this.#session.destroy(new Error('connecting to the upstream took too long'))
    else if (this.#probe === 'none') this.close()
    else if (this.#probe === 'late') {
      limitReached(
        'fixed.http2Silence',
        `HTTP/2: a connection was closed: ${nameOf(this.target)} does not respond`,
      )
      this.#cut(new Error('the upstream does not respond'))
    } else {
      // The target may only be busy, and the other requests may have more time than the one that caused the probe.
      this.#probe = 'late'
      this.deadlineMs = this.#deadlines.after(SILENCE_MS_MAX)
      this.#changed()
    }
  }

  // Calls from the streams.

  request(headers: string[], endStream: boolean, waitForTrailers: boolean): ClientHttp2Stream {
    // Many servers close the whole connection for a head above the limit that they have announced.
    const { maxHeaderListSize = Number.POSITIVE_INFINITY } = this.#session.remoteSettings
    const bytes = headers.reduce((sum, text) => sum + text.length + FIELD_OVERHEAD_BYTES / 2, 0)
    if (bytes > maxHeaderListSize) {
      const message = `the request head is larger than the ${maxHeaderListSize} bytes that the upstream accepts`
      throw limitError('fixed.http2UpstreamHead', 'ARIES_E_HEAD_TOO_LARGE', message)
    }
    const stream = this.#session.request(headers, { endStream, waitForTrailers })
    this.reused = true
    return stream
  }

  /** Whether the target reports that it did not begin to process the stream. */
  isUnprocessed({ id, rstCode }: ClientHttp2Stream): boolean {
    if (rstCode === constants.NGHTTP2_REFUSED_STREAM) return true
    return id === undefined || id > this.#lastStreamId
  }

  /** Checks whether the target still responds. Not by PING: servers of gRPC close the connection after a few. */
  probe(): void {
    const session = this.#session
    const deadlines = this.#deadlines
    if (session.closed || session.destroyed) return
    if (this.#probe !== 'none' || deadlines.nowMs < this.#nextProbeMs) return
    this.#probe = 'sent'
    this.deadlineMs = this.#nextProbeMs = deadlines.after(PROBE_MS)
    session.settings({}, () => {
      this.#probe = 'none'
      this.deadlineMs = NEVER
      this.#changed()
    })
  }

  reset(stream: ClientHttp2Stream, code: number): void {
    this.#resets.reset(stream, code)
    if (!this.#resets.delayed.has(stream)) return
    limitReached(
      'fixed.http2UpstreamResets',
      `HTTP/2: clients cancel so many requests that the front delays passing the cancellations on to ${nameOf(this.target)}`,
    )
    this.#changed()
  }

  /** The target has reset a stream. Servers limit the invalid requests of a connection, too. */
  rejected({ rstCode }: ClientHttp2Stream): void {
    if (rstCode === PROTOCOL_ERROR || rstCode === ENHANCE_YOUR_CALM) this.#resets.count()
  }

  ended(stream: UpstreamStream): void {
    this.#streams.delete(stream)
    this.#resets.delayed.delete(stream.stream)
    this.#changed()
  }

  #changed(): void {
    if (this.#isClosed) return
    const { size } = this.#streams
    const isUnused = size === this.#resets.delayed.size
    if (isUnused && (size > 0 || this.#probe === 'late')) this.#cut()
    else if (isUnused && this.isRetired) this.close()
    else if (isUnused && this.#probe === 'none')
      this.deadlineMs = this.#deadlines.after(SESSION_IDLE_MS)
    this.#pool.serve()
  }

  /** Closes the connection without waiting for the target. */
  #cut(error?: Error): void {
    this.#session.destroy(error)
    this.#socket.destroy()
  }

  #opened(): void {
    this.connecting = false
    this.target.meter?.opened(performance.now() - this.#startedMs)
    this.deadlineMs = this.#deadlines.after(SESSION_IDLE_MS)
    this.#pool.serve()
  }

  #closed(error: Error | undefined): void {
    this.#isClosed = true
    this.#deadlines.delete(this)
    this.#deadlines.delete(this.#resets)
    this.#pool.closed(this, error, this.connecting)
  }
}

/** One request to a target that speaks HTTP/2. */
class UpstreamStream implements UpstreamLink, Timed {
  deadlineMs = NEVER
  sentAll = false
  readonly reused: boolean
  readonly #session: UpstreamSession
  readonly #deadlines: Deadlines
  #stream: ClientHttp2Stream | undefined
  #user: UpstreamUser | undefined
  #isHeadRequest = false
  #trailersOut = ''
  #trailersIn = ''
  #error: Error | undefined
  #isFinished = false

  constructor(session: UpstreamSession, deadlines: Deadlines) {
    this.#session = session
    this.#deadlines = deadlines
    this.reused = session.reused
    deadlines.add(this)
  }

  get stream(): ClientHttp2Stream {
    return this.#stream!
  }

  assign(user: UpstreamUser): void {
    this.#user = user
  }

  begin(head: ClientRequest, target: Target, askContinue: boolean): void {
    const headers = requestHeaders(head, target, askContinue)
    if (head.neverIndexed) Object.assign(headers, { [sensitiveHeaders]: head.neverIndexed })
    this.#isHeadRequest = head.method === 'HEAD'
    const stream = this.#session.request(headers, !head.hasBody, head.chunked)
    this.#stream = stream
    watchEnd(stream)
    stream.on('headers', (all, _flags, raw) => this.#head(all, raw, false))
    stream.on('response', (all, flags, raw) => this.#head(all, raw, (flags & END_STREAM) !== 0))
    stream.on('trailers', (_all, _flags, raw) => this.#trailers(raw))
    stream.on('end', () => this.#ended())
    stream.on('drain', () => this.#user?.upstreamDrain())
    stream.on('error', (error) => {
      this.#error = error
    })
    stream.on('close', () => this.#closed())
    if (head.chunked) {
      stream.on('wantTrailers', () => stream.sendTrailers(trailerHeaders(this.#trailersOut)))
    }
  }

  piece(piece: Buffer): void {
    if (this.#isOpen) this.stream.write(piece)
  }

  end(trailers: string): void {
    this.sentAll = true
    this.#trailersOut = trailers
    if (this.#isOpen) this.stream.end()
  }

  flush(): boolean {
    return !this.#isOpen || !this.stream.writableNeedDrain
  }

  /**
   * Not needed: the stream's window keeps writes small, so even a slow target completes one within the time limit.
   */
  isMoving(): boolean {
    return false
  }

  markStreaming(): void {}

  abandon(): void {
    this.#user = undefined
    if (this.#stream === undefined) this.#finish()
    else this.#session.reset(this.#stream, constants.NGHTTP2_CANCEL)
  }

  discard(): void {
    this.abandon()
  }

  detach(): Buffer | undefined {
    throw new Error('an HTTP/2 upstream cannot switch protocols')
  }

  expired(): void {
    this.deadlineMs = NEVER
    if (this.#user === undefined) {
      this.abandon()
      return
    }
    this.#session.probe()
    this.#user.upstreamExpired()
  }

  /** Gossip found the target dead. */
  targetDown(): void {
    this.#user?.upstreamDown()
  }

  get #isOpen(): boolean {
    const stream = this.stream
    return !stream.destroyed && !stream.closed && !stream.writableEnded
  }

  #head(all: object, raw: readonly string[], ended: boolean): void {
    const user = this.#user
    if (user === undefined) return
    let response: ParsedResponse
    let bodyKind: string
    try {
      response = parseResponse(raw, ended, this.#isHeadRequest)
      response.neverIndexed = (all as Record<symbol, string[] | undefined>)[sensitiveHeaders]
      if (response.status === 101)
        throw new Error(
          'the upstream switched protocols, although the client had not asked for that',
        )
      bodyKind = user.upstreamHead(response)
    } catch (thrown) {
      this.#invalidResponse(toAriesError(thrown).message)
      return
    }
    if (!response.interim && bodyKind === 'none' && this.#user !== undefined) {
      // The target may end the stream a little later.
      this.#complete()
      this.deadlineMs = this.#deadlines.after(PROBE_MS)
      this.stream.resume()
    }
    // Reads data only from now on: none may arrive before the head.
    if (!response.interim && this.#user !== undefined) {
      this.stream.on('data', (piece: Buffer) => {
        this.#user?.upstreamData(piece)
        this.#user?.upstreamFlush()
      })
    }
    user.upstreamFlush()
  }

  #trailers(raw: readonly string[]): void {
    try {
      this.#trailersIn = trailerLines(raw, true)
    } catch (thrown) {
      this.#invalidResponse(toAriesError(thrown).message)
    }
  }

  #invalidResponse(why: string): void {
    const user = this.#user
    this.#user = undefined
    const error = new Error(`its response is not strict HTTP: ${why}`)
    this.#session.reset(this.stream, constants.NGHTTP2_PROTOCOL_ERROR)
    user?.upstreamFailed(failure(this.#session.target, error, false), 'invalid')
  }

  #ended(): void {
    if (isComplete(this.stream)) this.#complete()
    // `close` follows. Otherwise it might wait for the rest of the request.
    else this.stream.destroy()
  }

  #complete(): void {
    const user = this.#user
    this.#user = undefined
    this.deadlineMs = NEVER
    // The target does not wait for the rest of the request, so that is not sent (RFC 9113 §8.1).
    if (!this.sentAll) this.#session.reset(this.stream, constants.NGHTTP2_CANCEL)
    user?.upstreamEnd(this.#trailersIn)
  }

  #closed(): void {
    const { stream } = this
    if (this.#user !== undefined) this.#session.rejected(stream)
    this.#finish()
    if (this.#user !== undefined && isComplete(stream)) {
      // The target reset the stream after its response, which the client has not read yet.
      for (let piece = stream.read(); piece !== null; piece = stream.read()) {
        this.#user?.upstreamData(piece)
      }
      this.#complete()
      return
    }
    const user = this.#user
    this.#user = undefined
    if (user === undefined) return
    const cause = this.#error ?? new Error(`the upstream reset the stream (code ${stream.rstCode})`)
    const how = this.#session.isUnprocessed(stream) ? 'unprocessed' : 'closed'
    user.upstreamFailed(failure(this.#session.target, cause, false), how)
  }

  #finish(): void {
    if (this.#isFinished) return
    this.#isFinished = true
    this.#deadlines.delete(this)
    this.#session.ended(this)
  }
}

interface Http2PoolInit {
  readonly open: (target: Target) => Duplex
  /** The pool has no sessions, and no request waits for one. */
  readonly onEmpty: () => void
}

/**
 * The HTTP/2 sessions with one target. When all are full, a new one is opened, one at a time. The next session with room
 * serves the queue.
 */
export class Http2Pool {
  readonly #deadlines: Deadlines
  readonly #init: Http2PoolInit
  readonly #queue: ConnectionQueue
  readonly #sessions = new Set<UpstreamSession>()
  #isServing = false

  constructor(deadlines: Deadlines, init: Http2PoolInit) {
    this.#deadlines = deadlines
    this.#init = init
    this.#queue = new ConnectionQueue(deadlines, () =>
      this.#isFull(this.#queue.waiting[0]?.target) && !this.#isConnecting
        ? 0
        : Number.POSITIVE_INFINITY,
    )
  }

  acquire(target: Target, waiter: PoolWaiter): void {
    for (const session of this.#sessions) {
      if (!this.#mayUse(session, target)) continue
      waiter.connected(session.open())
      return
    }
    this.#queue.add(waiter, target)
    this.#connect()
  }

  cancel(waiter: PoolWaiter): void {
    this.#queue.cancel(waiter)
  }

  /** A session may have room for the requests that wait, or have left room for another session. */
  serve(): void {
    const { waiting } = this.#queue
    // A request that fails at once calls this again, which a long queue would turn into a stack overflow.
    if (this.#isServing || waiting.length === 0) return
    this.#isServing = true
    try {
      for (const session of this.#sessions) {
        while (waiting.length > 0 && this.#mayUse(session, waiting[0]!.target)) {
          this.#queue.shift()!.connected(session.open())
        }
      }
    } finally {
      this.#isServing = false
    }
    this.#connect()
  }

  #mayUse(session: UpstreamSession, target: Target): boolean {
    if (!session.hasRoom) return false
    if (!session.isCongested) return true
    const isBetter = (other: UpstreamSession) =>
      other.connecting || (other.hasRoom && !other.isCongested)
    return this.#isFull(target) && ![...this.#sessions].some(isBetter)
  }

  /** `wasConnecting`: the connection was never established. */
  closed(session: UpstreamSession, error: Error | undefined, wasConnecting: boolean): void {
    this.#sessions.delete(session)
    session.target.meter?.closed()
    if (wasConnecting && !session.isLate) {
      const why = failure(session.target, error, true)
      // Also fails the requests that joined the queue during the attempt, but not those that join it now.
      for (let n = this.#queue.waiting.length; n > 0; n--) this.#queue.shift()?.connectFailed(why)
    }
    this.#connect()
    this.#removeIfEmpty()
  }

  targetDown(id: string): void {
    // Requests that are sent again may open new sessions.
    const sessions = Array.from(this.#sessions).filter(
      ({ target }) => (target.node ?? target.id) === id,
    )
    for (const session of sessions) session.targetDown()
  }

  /** Opens no new streams. Each session closes after its last running one. */
  closeIdle(): void {
    for (const session of this.#sessions) session.close()
  }

  destroy(): void {
    for (const session of this.#sessions) session.destroy()
  }

  get #isConnecting(): boolean {
    return [...this.#sessions].some(({ connecting }) => connecting)
  }

  #isFull(target: Target | undefined): boolean {
    let retired = 0
    for (const session of this.#sessions) if (session.isRetired) retired++
    const counted = this.#sessions.size - Math.min(retired, RETIRED_SESSIONS_MAX)
    return counted >= (target?.connectionsMax ?? TARGET_SESSIONS_MAX)
  }

  #connect(): void {
    const next = this.#queue.waiting[0]
    if (next === undefined || this.#isConnecting || this.#isFull(next.target)) return
    const { target, waiter, connectTimeoutMs } = next
    try {
      const socket = this.#init.open(target) as Socket
      const init = { target, socket, timeoutMs: connectTimeoutMs }
      this.#sessions.add(new UpstreamSession(init, this, this.#deadlines))
      target.meter?.opening()
    } catch (thrown) {
      this.#queue.shift()
      waiter.connectFailed(toAriesError(thrown, 'ARIES_E_BAD_GATEWAY'))
      this.#removeIfEmpty()
    }
  }

  #removeIfEmpty(): void {
    if (this.#sessions.size > 0 || this.#queue.waiting.length > 0) return
    this.#queue.close()
    this.#init.onEmpty()
  }
}
