import { environmentEdits } from '../../config/environment.ts'
import type { Config } from '../../config/schema.ts'

type Code = Pick<
  Config,
  'codeRelease' | 'codeStart' | 'classes' | 'tasks' | 'commands' | 'project' | 'variables'
>

/**
 * The pushed release of each generation. Each release has a folder of its own, so a configuration names other files for
 * the same classes and tasks. Running processes must not load those files: only a deploy changes their code.
 */
export class GenerationReleases {
  readonly #byGeneration = new Map<number, Code & { readonly environmentEdits: number }>()

  /** The processes of the generation run the code of this configuration. After an undo, the next deploy may have the same number. */
  pin(generation: number, config: Code, edits = environmentEdits()): void {
    this.#byGeneration.set(generation, { ...config, environmentEdits: edits })
  }

  /** Takes note of modules that a changed configuration adds, and forgets the generations before `running`. */
  follow(config: Code, running: readonly number[]): void {
    const oldest = Math.min(...running)
    for (const [generation, own] of this.#byGeneration) {
      if (generation < oldest) this.#byGeneration.delete(generation)
      else if (own.codeRelease === config.codeRelease && own.variables?.id === config.variables?.id)
        this.pin(generation, config, own.environmentEdits)
    }
  }

  /** `environmentEdits`: when the generation began. */
  codeOf(generation: number): (Code & { readonly environmentEdits: number }) | undefined {
    return this.#byGeneration.get(generation)
  }

  classesOf(generation: number | undefined, config: Code): Config['classes'] {
    const own = this.#otherCode(generation, config)
    if (!own) return config.classes
    return new Map(
      Array.from(config.classes, ([name, options]) => {
        const file = own.classes.get(name)?.file ?? addedFile(options.file, config, own)
        return [name, { ...options, file }]
      }),
    )
  }

  tasksOf(generation: number | undefined, config: Code): Config['tasks'] {
    const own = this.#otherCode(generation, config)
    if (!own) return config.tasks
    return new Map(
      Array.from(config.tasks, ([name, file]) => [
        name,
        own.tasks.get(name) ?? addedFile(file, config, own),
      ]),
    )
  }

  #otherCode(generation: number | undefined, config: Code): Code | undefined {
    const own = generation === undefined ? undefined : this.#byGeneration.get(generation)
    return own?.codeRelease === config.codeRelease ? undefined : own
  }
}

/** A process can run only one bundle of a project. */
function addedFile(file: string, config: Code, own: Code): string {
  return file === config.project?.file ? (own.project?.file ?? file) : file
}
