/**
 * Detects changes of the configuration and the map by polling the files four times a second. File
 * system events would not be noticeably faster. Some file systems, and some ways to replace a file
 * (a swapped symbolic link), send none. Editors replace files, so the whole folder would have to be
 * watched; a store that writes to the same folder would then wake every member thousands of times a
 * second.
 *
 * A file that is copied in place may be valid before it is complete, and nothing tells a reader that a
 * writer still has it open. So a file that looks cut is applied only when it has been still for a while.
 */
import { readFile, stat } from 'node:fs/promises'
import { type AriesError, toAriesError } from '../base/errors.ts'
import { fileFingerprint, isSameFile, mayBeWritten } from '../base/files.ts'
import { looksCut } from './cut-text.ts'
import { environmentFile } from './environment.ts'
import type { Config } from './schema.ts'
import { Problems } from './text/problems.ts'

/** Long enough for an editor to truncate, write and rename a file. */
const DEBOUNCE_MS = 100
const POLL_MS = 250
/** A generator may rewrite a file so often that it is never still. */
const WAIT_MS_MAX = 15_000

interface ConfigHandlers {
  /** Called when the files are valid and have changed, or were invalid before. */
  onChange(config: Config): void
  /** Called when the files are not valid. The old configuration stays active. */
  onRefused(error: AriesError): void
  /** Called when a change has to wait, because `file` may be half written. */
  onWaiting?(file: string): void
}

interface WatchOptions {
  /** Overrides the map file that the configuration names. */
  readonly mapFile?: string
  /** Reads the configuration, in place of `loadConfig`. */
  readonly load?: (() => Promise<Config>) | undefined
  readonly pollMs?: number | undefined
  /** Under `aries dev`, where an editor saves the files, no change waits for the end of a copy. */
  readonly isDev?: boolean
  /** Disables polling. The caller must call `check` when a file changes. */
  readonly isPollingDisabled?: boolean
  /** Those of the current configuration (`LoadOptions.fingerprints`), which is then not read again. */
  readonly fingerprints?: ReadonlyMap<string, string> | undefined
}

interface FileVersion {
  readonly fingerprint: string
  /** Undefined: it is not known, so every change may have lost settings. */
  readonly text: string | undefined
}

type FileVersions = ReadonlyMap<string, FileVersion>

/** Watches the files of a configuration and reports each new one as a whole. */
export class ConfigWatch {
  #current: Config
  #lastRefusal: string | undefined
  #fingerprints = ''
  /** The text of each file in the current configuration, with its fingerprint then, or after it was last replaced. */
  #applied = new Map<string, FileVersion>()
  /** The fingerprints of files that look cut. They are checked again when they have changed, or have been still. */
  #awaited: readonly string[] = []
  #waitEndsMs = 0
  /** Somebody has asked for the next reload, and so says that the files are complete. */
  #isRequested = false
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
    this.#checking = this.#rememberFiles().finally(() => {
      this.#checking = undefined
      if (this.#isCheckPending) this.#scheduleCheck()
      this.#isCheckPending = false
    })
    void this.#pollFiles()
  }

  async #rememberFiles(): Promise<void> {
    const versions = await versionsOf(this.#current)
    for (const [file, { fingerprint }] of versions) {
      const loaded = this.#options.fingerprints?.get(file) ?? fingerprint
      if (loaded !== fingerprint) versions.set(file, { fingerprint: loaded, text: undefined })
    }
    this.#applied = versions
  }

  /** Reloads the files soon, even if they look unchanged or cut. */
  check(): void {
    this.#isRequested = true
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
    const isWaitOver = this.#awaited.some((each) => !mayBeWritten(each, each))
    if (current === this.#fingerprints && !isWaitOver) return
    if (isWaitOver) this.#awaited = []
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
    this.#isRequested = true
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
    const mayWait = !this.#isRequested && !this.#options.isDev
    this.#isRequested = false
    const versions = await versionsOf(this.#current)
    this.#noteReplacedFiles(versions)
    let config: Config
    try {
      // Loaded on demand: the parser and the schema are large, and most members never see a change.
      const { loadConfig } = await import('./load.ts')
      const { mapFile, load } = this.#options
      config = await (load?.() ??
        loadConfig(this.#current.file, {
          ...(mapFile && { mapFile }),
          needsMap: !this.#current.isStandalone,
        }))
      await refuseMap(this.#current, config)
    } catch (thrown) {
      this.#refuse(toAriesError(thrown, 'ARIES_E_CONFIG'))
      return
    }
    const later = await versionsOf(config)
    if (this.#closed) return
    if (mayWait && wasOverwritten(versions, later)) {
      // The loader may have read any part of the file.
      this.#isCheckPending = true
      return
    }
    if (this.#waitForCutFiles(mayWait ? versions : new Map())) return
    this.#applied = new Map(Array.from(later, ([file, last]) => [file, versions.get(file) ?? last]))
    const repaired = this.#lastRefusal !== undefined
    this.#lastRefusal = undefined
    if (!repaired && asText(config) === asText(this.#current)) return
    this.#current = config
    this.#handlers.onChange(config)
  }

  /** A file that was renamed into place is complete. Even if it is refused, a later write to it is one in place. */
  #noteReplacedFiles(versions: FileVersions): void {
    for (const [file, { fingerprint }] of versions) {
      const before = this.#applied.get(file)
      if (before && !isSameFile(before.fingerprint, fingerprint))
        this.#applied.set(file, { ...before, fingerprint })
    }
  }

  /** Returns whether one of the files may be half written. */
  #waitForCutFiles(versions: FileVersions): boolean {
    const isWaiting = this.#awaited.length > 0
    if (!isWaiting) this.#waitEndsMs = performance.now() + WAIT_MS_MAX
    const cut = [...versions].filter(([file, { fingerprint, text = '' }]) => {
      const before = this.#applied.get(file)
      if (performance.now() >= this.#waitEndsMs) return false
      if (before === undefined || before.fingerprint === fingerprint) return false
      if (!mayBeWritten(before.fingerprint, fingerprint)) return false
      return before.text === undefined || looksCut(before.text, text)
    })
    if (!isWaiting) for (const [file] of cut) this.#handlers.onWaiting?.(file)
    this.#awaited = cut.map(([, { fingerprint }]) => fingerprint)
    return cut.length > 0
  }

  #refuse(error: AriesError): void {
    if (this.#closed || error.message === this.#lastRefusal) return
    this.#lastRefusal = error.message
    this.#handlers.onRefused(error)
  }
}

function filesOf(config: Config): string[] {
  const { file, mapFile, keyFile, project, userFiles = [], machineFiles = [] } = config
  const own = [file, mapFile, keyFile, environmentFile()].filter((each) => each !== undefined)
  return [...own, ...machineFiles, ...userFiles, ...(project?.files ?? [])]
}

async function versionsOf(config: Config): Promise<Map<string, FileVersion>> {
  const versions = new Map<string, FileVersion>()
  for (const file of filesOf(config)) {
    const fingerprint = await fileFingerprint(file)
    versions.set(file, { fingerprint, text: await textOf(file).catch(() => '') })
  }
  return versions
}

/** The configuration may have come from a pipe, and a second read of that would wait for ever. */
async function textOf(file: string): Promise<string> {
  return (await stat(file)).isFile() ? readFile(file, 'latin1') : ''
}

function wasOverwritten(before: FileVersions, now: FileVersions): boolean {
  return [...now].some(([file, { fingerprint }]) => {
    const earlier = before.get(file)?.fingerprint
    return earlier !== fingerprint && isSameFile(earlier, fingerprint)
  })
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
