import { closeSync } from 'node:fs'
import { openTemporary } from '../../base/files.ts'
import type { Logger } from '../../base/log.ts'
import type { World } from '../../base/world.ts'
import type { Project } from '../../config/project.ts'
import { CodeImage, storeBundle } from '../../host/authors/code-image.ts'
import type { SlowTurns } from '../../wire/slow-turns.ts'
import type { Tally } from '../../wire/trial.ts'
import { GenerationReleases } from './generation-releases.ts'

/** The dependencies of processes that run user code. */
export interface StartDeps {
  readonly images: CodeImages
  readonly log: Logger
  readonly world: World
  /** The variables of a process, from those of the node. */
  readonly environment?: (env: NodeJS.ProcessEnv) => NodeJS.ProcessEnv
  /** Counts responses that a process has cut, or that end with it. `why` completes "were cut, because". */
  readonly onCut?: (count: number, why: string) => void
  /** Gets what the processes of a generation have counted. */
  readonly onTurns?: (generation: number, tallies: readonly Tally[]) => void
  readonly onSlowTurns?: (generation: number, reports: readonly SlowTurns[]) => void
}

export const FIRST_GENERATION = 1

/** Opens an empty file. `ax+`: several processes append to it. */
type OpenFile = (flags: 'ax+' | 'wx+') => number | undefined

/** The code of each generation (`src/host/authors/code-image.ts`), for processes that start after the files have changed. */
export class CodeImages {
  readonly releases = new GenerationReleases()
  readonly isFirstShared: boolean
  readonly #open: OpenFile
  readonly #files = new Map<number, number | undefined>()

  /**
   * `open` creates an empty file and returns its descriptor. Undefined: no code is kept. `first`: the image of the first
   * generation, if other nodes share it.
   */
  constructor(open: OpenFile, first?: number) {
    this.#open = open
    this.isFirstShared = first !== undefined
    if (first !== undefined) this.#files.set(FIRST_GENERATION, first)
  }

  of(generation: number): number | undefined {
    if (!this.#files.has(generation)) this.#files.set(generation, this.#open('ax+'))
    return this.#files.get(generation)
  }

  /** Undefined: no code of that generation is kept. */
  read(generation: number): CodeImage | undefined {
    const file = this.#files.get(generation)
    return file === undefined ? undefined : new CodeImage(file)
  }

  /** Bundles the project for the processes of that generation, as if it were one module of their authors. */
  async bundle(
    generation: number,
    project: Project | undefined,
    { isDeploy = false } = {},
  ): Promise<void> {
    if (!project) return
    const file = this.of(generation)
    if (file === undefined) return
    const { moduleOfProject } = await import('./project-module.ts')
    storeBundle(file, project.file, await moduleOfProject(project, { isDeploy }))
  }

  /** Bundles the project for the processes that run already. */
  async add(project: Project): Promise<void> {
    await Promise.all(Array.from(this.#files.keys(), (each) => this.bundle(each, project)))
  }

  /** Opens a file that a process overwrites, and that is read after the process has ended. */
  openScratchFile(): number | undefined {
    return this.#open('wx+')
  }

  /** Processes that start from now on are of these generations, or of later ones. Closes the other images. */
  settle(...generations: readonly number[]): void {
    for (const [each, file] of this.#files) {
      if (generations.includes(each)) continue
      this.#files.delete(each)
      if (file !== undefined) closeSync(file)
    }
  }
}

/** Opens a file without a name: no other process can touch it, and it is gone with the last that has it open. */
export function openFile(log: Logger, flags: Parameters<OpenFile>[0]): ReturnType<OpenFile> {
  try {
    return openTemporary(flags)
  } catch (error) {
    const why =
      'cannot keep a copy of the running code, so a process that restarts will load the files on disk'
    log.warn({ err: error }, why)
    return undefined
  }
}
