import { createHash, hash } from 'node:crypto'
import type { BigIntStats } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import type { FileVersion } from './file-conditions.ts'

/** Files up to this size are cached, because reading them costs more than sending them. */
const CACHED_FILE_BYTES_MAX = 65_536
const CACHE_BYTES_MAX = 16_777_216
/** A changed file is noticed after this time. */
const CACHE_MS = 1_000

/** The ETag of larger files is made from their state, because reading them would take too long. */
const HASHED_BYTES_MAX = 67_108_864
const HASHES_MAX = 10_000
const PIECE_BYTES = 262_144

export interface FileContent extends FileVersion {
  /** The whole file. Undefined: it is read from `handle`, which the caller closes. */
  readonly body?: Buffer
  readonly handle?: FileHandle
  /** State of the open file, to which the ETag belongs. */
  readonly stat?: BigIntStats
}

interface KnownHash {
  readonly state: string
  readonly etag: Promise<string>
}

/** Runs a few calls to the file system when it is their turn. */
type InTurn = <T>(work: () => Promise<T>) => Promise<T>

export class FileContents {
  readonly #inTurn: InTurn
  readonly #cache = new Map<string, { readonly content: FileContent; readonly untilMs: number }>()
  #cacheBytes = 0
  /** By path. */
  readonly #hashes = new Map<string, KnownHash>()

  constructor(inTurn: InTurn = (work) => work()) {
    this.#inTurn = inTurn
  }

  /** Opens a regular file. The content may be as old as `CACHE_MS`. Throws the error of the file system. */
  async open(path: string): Promise<FileContent> {
    const cached = this.#cache.get(path)
    if (cached !== undefined && cached.untilMs > performance.now()) return cached.content
    const content = await this.read(path)
    if (content.body !== undefined) this.#addToCache(path, content)
    return content
  }

  /** Like `open`, for callers with a cache of their own. */
  async read(path: string): Promise<FileContent> {
    const opened = await this.#inTurn(() => openFile(path))
    if ('etag' in opened) return opened
    const { handle, stat } = opened
    try {
      const etag = await this.#etagOf(path, handle, stat)
      return { etag, modifiedMs: changeTimeOf(stat), bytes: Number(stat.size), handle, stat }
    } catch (thrown) {
      await handle.close()
      throw thrown
    }
  }

  #addToCache(path: string, content: FileContent): void {
    this.#cacheBytes += content.bytes - (this.#cache.get(path)?.content.bytes ?? 0)
    if (this.#cacheBytes > CACHE_BYTES_MAX) {
      this.#cache.clear()
      this.#cacheBytes = content.bytes
    }
    this.#cache.set(path, { content, untilMs: performance.now() + CACHE_MS })
  }

  /** A hash, because packages and reproducible images give all files the same time. */
  #etagOf(path: string, handle: FileHandle, stat: BigIntStats): Promise<string> {
    const { size, mtimeNs, ctimeNs, ino } = stat
    const state = [size, mtimeNs, ctimeNs, ino].map((each) => each.toString(36)).join('-')
    if (size > HASHED_BYTES_MAX) return Promise.resolve(asEtag(state))
    const cachedHash = this.#hashes.get(path)
    if (cachedHash?.state === state) return cachedHash.etag
    const etag = hashOf(handle, Number(size), this.#inTurn)
    if (this.#hashes.size >= HASHES_MAX) this.#hashes.clear()
    this.#hashes.set(path, { state, etag })
    etag.catch(() => this.#hashes.delete(path))
    return etag
  }
}

/** Reads a small file, and leaves a large one open. */
async function openFile(
  path: string,
): Promise<FileContent | { readonly handle: FileHandle; readonly stat: BigIntStats }> {
  const handle = await open(path)
  try {
    const stat = await handle.stat({ bigint: true })
    if (stat.size > CACHED_FILE_BYTES_MAX) return { handle, stat }
    const body = await handle.readFile()
    await handle.close()
    const etag = asEtag(hash('sha256', body, 'base64url'))
    return { etag, modifiedMs: changeTimeOf(stat), bytes: body.length, body }
  } catch (thrown) {
    await handle.close()
    throw thrown
  }
}

/** Packages and reproducible builds give all files one time: of 1970, 1980 or 1985. */
const REAL_TIMES_MS = Date.UTC(1990)

/** Otherwise `If-Modified-Since` would find such a file unchanged for ever. */
function changeTimeOf({ mtimeMs, ctimeMs }: BigIntStats): number {
  return Number(mtimeMs < REAL_TIMES_MS ? ctimeMs : mtimeMs)
}

async function hashOf(handle: FileHandle, bytes: number, inTurn: InTurn): Promise<string> {
  const digest = createHash('sha256')
  const piece = Buffer.allocUnsafe(PIECE_BYTES)
  for (let at = 0; at < bytes;) {
    const { bytesRead } = await inTurn(() =>
      handle.read(piece, 0, Math.min(PIECE_BYTES, bytes - at), at),
    )
    if (bytesRead === 0) break
    digest.update(piece.subarray(0, bytesRead))
    at += bytesRead
  }
  return asEtag(digest.digest('base64url'))
}

function asEtag(name: string): string {
  return `"${name.slice(0, 27)}"`
}
