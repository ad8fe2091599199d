import type { Stats } from 'node:fs'
import { readFile, stat } from 'node:fs/promises'
import { promisify } from 'node:util'
import { brotliDecompress, gunzip, zstdDecompress } from 'node:zlib'
import type { Coding } from '../../route/codings.ts'

const DECODERS = {
  br: promisify(brotliDecompress),
  zstd: promisify(zstdDecompress),
  gzip: promisify(gunzip),
} as const

/** Larger files are not compared. */
const COMPARED_BYTES_MAX = 16_777_216
const RESULTS_MAX = 10_000

/**
 * Checks whether precompressed files still match their originals. Modification times are not enough: copies are
 * written in any order, and a build may edit an original after it was compressed.
 */
export class PrecompressedCheck {
  /** Key: paths, sizes and modification times of both files. */
  readonly #results = new Map<string, Promise<boolean>>()

  /** `original`: state of the file `path`. Throws if there is no file `copy`. */
  async isCurrent(path: string, original: Stats, copy: string, coding: Coding): Promise<boolean> {
    const packed = await stat(copy)
    if (!packed.isFile()) return false
    if (packed.mtimeMs >= original.mtimeMs) return true
    if (original.size > COMPARED_BYTES_MAX) return false
    const state = [path, original.mtimeMs, original.size, copy, packed.mtimeMs, packed.size].join()
    const cached = this.#results.get(state)
    if (cached !== undefined) return cached
    const result = isCopy(path, copy, coding).catch(() => false)
    if (this.#results.size >= RESULTS_MAX) this.#results.clear()
    this.#results.set(state, result)
    return result
  }
}

async function isCopy(path: string, copy: string, coding: Coding): Promise<boolean> {
  const [plain, packed] = await Promise.all([readFile(path), readFile(copy)])
  const unpacked = await DECODERS[coding](packed, { maxOutputLength: plain.length + 1 })
  return plain.equals(unpacked)
}
