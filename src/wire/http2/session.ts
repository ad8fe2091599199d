import { StreamList } from '../stream-list.ts'
import { type Field, type RequestFields, requestFields, trailerFields } from './fields.ts'
import {
  type ClientSettings,
  type FrameHandler,
  FrameReader,
  type HeadLimits,
} from './frame-reader.ts'
import { type FrameSink, FrameWriter } from './frame-writer.ts'
import {
  ConnectionError,
  ENABLE_CONNECT_PROTOCOL,
  ENHANCE_YOUR_CALM,
  FLOW_CONTROL_ERROR,
  INITIAL_WINDOW_SIZE,
  type Limit,
  MAX_CONCURRENT_STREAMS,
  MAX_HEADER_LIST_SIZE,
  NO_ERROR,
  PROTOCOL_ERROR,
  REFUSED_STREAM,
  STREAM_CLOSED,
  UINT31_MAX,
} from './frames.ts'
import { Stream, type StreamSession, TINY_BYTES } from './stream.ts'
import { ReceiveWindow, SendWindow } from './windows.ts'

export interface SessionLimits extends HeadLimits {
  readonly streamsMax: number
  /** The first window of a request body. At least 65,535. */
  readonly windowBytes: number
  /** With more of its responses queued, a client begins no stream. With more of its bodies held, its window narrows. */
  readonly memoryBytesMax: number
  /** Requests that a client may cancel early: at once, and per second. */
  readonly resetsBurst: number
  readonly resetsPerSecond: number
  /** Clients are not told that they may open WebSockets (RFC 8441). */
  readonly hidesConnect?: boolean
}

/** Gets the events of a connection. */
export interface SessionHandler {
  /** A valid request has begun. The handler sets that of the stream, or resets the stream, before it returns. */
  request(stream: Stream, fields: RequestFields): void
  /** `streamCount`, `isEnding` or `isOver` has changed. */
  changed(): void
  /** The session has refused or ended work. `what` has no data of the client. */
  limited?(limit: Limit, what: string): void
}

/** PING and SETTINGS frames that a client may send without waiting for their answers: at once, and per second. */
const CONTROL_FRAMES_BURST = 500
const CONTROL_FRAMES_PER_SECOND = 1_000
/** The same for frames that are empty, invalid or ignored. Each useful frame, in either direction, pays for two more. */
const USELESS_FRAMES_BURST = 10_000
const USELESS_FRAMES_PER_SECOND = 100
/** Only requests that are cancelled earlier count against the client. A later cancel has cost the client time, too. */
const EARLY_RESET_MS = 1_000
/**
 * So many times `resetsPerSecond` are allowed for requests that the client has waited for, as with short deadlines. By
 * default that is one burst a second, which a new connection would get, too.
 */
const AWAITED_RESETS_FACTOR = 30
/** Streams that the server has reset and still knows. */
const RESET_IDS_MAX = 128

/** Limits the rate of an event, with a burst. */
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

  refund(tokens: number): void {
    if (this.#tokens < this.#burst) this.#tokens += tokens
  }
}

/**
 * The server's side of one HTTP/2 connection (RFC 9113): bytes in, requests out. It has no socket and no clock. The
 * methods `on…` are for its `FrameReader`, and those of `StreamSession` for its streams.
 */
export class Session implements FrameHandler, StreamSession {
  readonly writer: FrameWriter
  readonly sendWindow: SendWindow
  readonly receiveWindow: ReceiveWindow
  /** It reads and writes nothing more. */
  isOver = false
  /** Since when the preface or a head is incomplete. Infinite while none is. */
  headSinceMs = Number.POSITIVE_INFINITY
  /** When DATA last arrived, for any stream. */
  dataMs = Number.NEGATIVE_INFINITY
  readonly #handler: SessionHandler
  readonly #limits: SessionLimits
  readonly #reader: FrameReader
  readonly #streams = new StreamList<Stream>()
  /** See `Stream.release`. Some clients no longer count these streams, and never end them. */
  #released: Set<Stream> | undefined
  /** Streams with higher ids are idle. */
  #highestId = 0
  /** What the last GOAWAY has named. */
  #lastServedId = UINT31_MAX
  #isEnding = false
  /** Streams that ended while the client was sending. Its frames may still be on their way (§5.1). */
  #resetIds: Set<number> | undefined
  /** The highest id that has left `#resetIds`. */
  #forgottenId = 0
  #settingsSent = 0
  #settingsAcked = 0
  readonly #earlyResets: TokenBucket
  /** Of those, the ones that arrive together with their request, or that the client provokes. */
  readonly #rapidResets: TokenBucket
  readonly #controlFrames = new TokenBucket(CONTROL_FRAMES_BURST, CONTROL_FRAMES_PER_SECOND)
  readonly #uselessFrames = new TokenBucket(USELESS_FRAMES_BURST, USELESS_FRAMES_PER_SECOND)
  // Of the last read.
  #nowMs = 0
  #highestIdBefore = 0
  #hadControlFrame = false
  #requestBytes = 0

  /** Writes the server's preface. */
  constructor(sink: FrameSink, handler: SessionHandler, limits: SessionLimits) {
    this.#handler = handler
    this.#limits = limits
    this.#reader = new FrameReader(this, limits)
    const { resetsBurst, resetsPerSecond } = limits
    this.#earlyResets = new TokenBucket(resetsBurst, AWAITED_RESETS_FACTOR * resetsPerSecond)
    this.#rapidResets = new TokenBucket(resetsBurst, resetsPerSecond)
    this.writer = new FrameWriter(sink)
    this.sendWindow = new SendWindow(sink)
    this.receiveWindow = new ReceiveWindow(
      this.writer,
      limits.windowBytes,
      limits.memoryBytesMax,
      limits.streamsMax,
    )
    this.#sendSettings([
      [MAX_CONCURRENT_STREAMS, limits.streamsMax],
      [INITIAL_WINDOW_SIZE, limits.windowBytes],
      [MAX_HEADER_LIST_SIZE, limits.listBytesMax],
      [ENABLE_CONNECT_PROTOCOL, limits.hidesConnect ? 0 : 1],
    ])
    this.receiveWindow.refill()
  }

  get streams(): readonly Stream[] {
    return this.#streams.all()
  }

  get streamCount(): number {
    return this.#streams.size
  }

  /** The last GOAWAY is sent. The session is over when its streams are. */
  get isEnding(): boolean {
    return this.#isEnding
  }

  /** The client has not acknowledged all settings. */
  get awaitsAck(): boolean {
    return this.#settingsAcked < this.#settingsSent
  }

  /** Keeps parts of `chunk`. */
  receive(chunk: Buffer, nowMs: number): void {
    if (this.isOver) return
    const reader = this.#reader
    const { heads } = reader
    this.#nowMs = nowMs
    this.#highestIdBefore = this.#highestId
    this.#hadControlFrame = false
    this.#requestBytes = 0
    try {
      reader.read(chunk)
    } catch (thrown) {
      if (!(thrown instanceof ConnectionError)) throw thrown
      this.#handler.limited?.(
        thrown.limit,
        `a connection was closed, because the peer violated the protocol or a limit: ${thrown.message}`,
      )
      this.fail(thrown.code, thrown.message)
    }
    if (!reader.isInHead) this.headSinceMs = Number.POSITIVE_INFINITY
    else if (reader.heads !== heads || this.headSinceMs > nowMs) this.headSinceMs = nowMs
  }

  /** The sink is no longer full. */
  drained(): void {
    this.sendWindow.run()
  }

  /** Asks the client for a sign of life: see `awaitsAck`. */
  probe(): void {
    if (!this.isOver) this.#sendSettings([])
  }

  /** Asks the client to begin no more requests. Those on their way are still served (§6.8). */
  announceEnd(): void {
    if (!this.isOver && !this.#isEnding) this.writer.goAway(UINT31_MAX, NO_ERROR)
  }

  /** Serves only the requests that have begun. */
  end(why?: string): void {
    if (this.isOver || this.#isEnding) return
    this.#isEnding = true
    this.#goAway(NO_ERROR, why)
    this.isOver = this.streamCount === 0
    this.#handler.changed()
  }

  /** Ends all streams at once, and tells the client why. */
  fail(code: number, why: string): void {
    if (this.isOver) return
    this.#goAway(code, why)
    this.close()
  }

  /** Ends all streams at once, because the client is gone. */
  close(): void {
    if (this.isOver) return
    this.isOver = true
    // No body may follow while the handlers learn of the end.
    this.sendWindow.bytes = 0
    for (const stream of this.#streams.all().toReversed()) stream.close(false)
    this.#handler.changed()
  }

  #goAway(code: number, why?: string): void {
    this.#lastServedId = Math.min(this.#lastServedId, this.#highestId)
    this.writer.goAway(this.#lastServedId, code, why)
  }

  #sendSettings(entries: Parameters<FrameWriter['settings']>[0]): void {
    this.#settingsSent++
    this.writer.settings(entries)
  }

  // Frames of streams.

  onHeaders(id: number, fields: Field[] | undefined, isLast: boolean): void {
    if (id > this.#highestId) {
      this.#highestId = id
      if (id > this.#lastServedId) this.onIgnored()
      else this.#begin(id, fields, isLast)
      return
    }
    const stream = this.#streams.get(id)
    if (stream !== undefined) this.#trailers(stream, fields, isLast)
    else if (this.#mayBeLate(id)) this.onIgnored()
    else if (id === this.#highestId)
      throw new ConnectionError(STREAM_CLOSED, 'the peer sent HEADERS on a closed stream')
    else
      throw new ConnectionError(
        PROTOCOL_ERROR,
        'the peer opened a stream with a lower id than an earlier stream',
      )
  }

  #begin(id: number, fields: Field[] | undefined, isLast: boolean): void {
    const { streamsMax, memoryBytesMax, listBytesMax } = this.#limits
    if (this.streamCount >= streamsMax) this.#released?.values().next().value?.reset(NO_ERROR)
    const isFull = this.streamCount >= streamsMax
    // Requests that are answered at once leave the count. A few bytes each can make large heads of them.
    const isBusy = this.#requestBytes >= streamsMax * listBytesMax
    if (isFull || isBusy || this.sendWindow.queuedBytes > memoryBytesMax) {
      this.#handler.limited?.(
        isFull || isBusy ? 'streams' : 'memory',
        'a stream was refused, because its connection had too many open streams or too much unsent data',
      )
      this.#refuse(id, REFUSED_STREAM, isLast)
      return
    }
    const request = fields && requestFields(fields)
    // The length in a CONNECT is a mistake that the handler answers.
    const length =
      request === undefined || request.method === 'CONNECT' ? -1 : request.contentLength
    if (request === undefined || (isLast && length > 0)) {
      const code = fields === undefined ? ENHANCE_YOUR_CALM : PROTOCOL_ERROR
      this.#reportReset(code)
      this.#refuse(id, code, isLast)
      return
    }
    this.#requestBytes += request.lines.length + request.cookie.length + request.path.length
    this.#paid()
    const stream = new Stream(this, id, this.#nowMs, length, isLast)
    stream.isConnect = request.method === 'CONNECT'
    this.#streams.add(stream)
    this.#handler.changed()
    this.#handler.request(stream, request)
  }

  #trailers(stream: Stream, fields: Field[] | undefined, isLast: boolean): void {
    const trailers = fields && isLast && !stream.isConnect ? trailerFields(fields) : undefined
    if (stream.isRequestWhole) this.#check(stream, STREAM_CLOSED)
    else if (trailers !== undefined) this.#check(stream, stream.receiveEnd(trailers))
    else this.#check(stream, fields === undefined ? ENHANCE_YOUR_CALM : PROTOCOL_ERROR)
  }

  onData(id: number, piece: Buffer, flowBytes: number, isLast: boolean): void {
    const stream = this.#streamOf(id)
    const { receiveWindow } = this
    this.dataMs = this.#nowMs
    receiveWindow.bytes -= flowBytes
    if (receiveWindow.bytes < 0)
      throw new ConnectionError(
        FLOW_CONTROL_ERROR,
        'the peer sent more DATA than the flow-control window allows',
      )
    if (stream !== undefined) this.#check(stream, stream.receiveData(piece, flowBytes, isLast))
    else if (!this.#mayBeLate(id)) this.#refuse(id, STREAM_CLOSED, false)
    if (piece.length === 0) this.onIgnored()
    else if (stream !== undefined) this.#paid()
    if (this.isOver) return
    receiveWindow.refill()
    if (receiveWindow.bytes === 0 && flowBytes > 0)
      this.#handler.limited?.(
        'memory',
        'all uploads of a connection are stalled, because the targets do not read some of these uploads',
      )
  }

  onReset(id: number): void {
    const stream = this.#streamOf(id)
    if (stream !== undefined) {
      if (!this.#mayCancel(stream, id > this.#highestIdBefore)) {
        if (this.streamCount === 1) throw flood('cancelled requests', 'resets')
        this.#handler.limited?.(
          'resets',
          'a connection takes no more streams: too many cancelled requests',
        )
        // The other requests may be those of other users of a proxy. Some clients drop them at a GOAWAY with an error.
        this.end('too many cancelled requests')
      }
      stream.close(false)
      this.#resetIds?.delete(id)
    }
    this.onIgnored()
  }

  onWindowUpdate(id: number, bytes: number): void {
    const { sendWindow } = this
    const stream = id === 0 ? undefined : this.#streamOf(id)
    if (id === 0) {
      if (bytes === 0)
        throw new ConnectionError(PROTOCOL_ERROR, 'a WINDOW_UPDATE has an increment of 0')
      sendWindow.bytes += bytes
      if (sendWindow.bytes > UINT31_MAX) throw tooLarge()
    } else if (stream !== undefined) {
      if (bytes === 0) this.#check(stream, PROTOCOL_ERROR)
      else if (stream.windowBytes + bytes > UINT31_MAX) this.#check(stream, FLOW_CONTROL_ERROR)
      else stream.grant(bytes)
    }
    if (bytes < TINY_BYTES || (id !== 0 && stream === undefined)) this.onIgnored()
    sendWindow.run()
  }

  /** Undefined: it is closed. Only HEADERS and PRIORITY may name a stream that has not begun (§5.1). */
  #streamOf(id: number): Stream | undefined {
    if (id > this.#highestId || id % 2 === 0) {
      throw new ConnectionError(PROTOCOL_ERROR, 'a frame names a stream that has not begun')
    }
    return this.#streams.get(id)
  }

  /** Whether the client may have sent a frame before it knew that its stream was closed. */
  #mayBeLate(id: number): boolean {
    return id > this.#lastServedId || id <= this.#forgottenId || this.#resetIds?.has(id) === true
  }

  #rememberReset(id: number): void {
    this.#resetIds ??= new Set()
    if (this.#resetIds.add(id).size <= RESET_IDS_MAX) return
    const [oldest = 0] = this.#resetIds
    this.#resetIds.delete(oldest)
    this.#forgottenId = Math.max(this.#forgottenId, oldest)
  }

  /** Resets a stream that no handler knows. */
  #refuse(id: number, code: number, isRequestWhole: boolean): void {
    this.writer.reset(id, code)
    if (!isRequestWhole) this.#rememberReset(id)
    this.onIgnored()
  }

  /** Resets the stream unless `code` is `NO_ERROR`. A reset that the client provokes counts like its own (CVE-2025-8671). */
  #check(stream: Stream, code: number): void {
    if (code === NO_ERROR) return
    if (!this.#mayCancel(stream, true)) throw flood('cancelled requests', 'resets')
    this.#reportReset(code)
    stream.reset(code)
    // Also after its END_STREAM, or the rest of this frame would get a second reset.
    this.#rememberReset(stream.id)
    this.onIgnored()
  }

  #reportReset(code: number): void {
    if (code === ENHANCE_YOUR_CALM)
      this.#handler.limited?.('head', 'a stream was reset: its head is too large')
    else
      this.#handler.limited?.(
        'protocol',
        `a stream was reset with error code ${code}: its request is malformed`,
      )
  }

  /** Counts a cancelled request. Returns false if it is one too many. */
  #mayCancel(stream: Stream, isRapid: boolean): boolean {
    const nowMs = this.#nowMs
    if (this.#isEnding || stream.isAnswered || nowMs - stream.beganMs >= EARLY_RESET_MS) return true
    return this.#earlyResets.take(nowMs) && (!isRapid || this.#rapidResets.take(nowMs))
  }

  // Frames of the connection.

  onSettings({ setsTableSize, windows }: ClientSettings): void {
    this.#countControlFrame()
    const { sendWindow, writer } = this
    if (windows.length > 0) {
      const growthBytes = Math.max(...windows) - sendWindow.streamBytes
      const streams = this.#streams.all()
      for (const stream of streams) {
        if (stream.windowBytes + growthBytes > UINT31_MAX) throw tooLarge()
      }
      sendWindow.streamBytes = windows.at(-1)!
      for (const stream of streams) stream.schedule()
    }
    if (setsTableSize) writer.owesTableSize = true
    writer.settingsAck()
    sendWindow.run()
  }

  onSettingsAck(): void {
    if (this.awaitsAck) this.#settingsAcked++
    else this.onIgnored()
  }

  onPing(payload: string): void {
    this.#countControlFrame()
    this.writer.pingAck(payload)
  }

  onGoAway(code: number): void {
    if (code === NO_ERROR) this.end()
    else this.close()
    this.onIgnored()
  }

  onIgnored(): void {
    if (!this.#uselessFrames.take(this.#nowMs)) throw flood('useless frames')
  }

  /** gRPC clients measure the connection with pings all the time, but wait for each answer. So one in each read is free. */
  #countControlFrame(): void {
    if (this.#hadControlFrame && !this.#controlFrames.take(this.#nowMs))
      throw flood('control frames')
    this.#hadControlFrame = true
  }

  #paid(): void {
    this.#uselessFrames.refund(2)
  }

  // Calls from the streams.

  get nowMs(): number {
    return this.#nowMs
  }

  sent(): void {
    this.#paid()
  }

  streamReleased(stream: Stream): void {
    this.#released ??= new Set()
    this.#released.add(stream)
  }

  streamClosed(stream: Stream): void {
    this.#released?.delete(stream)
    this.#streams.delete(stream)
    if (this.isOver) return
    // Clients that race requests cancel many, so each answered one offsets a cancelled one.
    if (stream.isResponseWhole) {
      this.#earlyResets.refund(1)
      this.#rapidResets.refund(1)
    }
    if (!stream.isRequestWhole) this.#rememberReset(stream.id)
    this.receiveWindow.refill()
    if (this.#isEnding && this.streamCount === 0) this.isOver = true
    this.#handler.changed()
  }
}

function tooLarge(): ConnectionError {
  return new ConnectionError(FLOW_CONTROL_ERROR, 'a flow-control window is too large')
}

function flood(what: string, limit?: Limit): ConnectionError {
  return new ConnectionError(ENHANCE_YOUR_CALM, `too many ${what}`, limit)
}
