/** The Huffman code of HPACK (RFC 7541 §5.2). */
import { COMPRESSION_ERROR, ConnectionError } from './frames.ts'

/** Bits of each byte's code, and of the end mark (appendix B). The code is canonical, so its lengths define it. */
const LENGTHS = `
13 23 28 28 28 28 28 28 28 24 30 28 28 30 28 28 28 28 28 28 28 28 30 28 28 28 28 28 28 28 28 28
 6 10 10 12 13  6  8 11 10 10  8 11  8  6  6  6  5  5  5  6  6  6  6  6  6  6  7  8 15  6 12 10
13  6  7  7  7  7  7  7  7  7  7  7  7  7  7  7  7  7  7  7  7  7  7  7  8  7  8 13 19 13 14  6
15  5  6  5  6  5  6  6  6  5  7  7  6  6  6  5  6  7  6  5  5  6  7  7  7  7  7 15 11 14 13 28
20 22 20 20 22 22 22 23 22 23 23 23 23 23 24 23 24 24 22 23 24 23 23 23 23 21 22 23 22 23 23 24
22 21 20 22 22 23 23 21 23 22 22 24 21 22 23 23 21 21 22 21 23 22 23 23 20 22 22 22 23 22 22 23
26 26 20 19 22 23 22 25 26 26 26 27 27 26 24 25 19 21 26 27 27 26 27 24 21 21 26 26 28 27 27 27
20 24 20 21 22 21 21 23 22 22 25 25 24 24 26 23 26 27 26 26 27 27 27 27 27 28 27 27 27 27 27 26
30`
  .trim()
  .split(/\s+/)
  .map(Number)
const END_MARK = 256
const BITS_MIN = 5
const BITS_MAX = 30
const PADDING_BITS_MAX = 7

/** The code of each symbol. */
const CODES: number[] = []
for (let bits = 1, code = 0; bits <= BITS_MAX; bits++, code *= 2) {
  for (const [symbol, length] of LENGTHS.entries()) if (length === bits) CODES[symbol] = code++
}

/** The two children of each inner node; the first is the root. A child below zero is the complement of a symbol. */
const TREE: [number, number][] = [[0, 0]]
for (const [symbol, code] of CODES.entries()) {
  let children = TREE[0]!
  for (let bit = LENGTHS[symbol]! - 1; bit > 0; bit--) {
    const side = (code >> bit) & 1
    children[side] ||= TREE.push([0, 0]) - 1
    children = TREE[children[side]]!
  }
  children[code & 1] = ~symbol
}

const EMITS = 1 << 16
const FAILS = 1 << 17
/** By inner node and next four bits: the next node, a symbol in the second byte, and the flags above. */
const STEPS = new Int32Array(256 * 16)
/** 1 for the nodes at which a string may end: the padding is the beginning of the end mark. */
const MAY_END = new Uint8Array(256)

for (let node = 0, bits = 0; bits <= PADDING_BITS_MAX; bits++, node = TREE[node]![1])
  MAY_END[node] = 1
for (let at = 0; at < STEPS.length; at++) {
  let node = at >> 4
  let step = 0
  for (let bit = 3; bit >= 0; bit--) {
    node = TREE[node]![(at >> bit) & 1]!
    if (node >= 0) continue
    step |= ~node === END_MARK ? FAILS : EMITS | (~node << 8)
    node = 0
  }
  STEPS[at] = step | node
}

/** Enough for nearly all strings. */
const SCRATCH = Buffer.allocUnsafeSlow(16_384)

/** Returns latin1 text. */
export function decodeHuffman(bytes: Buffer, start: number, end: number): string {
  const bytesMax = Math.ceil(((end - start) * 8) / BITS_MIN) + 1
  const out = bytesMax <= SCRATCH.length ? SCRATCH : Buffer.allocUnsafe(bytesMax)
  let step = 0
  let flags = 0
  let length = 0
  for (let at = start; at < end; at++) {
    const byte = bytes[at]!
    step = STEPS[((step & 255) << 4) | (byte >> 4)]!
    flags |= step
    out[length] = step >> 8
    length += (step >> 16) & 1
    step = STEPS[((step & 255) << 4) | (byte & 15)]!
    flags |= step
    out[length] = step >> 8
    length += (step >> 16) & 1
  }
  if ((flags & FAILS) !== 0 || MAY_END[step & 255] === 0) {
    throw new ConnectionError(COMPRESSION_ERROR, 'an HTTP/2 header has a bad Huffman code')
  }
  return out.toString('latin1', 0, length)
}

/** `text`: latin1. */
export function encodeHuffman(text: string): Buffer {
  const bytes: number[] = []
  let rest = 0
  let bits = 0
  for (const symbol of Buffer.from(text, 'latin1')) {
    rest = rest * 2 ** LENGTHS[symbol]! + CODES[symbol]!
    for (bits += LENGTHS[symbol]!; bits >= 8; bits -= 8) {
      bytes.push(Math.floor(rest / 2 ** (bits - 8)))
      rest %= 2 ** (bits - 8)
    }
  }
  if (bits > 0) bytes.push(((rest + 1) << (8 - bits)) - 1)
  return Buffer.from(bytes)
}
