/** Collects the commands of a configuration. To routes and listeners, each command is a backend with one upstream. */
import { isDeepStrictEqual } from 'node:util'
import { commandUrl } from './command-line.ts'
import type { ConfigDocument } from './document.ts'
import { projectFolderOf } from './find.ts'
import { startsAries } from './own-start.ts'
import { listOf } from './routes.ts'
import {
  backgroundSchema,
  type CommandConfig,
  commandLine,
  commandSchema,
} from './schema/command.ts'
import type { CommandBackendSettings } from './schema/upstreams.ts'
import type { Backend, WrittenRoute } from './schema.ts'
import type { KeyPath } from './text/problems.ts'

/** The name of a command that takes all paths. */
const MAIN_NAME = 'web'
const NAME_LENGTH_MAX = 48
const COMMANDS_MAX = 100

type CommandRoute = Extract<WrittenRoute, { command: unknown }>

export class Commands {
  readonly #document: ConfigDocument
  readonly #all = new Map<string, CommandConfig>()
  /** By the index of the route. */
  #names: Map<unknown, string> | undefined

  constructor(document: ConfigDocument) {
    this.#document = document
  }

  get(name: string): CommandConfig | undefined {
    return this.#all.get(name)
  }

  /** Registers the backend at `path`. */
  add(name: string, written: Partial<CommandBackendSettings>, path: KeyPath): Backend {
    const entries = Object.entries(written)
    const isOwn = ([key]: [string, unknown]): boolean => key in commandSchema.shape
    const { pin, ...settings } = commandSchema.parse(Object.fromEntries(entries.filter(isOwn)))
    const { capacity, ...others } = Object.fromEntries(entries.filter((each) => !isOwn(each)))
    const cwd = projectFolderOf(this.#document.file)
    const command = { ...settings, name, cwd, pin: pin === undefined ? undefined : listOf(pin) }
    if (!this.#all.has(name)) this.#check(command, path)
    // One of the routes that share a command can say `behindFirewall` for all.
    this.#all.set(name, { ...this.#all.get(name), ...command })
    const entry = { url: commandUrl(name), priority: 0, drain: false, capacity }
    return {
      ...others,
      upstreams: [entry],
      program: { name, protocol: settings.protocol },
    } as Backend
  }

  /** Registers the entries of `commands`. Call it after the backends. */
  addBackground(): CommandConfig[] {
    const document = this.#document
    return document.section('commands').flatMap(([path, value]) => {
      const [, name] = path
      const line = commandLine.safeParse(value).data
      const written = backgroundSchema.safeParse(line ? { command: line } : value).data
      if (!written) return []
      if (document.section('backends').some(([[, other]]) => other === name))
        document.add(path, 'is also the name of a backend; rename one of them', 'key')
      const { count, pin, ...settings } = written
      const command: CommandConfig = {
        ...commandSchema.parse(settings),
        name,
        count,
        cwd: projectFolderOf(document.file),
        pin: pin === undefined ? undefined : listOf(pin),
        isBackground: true,
      }
      this.#check(command, path, line ? path : [...path, 'command'])
      this.#all.set(name, command)
      return command
    })
  }

  /** The name of the command that the route at `path` has itself. */
  nameAt(path: KeyPath): string {
    this.#names ??= this.#nameRoutes()
    return this.#names.get(path[1])!
  }

  /**
   * Routes with the same command share its copies. During a push, the old routes lead to the new programs by these names.
   * So a name comes from the last route, which is the most general, and stays when routes before it come or change.
   */
  #nameRoutes(): Map<unknown, string> {
    const named = [...this.#document.section('backends'), ...this.#document.section('commands')]
    const taken = new Set<unknown>(named.map(([[, name]]) => name))
    const programs: { readonly name: string; readonly written: unknown }[] = []
    const names = new Map<unknown, string>()
    for (const [[, index], value] of this.#document.list('routes').toReversed()) {
      const route: CommandRoute = Object(value)
      if (!('command' in route)) continue
      const written = [route.command, route.env]
      let name = programs.find((each) => isDeepStrictEqual(each.written, written))?.name
      if (name === undefined) {
        name = freeName(route, taken)
        taken.add(name)
        programs.push({ name, written })
      }
      names.set(index, name)
    }
    return names
  }

  #check(
    { command, cwd, env, isBackground }: CommandConfig,
    path: KeyPath,
    line: KeyPath = [...path, 'command'],
  ): void {
    const document = this.#document
    if (this.#all.size === COMMANDS_MAX)
      document.add(line, `is one too many: a cluster runs ${COMMANDS_MAX} commands`)
    if (env && 'PORT' in env && !isBackground) {
      const words = 'is set by Aries, to another port for each copy; remove it'
      document.add([...path, 'env', 'PORT'], words, 'key')
    }
    if (startsAries(command, cwd)) {
      const words = `starts Aries itself, by its own words or by a script of package.json; name the program${isBackground ? '' : ' that listens on $PORT'}, such as \`node server.js\``
      document.add(line, words)
    }
  }
}

function freeName({ host, path }: CommandRoute, taken: ReadonlySet<unknown>): string {
  const textOf = (value: unknown): string => (typeof value === 'string' ? value : '')
  const place = `${textOf(listOf(host)[0])}/${textOf(listOf(path)[0])}`
  const base =
    place
      .match(/\w[\w.]*/g)
      ?.join('-')
      .slice(0, NAME_LENGTH_MAX) ?? MAIN_NAME
  for (let n = 1; ; n++) {
    const name = n === 1 ? base : `${base}-${n}`
    if (!taken.has(name)) return name
  }
}
