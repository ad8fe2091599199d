/** The flow control of a connection, in both directions (RFC 9113 §6.9). */
import type { FrameSink, FrameWriter } from './frame-writer.ts'
import { FIRST_WINDOW_BYTES } from './frames.ts'

/** A stream with a body to send. */
export interface Sender {
  /** It waits for its turn. */
  isScheduled: boolean
  sendFrame(): void
}

/** Shares the client's window and the socket among the streams: each sends one frame in turn. */
export class SendWindow {
  /** What the connection may still send. */
  bytes = FIRST_WINDOW_BYTES
  /** The window with which the client lets each stream begin. */
  streamBytes = FIRST_WINDOW_BYTES
  /** Of all streams. */
  queuedBytes = 0
  sentBytes = 0
  readonly #sink: FrameSink
  /** Streams that have data, and room in their own window. */
  readonly #scheduled: Sender[] = []
  #isRunning = false

  constructor(sink: FrameSink) {
    this.#sink = sink
  }

  add(sender: Sender): void {
    if (sender.isScheduled) return
    sender.isScheduled = true
    this.#scheduled.push(sender)
  }

  remove(sender: Sender): void {
    if (!sender.isScheduled) return
    sender.isScheduled = false
    this.#scheduled.splice(this.#scheduled.indexOf(sender), 1)
  }

  /** Sends what may be sent. */
  run(): void {
    if (this.#isRunning) return
    this.#isRunning = true
    try {
      while (this.#scheduled.length > 0 && this.bytes > 0 && !this.#sink.isFull) {
        const sender = this.#scheduled.shift()!
        sender.isScheduled = false
        sender.sendFrame()
      }
    } finally {
      this.#isRunning = false
    }
  }
}

/** Largest window of one request body, and of all bodies of a connection, unless the first is larger. */
const STREAM_BYTES_MAX = 4_194_304
const CONNECTION_BYTES_MAX = 8_388_608
/** Longest round trip at which an upload can still use the full bandwidth. */
const ROUND_TRIP_MS_MAX = 500

/**
 * Controls how much a client may send before its targets have taken it. The windows grow while bodies are taken as fast
 * as they arrive, so that a long round trip does not slow them down. Each stream grows by WINDOW_UPDATE, out of a budget.
 * SETTINGS would also widen the streams that wait, and does not wake the uploads of Java's client.
 */
export class ReceiveWindow {
  /** What the client may still send on the connection. */
  bytes = FIRST_WINDOW_BYTES
  /** The window with which each stream begins. */
  readonly streamBytes: number
  /** What the windows of all streams have above `streamBytes`. */
  extraBytes = 0
  /** What the streams hold for handlers that have paused them. */
  heldBytes = 0
  readonly #writer: FrameWriter
  readonly #heldBytesMax: number
  readonly #extraBytesMax: number
  /** The window that a fast body needs on this connection. */
  #neededBytes: number
  #takenBytes = 0
  #sinceMs = 0

  constructor(writer: FrameWriter, streamBytes: number, heldBytesMax: number, streamsMax: number) {
    this.#writer = writer
    this.streamBytes = streamBytes
    this.#neededBytes = streamBytes
    this.#heldBytesMax = heldBytesMax
    // The first windows of all streams have priority, but a part remains for growth even if they do not fit.
    const leftBytes = heldBytesMax + CONNECTION_BYTES_MAX - streamsMax * streamBytes
    this.#extraBytesMax = Math.min(heldBytesMax, Math.max(heldBytesMax / 2, leftBytes))
  }

  /** Opens the window of the connection again. Held bytes narrow it only as far as they are above their limit. */
  refill(): void {
    const whole = Math.max(this.streamBytes, CONNECTION_BYTES_MAX)
    const wanted = whole - Math.max(0, this.heldBytes - this.#heldBytesMax)
    if (wanted <= 2 * this.bytes) return
    this.#writer.windowUpdate(0, wanted - this.bytes)
    this.bytes = wanted
  }

  /** A handler has taken a piece. */
  taken(bytes: number, nowMs: number): void {
    this.#takenBytes += bytes
    if (this.#takenBytes < this.#neededBytes) return
    const isFast = nowMs - this.#sinceMs < ROUND_TRIP_MS_MAX
    this.#takenBytes = 0
    this.#sinceMs = nowMs
    if (!isFast || this.#neededBytes >= STREAM_BYTES_MAX) return
    this.#neededBytes = Math.min(2 * this.#neededBytes, STREAM_BYTES_MAX)
  }

  /**
   * The part of `extraBytes` for a stream that has `ownBytes` of them, and has used half of its window in `elapsedMs`.
   * It gets at most half of what the others leave, because it keeps its part if it stalls.
   */
  shareOf(ownBytes: number, elapsedMs: number): number {
    if (elapsedMs >= ROUND_TRIP_MS_MAX) return 0
    const freeBytes = this.#extraBytesMax - this.extraBytes + ownBytes
    return Math.min(this.#neededBytes - this.streamBytes, Math.floor(freeBytes / 2))
  }
}
