/** A user of `Session` that does anything at any time, also inside its callbacks, and checks the events that it gets. */
import { equal, ok } from 'node:assert/strict'
import { type Random, randomInt } from '../../../src/base/world.ts'
import type { RequestFields } from '../../../src/wire/http2/fields.ts'
import type { FrameSink } from '../../../src/wire/http2/frame-writer.ts'
import { CANCEL } from '../../../src/wire/http2/frames.ts'
import { encodeField, encodeStatus } from '../../../src/wire/http2/hpack.ts'
import { Session, type SessionLimits } from '../../../src/wire/http2/session.ts'
import type { Stream } from '../../../src/wire/http2/stream.ts'
import type { Pairs } from '../http2-sessions.ts'
import { pick } from '../pick.ts'
import { bodyPart, oneIn, randomFields } from './encoder.ts'

/** What the application has got and done on one stream. */
export class Served {
  readonly stream: Stream
  readonly request: RequestFields
  readBytes = 0
  /** Set at the end of the request. */
  trailers: readonly string[] | undefined
  isPaused = false
  closed: 'whole' | 'broken' | undefined
  /** The header blocks of the response, in their order. */
  readonly heads: Pairs[] = []
  state: 'new' | 'begun' | 'ended' = 'new'
  writtenBytes = 0
  flushedBytes = 0
  awaitsDrain = false
  isReset = false

  constructor(stream: Stream, request: RequestFields) {
    this.stream = stream
    // The client chooses the form of each field at random.
    this.request = { ...request, neverIndexed: undefined }
    if (stream.isRequestWhole) this.trailers = []
  }
}

export function assertEmpty({ streamCount, sendWindow, receiveWindow }: Session): void {
  equal(streamCount, 0, 'streams are left')
  equal(sendWindow.queuedBytes, 0, 'queuedBytes are left')
  equal(receiveWindow.heldBytes, 0, 'heldBytes are left')
  equal(receiveWindow.extraBytes, 0, 'extraBytes are left')
}

export class Application implements FrameSink {
  readonly session: Session
  readonly served = new Map<number, Served>()
  /** What the session has written, and nobody has taken. */
  readonly output: Buffer[] = []
  readonly #random: Random
  #roomBytes = 100_000
  #isFinishing = false
  #depth = 0

  constructor(random: Random, limits: SessionLimits) {
    this.#random = random
    this.session = new Session(this, this, limits)
  }

  get isFull(): boolean {
    return this.#roomBytes <= 0 && !this.#isFinishing
  }

  text(text: string): void {
    this.piece(Buffer.from(text, 'latin1'))
  }

  piece(piece: Buffer): void {
    this.#roomBytes -= piece.length
    this.output.push(piece)
  }

  changed(): void {}

  request(stream: Stream, request: RequestFields): void {
    ok(!this.served.has(stream.id), 'a request comes twice')
    const one = new Served(stream, request)
    this.served.set(stream.id, one)
    const called = () => {
      ok(one.closed !== 'broken', 'an event follows a reset')
      this.#react(one)
    }
    const mayRead = () =>
      ok(!one.isPaused && !one.trailers, 'a body comes in a pause or after its end')
    stream.handler = {
      data: (piece) => {
        mayRead()
        ok(piece.equals(bodyPart(stream.id, one.readBytes, piece.length)), 'an upload has changed')
        one.readBytes += piece.length
        called()
      },
      ended: (trailers) => {
        mayRead()
        one.trailers = trailers
        called()
      },
      drained: () => {
        one.awaitsDrain = false
        called()
      },
      closed: (isWhole) => {
        equal(one.closed, undefined, 'a stream closes twice')
        one.closed = isWhole ? 'whole' : 'broken'
        this.#react(one)
      },
    }
    if (this.#isFinishing) this.#complete(one)
    else if (oneIn(this.#random, 3)) this.#pause(one, true)
    called()
  }

  /** Does something outside of the callbacks. */
  step(): void {
    if (oneIn(this.#random, 6)) {
      this.#roomBytes = pick(this.#random, [1, 20_000, 1_000_000])
      this.session.drained()
    } else if (this.served.size > 0) this.#act(this.#any())
  }

  /** From now on, it reads all and ends each response. */
  finish(): void {
    this.#isFinishing = true
    this.session.drained()
    for (const one of this.served.values()) this.#complete(one)
  }

  /** What must hold between two calls. */
  check(): void {
    let queuedBytes = 0
    let count = 0
    for (const { stream, closed, awaitsDrain } of this.served.values()) {
      queuedBytes += stream.queuedBytes
      if (closed === undefined) count++
      ok(!awaitsDrain || closed === 'broken' || stream.queuedBytes > 0, '`drained` is missing')
    }
    equal(this.session.sendWindow.queuedBytes, queuedBytes, 'queuedBytes are miscounted')
    equal(this.session.streamCount, count, 'streams are miscounted')
    if (count === 0) assertEmpty(this.session)
  }

  #any(): Served {
    const all = [...this.served.values()]
    const open = all.filter(({ closed }) => closed === undefined)
    return pick(this.#random, open.length === 0 || oneIn(this.#random, 8) ? all : open)
  }

  #react(one: Served): void {
    if (this.#isFinishing || this.#depth > 3) return
    this.#depth++
    while (oneIn(this.#random, 3)) this.#act(oneIn(this.#random, 4) ? this.#any() : one)
    this.#depth--
  }

  #act(one: Served): void {
    const random = this.#random
    const kind = randomInt(random, 40)
    if (kind < 14) this.#pause(one, kind < 7)
    else if (kind < 15) {
      one.isReset = true
      one.stream.reset(CANCEL)
    } else if (kind < 20) this.#flush(one)
    else if (one.state === 'new') this.#respond(one, pick(random, [103, 200, 200, 404, 418]))
    else if (kind < 24) this.#end(one)
    else if (one.state === 'begun') {
      const bytes = randomInt(random, pick(random, [3, 200, 200, 20_000, 20_000, 150_000]))
      one.stream.write(bodyPart(one.stream.id + 1, one.writtenBytes, bytes))
      one.writtenBytes += bytes
      if (!oneIn(random, 4)) this.#flush(one)
    }
  }

  #pause(one: Served, isPaused: boolean): void {
    one.isPaused = isPaused
    if (isPaused) one.stream.pause()
    else one.stream.resume()
  }

  #flush(one: Served): void {
    one.flushedBytes = one.writtenBytes
    if (!one.stream.flush()) one.awaitsDrain = true
  }

  #fields(): { pairs: Pairs; block: string } {
    const pairs = randomFields(this.#random, ['set-cookie', 'vary', 'x-a'])
    return { pairs, block: pairs.map(([name, value]) => encodeField(name, value)).join('') }
  }

  #respond(one: Served, status: number): void {
    const { pairs, block } = this.#fields()
    const isLast = status >= 200 && oneIn(this.#random, 8)
    one.heads.push([[':status', String(status)], ...pairs])
    if (status >= 200) one.state = isLast ? 'ended' : 'begun'
    one.stream.respond(encodeStatus(status) + block, isLast)
  }

  #end(one: Served): void {
    if (one.state !== 'begun') return
    one.state = 'ended'
    const { pairs, block } = oneIn(this.#random, 2) ? this.#fields() : { pairs: [], block: '' }
    if (pairs.length > 0) one.heads.push(pairs)
    one.stream.end(block)
  }

  #complete(one: Served): void {
    this.#pause(one, false)
    if (one.state === 'new') this.#respond(one, 200)
    this.#end(one)
    this.#flush(one)
  }
}
