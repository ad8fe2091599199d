/**
 * Detects changed code in the folders of the configured modules, their relative imports and the packages of the
 * workspace, and among the sources of commands. Events of the file system only trigger a check: a change counts when the content differs.
 */
import { hash } from 'node:crypto'
import { type FSWatcher, realpathSync, statSync, watch } from 'node:fs'
import { readdir, readFile, stat } from 'node:fs/promises'
import { findPackageJSON } from 'node:module'
import { basename, dirname, extname, join, resolve } from 'node:path'
import { isSystemFile } from '../../base/text.ts'
import { isProjectFile } from '../../config/project.ts'
import type { Config } from '../../config/schema.ts'
import type { CommandSources } from './command-sources.ts'

/** A specifier with a relative path. A false match only costs reading one more file. */
const RELATIVE = /\b(?:from|import|require)\s*\(?\s*(['"])(\.{1,2}\/[^'"\n]+)\1/g

const PACKAGE =
  /\b(?:from|import|require)\s*\(?\s*(['"])((?:@[\w.-]+\/)?[\w-][\w.-]*)(?:\/[^'"\n]*)?\1/g
/** A SQL file, or a folder that may contain some, referenced relative to the module. */
const RELATIVE_URL = /\bnew URL\(\s*(['"])(\.{1,2}\/(?:[^'"\n]*(?:\/|\.sql))?)\1/g

interface Imports {
  /** The modules and all files that they import by relative paths, directly or indirectly. */
  readonly files: ReadonlySet<string>
  /** Folders of the packages that npm, pnpm or yarn linked from the workspace. */
  readonly packages: ReadonlySet<string>
}

export async function importsOf(modules: Iterable<string>): Promise<Imports> {
  const files = new Set(modules)
  const packages = new Set<string>()
  // The loop also visits files that are added during it.
  for (const file of files) {
    const text = await readFile(file, 'utf8').catch(() => undefined)
    // `require` also resolves names without an extension and folders.
    if (text === undefined && extname(file) !== '.js')
      files.add(`${file}.js`).add(join(file, 'index.js'))
    for (const pattern of [RELATIVE, RELATIVE_URL]) {
      for (const [, , path] of text?.matchAll(pattern) ?? [])
        files.add(resolve(dirname(file), path!))
    }
    for (const [, , name] of text?.matchAll(PACKAGE) ?? []) {
      const folder = linkedFolder(name!, file)
      if (folder !== undefined) packages.add(folder)
    }
  }
  return { files, packages }
}

/** Undefined for installed packages, modules of Node.js and the importer's own package. */
function linkedFolder(name: string, importer: string): string | undefined {
  // That name always means the running Aries, which no deploy replaces.
  if (name === 'aries') return undefined
  try {
    const file = findPackageJSON(name, importer)
    const folder = file && dirname(realpathSync(file))
    return folder && isInWorkspace(`${folder}/`) && !importer.startsWith(`${folder}/`)
      ? folder
      : undefined
  } catch {
    return undefined
  }
}

/** Long enough for an editor to save several files. */
const DEBOUNCE_MS = 200
/** A file that is written all the time must not hide the others. */
const DEBOUNCE_MS_MAX = 2_000
/** macOS may report no event for a folder that is replaced, nor for a file that is saved while a watcher starts. */
const POLL_MS = 1_000
const CODE = new Set(['.ts', '.mts', '.cts', '.js', '.mjs', '.cjs', '.sql'])
/** Folders of installed packages, and hidden folders, where builds and tools put their output. */
const SKIPPED = /^(?:node_modules$|\.)/

/** Larger files also count as changed when they are saved with the same content. */
const HASHED_BYTES_MAX = 16_777_216

interface SavedFile {
  /** Changes when the file is saved. */
  readonly state: string
  readonly hash: string
}

/** Further sources of a project. */
export interface ProjectSources {
  readonly files: readonly string[]
  /** Every file in these folders and their subfolders is a source. */
  readonly folders: readonly string[]
  readonly commands?: CommandSources | undefined
}

export class CodeWatch {
  /** Whether a file also counts as changed when it is saved with the same content. */
  countsEverySave = false
  readonly #changed: (files: readonly string[]) => void
  #modules: readonly string[] = []
  #project: ProjectSources = { files: [], folders: [] }
  /** The imported files. Others with these extensions, such as JSON, may be data that programs write. */
  #imported: ReadonlySet<string> = new Set()
  /** Folders whose subfolders have sources, too: those of the project and of packages. */
  #whole: readonly string[] = []
  /** All folders with sources. Folders of imported files may not exist yet. */
  #folders: ReadonlySet<string> = new Set()
  /** The folders that have only sources of commands. */
  #ofCommands: ReadonlySet<string> = new Set()
  /** Live watchers by folder. */
  readonly #watchers = new Map<string, FSWatcher>()
  #files: ReadonlyMap<string, SavedFile> = new Map()
  #debounce: NodeJS.Timeout | undefined
  #checkDueMs = Number.POSITIVE_INFINITY
  #poll: NodeJS.Timeout | undefined
  /** Serializes the checks of the files. */
  #checks: Promise<void> = Promise.resolve()
  #closed = false

  /** `changed` receives the files that are new, deleted or different. */
  constructor(changed: (files: readonly string[]) => void) {
    this.#changed = changed
  }

  /** Changes that were saved together with the configuration are still reported. */
  set(config: Pick<Config, 'tasks' | 'classes'>, project?: ProjectSources): Promise<void> {
    const classes = Array.from(config.classes.values(), ({ file }) => file)
    // Project files belong to the configuration, which is watched separately.
    const own = [...config.tasks.values(), ...classes].filter((file) => !isProjectFile(file))
    this.#checks = this.#checks.then(async () => {
      this.#project = project ?? { files: [], folders: [] }
      this.#modules = [...own, ...this.#project.files]
      await this.#follow()
      // Until now, the new sources of commands have not known their files, so the events of those were dropped.
      if (project?.commands) this.#scheduleCheck()
    })
    return this.#checks
  }

  /** Reports the changes without delay, and resolves with all sources. */
  async flush(): Promise<string[]> {
    this.#checks = this.#checks.then(() => this.#check())
    await this.#checks
    return [...this.#files.keys()]
  }

  isImported(file: string): boolean {
    return this.#imported.has(file)
  }

  /** Discards changes up to now. */
  forget(): Promise<void> {
    this.#checks = this.#checks.then(async () => {
      await this.#watchFolders()
      this.#files = await this.#filesIn(this.#folders)
    })
    return this.#checks
  }

  close(): void {
    this.#closed = true
    clearTimeout(this.#debounce)
    clearTimeout(this.#poll)
    for (const watcher of this.#watchers.values()) watcher.close()
  }

  async #follow(): Promise<void> {
    const { files, packages } = await importsOf(this.#modules)
    this.#imported = files
    this.#whole = [...this.#project.folders, ...packages]
    const known = this.#folders
    await this.#watchFolders()
    const found = await this.#filesIn([...this.#folders].filter((folder) => !known.has(folder)))
    const kept = [...this.#files].filter(([file]) => this.#folders.has(dirname(file)))
    this.#files = new Map([...kept, ...found])
  }

  /**
   * Finds the folders with sources and watches them; in place of one that does not exist, the nearest folder above it. Call
   * it before the files are read, so that no change is missed.
   */
  async #watchFolders(): Promise<void> {
    const named = Array.from(this.#imported, (file) => dirname(file))
    const below = await Promise.all(this.#whole.map(withSubfolders))
    const ofModules = new Set([...named, ...below.flat()].filter(isInWorkspace))
    this.#ofCommands = new Set(await this.#project.commands?.findFolders()).difference(ofModules)
    this.#folders = ofModules.union(this.#ofCommands)
    if (this.#closed) return
    const existing = new Set(Array.from(this.#folders, nearestFolder))
    for (const folder of this.#watchers.keys()) if (!existing.has(folder)) this.#unwatch(folder)
    for (const folder of existing) if (!this.#watchers.has(folder)) this.#watch(folder)
    if (process.platform === 'linux') return
    clearTimeout(this.#poll)
    this.#poll = setTimeout(() => this.#scheduleCheck(), POLL_MS).unref()
  }

  #watch(folder: string): void {
    const lost = (): void => {
      // The folders below it may have moved with it.
      for (const each of this.#watchers.keys())
        if (`${each}/`.startsWith(`${folder}/`)) this.#unwatch(each)
      this.#scheduleCheck()
    }
    try {
      const watcher = watch(folder, { persistent: false }, (event, name) => {
        // Linux reports with its own name that the folder itself was deleted or moved.
        if (event === 'rename' && name === basename(folder)) lost()
        else if (name === null || this.#isSource(join(folder, name))) this.#scheduleCheck()
        else if (event === 'rename' && isFolder(join(folder, name))) this.#scheduleCheck()
      })
      watcher.on('error', lost)
      this.#watchers.set(folder, watcher)
    } catch {
      // The system limit for watches is reached, for example. The next check tries again.
    }
  }

  #unwatch(folder: string): void {
    this.#watchers.get(folder)?.close()
    this.#watchers.delete(folder)
  }

  #isSource(file: string): boolean {
    const { files, folders, commands } = this.#project
    if (isProjectFile(file) || isSystemFile(file)) return false
    if (commands?.has(file)) return true
    if (this.#ofCommands.has(dirname(file))) return false
    const isBelow = (folder: string): boolean => file.startsWith(`${folder}/`)
    if (CODE.has(extname(file)) || this.#imported.has(file)) return true
    return files.includes(file) || folders.some(isBelow)
  }

  async #filesIn(folders: Iterable<string>): Promise<Map<string, SavedFile>> {
    const files = new Map<string, SavedFile>()
    for (const folder of folders) {
      for (const name of await readdir(folder).catch(() => [])) {
        const file = join(folder, name)
        if (!this.#isSource(file)) continue
        const found = await stat(file).catch(() => undefined)
        if (!found?.isFile()) continue
        const state = `${found.ino} ${found.size} ${found.mtimeMs}`
        const known = this.#files.get(file)
        if (known?.state === state) files.set(file, known)
        else if (found.size > HASHED_BYTES_MAX) files.set(file, { state, hash: state })
        else {
          const content = await readFile(file).catch(() => undefined)
          if (content) files.set(file, { state, hash: hash('sha256', content) })
        }
      }
    }
    return files
  }

  #scheduleCheck(): void {
    clearTimeout(this.#debounce)
    this.#checkDueMs = Math.min(this.#checkDueMs, performance.now() + DEBOUNCE_MS_MAX)
    const check = (): void => {
      this.#checkDueMs = Number.POSITIVE_INFINITY
      this.#checks = this.#checks.then(() => this.#check())
    }
    const leftMs = Math.max(0, this.#checkDueMs - performance.now())
    this.#debounce = setTimeout(check, Math.min(DEBOUNCE_MS, leftMs))
    this.#debounce.unref()
  }

  async #check(): Promise<void> {
    const before = this.#files
    await this.#watchFolders()
    const now = await this.#filesIn(this.#folders)
    if (this.#closed) return
    this.#files = now
    const files = new Set([...before.keys(), ...now.keys()])
    const part = this.countsEverySave ? 'state' : 'hash'
    const changed = [...files].filter((file) => before.get(file)?.[part] !== now.get(file)?.[part])
    if (changed.length === 0) return
    await this.#follow()
    this.#changed(changed)
  }
}

function isInWorkspace(folder: string): boolean {
  return !folder.includes('/node_modules/')
}

function isFolder(path: string): boolean {
  try {
    return statSync(path).isDirectory()
  } catch {
    return false
  }
}

/** The folder itself, if it exists. */
function nearestFolder(folder: string): string {
  return isFolder(folder) ? folder : nearestFolder(dirname(folder))
}

async function withSubfolders(folder: string): Promise<string[]> {
  const entries = await readdir(folder, { withFileTypes: true }).catch(() => [])
  const own = entries.filter((entry) => entry.isDirectory() && !SKIPPED.test(entry.name))
  const below = await Promise.all(own.map(({ name }) => withSubfolders(join(folder, name))))
  return [folder, ...below.flat()]
}
