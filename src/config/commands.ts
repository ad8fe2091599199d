/** Collects the commands of a configuration. To routes and listeners, each command is a backend with one upstream. */
import { isDeepStrictEqual } from 'node:util'
import { commandUrl } from './command-line.ts'
import type { ConfigDocument } from './document.ts'
import { projectFolderOf } from './find.ts'
import { startsAries } from './own-start.ts'
import { listOf } from './routes.ts'
import { type CommandConfig, commandSchema } from './schema/command.ts'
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
    this.#all.set(name, command)
    const entry = { url: commandUrl(name), priority: 0, drain: false, capacity }
    return {
      ...others,
      upstreams: [entry],
      program: { name, protocol: settings.protocol },
    } as Backend
  }

  /** Routes with the same command share its copies. The name stays when the command changes, so it comes from the first route. */
  nameFor({ command, env, host, path }: CommandRoute): string {
    const named = this.#document.section('backends').map(([[, name]]) => name)
    for (const other of this.#all.values()) {
      const isSame = isDeepStrictEqual([other.command, other.env], [command, env])
      if (isSame && !named.includes(other.name)) return other.name
    }
    const [firstPath] = listOf(path)
    const place = `${listOf(host)[0] ?? ''}/${typeof firstPath === 'string' ? firstPath : ''}`
    const base =
      place
        .match(/\w[\w.]*/g)
        ?.join('-')
        .slice(0, NAME_LENGTH_MAX) ?? MAIN_NAME
    for (let n = 1; ; n++) {
      const name = n === 1 ? base : `${base}-${n}`
      if (!this.#all.has(name) && !named.includes(name)) return name
    }
  }

  #check({ command, cwd, env }: CommandConfig, path: KeyPath): void {
    const document = this.#document
    if (this.#all.size === COMMANDS_MAX)
      document.add([...path, 'command'], `is one too many: a cluster runs ${COMMANDS_MAX} commands`)
    if (env && 'PORT' in env) {
      const words = 'is set by Aries, to another port for each copy; remove it'
      document.add([...path, 'env', 'PORT'], words, 'key')
    }
    if (startsAries(command, cwd)) {
      const words =
        'starts Aries itself, by its own words or by a script of package.json; name the program that listens on $PORT, such as `node server.js`'
      document.add([...path, 'command'], words)
    }
  }
}
