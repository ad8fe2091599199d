/** Finds the source files of commands. Data, logs, caches and packages are none, wherever they lie. */
import { readdir, readFile } from 'node:fs/promises'
import { basename, dirname, join, relative } from 'node:path'
import ignore, { type Ignore } from 'ignore'
import type { Config } from '../../config/schema.ts'

/** Code and templates. JSON, HTML and text are missing, because programs write those. */
const SOURCE =
  /(?<!\.d)\.(?:[cm]?[jt]sx?|py|rb|ru|php|go|rs|java|kt|scala|cs|exs?|erl|clj|pl|pm|lua|swift|dart|sh|c|cc|cpp|h|vue|svelte|astro|ejs|pug|hbs|njk|erb|twig|j2|jinja2?|tmpl|graphql)$/
const SKIPPED = /^(?:\.|(?:node_modules|__pycache__|vendor|tmp)$)/
/** Git ignores them, but a compiler beside `aries dev` may put the program there. */
const BUILT = /(?:^|\/)(?:dist|build|out)(?:\/|$)/
/** More would use up the watches of the system, as in a home folder. */
const FOLDERS_MAX = 5_000

/** The files `.gitignore` of a folder and of those above it. */
type Rules = readonly (readonly [folder: string, rules: Ignore])[]

export class CommandSources {
  readonly #top: string
  readonly #linked: readonly string[]
  #rules = new Map<string, Rules>()

  /** Undefined: there is no command, or saves shall not restart it. */
  static of({ commands, dev, push }: Config): CommandSources | undefined {
    const [command] = commands?.values() ?? []
    return command && dev.restartCommands
      ? new CommandSources(command.cwd, push.linkedFolders)
      : undefined
  }

  private constructor(top: string, linked: readonly string[]) {
    this.#top = top
    this.#linked = linked.map((path) => join(top, path))
  }

  async findFolders(): Promise<string[]> {
    const found = new Map<string, Rules>()
    const queue: [string, Rules][] = [[this.#top, []]]
    for (const [folder, above] of queue) {
      if (found.size === FOLDERS_MAX) break
      const entries = await readdir(folder, { withFileTypes: true }).catch(() => [])
      if (folder !== this.#top && entries.some(({ name }) => name === 'pyvenv.cfg')) continue
      const text = await readFile(join(folder, '.gitignore'), 'utf8').catch(() => '')
      const own = ignore({ ignorecase: false, allowRelativePaths: true }).add(text)
      const rules: Rules = text === '' ? above : [...above, [folder, own]]
      found.set(folder, rules)
      for (const entry of entries) {
        const path = join(folder, entry.name)
        if (!entry.isDirectory() || SKIPPED.test(entry.name) || this.#linked.includes(path))
          continue
        if (!this.#isIgnored(path, rules, '/')) queue.push([path, rules])
      }
    }
    this.#rules = found
    return [...found.keys()]
  }

  /** As of the last `findFolders`. */
  has(file: string): boolean {
    const rules = this.#rules.get(dirname(file))
    const name = basename(file)
    return (
      rules !== undefined &&
      SOURCE.test(name) &&
      !SKIPPED.test(name) &&
      !this.#isIgnored(file, rules)
    )
  }

  isBuilt(path: string): boolean {
    return BUILT.test(relative(this.#top, path))
  }

  #isIgnored(path: string, rules: Rules, end = ''): boolean {
    return (
      !this.isBuilt(path) &&
      rules.some(([folder, own]) => own.ignores(relative(folder, path) + end))
    )
  }
}
