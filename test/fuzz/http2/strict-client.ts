/** A client that keeps the books of RFC 9113 itself, and checks each frame of a `Session` against them. */
import { deepEqual, equal, ok } from 'node:assert/strict'
import { type Random, randomInt } from '../../../src/base/world.ts'
import * as h2 from '../../../src/wire/http2/frames.ts'
import { HpackDecoder } from '../../../src/wire/http2/hpack.ts'
import type { Session, SessionLimits } from '../../../src/wire/http2/session.ts'
import { type Frame, frame, PREFACE, resetFrame } from '../../helpers/http2-frames.ts'
import { type Pairs, setting, times, uint32 } from '../http2-sessions.ts'
import { pick } from '../pick.ts'
import { Application, assertEmpty } from './application.ts'
import {
  bodyPart,
  Encoder,
  framesOf,
  headFrames,
  LIMITS,
  oneIn,
  padded,
  randomFields,
  randomHead,
  requestOf,
} from './encoder.ts'

/** Bytes of DATA in one direction of a stream or of the connection. */
class Flow {
  /** By WINDOW_UPDATE. */
  granted = 0
  used = 0

  left(firstBytes = h2.FIRST_WINDOW_BYTES): number {
    return firstBytes + this.granted - this.used
  }
}

class Request {
  readonly id: number
  readonly head: Pairs
  readonly bodyBytes: number
  readonly up = new Flow()
  readonly down = new Flow()
  sentBytes = 0
  /** The part of `up.used` that the server has got. */
  arrivedBytes = 0
  /** Set when END_STREAM is sent. */
  trailers: Pairs | undefined
  isCancelled = false
  /** The codes with which the server may reset it. */
  readonly codes = new Set<number>()
  headCount = 0
  isAnswered = false
  /** The server has reset it, knows of its reset, or has left it out of its GOAWAY. */
  isDead = false

  constructor(id: number, head: Pairs, bodyBytes: number) {
    this.id = id
    this.head = head
    this.bodyBytes = bodyBytes
  }

  get isOpen(): boolean {
    return !this.isDead && !this.isCancelled && !(this.isAnswered && this.trailers)
  }
}

interface Sent {
  bytes: Buffer
  /** Called before the server reads the last byte, and after that. */
  readonly arrives?: () => void
  readonly arrived?: () => void
}

/** A session whose streams have all closed. */
interface Remains {
  readonly session: Session
  readonly streams: readonly WeakRef<object>[]
}

class StrictClient {
  readonly #random: Random
  readonly #limits: SessionLimits
  readonly #app: Application
  readonly #encoder: Encoder
  readonly #decoder = new HpackDecoder(LIMITS)
  readonly #requests = new Map<number, Request>()
  /** It ignores windows, and the lengths that it has announced. */
  readonly #isRude: boolean
  /** On its way to the server. */
  readonly #wire: Sent[] = []
  readonly #up = new Flow()
  readonly #down = new Flow()
  #arrivedBytes = 0
  #upFirstBytes = h2.FIRST_WINDOW_BYTES
  #downFirstBytes = h2.FIRST_WINDOW_BYTES
  /** The effects of the SETTINGS that wait for their ACK. */
  readonly #unacked: (() => void)[] = []
  readonly #pings: Buffer[] = []
  #owesTableSize = false
  #block: Frame | undefined
  #lastId = h2.UINT31_MAX
  #hasGoAway = false
  /** The codes with which the server may end the connection. */
  readonly #codes = new Set([h2.NO_ERROR])
  #isCut = false
  #isOver = false
  #nowMs = 0

  constructor(random: Random) {
    this.#random = random
    this.#isRude = oneIn(random, 4)
    this.#limits = {
      ...LIMITS,
      streamsMax: pick(random, [2, 5, 100]),
      windowBytes: pick(random, [65_535, 65_535, 100_000]),
      memoryBytesMax: pick(random, [10_000, 1e9, 1e9]),
    }
    this.#app = new Application(random, this.#limits)
    this.#encoder = new Encoder(random)
    this.#wire.push({ bytes: PREFACE })
    this.#settings()
    this.#read()
  }

  run(): Remains {
    const random = this.#random
    const { session, served } = this.#app
    // Each connection has its own mix, so that some have a slow network or a slow application.
    const acts = [
      () => this.#begin(),
      () => this.#upload(pick(random, [1, 1, 8])),
      () => this.#control(),
      () => this.#deliver(pick(random, [1, 3, 10, 100, 20_000, 200_000])),
      () => this.#deliver(200_000),
      () => this.#app.step(),
      () => this.#app.step(),
    ].flatMap((act) => times(pick(random, [1, 3, 9]), () => act))
    for (let left = randomInt(random, 400); left > 0; left--) {
      this.#nowMs += pick(random, [0, 0, 1, 20, 200])
      if (oneIn(random, 200)) this.#disturb()
      else pick(random, acts)()
      this.#read()
    }
    this.#finish()
    this.#compare()
    const streams = Array.from(served.values(), ({ stream }) => new WeakRef(stream))
    served.clear()
    return { session, streams }
  }

  // What it sends.

  get #open(): Request[] {
    return [...this.#requests.values()].filter(({ isOpen }) => isOpen)
  }

  #begin(): void {
    const random = this.#random
    if (this.#hasGoAway || this.#open.length >= this.#limits.streamsMax) return
    const bodyBytes = randomInt(random, pick(random, [1, 1, 100, 40_000, 300_000]))
    const head = [...randomHead(random)]
    if (oneIn(random, 2)) head.push(['content-length', String(bodyBytes)])
    const request = new Request(2 * this.#requests.size + 1, head, bodyBytes)
    this.#requests.set(request.id, request)
    if (this.#limits.memoryBytesMax < 1e9) request.codes.add(h2.REFUSED_STREAM)
    const isLast = bodyBytes === 0 && !oneIn(random, 4)
    if (isLast) request.trailers = []
    this.#wire.push({ bytes: headFrames(random, request.id, this.#encoder.block(head), isLast) })
  }

  #upload(count: number): void {
    const random = this.#random
    const request = pick(random, this.#open) as Request | undefined
    for (let i = 0; i < count && request && !request.trailers; i++) {
      this.#data(request, pick(random, [0, 1, 100, 16_384, 16_384, 16_384]), this.#isRude)
    }
  }

  #data(request: Request, wanted: number, isRude: boolean): void {
    const random = this.#random
    const { id, up, bodyBytes, sentBytes } = request
    const room = Math.min(up.left(this.#upFirstBytes), this.#up.left(), h2.FRAME_BYTES_MAX)
    const bytesMax = isRude ? h2.FRAME_BYTES_MAX : room
    if (bytesMax < 0) return
    const length = Math.min(wanted, bytesMax, bodyBytes - sentBytes)
    request.sentBytes += length
    const isShort = isRude && request.sentBytes < bodyBytes && oneIn(random, 30)
    if (isShort && requestOf(request.head).contentLength >= 0) request.codes.add(h2.PROTOCOL_ERROR)
    const ends = isShort || request.sentBytes === bodyBytes
    const isLast = ends && !oneIn(random, 3)
    const payload = bodyPart(id, sentBytes, length)
    const flags = isLast ? h2.END_STREAM : 0
    const bytes = padded(random, { type: h2.DATA, flags, stream: id, payload }, bytesMax)
    const flowBytes = bytes.length - h2.FRAME_HEAD_BYTES
    up.used += flowBytes
    this.#up.used += flowBytes
    if (up.left(this.#upFirstBytes) < 0) request.codes.add(h2.FLOW_CONTROL_ERROR)
    if (this.#up.left() < 0) this.#codes.add(h2.FLOW_CONTROL_ERROR)
    const arrived = () => {
      request.arrivedBytes += flowBytes
      this.#arrivedBytes += flowBytes
    }
    this.#wire.push({ bytes, arrived })
    if (ends) request.trailers = isLast ? [] : randomFields(random)
    if (!ends || isLast) return
    this.#wire.push({ bytes: headFrames(random, id, this.#encoder.block(request.trailers!), true) })
  }

  #control(): void {
    const random = this.#random
    const kind = randomInt(random, 16)
    const request = pick(random, this.#open) as Request | undefined
    const bytes = 1 + randomInt(random, pick(random, [1, 200, 20_000, 200_000]))
    if (kind < 3) this.#settings()
    else if (kind < 4) {
      this.#pings.push(bodyPart(0, bytes, 8))
      this.#wire.push({ bytes: frame(h2.PING, 0, 0, this.#pings.at(-1)) })
    } else if (kind < 9 || request === undefined) this.#grant(0, this.#down, bytes)
    else if (kind < 15) this.#grant(request.id, request.down, bytes)
    else {
      request.isCancelled = true
      const arrived = () => {
        request.isDead = true
      }
      this.#wire.push({ bytes: resetFrame(request.id, h2.CANCEL), arrived })
    }
  }

  #grant(id: number, flow: Flow, bytes: number): void {
    const arrives = () => {
      flow.granted += bytes
    }
    this.#wire.push({ bytes: frame(h2.WINDOW_UPDATE, 0, id, uint32(bytes)), arrives })
  }

  #settings(): void {
    const random = this.#random
    const windows = times(randomInt(random, 3), () => pick(random, [0, 1, 999, 65_535, 1_000_000]))
    const entries = windows.map((bytes) => setting(h2.INITIAL_WINDOW_SIZE, bytes))
    const shrinksTable = oneIn(random, 4)
    if (shrinksTable) entries.push(setting(h2.HEADER_TABLE_SIZE, 0))
    this.#wire.push({ bytes: frame(h2.SETTINGS, 0, 0, Buffer.concat(entries)) })
    this.#unacked.push(() => {
      this.#downFirstBytes = windows.at(-1) ?? this.#downFirstBytes
      this.#owesTableSize ||= shrinksTable
    })
  }

  #disturb(): void {
    const { session } = this.#app
    const goAway = (code: number) => {
      this.#isCut ||= code !== h2.NO_ERROR
      this.#wire.push({ bytes: frame(h2.GOAWAY, 0, 0, uint32(0, code)) })
    }
    pick(this.#random, [
      () => session.probe(),
      () => session.announceEnd(),
      () => session.end(),
      () => goAway(h2.NO_ERROR),
      () => goAway(h2.CANCEL),
      () => {
        this.#codes.add(h2.INTERNAL_ERROR)
        session.fail(h2.INTERNAL_ERROR, 'stopped')
      },
    ])()
  }

  /** Lets the server read up to `bytesMax`, whatever the borders of the frames. */
  #deliver(bytesMax: number): void {
    const parts: Buffer[] = []
    const whole: Sent[] = []
    for (let left = 1 + randomInt(this.#random, bytesMax); left > 0 && this.#wire.length > 0;) {
      const first = this.#wire[0]!
      parts.push(first.bytes.subarray(0, left))
      first.bytes = first.bytes.subarray(left)
      left -= parts.at(-1)!.length
      if (first.bytes.length === 0) whole.push(this.#wire.shift()!)
    }
    if (parts.length === 0) return
    for (const { arrives } of whole) arrives?.()
    this.#app.session.receive(Buffer.concat(parts), this.#nowMs)
    this.#readFrames()
    for (const { arrived } of whole) arrived?.()
  }

  /** Opens all windows and ends all requests. Then every stream has to end. */
  #finish(): void {
    const { session } = this.#app
    this.#app.finish()
    this.#read()
    this.#grant(0, this.#down, 2 ** 30)
    for (const { id, down } of this.#open) this.#grant(id, down, 2 ** 30)
    while (this.#wire.length > 0 && !session.isOver) {
      this.#deliver(200_000)
      this.#read()
      for (const request of this.#open) {
        const room = Math.min(request.up.left(this.#upFirstBytes), this.#up.left())
        if (!request.trailers && room > 0) this.#data(request, h2.FRAME_BYTES_MAX, false)
      }
    }
    if (!this.#isCut) equal(this.#open.length, 0, 'a stream hangs')
    assertEmpty(session)
    if (!session.isOver) equal(this.#unacked.length + this.#pings.length, 0, 'an ACK is missing')
  }

  /** What the application has got is what was sent. */
  #compare(): void {
    for (const [id, served] of this.#app.served) {
      const { head, trailers, sentBytes, codes } = this.#requests.get(id)!
      deepEqual(served.request, requestOf(head))
      if (served.closed !== 'whole' && served.trailers === undefined) continue
      ok(!codes.has(h2.PROTOCOL_ERROR), 'a short body counts as whole')
      equal(served.readBytes, sentBytes, 'an upload is incomplete')
      deepEqual(served.trailers, trailers?.flat())
    }
  }

  // What it gets.

  #read(): void {
    const app = this.#app
    this.#readFrames()
    app.check()
    if (app.session.isOver) return
    ok(this.#arrivedBytes <= h2.FIRST_WINDOW_BYTES + this.#up.granted, 'it takes too much DATA')
    const maySend = !app.isFull && this.#down.left() > 0
    for (const [id, { closed, flushedBytes }] of app.served) {
      if (closed !== undefined) continue
      const { up, down, arrivedBytes } = this.#requests.get(id)!
      ok(arrivedBytes <= this.#upFirstBytes + up.granted, 'a stream takes too much DATA')
      const isDue = down.used < flushedBytes && down.left(this.#downFirstBytes) > 0
      ok(!(maySend && isDue), 'a response waits for nothing')
    }
  }

  #readFrames(): void {
    const { output, session } = this.#app
    ok(!this.#isOver || output.length === 0, 'it writes after its end')
    this.#isOver = session.isOver
    if (output.length === 0) return
    const { frames, rest } = framesOf(Buffer.concat(output.splice(0)))
    for (const one of frames) {
      ok(one.payload.length <= h2.FRAME_BYTES_MAX, 'a frame is too large')
      equal(one.type === h2.CONTINUATION, this.#block !== undefined, 'a header block is torn')
      if (one.stream === 0) this.#onConnection(one)
      else this.#onStream(this.#requests.get(one.stream)!, one)
    }
    ok(rest.length === 0 && this.#block === undefined, 'a frame is incomplete')
  }

  #onConnection({ type, flags, payload }: Frame): void {
    if (type === h2.WINDOW_UPDATE) this.#onUpdate(this.#up, payload)
    else if (type === h2.PING) deepEqual([flags, payload], [h2.ACK, this.#pings.shift()])
    else if (type === h2.SETTINGS && flags === h2.ACK) this.#unacked.shift()!()
    else if (type === h2.SETTINGS) {
      for (let at = 0; at < payload.length; at += 6) {
        if (payload.readUInt16BE(at) !== h2.INITIAL_WINDOW_SIZE) continue
        this.#upFirstBytes = payload.readUInt32BE(at + 2)
      }
      this.#wire.push({ bytes: frame(h2.SETTINGS, h2.ACK, 0) })
    } else {
      equal(type, h2.GOAWAY)
      const [lastId, code] = [payload.readUInt32BE(0), payload.readUInt32BE(4)]
      ok(this.#codes.has(code), `GOAWAY ${code} without a reason: ${payload.subarray(8)}`)
      ok(lastId <= this.#lastId, 'the last id has grown')
      this.#lastId = lastId
      this.#hasGoAway = true
      this.#isCut ||= code !== h2.NO_ERROR
      for (const request of this.#requests.values()) request.isDead ||= request.id > lastId
      ok(Math.max(0, ...this.#app.served.keys()) <= lastId, 'GOAWAY denies a request')
    }
  }

  #onUpdate(flow: Flow, payload: Buffer): void {
    flow.granted += payload.readUInt32BE(0)
    ok(payload.readUInt32BE(0) > 0 && flow.left() <= h2.UINT31_MAX, 'a bad WINDOW_UPDATE')
  }

  #onStream(request: Request, one: Frame): void {
    const { type, flags, payload } = one
    const { id, down } = request
    const served = this.#app.served.get(id)
    ok(!request.isDead, `a frame of type ${type} follows a reset`)
    if (type === h2.WINDOW_UPDATE) this.#onUpdate(request.up, payload)
    else if (type === h2.RST_STREAM) {
      const code = payload.readUInt32BE(0)
      const isDue = code === h2.CANCEL ? served?.isReset : request.codes.has(code)
      ok(isDue, `RST_STREAM ${code} without a reason`)
      ok(code !== h2.REFUSED_STREAM || !served, 'a refused request was passed on')
      request.isDead = true
    } else if (type === h2.DATA) {
      ok(!request.isAnswered && request.headCount > 0, 'DATA outside of a response')
      ok(payload.equals(bodyPart(id + 1, down.used, payload.length)), 'a response has changed')
      down.used += payload.length
      this.#down.used += payload.length
      const left = Math.min(down.left(this.#downFirstBytes), this.#down.left())
      ok(payload.length === 0 || left >= 0, 'a window is exceeded')
      if (flags === h2.END_STREAM) this.#onEnd(request)
    } else {
      ok(!request.isAnswered && type === (this.#block ? h2.CONTINUATION : h2.HEADERS))
      const first = this.#block ?? { ...one, payload: Buffer.alloc(0) }
      equal(first.stream, id)
      const block = Buffer.concat([first.payload, payload])
      this.#block = flags & h2.END_HEADERS ? undefined : { ...first, payload: block }
      if (this.#block) return
      ok(!this.#owesTableSize || block[0] === 32, 'the size of the table is not confirmed')
      this.#owesTableSize = false
      const fields = this.#decoder.decode(block, 0, block.length)!
      const pairs = fields.map(({ name, value }) => [name, value])
      deepEqual(pairs, served!.heads[request.headCount++])
      if (first.flags & h2.END_STREAM) this.#onEnd(request)
    }
  }

  #onEnd(request: Request): void {
    const { state, heads, writtenBytes } = this.#app.served.get(request.id)!
    request.isAnswered = true
    deepEqual([state, request.headCount, request.down.used], ['ended', heads.length, writtenBytes])
  }
}

/** One connection. Throws at the first fault. */
export function serveStrictClient(random: Random): Remains {
  return new StrictClient(random).run()
}
