/**
 * Detects changes of the configuration and the map by polling the files four times a second. File
 * system events would not be noticeably faster. Some file systems, and some ways to replace a file
 * (a swapped symbolic link), send none. Editors replace files, so the whole folder would have to be
 * watched; a store that writes to the same folder would then wake every member thousands of times a
 * second.
 */
import { type AriesError, toAriesError } from '../base/errors.ts'
import { fileFingerprint } from '../base/files.ts'
import { environmentFile } from './environment.ts'
import type { Config } from './schema.ts'
import { Problems } from './text/problems.ts'

/** Long enough for an editor to truncate, write and rename a file. */
const DEBOUNCE_MS = 100
const POLL_MS = 250

interface ConfigHandlers {
  /** Called when the files are valid and have changed, or were invalid before. */
  onChange(config: Config): void
  /** Called when the files are not valid. The old configuration stays active. */
  onRefused(error: AriesError): void
}

interface WatchOptions {
  /** Overrides the map file that the configuration names. */
  readonly mapFile?: string
  readonly pollMs?: number | undefined
  /** Disables polling. The caller must call `check` when a file changes. */
  readonly isPollingDisabled?: boolean
  /** Those of the current configuration (`LoadOptions.fingerprints`), which is then not read again. */
  readonly fingerprints?: ReadonlyMap<string, string> | undefined
}

/** Watches the files of a configuration and reports each new one as a whole. */
export class ConfigWatch {
  #current: Config
  #lastRefusal: string | undefined
  #fingerprints = ''
  #checking: Promise<void> | undefined
  #isCheckPending = false
  #closed = false
  #debounceTimer: NodeJS.Timeout | undefined
  #pollTimer: NodeJS.Timeout | undefined
  readonly #handlers: ConfigHandlers
  readonly #options: WatchOptions

  constructor(current: Config, handlers: ConfigHandlers, options: WatchOptions = {}) {
    this.#current = current
    this.#handlers = handlers
    this.#options = options
    const { pollMs = POLL_MS, isPollingDisabled, fingerprints } = options
    if (!isPollingDisabled) {
      this.#pollTimer = setInterval(() => void this.#pollFiles(), pollMs).unref()
    }
    // The files may have changed after they were loaded.
    const known = filesOf(current).map((file) => fingerprints?.get(file))
    if (fingerprints) this.#fingerprints = known.join('\n')
    void this.#pollFiles()
  }

  /** Reloads the files soon, even if they look unchanged. */
  check(): void {
    // Reports an error again even if it is the same.
    this.#lastRefusal = this.#lastRefusal && ''
    this.#scheduleCheck()
  }

  close(): void {
    this.#closed = true
    clearTimeout(this.#debounceTimer)
    clearInterval(this.#pollTimer)
  }

  async #pollFiles(): Promise<void> {
    const fingerprints = await Promise.all(filesOf(this.#current).map(fileFingerprint))
    const current = fingerprints.join('\n')
    if (current === this.#fingerprints) return
    this.#fingerprints = current
    this.#scheduleCheck()
  }

  #scheduleCheck(): void {
    if (this.#closed) return
    clearTimeout(this.#debounceTimer)
    this.#debounceTimer = setTimeout(() => void this.#check(), DEBOUNCE_MS)
    this.#debounceTimer.unref()
  }

  /** Reloads the files now. Resolves when they have been applied or rejected. */
  async refresh(): Promise<void> {
    // A running check may have read the files before they changed.
    while (this.#checking) await this.#checking
    await this.#check()
  }

  async #check(): Promise<void> {
    if (this.#checking) {
      this.#isCheckPending = true
      return
    }
    this.#checking = this.#load().finally(() => {
      this.#checking = undefined
    })
    await this.#checking
    if (this.#isCheckPending && !this.#closed) {
      this.#isCheckPending = false
      this.#scheduleCheck()
    }
  }

  async #load(): Promise<void> {
    let config: Config
    try {
      // Loaded on demand: the parser and the schema are large, and most members never see a change.
      const { loadConfig } = await import('./load.ts')
      const { mapFile } = this.#options
      config = await loadConfig(this.#current.file, {
        ...(mapFile && { mapFile }),
        needsMap: !this.#current.isStandalone,
      })
      await refuseMap(this.#current, config)
    } catch (thrown) {
      this.#refuse(toAriesError(thrown, 'ARIES_E_CONFIG'))
      return
    }
    if (this.#closed) return
    const repaired = this.#lastRefusal !== undefined
    this.#lastRefusal = undefined
    if (!repaired && asText(config) === asText(this.#current)) return
    this.#current = config
    this.#handlers.onChange(config)
  }

  #refuse(error: AriesError): void {
    if (this.#closed || error.message === this.#lastRefusal) return
    this.#lastRefusal = error.message
    this.#handlers.onRefused(error)
  }
}

function filesOf({ file, mapFile, keyFile, project, userFiles = [] }: Config): string[] {
  const own = [file, mapFile, keyFile, environmentFile()].filter((each) => each !== undefined)
  return [...own, ...userFiles, ...(project?.files ?? [])]
}

async function refuseMap(before: Config, after: Config): Promise<void> {
  const { mapRefusal } = await import('./map.ts')
  const words = mapRefusal(before.map, after.map)
  if (words === undefined) return
  const problems = new Problems(after.mapFile)
  if (after.isStandalone)
    problems.addAt(
      after.file,
      undefined,
      'to change `admin.port` or `gossip.port`, stop the front and start it again',
    )
  else problems.addAt(after.mapFile, undefined, words)
  throw problems.toError()
}

function asText(config: Config): string {
  return JSON.stringify({ ...config, tasks: [...config.tasks], classes: [...config.classes] })
}
