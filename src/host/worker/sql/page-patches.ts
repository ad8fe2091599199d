/** What changed in the pages of a database: their indexes, and the ranges that differ from before. */
import { bufferOf } from '../../../worker/bytes.ts'

export const PAGE_BYTES = 4_096
/** Where the first page says whether the database uses a write-ahead log: 2, or 1 for none. */
export const LOG_MODE_AT = [18, 19]

const WORDS = PAGE_BYTES / 4
/** Equal words between two differences are part of the range if they cost no more than its head. */
const GAP_WORDS_MAX = 1
const PATCH_HEAD_BYTES = 3
const RANGE_HEAD_BYTES = 4
/** A page that differs everywhere has one range. More ranges leave out more than their heads cost. */
const PATCH_BYTES_MAX = PATCH_HEAD_BYTES + RANGE_HEAD_BYTES + PAGE_BYTES
const IS_NEW = 0x80

const ZEROS = new Uint8Array(PAGE_BYTES)

/** Collects the patches of up to `pagesMax` pages. */
export class PatchWriter {
  readonly #buffer: Buffer
  #length = 0

  constructor(pagesMax: number) {
    this.#buffer = Buffer.allocUnsafe(pagesMax * PATCH_BYTES_MAX)
  }

  /** Drops patches that were not taken. */
  clear(): void {
    this.#length = 0
  }

  /** `oldPage`: undefined for a new page. `index` is below 128. */
  add(index: number, oldPage: Uint8Array | undefined, after: Uint8Array): void {
    // SQLite clears the pages of deleted rows. As differences, they would be as large as the rows.
    const before = after[0] === 0 && Buffer.compare(after, ZEROS) === 0 ? undefined : oldPage
    const buffer = this.#buffer
    const old = wordsOf(before ?? ZEROS)
    const now = wordsOf(after)
    const head = this.#length
    let at = head + PATCH_HEAD_BYTES
    let ranges = 0
    let word = nextDifference(old, now, 0)
    while (word < WORDS) {
      const from = word
      let end = word + 1
      for (word++; word < WORDS && word <= end + GAP_WORDS_MAX; word++) {
        if (old[word] !== now[word]) end = word + 1
      }
      word = nextDifference(old, now, end)
      buffer.writeUInt16LE(from, at)
      buffer.writeUInt16LE(end - from, at + 2)
      buffer.set(after.subarray(from * 4, end * 4), at + RANGE_HEAD_BYTES)
      at += RANGE_HEAD_BYTES + (end - from) * 4
      ranges++
    }
    if (ranges === 0 && before) return
    buffer.writeUInt8(before ? index : index | IS_NEW, head)
    buffer.writeUInt16LE(ranges, head + 1)
    this.#length = at
  }

  /** Returns the patches since the last call. */
  take(): Uint8Array {
    const patches = new Uint8Array(this.#buffer.subarray(0, this.#length))
    this.#length = 0
    return patches
  }
}

/** Patches with whole pages: much faster to make than a comparison with zeros, and longer where they have some. */
export function patchesOf(image: Uint8Array, pages: number): Uint8Array {
  const patches = Buffer.allocUnsafeSlow(pages * PATCH_BYTES_MAX)
  for (let index = 0; index < pages; index++) {
    const at = index * PATCH_BYTES_MAX
    patches.writeUInt8(index, at)
    patches.writeUInt16LE(1, at + 1)
    patches.writeUInt16LE(0, at + PATCH_HEAD_BYTES)
    patches.writeUInt16LE(WORDS, at + PATCH_HEAD_BYTES + 2)
    const page = image.subarray(index * PAGE_BYTES, (index + 1) * PAGE_BYTES)
    patches.set(page, at + PATCH_HEAD_BYTES + RANGE_HEAD_BYTES)
  }
  return patches
}

export function applyPatches(patches: Uint8Array, image: Uint8Array): void {
  const buffer = bufferOf(patches)
  let at = 0
  while (at < buffer.length) {
    const index = buffer.readUInt8(at)
    const page = (index & ~IS_NEW) * PAGE_BYTES
    if (index & IS_NEW) image.fill(0, page, page + PAGE_BYTES)
    let ranges = buffer.readUInt16LE(at + 1)
    at += PATCH_HEAD_BYTES
    for (; ranges > 0; ranges--) {
      const from = page + buffer.readUInt16LE(at) * 4
      const end = at + RANGE_HEAD_BYTES + buffer.readUInt16LE(at + 2) * 4
      image.set(buffer.subarray(at + RANGE_HEAD_BYTES, end), from)
      at = end
    }
  }
}

/** The first word from here on that differs, or `WORDS`. A function of its own is compiled to a faster loop. */
function nextDifference(old: Int32Array, now: Int32Array, from: number): number {
  let word = from
  while (word < WORDS && old[word] === now[word]) word++
  return word
}

function wordsOf({ buffer, byteOffset }: Uint8Array): Int32Array {
  return new Int32Array(buffer, byteOffset, WORDS)
}
