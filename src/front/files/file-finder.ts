import type { Stats } from 'node:fs'
import { access, constants, realpath, stat } from 'node:fs/promises'
import { join, sep } from 'node:path'
import { inFolder, isCongested } from '../../base/file-calls.ts'
import { limitError } from '../../base/limits.ts'
import { DEV } from '../../config/running.ts'
import type { FilesConfig } from '../../config/schema/files.ts'
import { cachedNowMs } from '../../net/time.ts'
import { CODINGS, type Coding } from '../../route/codings.ts'
import { PrecompressedCheck } from './compressed-copies.ts'

/** How long found and read files are cached. In development not at all, so that authors see their changes. */
export const CACHE_MS = process.env[DEV] === '1' ? 0 : 1_000
const CACHED_MAX = 1_000
/** Longer paths are looked up each time. */
const CACHED_PATH_LENGTH_MAX = 1_024

/** File extensions of precompressed files. */
const ENDINGS: Readonly<Record<Coding, string>> = { br: '.br', zstd: '.zst', gzip: '.gz' }

export interface FoundFile {
  readonly kind: 'file'
  /** The real path, without links. */
  readonly path: string
  /** The real paths of the precompressed files. */
  readonly compressed: ReadonlyMap<Coding, string>
}

interface FoundFolder {
  readonly kind: 'folder'
  readonly path: string
}

/** A folder without an index that may be listed. The paths are real ones. */
interface ListedFolder {
  readonly kind: 'listed'
  readonly path: string
  readonly root: string
}

export type Found = FoundFile | FoundFolder | ListedFolder | undefined

type FinderConfig = Pick<FilesConfig, 'files' | 'index' | 'extensions' | 'browse'>

/** Finds the files of one folder. Never leaves it, not even through links. */
export class FileFinder {
  readonly #config: FinderConfig
  readonly #copies = new PrecompressedCheck()
  readonly #cache = new Map<string, { readonly untilMs: number; found: Found | Promise<Found> }>()

  constructor(config: FinderConfig) {
    this.#config = config
  }

  /**
   * `path`: as in a URL, percent-encoded, beginning with `/`. A path that ends with `/` means the
   * index of a folder. Undefined: there is no such file.
   */
  find(path: string): Found | Promise<Found> {
    const nowMs = cachedNowMs()
    const cached = this.#cache.get(path)
    if (cached !== undefined && cached.untilMs > nowMs) return cached.found
    const { files } = this.#config
    if (isCongested(files)) {
      const why = 'too many requests wait for the file system of this route'
      return Promise.reject(limitError('fixed.fileCalls', 'ARIES_E_OVERLOADED', why))
    }
    const found = inFolder(files, () => this.#find(path))
    if (path.length > CACHED_PATH_LENGTH_MAX) return found
    if (this.#cache.size >= CACHED_MAX) this.#cache.clear()
    const next: { readonly untilMs: number; found: Found | Promise<Found> } = {
      untilMs: nowMs + CACHE_MS,
      found,
    }
    // A copy, because `path` may be a part of a long head, which would stay in memory.
    this.#cache.set(Buffer.from(path, 'latin1').toString('latin1'), next)
    // Later calls get the result without a wait.
    return found.then((result) => (next.found = result))
  }

  clearCache(): void {
    this.#cache.clear()
  }

  async #find(path: string): Promise<Found> {
    const name = nameOf(path)
    if (name === undefined) return undefined
    const { files, index, extensions = [], browse } = this.#config
    try {
      // The folder may be a link that a deploy replaces.
      const root = await realpath(files)
      if (name.endsWith('/')) {
        const found = await this.#lookUp(root, join(name, index))
        if (found?.kind === 'file') return found
        const folder = browse ? await this.#lookUp(root, name) : undefined
        return folder?.kind === 'folder' ? { kind: 'listed', path: folder.path, root } : undefined
      }
      const found = await this.#lookUp(root, name)
      if (found?.kind === 'file') return found
      // A page comes before the folder: sites have `blog.html` beside `blog/`, with a page for each post.
      for (const extension of extensions) {
        const page = await this.#lookUp(root, `${name}.${extension}`)
        if (page?.kind === 'file') return page
      }
      return found
    } catch {
      return undefined
    }
  }

  /** The file or folder with this name; undefined if there is none that may be served. */
  async #lookUp(root: string, name: string): Promise<FoundFile | FoundFolder | undefined> {
    try {
      const real = await realpath(join(root, name))
      if (real !== root && !isBelow(real, root)) return undefined
      const found = await stat(real)
      if (found.isDirectory()) return { kind: 'folder', path: real }
      if (!found.isFile()) return undefined
      await access(real, constants.R_OK)
      return { kind: 'file', path: real, compressed: await this.#compressedOf(real, found, root) }
    } catch {
      return undefined
    }
  }

  async #compressedOf(
    path: string,
    original: Stats,
    root: string,
  ): Promise<ReadonlyMap<Coding, string>> {
    const found = new Map<Coding, string>()
    await Promise.all(
      CODINGS.map(async (coding) => {
        try {
          const real = await realpath(path + ENDINGS[coding])
          if (!isBelow(real, root)) return
          await access(real, constants.R_OK)
          if (await this.#copies.isCurrent(path, original, real, coding)) found.set(coding, real)
        } catch {
          // There is no such file, or this user cannot read it.
        }
      }),
    )
    return found
  }
}

/** The name of the file in its folder; undefined for names that are not served. */
function nameOf(path: string): string | undefined {
  let name: string
  try {
    name = path.split('/').map(decodeSegment).join('/')
  } catch {
    return undefined
  }
  const [first = '', ...segments] = name.split('/').filter((segment) => segment !== '')
  // Well-known files are public (RFC 8615).
  const isHidden = first.startsWith('.') && first !== '.well-known'
  return isHidden || segments.some((segment) => segment.startsWith('.')) ? undefined : name
}

function decodeSegment(segment: string): string {
  const text = decodeURIComponent(segment)
  if (/[/\\\0]/.test(text)) throw new Error('the path segment is not a valid file name')
  return text
}

export function isBelow(path: string, folder: string): boolean {
  return path.startsWith(folder.endsWith(sep) ? folder : folder + sep)
}
