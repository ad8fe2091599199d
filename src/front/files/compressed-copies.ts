import { createHash } from 'node:crypto'
import { createReadStream, type Stats } from 'node:fs'
import { stat } from 'node:fs/promises'
import type { Readable } from 'node:stream'
import { createBrotliDecompress, createGunzip, createZstdDecompress } from 'node:zlib'
import type { Coding } from '../../route/codings.ts'

const DECODERS = { br: createBrotliDecompress, zstd: createZstdDecompress, gzip: createGunzip }

/** Larger files are not compared, because the first request waits for the result. */
const COMPARED_BYTES_MAX = 268_435_456
const PIECE_BYTES = 262_144
const RESULTS_MAX = 10_000

interface Original {
  readonly path: string
  readonly stats: Stats
  /** The times of pushed files say nothing of the build. */
  readonly isPushed: boolean
}

/**
 * Checks whether precompressed files still match their originals. Modification times are not enough: copies are
 * written in any order, and a build may edit an original after it was compressed.
 */
export class PrecompressedCheck {
  /** Key: paths, sizes and modification times of both files. */
  readonly #results = new Map<string, Promise<boolean>>()

  /** Throws if there is no file `copy`. */
  async isCurrent(original: Original, copy: string, coding: Coding): Promise<boolean> {
    const { path, stats, isPushed } = original
    const packed = await stat(copy)
    if (!packed.isFile()) return false
    if (packed.mtimeMs >= stats.mtimeMs && !isPushed) return true
    if (stats.size > COMPARED_BYTES_MAX) return false
    const state = [path, stats.mtimeMs, stats.size, copy, packed.mtimeMs, packed.size].join()
    const cached = this.#results.get(state)
    if (cached !== undefined) return cached
    const result = isCopy(original, copy, coding).catch(() => false)
    if (this.#results.size >= RESULTS_MAX) this.#results.clear()
    this.#results.set(state, result)
    return result
  }
}

async function isCopy({ path, stats }: Original, copy: string, coding: Coding): Promise<boolean> {
  const read = (file: string): Readable => createReadStream(file, { highWaterMark: PIECE_BYTES })
  const unpacked = read(copy).compose(DECODERS[coding]({ chunkSize: PIECE_BYTES }))
  const [own, other] = await Promise.all(
    [read(path), unpacked].map((each) => hashOf(each, stats.size)),
  )
  return own === other
}

/** It stops reading beyond `bytes`, because a small copy may unpack to any size. */
async function hashOf(content: Readable, bytes: number): Promise<string> {
  const hash = createHash('sha256')
  let left = bytes
  for await (const piece of content as AsyncIterable<Buffer>) {
    hash.update(piece)
    left -= piece.length
    if (left < 0) break
  }
  return hash.digest('hex')
}
