/** A client that does not listen, so that several servers can get the same frames. Few of its steps have a flaw. */
import { type Random, randomInt } from '../../../src/base/world.ts'
import * as h2 from '../../../src/wire/http2/frames.ts'
import { frame, PREFACE, resetFrame } from '../../helpers/http2-frames.ts'
import { damaged } from '../fuzz.ts'
import { LINES, type Pairs, PSEUDO, setting, times, uint32 } from '../http2-sessions.ts'
import { pick } from '../pick.ts'
import {
  bodyPart,
  Encoder,
  headFrames,
  oneIn,
  padded,
  randomFields,
  randomHead,
} from './encoder.ts'

/** One frame, or the frames of one header block. */
export interface Step {
  readonly bytes: Buffer
  readonly block?: Buffer
}

/** No response has to wait. */
const WINDOW_BYTES = 2 ** 24
const EDGES = [0, 1, 2, 16_383, 16_384, 2 ** 24 - 1, 2 ** 24, 2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1]

class Script {
  readonly #random: Random
  readonly #encoder: Encoder
  /** The bytes that the open requests have yet to send. */
  readonly #open = new Map<number, number>()
  #lastId = -1

  constructor(random: Random) {
    this.#random = random
    this.#encoder = new Encoder(random)
  }

  step(isFlawed: boolean): Step {
    const random = this.#random
    const kind = randomInt(random, 10)
    const id = pick(random, [...this.#open.keys()]) as number | undefined
    if (isFlawed && kind < 3) return { bytes: this.#strange() }
    if (id === undefined || kind < 5 || (isFlawed && kind < 8)) return this.#head(isFlawed)
    return kind === 5 ? { bytes: this.#control(id) } : this.#body(id, isFlawed)
  }

  #head(isFlawed: boolean): Step {
    const random = this.#random
    this.#lastId += this.#lastId > 0 && oneIn(random, 10) ? 6 : 2
    const bodyBytes = randomInt(random, pick(random, [1, 1, 100, 100, 40_000]))
    const isOdd = isFlawed && oneIn(random, 4)
    const head = [
      ...randomHead(random, isOdd ? (pick(random, PSEUDO) as Record<string, string>) : {}),
    ]
    if (oneIn(random, 2)) head.push(['content-length', String(bodyBytes)])
    const isLast = isFlawed ? oneIn(random, 2) : bodyBytes === 0 && !oneIn(random, 4)
    if (!isLast) this.#open.set(this.#lastId, bodyBytes)
    return this.#block(this.#lastId, head, isLast, isFlawed && !isOdd)
  }

  #block(id: number, valid: Pairs, isLast: boolean, isFlawed: boolean): Step {
    const random = this.#random
    const pairs = [...valid]
    const at = randomInt(random, pairs.length)
    const [name, value] = pairs[at] ?? ['x-a', 'a']
    const spoil = (text: string) => {
      const place = pick(random, [0, text.length, randomInt(random, text.length)])
      const byte = String.fromCharCode(randomInt(random, pick(random, [64, 128, 256])))
      return text.slice(0, place) + byte + text.slice(place)
    }
    const flaw = isFlawed ? randomInt(random, 8) : -1
    if (flaw === 0) pairs.splice(at, 1)
    if (flaw === 1) pairs.splice(randomInt(random, pairs.length + 1), 0, [name, value])
    if (flaw === 2) pairs[at] = [spoil(name), value]
    if (flaw === 3 || flaw === 4) pairs[at] = [name, spoil(value)]
    if (flaw === 5 || flaw === 6)
      pairs.splice(flaw === 5 ? at : pairs.length, 0, pick(random, LINES))
    let block = this.#encoder.block(pairs)
    if (flaw === 7) block = damaged(random, [block])
    return { bytes: headFrames(random, id, block, isLast), block }
  }

  #body(id: number, isFlawed: boolean): Step {
    const random = this.#random
    const left = this.#open.get(id)!
    if ((left === 0 || isFlawed) && oneIn(random, 2)) {
      this.#open.delete(id)
      return this.#block(id, randomFields(random), !isFlawed || !oneIn(random, 5), isFlawed)
    }
    const length = Math.min(left + (isFlawed ? 1 : 0), pick(random, [0, 50, 16_384, 16_384]))
    const isLast = (length >= left || isFlawed) && !oneIn(random, 3)
    if (isLast) this.#open.delete(id)
    else this.#open.set(id, Math.max(0, left - length))
    const payload = bodyPart(id, left, length)
    const flags = isLast ? h2.END_STREAM : 0
    return { bytes: padded(random, { type: h2.DATA, flags, stream: id, payload }) }
  }

  #control(id: number): Buffer {
    const random = this.#random
    const settings = [
      setting(h2.HEADER_TABLE_SIZE, randomInt(random, 9_999)),
      setting(h2.INITIAL_WINDOW_SIZE, WINDOW_BYTES + randomInt(random, 9_999)),
      setting(h2.MAX_FRAME_SIZE, 16_384 + randomInt(random, 9_999)),
      setting(99, 1),
    ]
    return pick(random, [
      () => frame(h2.WINDOW_UPDATE, 0, pick(random, [0, id]), uint32(1 + randomInt(random, 999))),
      () => frame(h2.SETTINGS, 0, 0, Buffer.concat(times(3, () => pick(random, settings)))),
      () => frame(h2.PRIORITY, 0, id, Buffer.alloc(5)),
      () => frame(h2.PING, 0, 0, Buffer.alloc(8)),
      () => frame(0x20, 255, id, Buffer.alloc(3)),
      () => {
        this.#open.delete(id)
        return resetFrame(id, h2.CANCEL)
      },
    ])()
  }

  /** A frame of any type, with any flags, on any stream. */
  #strange(): Buffer {
    const random = this.#random
    const last = Math.max(1, this.#lastId)
    const id = pick(random, [
      0,
      0,
      2,
      1,
      last,
      last,
      last + 2,
      2 ** 31 + last,
      ...this.#open.keys(),
    ])
    const type = randomInt(random, 10)
    const edge = pick(random, EDGES)
    const key = pick(random, [1, 2, 3, 4, 5, 6, 8])
    const payloads: Record<number, Buffer> = {
      // GET / of the host `a`.
      [h2.HEADERS]: Buffer.from('828684010161', 'hex'),
      [h2.PRIORITY]: Buffer.concat([uint32(pick(random, [0, id])), Buffer.of(1)]),
      [h2.SETTINGS]: setting(key, key === 4 ? Math.max(edge, WINDOW_BYTES) : edge),
      [h2.PING]: uint32(0, 0),
      [h2.GOAWAY]: uint32(0, randomInt(random, 3)),
    }
    const length = pick(random, [0, 1, 3, 5, 7, 9, 16_385])
    const payload = oneIn(random, 4) ? Buffer.alloc(length, 1) : (payloads[type] ?? uint32(edge))
    const flags = oneIn(random, 3) ? randomInt(random, 256) : h2.END_HEADERS
    return frame(type, flags, id, payload)
  }
}

export function randomScript(random: Random): Step[] {
  const script = new Script(random)
  const count = 1 + randomInt(random, pick(random, [4, 4, 40]))
  return [
    Buffer.concat([PREFACE, frame(h2.SETTINGS, 0, 0, setting(4, WINDOW_BYTES))]),
    Buffer.concat([
      frame(h2.SETTINGS, h2.ACK, 0),
      frame(h2.WINDOW_UPDATE, 0, 0, uint32(WINDOW_BYTES)),
    ]),
  ]
    .map((bytes): Step => ({ bytes }))
    .concat(times(count, (at) => script.step(at >= count - 2 || oneIn(random, 25))))
}
