/** What clients of HTTP/2 may send, frame by frame: right, odd, and out of order. */
import { type Random, randomInt } from '../../src/base/world.ts'
import { END_HEADERS, END_STREAM, frame, hpack, pseudo, TYPE } from '../helpers/http2-frames.ts'
import { damaged } from './fuzz.ts'
import { pick } from './pick.ts'

export type Pairs = readonly (readonly [string, string])[]

const PADDED = 8
const PRIORITY = 32
const PUSH_PROMISE = 5
const MAX = 0x7fffffff

export function times<T>(count: number, make: (i: number) => T): T[] {
  return Array.from({ length: count }, (_, i) => make(i))
}

export function uint32(...values: number[]): Buffer {
  const bytes = Buffer.alloc(4 * values.length)
  for (const [i, value] of values.entries()) bytes.writeUInt32BE(value, 4 * i)
  return bytes
}

export function setting(id: number, value: number): Buffer {
  return Buffer.concat([Buffer.of(0, id), uint32(value)])
}

export const PSEUDO = [
  {},
  {},
  {},
  { ':method': 'POST' },
  { ':method': 'POST' },
  { ':method': 'HEAD' },
  { ':method': 'OPTIONS', ':path': '*' },
  { ':method': 'CONNECT', ':protocol': 'websocket' },
  { ':method': 'CONNECT' },
  { ':path': '/a?b=c' },
  { ':path': '/a b' },
  { ':path': '' },
  { ':authority': 'a:80' },
  { ':authority': '' },
  { ':scheme': 'x' },
  { ':status': '200' },
]
export const LINES: Pairs = [
  ['host', 'a'],
  ['host', 'b'],
  ['cookie', 'a=1'],
  ['cookie', 'b=2'],
  ['content-length', '0'],
  ['content-length', '3'],
  ['content-length', '3, 3'],
  ['transfer-encoding', 'chunked'],
  ['connection', 'close'],
  ['te', 'trailers'],
  ['te', 'gzip'],
  ['expect', '100-continue'],
  ['content-type', 'application/grpc'],
  ['grpc-timeout', '1S'],
  ['sec-websocket-key', 'x'],
  ['trailer', 'x-t'],
  ['x-a', ''],
  ['x-a', ' b\t'],
  ['x-a', 'b\r\nX-Evil: c'],
  ['x-a', 'b\0'],
  ['X-Upper', 'a'],
  ['x a', 'b'],
  ['', 'a'],
  [':path', '/late'],
  ['x-long', 'y'.repeat(4_000)],
]

/** One line into the table of the connection, then its index of one byte, again and again. */
function bomb(random: Random): Buffer {
  const stored = Buffer.concat([
    Buffer.of(0x40, 1),
    Buffer.from('x'),
    Buffer.of(100),
    Buffer.alloc(100, 0x7a),
  ])
  return Buffer.concat([
    hpack(pseudo()),
    stored,
    Buffer.alloc(randomInt(random, 12_000), 0x80 | 62),
  ])
}

/** Ids that no client would use there. */
const STRANGE_STREAMS = [0, 2, 101, MAX]

class Client {
  readonly frames: Buffer[] = []
  readonly #random: Random
  /** It keeps to the order of frames, and to their sizes. */
  readonly #isPolite: boolean
  #last = -1
  /** Streams whose end it has not sent. */
  #open: number[] = []

  constructor(random: Random, isPolite: boolean) {
    this.#random = random
    this.#isPolite = isPolite
  }

  step(): void {
    const kind = randomInt(this.#random, 20)
    if (kind < 8) this.#head()
    else if (kind < 14) this.#data()
    else if (kind < 18) this.#control()
    else if (kind < 19) this.#trailers()
    else this.#flood()
  }

  #add(type: number, flags: number, stream: number, payload?: Buffer): void {
    this.frames.push(frame(type, flags, stream, payload))
  }

  #stream(): number {
    if (this.#isPolite) return this.#open.length > 0 ? pick(this.#random, this.#open) : 0
    if (randomInt(this.#random, 4) === 0) return pick(this.#random, STRANGE_STREAMS)
    return Math.max(1, this.#last - 2 * randomInt(this.#random, 4))
  }

  #ends(stream: number): void {
    this.#open = this.#open.filter((one) => one !== stream)
  }

  #head(): void {
    const random = this.#random
    this.#last += 2
    this.#open.push(this.#last)
    const lines = times(randomInt(random, 5), () => pick(random, LINES))
    const isBomb = randomInt(random, 20) === 0
    const block = isBomb ? bomb(random) : hpack([...pseudo(pick(random, PSEUDO)), ...lines])
    this.#block(this.#last, block, randomInt(random, 3) > 0)
  }

  #trailers(): void {
    const stream = this.#stream()
    if (stream > 0) this.#block(stream, hpack([pick(this.#random, LINES)]), true)
  }

  /** In one frame or several. */
  #block(stream: number, block: Buffer, isLast: boolean): void {
    const random = this.#random
    if (isLast) this.#ends(stream)
    const pieces = randomInt(random, 6) === 0 ? 1 + randomInt(random, 5) : 1
    const size = Math.ceil(block.length / pieces)
    for (let i = 0; i < pieces; i++) {
      const ends = isLast && i === 0 ? END_STREAM : 0
      const flags = ends | (i === pieces - 1 ? END_HEADERS : 0)
      const piece = block.subarray(i * size, (i + 1) * size)
      if (i > 0) this.#add(TYPE.continuation, flags, stream, piece)
      else if (randomInt(random, 8) > 0) this.#add(TYPE.headers, flags, stream, piece)
      else {
        const [pad, on] = [randomInt(random, 10), this.#isPolite ? 0 : pick(random, [1, MAX])]
        const rest = [Buffer.of(pad), uint32(on), Buffer.of(16), piece, Buffer.alloc(pad)]
        this.#add(TYPE.headers, flags | PADDED | PRIORITY, stream, Buffer.concat(rest))
      }
    }
  }

  #data(): void {
    const stream = this.#stream()
    if (stream === 0 && this.#isPolite) return
    const size = pick(this.#random, [0, 3, 3, 100, this.#isPolite ? 16_384 : 16_385])
    const isLast = randomInt(this.#random, 2) === 0
    if (isLast) this.#ends(stream)
    this.#add(TYPE.data, isLast ? END_STREAM : 0, stream, Buffer.alloc(size, 'd'))
  }

  #control(): void {
    const random = this.#random
    const stream = this.#stream()
    const number = pick(random, [0, 1, 8, 65_535, 65_536, 1 << 24, MAX, 0xffffffff])
    const agreed = setting(pick(random, [1, 3, 4, 6]), randomInt(random, 99_999))
    const right: (() => void)[] = [
      () => this.#add(TYPE.window, 0, stream, uint32(1 + randomInt(random, 65_535))),
      () => this.#add(TYPE.settings, 0, 0, agreed),
      () => this.#add(TYPE.ping, 0, 0, Buffer.alloc(8)),
      () => {
        if (stream === 0) return
        this.#ends(stream)
        this.#add(TYPE.reset, 0, stream, uint32(8))
      },
    ]
    const strange: (() => void)[] = [
      () => this.#add(TYPE.reset, 0, stream, uint32(number)),
      () => this.#add(TYPE.window, 0, stream, uint32(number)),
      () => this.#add(TYPE.settings, 0, 0, setting(randomInt(random, 10), number)),
      () => this.#add(TYPE.settings, 1, 0),
      () => this.#add(TYPE.goaway, 0, 0, uint32(number, randomInt(random, 14))),
      () => this.#add(PUSH_PROMISE, END_HEADERS, stream, uint32(2)),
      () => this.#add(2, 0, stream, Buffer.concat([uint32(stream), Buffer.of(0)])),
      () => this.#add(randomInt(random, 256), randomInt(random, 256), stream, uint32(number)),
    ]
    pick(random, this.#isPolite ? right : [...right, ...strange])()
  }

  /** The same again and again: rapid reset, empty frames, pings. */
  #flood(): void {
    const act = pick(this.#random, [
      () => {
        this.#head()
        this.#add(TYPE.reset, 0, this.#last, uint32(8))
        this.#ends(this.#last)
      },
      () => this.#data(),
      () => this.#control(),
    ])
    for (let i = randomInt(this.#random, 150); i > 0; i--) act()
  }
}

/** Turns frames round, leaves some out, changes their heads. */
function disorder(random: Random, frames: Buffer[]): void {
  const [a, b] = [randomInt(random, frames.length), randomInt(random, frames.length)]
  const one = frames[a]!
  const changes: (() => void)[] = [
    () => {
      frames[a] = frames[b]!
      frames[b] = one
    },
    () => frames.splice(a, 1),
    () => frames.splice(b, 0, one),
    () => {
      frames[a] = Buffer.from(one)
      frames[a][pick(random, [0, 1, 2, 3, 4, 4, 4, 5, 8])] = randomInt(random, 256)
    },
    () => {
      frames[a] = damaged(random, [one])
    },
  ]
  pick(random, changes)()
}

/** The frames of one connection, after the preface and its settings. */
export function randomSession(random: Random): Buffer {
  const isPolite = randomInt(random, 3) > 0
  const client = new Client(random, isPolite)
  for (let i = 1 + randomInt(random, 14); i > 0; i--) client.step()
  const { frames } = client
  const changes = isPolite ? 0 : randomInt(random, 3)
  for (let i = 0; i < changes && frames.length > 0; i++) disorder(random, frames)
  return Buffer.concat(frames)
}
