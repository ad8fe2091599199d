/** Valid requests, in all the forms that HPACK and the frames of HTTP/2 allow. */
import { type Random, randomInt, sample, seededRandom } from '../../../src/base/world.ts'
import type { RequestFields } from '../../../src/wire/http2/fields.ts'
import { FRAME_BYTES_MAX, HAS_PRIORITY, PADDED } from '../../../src/wire/http2/frames.ts'
import { HpackDecoder } from '../../../src/wire/http2/hpack.ts'
import { encodeHuffman } from '../../../src/wire/http2/huffman.ts'
import type { SessionLimits } from '../../../src/wire/http2/session.ts'
import { END_HEADERS, END_STREAM, type Frame, frame, TYPE } from '../../helpers/http2-frames.ts'
import { type Pairs, times, uint32 } from '../http2-sessions.ts'
import { pick } from '../pick.ts'

/** No generated client reaches them. */
export const LIMITS: SessionLimits = {
  streamsMax: 100,
  windowBytes: 65_535,
  memoryBytesMax: 1e9,
  resetsBurst: 1e6,
  resetsPerSecond: 1,
  listBytesMax: 1e6,
  fieldsMax: 1_000,
}

export function oneIn(random: Random, count: number): boolean {
  return randomInt(random, count) === 0
}

const PERIOD = 100_003
const noise = seededRandom(1)
const NOISE = Buffer.alloc(5 * PERIOD, Buffer.from(times(PERIOD, () => randomInt(noise, 256))))

/** A part of the body of a stream, up to 400 kB. A byte in another place or stream does not match. */
export function bodyPart(id: number, offset: number, bytes: number): Buffer {
  const start = (id * 7_919 + offset) % PERIOD
  return NOISE.subarray(start, start + bytes)
}

export function chunksOf(random: Random, bytes: Buffer): Buffer[] {
  const chunks: Buffer[] = []
  for (let at = 0; at < bytes.length; at += chunks.at(-1)!.length) {
    const length = 1 + randomInt(random, pick(random, [1, 1, 3, 10, 10, 100, 20_000]))
    chunks.push(bytes.subarray(at, at + length))
  }
  return chunks
}

/** The frames that are whole, and the bytes after them. */
export function framesOf(bytes: Buffer): { frames: Frame[]; rest: Buffer } {
  const frames: Frame[] = []
  let at = 0
  while (at + 9 <= bytes.length && at + 9 + bytes.readUIntBE(at, 3) <= bytes.length) {
    const payload = bytes.subarray(at + 9, at + 9 + bytes.readUIntBE(at, 3))
    const stream = bytes.readUInt32BE(at + 5)
    frames.push({ type: bytes[at + 3]!, flags: bytes[at + 4]!, stream, payload })
    at += 9 + payload.length
  }
  return { frames, rest: bytes.subarray(at) }
}

const NAMES = ['accept', 'accept-encoding', 'cookie', 'cookie', 'via', 'x-a', "x!#$%&'*+.^_`|~9"]
const VALUES = ['', 'a=1', 'b=2', 'gzip, deflate', 'a \t b', 'm'.repeat(127), 'n'.repeat(900)]

function randomValue(random: Random): string {
  if (!oneIn(random, 3)) return pick(random, VALUES)
  // Also larger than the table, and than a frame.
  const length = oneIn(random, 30) ? pick(random, [4_050, 17_000]) : pick(random, [1, 20, 120, 250])
  const bytes = bodyPart(1, randomInt(random, PERIOD), length + randomInt(random, 20))
  return bytes.toString('latin1').replace(/[^\x21-\x7e\x80-\xff]/g, 'e')
}

export function randomFields(random: Random, names = NAMES): Pairs {
  const count = randomInt(random, pick(random, [3, 3, 12]))
  return times(count, () => [pick(random, names), randomValue(random)])
}

export function randomHead(random: Random, parts: Record<string, string> = {}): Pairs {
  const pseudo = Object.entries({
    ':method': pick(random, ['GET', 'POST', 'POST', 'POST', 'DELETE']),
    ':scheme': pick(random, ['http', 'https']),
    ':authority': pick(random, ['a', 'b.example:8080', '[::1]']),
    ':path': pick(random, ['/', '/index.html', `/a?b=${randomInt(random, 9)}`]),
    ...parts,
  })
  return [...sample(random, pseudo, pseudo.length), ...randomFields(random)]
}

/** What a handler must get of a valid head. */
export function requestOf(pairs: Pairs): RequestFields {
  const one = (wanted: string) => pairs.find(([name]) => name === wanted)?.[1] ?? ''
  const cookies = pairs.filter(([name]) => name === 'cookie').map(([, value]) => value)
  const lines = pairs.filter(([name]) => !/^:|^cookie$|^host$/.test(name))
  return {
    method: one(':method'),
    scheme: one(':scheme'),
    authority: one(':authority'),
    path: one(':path'),
    protocol: one(':protocol'),
    host: one('host'),
    cookie: cookies.reduce((all, value) => (all === '' ? value : `${all}; ${value}`), ''),
    contentLength: Number(one('content-length') || -1),
    lines: lines.map(([name, value]) => `${name}: ${value}\r\n`).join(''),
    invalid: '',
    neverIndexed: undefined,
  }
}

// Both tables are those of the code under test. The peers have their own, so they show a wrong entry.
const INDEXES = Buffer.from(times(61, (at) => 129 + at))
const STATIC = new HpackDecoder(LIMITS).decode(INDEXES, 0, INDEXES.length)!

function integer(value: number, mask: number, firstBits: number): Buffer {
  if (value < mask) return Buffer.of(firstBits | value)
  const bytes = [firstBits | mask]
  for (value -= mask; value >= 128; value >>= 7) bytes.push(128 | (value & 127))
  return Buffer.of(...bytes, value)
}

/** The client's side of HPACK for one connection. */
export class Encoder {
  readonly #random: Random
  /** The newest entry is the first. */
  readonly #table: { name: string; value: string }[] = []
  #tableBytesMax = 4_096

  constructor(random: Random) {
    this.#random = random
  }

  block(pairs: Pairs): Buffer {
    const random = this.#random
    const sizes = times(oneIn(random, 6) ? 1 + randomInt(random, 2) : 0, () =>
      pick(random, [0, 31, 4_096, 4_096, randomInt(random, 300), randomInt(random, 4_096)]),
    )
    const updates = sizes.sort((a, b) => a - b).map((bytes) => this.#resize(bytes))
    return Buffer.concat([
      ...updates,
      ...pairs.flatMap(([name, value]) => this.#field(name, value)),
    ])
  }

  #resize(bytesMax: number): Buffer {
    this.#tableBytesMax = bytesMax
    this.#evict()
    return integer(bytesMax, 31, 32)
  }

  #evict(): void {
    let bytes = 0
    const count = this.#table.findIndex(({ name, value }) => {
      bytes += name.length + value.length + 32
      return bytes > this.#tableBytesMax
    })
    if (count >= 0) this.#table.length = count
  }

  #field(name: string, value: string): Buffer[] {
    const random = this.#random
    const all = [...STATIC, ...this.#table]
    const same = 1 + all.findLastIndex((one) => one.name === name && one.value === value)
    if (same > 0 && !oneIn(random, 6)) return [integer(same, 127, 128)]
    const named = oneIn(random, 4) ? 0 : 1 + all.findLastIndex((one) => one.name === name)
    const firstBits = pick(random, [64, 64, 64, 16, 0])
    if (firstBits === 64) this.#table.unshift({ name, value })
    this.#evict()
    const strings = (named === 0 ? [name, value] : [value]).flatMap((text) => {
      const isCoded = text.length < 1_000 && oneIn(random, 2)
      const bytes = isCoded ? encodeHuffman(text) : Buffer.from(text, 'latin1')
      return [integer(bytes.length, 127, isCoded ? 128 : 0), bytes]
    })
    return [integer(named, firstBits === 64 ? 63 : 15, firstBits), ...strings]
  }
}

/** Adds padding now and then, if the payload stays within `bytesMax`. */
export function padded(
  random: Random,
  { type, flags, stream, payload }: Frame,
  bytesMax = FRAME_BYTES_MAX,
): Buffer {
  const padding = pick(random, [0, 1, 9, 255])
  if (!oneIn(random, 4) || payload.length + padding >= bytesMax) {
    return frame(type, flags, stream, payload)
  }
  const parts = [Buffer.of(padding), payload, Buffer.alloc(padding)]
  return frame(type, flags | PADDED, stream, Buffer.concat(parts))
}

/** HEADERS and its CONTINUATION frames. */
export function headFrames(random: Random, stream: number, block: Buffer, isLast: boolean): Buffer {
  const frames: Buffer[] = []
  let rest = block
  do {
    const isCut = frames.length < 3 && oneIn(random, 4)
    const length = Math.min(isCut ? randomInt(random, rest.length + 1) : rest.length, 16_379)
    let payload = rest.subarray(0, length)
    rest = rest.subarray(length)
    let flags = isCut || rest.length > 0 ? 0 : END_HEADERS
    if (frames.length > 0) frames.push(frame(TYPE.continuation, flags, stream, payload))
    else {
      if (isLast) flags |= END_STREAM
      if (oneIn(random, 5)) {
        flags |= HAS_PRIORITY
        payload = Buffer.concat([uint32(pick(random, [0, 2 ** 31])), Buffer.of(16), payload])
      }
      frames.push(padded(random, { type: TYPE.headers, flags, stream, payload }))
    }
  } while ((frames.at(-1)![4]! & END_HEADERS) === 0)
  return Buffer.concat(frames)
}
