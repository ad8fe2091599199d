/** What this computer keeps about a large project between its pushes. */
import * as fs from 'node:fs'
import { homedir } from 'node:os'
import { basename, isAbsolute, join } from 'node:path'
import { saveCache } from '../shared/file-memo.ts'
import { nameOf } from '../shared/manifest.ts'
import { isWithin } from './project-settings.ts'

/** A build server may have a new folder for each push. */
const FILES_KEPT = 40

export class ProjectCache {
  readonly #folder: string
  readonly #name: string

  private constructor(folder: string, project: string) {
    this.#folder = folder
    this.#name = `${basename(project).slice(0, 40)}-${nameOf(project)}`
  }

  /** `project`: its real path. Undefined: the user has no place for it, or it would travel with the project. */
  static of(project: string): ProjectCache | undefined {
    try {
      const named = process.env['XDG_CACHE_HOME'] ?? ''
      const top = isAbsolute(named) ? named : join(homedir(), '.cache')
      const existing = fs.realpathSync.native(fs.existsSync(top) ? top : join(top, '..'))
      // `sudo` may keep the home of its user, who could not remove the files of root.
      if (fs.statSync(existing).uid !== process.getuid?.() || isWithin(project, existing)) return
      return new ProjectCache(join(top, 'aries', 'push'), project)
    } catch {
      return undefined
    }
  }

  get memoFile(): string {
    return join(this.#folder, `${this.#name}.files`)
  }

  get #manifestFile(): string {
    return join(this.#folder, `${this.#name}.manifest`)
  }

  /** The manifest of the release, if that is the release which was sent last from here. */
  manifestOf(release: string): Buffer | undefined {
    try {
      const text = fs.readFileSync(this.#manifestFile)
      return nameOf(text) === release ? text : undefined
    } catch {
      return undefined
    }
  }

  /** Never throws. */
  save(memo: { save(file: string): void }, manifest: Buffer): void {
    try {
      fs.mkdirSync(this.#folder, { recursive: true, mode: 0o700 })
      memo.save(this.memoFile)
      saveCache(this.#manifestFile, manifest)
      const files = fs.readdirSync(this.#folder).map((name) => join(this.#folder, name))
      const times = new Map(files.map((file) => [file, fs.statSync(file).mtimeMs]))
      const newestFirst = files.sort((a, b) => times.get(b)! - times.get(a)!)
      for (const file of newestFirst.slice(FILES_KEPT)) fs.rmSync(file)
    } catch {
      // The next push takes longer.
    }
  }
}
