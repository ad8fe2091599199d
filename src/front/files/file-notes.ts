/** Looks for missing files of routes in the background, so that the status never waits for a file system. */
import { setTimeout as sleep } from 'node:timers/promises'
import { inFolder } from '../../base/file-calls.ts'
import type { Logger } from '../../base/log.ts'
import type { Config } from '../../config/schema.ts'
import { missingFiles } from './missing-files.ts'

const PAUSE_MS = 1_000
/** Thousands of folders are searched less often. */
const PAUSE_MS_PER_PATH = 10
const STALLED_MS = 3_000
/** All searches count as one folder, because a search of each earlier configuration may still wait for a share. */
const SEARCHES = 'missing files'

export class FileNotes {
  readonly #log: Logger
  #config: Config | undefined
  #found: readonly string[] = []
  #awaited: { readonly path: string; readonly sinceMs: number } | undefined

  constructor(log: Logger) {
    this.#log = log
  }

  /** Logs what the first search finds. */
  watch(config: Config): void {
    this.stop()
    this.#config = config
    void this.#search(config)
  }

  stop(): void {
    this.#config = undefined
    this.#found = []
    this.#awaited = undefined
  }

  notes(): readonly string[] {
    const awaited = this.#awaited
    if (awaited === undefined || performance.now() - awaited.sinceMs < STALLED_MS)
      return this.#found
    return [`the file system of ${awaited.path} does not respond`, ...this.#found]
  }

  async #search(config: Config): Promise<void> {
    const isCurrent = (): boolean => config === this.#config
    for (let isFirst = true; isCurrent(); isFirst = false) {
      let paths = 0
      const onPath = (path: string): void => {
        paths++
        if (isCurrent()) this.#awaited = { path, sinceMs: performance.now() }
      }
      const found = await inFolder(SEARCHES, async () =>
        isCurrent() ? missingFiles(config, onPath) : [],
      )
      if (!isCurrent() || paths === 0) return
      this.#found = found
      this.#awaited = undefined
      if (isFirst) for (const words of found) this.#log.warn(words)
      await sleep(PAUSE_MS + PAUSE_MS_PER_PATH * paths, undefined, { ref: false })
    }
  }
}
