import type { Stats } from 'node:fs'
import { access, constants, realpath, stat } from 'node:fs/promises'
import { dirname, join, relative, sep } from 'node:path'
import { inFolder, isCongested } from '../../base/file-calls.ts'
import { limitError } from '../../base/limits.ts'
import type { IsPrivate } from '../../base/private-files.ts'
import type { RealPaths } from '../../base/real-paths.ts'
import { DEV } from '../../config/running.ts'
import type { FilesConfig } from '../../config/schema/files.ts'
import type { PushedFiles } from '../../config/schema/push.ts'
import { cachedNowMs } from '../../net/time.ts'
import { CODINGS, type Coding } from '../../route/codings.ts'
import { PrecompressedCheck } from './compressed-copies.ts'
import { lookOf } from './hashed-names.ts'
import { gaveAlike, otherReleases } from './kept-assets.ts'

/** How long found and read files are cached. In development not at all, so that authors see their changes. */
export const CACHE_MS = process.env[DEV] === '1' ? 0 : 1_000
/** The same for the files of a pushed release, which do not change. On full cores, a look at the disk is slow. */
const PUSHED_CACHE_MS = 60_000
const CACHED_MAX = 1_000
/** Longer paths are looked up each time. */
const CACHED_PATH_LENGTH_MAX = 1_024

/** File extensions of precompressed files. */
const ENDINGS: Readonly<Record<Coding, string>> = { br: '.br', zstd: '.zst', gzip: '.gz' }

export interface FoundFile {
  readonly kind: 'file'
  /** The real path, without links. */
  readonly path: string
  /** Its own name in the served folder, which begins with `/`. */
  readonly name: string
  /** The real paths of the precompressed files. */
  readonly compressed: ReadonlyMap<Coding, string>
}

interface FoundFolder {
  readonly kind: 'folder'
  readonly path: string
  readonly name: string
}

/** A folder without an index that may be listed. The paths are real ones. */
interface ListedFolder {
  readonly kind: 'listed'
  readonly path: string
  readonly name: string
  readonly bounds: Bounds
}

/** What a folder may serve. */
export interface Bounds {
  /** The real path of the served folder. */
  readonly root: string
  /** The linked folders of a release that lie in it: the name of each in the folder, and its real path. */
  readonly linked?: readonly (readonly [name: string, real: string])[]
  readonly isPrivate?: IsPrivate | undefined
}

export type FoundContent = FoundFile | ListedFolder
export type Found = FoundContent | FoundFolder | undefined

export type FinderConfig = Pick<FilesConfig, 'files' | 'index' | 'extensions' | 'browse'> & {
  /** Of the route. */
  readonly position?: number | undefined
}

/** Finds the files of one folder. Never leaves it, not even through links, and finds no file of Aries itself. */
export class FileFinder {
  readonly #config: FinderConfig
  readonly #pushed: PushedFiles | undefined
  readonly #private: RealPaths<IsPrivate> | undefined
  readonly #copies = new PrecompressedCheck()
  readonly #cache = new Map<string, { readonly untilMs: number; found: Found | Promise<Found> }>()

  constructor(config: FinderConfig, pushed?: PushedFiles, privateFiles?: RealPaths<IsPrivate>) {
    this.#private = privateFiles
    this.#pushed = pushed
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
    const lookUp = (isPrivate?: IsPrivate) => inFolder(files, () => this.#find(path, isPrivate))
    const found = this.#private?.current().then(lookUp) ?? lookUp()
    if (path.length > CACHED_PATH_LENGTH_MAX) return found
    if (this.#cache.size >= CACHED_MAX) this.#cache.clear()
    const next: { untilMs: number; found: Found | Promise<Found> } = {
      untilMs: nowMs + CACHE_MS,
      found,
    }
    // A copy, because `path` may be a part of a long head, which would stay in memory.
    this.#cache.set(Buffer.from(path, 'latin1').toString('latin1'), next)
    // Later calls get the result without a wait.
    return found.then((result) => {
      if (result?.kind === 'file') next.untilMs = nowMs + this.cacheMsOf(result.path)
      next.found = result
      return result
    })
  }

  /** For how long the file with this real path may be cached. */
  cacheMsOf(path: string): number {
    return this.#pushed && isBelow(path, this.#pushed.root) ? PUSHED_CACHE_MS : CACHE_MS
  }

  clearCache(): void {
    this.#cache.clear()
  }

  /** Whether the file is part of a pushed release. Its time is then that of its arrival on this machine. */
  isPushed(path: string): boolean {
    return this.#pushed !== undefined && isBelow(path, dirname(this.#pushed.root))
  }

  async #find(path: string, isPrivate: IsPrivate | undefined): Promise<Found> {
    const name = nameOf(path)
    if (name === undefined) return undefined
    const own = await this.#findOwn(name, isPrivate).catch(() => undefined)
    return own ?? this.#findInOtherRelease(name, isPrivate).catch(() => undefined)
  }

  async #findOwn(name: string, isPrivate: IsPrivate | undefined): Promise<Found> {
    const { files, index, extensions = [], browse } = this.#config
    // The folder may be a link that a deploy replaces.
    const root = await realpath(files)
    const links = this.#pushed?.links.filter((link) => isBelow(link, root)) ?? []
    const linked = await Promise.all(
      links.map(
        async (link) => [relative(root, link), await realpath(link).catch(() => root)] as const,
      ),
    )
    const bounds: Bounds = { root, linked, isPrivate }
    if (name.endsWith('/')) {
      const found = await this.#lookUp(bounds, join(name, index))
      if (found?.kind === 'file') return found
      const folder = browse ? await this.#lookUp(bounds, name) : undefined
      return folder?.kind === 'folder'
        ? { kind: 'listed', path: folder.path, name: join(folder.name, '/'), bounds }
        : undefined
    }
    const found = await this.#lookUp(bounds, name)
    if (found?.kind === 'file') return found
    // A page comes before the folder: sites have `blog.html` beside `blog/`, with a page for each post.
    for (const extension of extensions) {
      const page = await this.#lookUp(bounds, `${name}.${extension}`)
      if (page?.kind === 'file') return page
    }
    return found
  }

  async #findInOtherRelease(
    name: string,
    isPrivate: IsPrivate | undefined,
  ): Promise<FoundFile | undefined> {
    const { files, position } = this.#config
    const pushed = this.#pushed
    if (!pushed?.keepAssetsMs || lookOf(join(files, name)) === 'none') return undefined
    const route = pushed.routes.find((each) => each.position === position)
    if (!route?.files) return undefined
    for (const { root, routes, assets } of await otherReleases(pushed)) {
      const folder = await realpath(join(root, route.files.folder)).catch(() => undefined)
      const found =
        folder === undefined ? undefined : await this.#lookUp({ root: folder, isPrivate }, name)
      const isAsset = found?.kind === 'file' && assets.has(relative(root, found.path))
      if (isAsset && gaveAlike(routes, pushed.routes, route, name)) return found
    }
    return undefined
  }

  /** The file or folder with this name; undefined if there is none that may be served. */
  async #lookUp(bounds: Bounds, name: string): Promise<FoundFile | FoundFolder | undefined> {
    try {
      const real = await realpath(join(bounds.root, name))
      const own = await servedAs(real, bounds)
      if (own === undefined) return undefined
      const found = own.stats
      if (found.isDirectory()) return { kind: 'folder', path: real, name: own.name }
      if (!found.isFile()) return undefined
      await access(real, constants.R_OK)
      const compressed = await this.#compressedOf(real, found, bounds)
      return { kind: 'file', path: real, name: own.name, compressed }
    } catch {
      return undefined
    }
  }

  async #compressedOf(
    path: string,
    stats: Stats,
    bounds: Bounds,
  ): Promise<ReadonlyMap<Coding, string>> {
    const found = new Map<Coding, string>()
    const original = { path, stats, isPushed: this.isPushed(path) }
    await Promise.all(
      CODINGS.map(async (coding) => {
        try {
          const real = await realpath(path + ENDINGS[coding])
          if ((await servedAs(real, bounds)) === undefined) return
          await access(real, constants.R_OK)
          if (await this.#copies.isCurrent(original, real, coding)) found.set(coding, real)
        } catch {
          // There is no such file, or this user cannot read it.
        }
      }),
    )
    return found
  }
}

/** The name in the folder of what has the real path `real`. Undefined if it must not be served. */
export async function servedAs(
  real: string,
  { root, linked = [], isPrivate }: Bounds,
): Promise<{ name: string; stats: Stats } | undefined> {
  const within = [['', root] as const, ...linked].find(([, folder]) => isWithin(real, [folder]))
  if (within === undefined) return undefined
  const stats = await stat(real)
  if (isPrivate?.(real, stats, root)) return undefined
  return { name: join('/', within[0], relative(within[1], real)), stats }
}

export function encodeName(name: string): string {
  return name.split('/').map(encodeURIComponent).join('/')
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

export function isWithin(path: string, folders: readonly string[]): boolean {
  return folders.some((folder) => path === folder || isBelow(path, folder))
}

export function isBelow(path: string, folder: string): boolean {
  return path.startsWith(folder.endsWith(sep) ? folder : folder + sep)
}
