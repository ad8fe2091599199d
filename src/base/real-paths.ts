/** Follows where paths really lead, because deploys and renewals replace files and links. */
import type { Stats } from 'node:fs'
import { realpath, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { inFolder } from './file-calls.ts'

export interface RealPath {
  /** Without links. What does not exist yet is appended as it is written. */
  readonly real: string
  readonly stats?: Stats | undefined
}

const FRESH_MS = 1_000
/** Thousands of paths are looked up less often. */
const FRESH_MS_PER_PATH = 5
/** A file system that takes longer is away, and must not hold up the requests for other folders. */
const WAIT_MS = 3_000

/** A value that is built from the real paths, and built again on use when it is about a second old. */
export class RealPaths<T> {
  readonly #known: Map<string, RealPath>
  readonly #build: (paths: ReadonlyMap<string, RealPath>) => T
  readonly #pending = new Set<string>()
  #value: Promise<T> | undefined
  #untilMs = 0

  constructor(paths: readonly string[], build: (paths: ReadonlyMap<string, RealPath>) => T) {
    this.#known = new Map(paths.map((path) => [path, { real: path }]))
    this.#build = build
  }

  /** Do not call it within `inFolder`. */
  current(): Promise<T> {
    if (this.#value === undefined || performance.now() >= this.#untilMs) {
      this.#untilMs = Number.POSITIVE_INFINITY
      this.#value = this.#refresh()
    }
    return this.#value
  }

  async #refresh(): Promise<T> {
    const paths = [...this.#known.keys()].filter((path) => !this.#pending.has(path))
    const looks = paths.map(async (path) => {
      this.#pending.add(path)
      this.#known.set(path, await inFolder('real paths', () => lookAt(path)))
      this.#pending.delete(path)
    })
    await Promise.race([Promise.all(looks), sleep(WAIT_MS + paths.length, 0, { ref: false })])
    this.#untilMs = performance.now() + Math.max(FRESH_MS, FRESH_MS_PER_PATH * this.#known.size)
    return this.#build(this.#known)
  }
}

async function lookAt(path: string): Promise<RealPath> {
  try {
    const real = await realpath(path)
    return { real, stats: await stat(real) }
  } catch {
    const parent = dirname(path)
    return { real: parent === path ? path : join((await lookAt(parent)).real, basename(path)) }
  }
}

/** One spelling for the names that some file systems take for the same. */
export function foldedPath(path: string): string {
  return path.normalize().toLowerCase()
}

/** The path itself, and each folder above it. */
export function* pathsUpFrom(path: string): Generator<string> {
  for (let at = path, last = ''; at !== last; last = at, at = dirname(at)) yield at
}
