/** What a node knows of its code: the fingerprint of each generation, and whether its disk has code that was refused. */
import { fileFingerprint } from '../../base/files.ts'
import type { Config } from '../../config/schema.ts'
import { fingerprintOfModules, type Modules, modulesOf } from '../../host/authors/module-graph.ts'
import type { CodeImages } from '../processes/code-images.ts'

/** Code that imports new modules all the time is read again only so often, in rounds. */
const ROUNDS_BETWEEN_READS_MAX = 120
/** More changed files than these are not watched. */
const REFUSED_FILES_MAX = 100

const REFUSED =
  'the code on its disk was refused, and a restart of the node would load it: restore the files of the running code, or deploy working code'

export class RunningCode {
  readonly #images: CodeImages
  readonly #config: () => Pick<Config, 'classes' | 'tasks'>
  /** Of the accepted generation. Undefined: not all its classes and tasks are loaded. */
  fingerprint: number | undefined
  /** The generation, entries and size of the image: at the last round, and at the last read. */
  #seen = { entries: '', bytes: 0 }
  #read = { entries: '', bytes: 0 }
  #reads = 0
  #roundsToWait = 0
  #isBusy = false
  /** The files of refused code, with `fileFingerprint` of each at that time. */
  #refused = new Map<string, string>()

  constructor(deps: { images: CodeImages }, config: () => Pick<Config, 'classes' | 'tasks'>) {
    this.#images = deps.images
    this.#config = config
  }

  get warning(): string | undefined {
    return this.#refused.size > 0 ? REFUSED : undefined
  }

  async fingerprintOf(generation: number): Promise<number | undefined> {
    return fingerprintOfModules(await this.#modulesOf(generation))
  }

  /** Follows the modules that the accepted generation loads, and the files of refused code. Cheap to call often. */
  async round(generation: number): Promise<void> {
    if (this.#isBusy) return
    this.#isBusy = true
    try {
      await this.#follow(generation)
      for (const [file, before] of this.#refused) {
        if ((await fileFingerprint(file)) !== before) this.#refused.clear()
      }
    } finally {
      this.#isBusy = false
    }
  }

  accepted(fingerprint: number | undefined): void {
    this.fingerprint = fingerprint
    this.#refused.clear()
  }

  /** The files of `generation` as they are now, if they differ from those of `accepted`. Pass them to `refused`. */
  async changedFiles(generation: number, accepted: number): Promise<Map<string, string>> {
    const [next, before] = [await this.#modulesOf(generation), await this.#modulesOf(accepted)]
    const known = new Set(Array.from(before?.byUrl.values() ?? [], ({ hash }) => hash))
    const changed = Array.from(next?.byUrl.values() ?? []).filter(({ hash }) => !known.has(hash))
    if (!before?.isComplete || changed.length === 0) return new Map()
    // The entries show a link that leads to another release again.
    const files = [...changed.flatMap((module) => module.files), ...this.#entries]
    const watched = [...new Set(files)].slice(-REFUSED_FILES_MAX)
    return new Map(
      await Promise.all(watched.map(async (file) => [file, await fileFingerprint(file)] as const)),
    )
  }

  refused(files: ReadonlyMap<string, string>): void {
    this.#refused = new Map(files)
  }

  get #entries(): string[] {
    const { classes, tasks } = this.#config()
    return [...new Set([...Array.from(classes.values(), ({ file }) => file), ...tasks.values()])]
  }

  async #follow(generation: number): Promise<void> {
    const entries = [generation, ...this.#entries].join('\n')
    const bytes = this.#images.read(generation)?.bytes ?? 0
    const isStill = entries === this.#seen.entries && bytes === this.#seen.bytes
    this.#seen = { entries, bytes }
    if (entries !== this.#read.entries) [this.#reads, this.#roundsToWait] = [0, 0]
    else if (bytes === this.#read.bytes) return
    // While modules are being loaded, some would be missing.
    if (!isStill || this.#roundsToWait-- > 0) return
    this.#read = this.#seen
    this.#roundsToWait = Math.min(ROUNDS_BETWEEN_READS_MAX, 2 ** this.#reads++ - 1)
    const fingerprint = await this.fingerprintOf(generation)
    if (this.#images.read(generation)) this.fingerprint = fingerprint
  }

  async #modulesOf(generation: number): Promise<Modules | undefined> {
    const image = this.#images.read(generation)
    const isOpen = (): boolean => this.#images.read(generation) !== undefined
    return image && modulesOf(image, this.#entries, isOpen)
  }
}
