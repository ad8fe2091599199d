/**
 * Frames for client sessions. They travel over one connection per front shard and host (`Upgrade:
 * aries-session` on the host's port). Messages are numbered per session in both directions, so a
 * session can change hosts without gaps or duplicates.
 *
 * Wire format: a 32-bit big-endian length, then a msgpack map with `type` and the fields of the
 * frame.
 *
 * A move: the source sends every message that it has numbered, then `moved`. The front attaches the
 * session at the new owner and resends the messages that were not acknowledged. The target drops
 * the duplicates (it received them with the FENCE) and sends the messages that the front has not
 * seen.
 */
import { Packr } from 'msgpackr'
import {
  bytes,
  checkShape,
  count,
  either,
  flag,
  isMsgpack,
  list,
  optional,
  owner,
  record,
  type Shapes,
  text,
  workerName,
} from '../../base/shapes.ts'
import type { OwnerAddress } from '../headers.ts'
import {
  type DataFrame,
  type MessageData,
  PART_BYTES_MAX,
  ReceivedDataCache,
  SentDataCache,
} from './message-data.ts'

/** Collects the frames that one end of a link sends, and writes those of one macrotask together. */
export class FrameBatch {
  readonly #flush: () => void
  #frames: (Buffer | MessageFrame)[] = []
  #bytes = 0
  readonly #acks = new Map<SessionId, number>()
  readonly #data = new SentDataCache()
  /** The long messages of this batch, with the number of their receivers. */
  readonly #receivers = new Map<MessageData, number>()
  #scheduled = false

  /** `flush` must call `take`. */
  constructor(flush: () => void) {
    this.#flush = flush
  }

  /** Without acknowledgements. */
  get bytes(): number {
    return this.#bytes
  }

  /** Whether the other end has the data cached, or gets it with this batch. */
  has(data: MessageData): boolean {
    return this.#receivers.has(data) || this.#data.has(data)
  }

  add(frame: Frame): void {
    if (frame.type === 'message') this.#addMessage(frame)
    else {
      const bytes = encodeFrame(frame)
      this.#frames.push(bytes)
      this.#bytes += bytes.length
    }
    this.#schedule()
  }

  /** Keeps only the newest acknowledgement of each session. */
  acknowledge(sid: SessionId, n: number): void {
    this.#acks.set(sid, n)
    this.#schedule()
  }

  take(): Buffer | undefined {
    const out: Buffer[] = []
    const send = (frame: Frame | DataFrame): void => void out.push(encodeFrame(frame))
    for (let at = 0; at < this.#frames.length;) {
      const frame = this.#frames[at]!
      if (Buffer.isBuffer(frame)) {
        out.push(frame)
        at++
      } else at = this.#sendMessages(at, send)
    }
    this.#data.trim(send)
    for (const [sid, n] of this.#acks) send({ type: 'ack', sid, n })
    this.#acks.clear()
    this.#receivers.clear()
    this.#frames = []
    this.#bytes = 0
    return out.length === 0 ? undefined : Buffer.concat(out)
  }

  /** Call it regularly, so that the other end drops unused data. */
  dropUnusedData(): void {
    this.#data.trimUnused((frame) => {
      this.#frames.push(encodeFrame(frame))
      this.#schedule()
    })
  }

  #addMessage(frame: MessageFrame): void {
    const { data } = frame
    this.#frames.push(frame)
    this.#bytes += MESSAGE_OVERHEAD_BYTES
    if (data.length >= SHARED_BYTES_MIN) {
      if (!this.has(data)) this.#bytes += data.length
      this.#receivers.set(data, (this.#receivers.get(data) ?? 0) + 1)
    } else this.#bytes += data.length
  }

  /**
   * Sends the message at `at` and those that follow it in one frame, with each piece of data once.
   * Returns the index of the next frame.
   */
  #sendMessages(at: number, send: (frame: Frame | DataFrame) => void): number {
    const first = this.#frames[at] as MessageFrame
    const next = this.#frames[at + 1]
    if ((next === undefined || Buffer.isBuffer(next)) && !this.#isSentSeparately(first.data)) {
      send(first)
      return at + 1
    }
    const sids: SessionId[] = []
    const numbers: number[] = []
    const places: number[] = []
    const data: (MessageData | number)[] = []
    const indexes = new Map<MessageData, number>()
    let bytes = 0
    for (; at < this.#frames.length && bytes < PART_BYTES_MAX; at++) {
      const frame = this.#frames[at]!
      if (Buffer.isBuffer(frame)) break
      let index = indexes.get(frame.data)
      if (index === undefined) {
        const isSeparate = this.#isSentSeparately(frame.data)
        index = data.push(isSeparate ? this.#data.idOf(frame.data, send) : frame.data) - 1
        indexes.set(frame.data, index)
        if (!isSeparate) bytes += frame.data.length
      }
      sids.push(frame.sid)
      numbers.push(frame.n)
      places.push(index)
      bytes += MESSAGE_OVERHEAD_BYTES
    }
    send({ type: 'messages', sids, numbers, places, data })
    return at
  }

  /** Whether the other end caches the data for later messages. */
  #isSentSeparately(data: MessageData): boolean {
    if (data.length < SHARED_BYTES_MIN) return false
    return data.length > PART_BYTES_MAX || this.#receivers.get(data) !== 1 || this.#data.has(data)
  }

  #schedule(): void {
    if (this.#scheduled) return
    this.#scheduled = true
    queueMicrotask(() => {
      this.#scheduled = false
      this.#flush()
    })
  }
}

/** Longest accepted frame. A longer one closes the link. */
const FRAME_BYTES_MAX = 4 * 1024 * 1024

/** The rest of a frame is for the other fields. */
export const MESSAGE_BYTES_MAX = FRAME_BYTES_MAX - 4_096
/** Estimated size of a message without its data. */
const MESSAGE_OVERHEAD_BYTES = 100
/** From this size on, data for several sessions is cached by the other end for later batches. */
const SHARED_BYTES_MIN = 1_024

/** Unique in the cluster: made of front, shard, boot number and a counter. */
export type SessionId = string

export interface SessionPlace {
  readonly worker: string
  readonly sid: SessionId
}

/** A client's raw TCP connection, as the front sees it. */
export interface TcpClient {
  readonly remoteAddress: string
  /** Port of the listener. */
  readonly localPort: number
}

/** An HTTP response that replaces a WebSocket. */
export interface PlainAnswer {
  readonly status: number
  readonly headers: readonly (readonly [name: string, value: string])[]
  readonly body: Uint8Array
}

/** Gets the pings of a client, which the front has already answered, and its pongs. */
export type PingListener = (type: 'ping' | 'pong', data: Uint8Array) => void

type MessageFrame = Extract<Frame, { type: 'message' }>

export type Frame =
  /** Front → host: the first frame on a link. */
  | {
      readonly type: 'hello'
      readonly front: string
      readonly shard: number
      readonly boot: number
      /** It accepts `relay-pings` and `ping`. Workers and tasks that are clients do not. */
      readonly takesPings?: boolean
      /** The shard of an earlier `boot` has not died, but is being replaced, and still serves its sessions. */
      readonly hasPredecessor?: boolean
    }
  /** Front → host: a client opens a WebSocket to the worker. The host replies `accept` or `refuse`. */
  | {
      readonly type: 'open'
      readonly sid: SessionId
      readonly worker: string
      readonly url: string
      readonly headers: readonly (readonly [string, string])[]
      /**
       * Set for a raw TCP connection. `url` and `headers` are then empty, and an empty message ends
       * its direction.
       */
      readonly tcp?: TcpClient
      /** The secret with which the client can resume the session over another connection. */
      readonly secret?: string
      /** The client is a worker or task, and gets the worker's own exception if it is refused. */
      readonly isCall?: boolean
    }
  /**
   * Front → host: the session continues here. `seen`: the last outgoing message that the front has
   * received. With `secret`: the client has connected again. The host replies `accept` or `refuse`.
   */
  | {
      readonly type: 'attach'
      readonly sid: SessionId
      readonly worker: string
      readonly seen: number
      readonly secret?: string
    }
  | {
      readonly type: 'accept'
      readonly sid: SessionId
      readonly protocol: string
      /** Headers for the response to the client. If present, an empty protocol means none. */
      readonly headers?: PlainAnswer['headers']
      /** The worker has replaced this session by one with another worker. Attach to that one. */
      readonly goesOn?: SessionPlace
    }
  /** Front → host: another end will attach to the session. */
  | { readonly type: 'detach'; readonly sid: SessionId }
  /**
   * Host → front: the session is not here. With `owner`: try that host. With `again`: find the owner.
   * Without both, in reply to `attach`: the session is lost. With `answer`: the worker answers the
   * request itself.
   */
  | {
      readonly type: 'refuse'
      readonly sid: SessionId
      readonly status: number
      readonly reason: string
      readonly owner?: OwnerAddress
      readonly again?: boolean
      readonly answer?: PlainAnswer
      /** Only in reply to a call. `thrown`: what the worker threw, packed. */
      readonly error?: {
        readonly code: string
        readonly message: string
        readonly thrown?: Uint8Array
      }
    }
  /** Both directions: message `n` (from 1) in that direction of the session. */
  | {
      readonly type: 'message'
      readonly sid: SessionId
      readonly n: number
      readonly data: string | Uint8Array
    }
  /** Host → front: pass on the client's pings and pongs, as long as the session stays on this link. */
  | { readonly type: 'relay-pings'; readonly sid: SessionId }
  /** Both directions, after `relay-pings`. It has no number, and is not acknowledged. */
  | { readonly type: 'ping'; readonly sid: SessionId; readonly data: Uint8Array }
  /** Front → host, likewise. */
  | { readonly type: 'pong'; readonly sid: SessionId; readonly data: Uint8Array }
  /** Both directions: all messages up to `n` have been committed (host) or forwarded (front). */
  | { readonly type: 'ack'; readonly sid: SessionId; readonly n: number }
  /**
   * Both directions: the client has disconnected (front), or the turn that closed the session is
   * committed (host).
   */
  | {
      readonly type: 'close'
      readonly sid: SessionId
      readonly code: number
      readonly reason: string
    }
  /** Host → front, after the last message from this host: attach these sessions at `owner`. */
  | {
      readonly type: 'moved'
      readonly sids: readonly SessionId[]
      readonly worker: string
      readonly owner: OwnerAddress
    }

const sid = text
const headers = list((pair) => Array.isArray(pair) && pair.length === 2 && pair.every(text))

/** RFC 6455, 5.5: a control frame has at most 125 bytes. */
const pingData = (value: unknown): boolean => value instanceof Uint8Array && value.length <= 125

const SHAPES: Shapes = {
  hello: {
    front: text,
    shard: count,
    boot: count,
    takesPings: optional(flag),
    hasPredecessor: optional(flag),
  },
  open: {
    sid,
    worker: workerName,
    url: text,
    headers,
    tcp: optional(record({ remoteAddress: text, localPort: count })),
    secret: optional(text),
    isCall: optional(flag),
  },
  attach: { sid, worker: workerName, seen: count, secret: optional(text) },
  accept: {
    sid,
    protocol: text,
    headers: optional(headers),
    goesOn: optional(record({ worker: workerName, sid })),
  },
  detach: { sid },
  refuse: {
    sid,
    status: count,
    reason: text,
    owner: optional(owner),
    again: optional((value) => value === true),
    answer: optional(record({ status: count, headers, body: bytes })),
    error: optional(record({ code: text, message: text, thrown: optional(bytes) })),
  },
  message: { sid, n: count, data: either(text, bytes) },
  'relay-pings': { sid },
  ping: { sid, data: pingData },
  pong: { sid, data: pingData },
  ack: { sid, n: count },
  close: { sid, code: count, reason: text },
  moved: { sids: list(sid), worker: workerName, owner },
  data: { id: count, part: bytes, isText: flag, isLast: flag },
  messages: {
    sids: list(sid),
    numbers: list(count),
    places: list(count),
    data: list(either(text, bytes, count)),
  },
  forget: { upTo: count },
}

/** No valid frame is nested this deep. */
const DEPTH_MAX = 8

const packr = new Packr({ useRecords: false })

export function encodeFrame(frame: Frame | DataFrame): Buffer {
  const body = packr.pack(frame)
  const out = Buffer.allocUnsafe(4 + body.length)
  out.writeUInt32BE(body.length, 0)
  out.set(body, 4)
  return out
}

export class FrameDecoder {
  #pending: Buffer = Buffer.alloc(0)
  readonly #bytesMax: number
  readonly #data = new ReceivedDataCache()

  constructor(bytesMax = FRAME_BYTES_MAX) {
    this.#bytesMax = bytesMax
  }

  push(chunk: Buffer): Frame[] {
    let buffer = this.#pending.length === 0 ? chunk : Buffer.concat([this.#pending, chunk])
    const frames: Frame[] = []
    while (buffer.length >= 4) {
      const length = buffer.readUInt32BE(0)
      if (length > this.#bytesMax)
        throw new Error(
          `protocol error between a front and a host process: a session frame has the invalid length of ${length} bytes`,
        )
      if (buffer.length < 4 + length) break
      const frame = decodeFrame(buffer.subarray(4, 4 + length))
      if (!isData(frame)) frames.push(frame)
      else if (frame.type !== 'messages') this.#data.take(frame)
      else {
        const { sids, numbers, places } = frame
        const whole = frame.data.map((each) => this.#data.get(each))
        for (const [i, to] of sids.entries()) {
          const [n, data] = [numbers[i], whole[places[i]!]]
          if (n === undefined || data === undefined)
            throw new Error(
              `protocol error between a front and a host process: a message for the session ${to} is incomplete`,
            )
          frames.push({ type: 'message', sid: to, n, data })
        }
      }
      buffer = buffer.subarray(4 + length)
    }
    this.#pending = buffer
    return frames
  }
}

function isData(frame: Frame | DataFrame): frame is DataFrame {
  return frame.type === 'messages' || frame.type === 'data' || frame.type === 'forget'
}

function decodeFrame(body: Buffer): Frame | DataFrame {
  if (!isMsgpack(body, DEPTH_MAX))
    throw new Error(
      'protocol error between a front and a host process: a session frame is not MessagePack',
    )
  const frame = packr.unpack(body) as Frame | DataFrame
  if (typeof frame?.type !== 'string')
    throw new Error(
      'protocol error between a front and a host process: a session frame has no type',
    )
  checkShape(frame, SHAPES)
  return frame
}
