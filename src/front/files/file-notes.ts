/** Looks for missing files of routes in the background, so that a stalled file system blocks nothing. */
import { setTimeout as sleep } from 'node:timers/promises'
import { inFolder } from '../../base/file-calls.ts'
import type { Logger } from '../../base/log.ts'
import type { Config } from '../../config/schema.ts'
import { missingFiles } from './missing-files.ts'

const PAUSE_MS = 1_000
/** Thousands of folders are searched less often. */
const PAUSE_MS_PER_PATH = 10
const STALLED_MS = 3_000
const REFRESH_MS = 1_000
/** All searches count as one folder, because a search of each earlier configuration may still wait for a share. */
const SEARCHES = 'missing files'

export class FileNotes {
  readonly #log: Logger
  #config: Config | undefined
  #found: readonly string[] = []
  #searches = 0
  /** The number of the search that has found them. 0: none has ended for this configuration. */
  #lastFinished = 0
  #awaited: { readonly path: string; readonly sinceMs: number } | undefined

  constructor(log: Logger) {
    this.#log = log
  }

  /** Logs what the first search finds. */
  watch(config: Config): void {
    this.stop()
    this.#config = config
    void this.#keepSearching(config)
  }

  stop(): void {
    this.#config = undefined
    this.#found = []
    this.#lastFinished = 0
    this.#awaited = undefined
  }

  /** Searches now. Resolves when the notes are up to date, or when the file system has not responded in time. */
  async refresh(): Promise<void> {
    if (this.#config === undefined || this.#stalledPath !== undefined) return
    await Promise.race([this.#search(this.#config), sleep(REFRESH_MS, undefined, { ref: false })])
  }

  notes(): readonly string[] {
    const path = this.#stalledPath
    if (path === undefined) return this.#found
    return [`the file system of ${path} does not respond; check its disk or mount`, ...this.#found]
  }

  get #stalledPath(): string | undefined {
    const awaited = this.#awaited
    return awaited && performance.now() - awaited.sinceMs >= STALLED_MS ? awaited.path : undefined
  }

  async #keepSearching(config: Config): Promise<void> {
    while (config === this.#config) {
      const paths = await this.#search(config)
      if (paths === 0) return
      await sleep(PAUSE_MS + PAUSE_MS_PER_PATH * paths, undefined, { ref: false })
    }
  }

  /** Resolves with the number of paths that it has looked at. */
  async #search(config: Config): Promise<number> {
    const number = ++this.#searches
    // Searches may overlap, and an earlier one must not replace what a later one has found.
    const isCurrent = (): boolean => config === this.#config && number > this.#lastFinished
    let paths = 0
    const onPath = (path: string): void => {
      paths++
      if (isCurrent() && this.#awaited?.path !== path)
        this.#awaited = { path, sinceMs: performance.now() }
    }
    const found = await inFolder(SEARCHES, async () =>
      config === this.#config ? missingFiles(config, onPath) : [],
    )
    if (!isCurrent()) return paths
    if (this.#lastFinished === 0) for (const words of found) this.#log.warn(words)
    this.#lastFinished = number
    this.#found = found
    this.#awaited = undefined
    return paths
  }
}
