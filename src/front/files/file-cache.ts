import { cachedNowMs } from '../../net/time.ts'
import { CACHE_MS } from './file-finder.ts'
import type { ServedFile } from './served-file.ts'

const CACHED_MAX = 1_000
const CACHED_BYTES_MAX = 16_777_216
/** Most open files in the cache. Other large files are opened for each request. */
const OPEN_MAX = 100

interface CachedFile {
  readonly file: ServedFile
  readonly untilMs: number
}

/** Caches small files in memory, and large ones as open files. */
export class FileCache {
  /** The oldest first. */
  readonly #cache = new Map<string, CachedFile>()
  readonly #opening = new Map<string, Promise<ServedFile>>()
  #bytes = 0
  #open = 0

  get(key: string): ServedFile | undefined {
    const cached = this.#cache.get(key)
    if (cached === undefined || cached.untilMs <= cachedNowMs()) return undefined
    if (cached.file.isCurrent) return cached.file
    this.#drop(key)
    return undefined
  }

  /** Opens a file. Concurrent calls for the same key share one `read`. A large file stays only for `CACHE_MS`. */
  open(key: string, read: () => Promise<ServedFile>, cacheMs = CACHE_MS): Promise<ServedFile> {
    const running = this.#opening.get(key)
    if (running !== undefined) return running
    const beganMs = performance.now()
    const opening = read()
      .then((file) => {
        this.#add(key, { file, untilMs: beganMs + (file.isOpen ? CACHE_MS : cacheMs) })
        return file
      })
      .finally(() => this.#opening.delete(key))
    this.#opening.set(key, opening)
    return opening
  }

  /** Clears the cache. Files close when no request uses them. */
  clear(): void {
    for (const key of this.#cache.keys()) this.#drop(key)
  }

  #add(key: string, cached: CachedFile): void {
    const { file, untilMs } = cached
    this.#drop(key)
    if (file.isOpen && (!file.mayStayOpen || this.#open >= OPEN_MAX)) {
      closeUnused(file)
      return
    }
    this.#cache.set(key, cached)
    this.#bytes += file.cachedBytes
    if (file.isOpen) {
      this.#open++
      // Closed in time, because an open file that was deleted still occupies its disk.
      setTimeout(() => {
        if (this.#cache.get(key) === cached) this.#drop(key)
      }, untilMs - performance.now()).unref()
    }
    for (const oldest of this.#cache.keys()) {
      if (this.#cache.size <= CACHED_MAX && this.#bytes <= CACHED_BYTES_MAX) break
      this.#drop(oldest)
    }
  }

  #drop(key: string): void {
    const cached = this.#cache.get(key)
    if (cached === undefined) return
    this.#cache.delete(key)
    this.#bytes -= cached.file.cachedBytes
    if (!cached.file.isOpen) return
    this.#open--
    closeUnused(cached.file)
  }
}

/** Deferred, so that requests that wait for the file can begin to use it. */
function closeUnused(file: ServedFile): void {
  setImmediate(() => file.drop())
}
