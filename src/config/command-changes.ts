/** Finds the commands that a new configuration renames, moves or only scales. Pure. */
import { isDeepStrictEqual } from 'node:util'
import { addressOf, nameOfRoute } from './routes.ts'
import type { CommandConfig } from './schema/command.ts'
import type { Config } from './schema.ts'

export interface CommandIn {
  readonly config: CommandConfig
  readonly all: Pick<Config, 'commands' | 'routes' | 'listeners'>
}

/**
 * Whether two commands are one program with `stop-first` under two names: each configuration lacks the other name, and
 * they have the same line and variables, or the same routes and listeners.
 */
export function isRenamed(one: CommandIn, other: CommandIn): boolean {
  const has = ({ all }: CommandIn, { config }: CommandIn): boolean => {
    const command = all.commands?.get(config.name)
    return command !== undefined && !command.isRemoved
  }
  if (has(one, other) || has(other, one) || !stopsFirst(one, other)) return false
  const lineOf = ({ config }: CommandIn): unknown => [config.command, config.env]
  const marks = one.config.isBackground ? [lineOf] : [lineOf, entrancesOf]
  return marks.some((of) => isDeepStrictEqual(of(one), of(other)))
}

/** Whether the running copies of one command can stay for the other. The default of `lifecycle` follows from their number. */
export function isSameButForScale(one: CommandConfig | undefined, other: CommandConfig): boolean {
  if (!one || (one.count === undefined) !== (other.count === undefined)) return false
  const mayDiffer = one.count !== undefined || isScaled(one, other)
  const scale = { copies: 0, copiesMax: 0, count: 0, ...(mayDiffer && { lifecycle: 0 }) }
  return isDeepStrictEqual({ ...one, ...scale }, { ...other, ...scale })
}

/** Whether some commands get another number of copies, and the commands are otherwise the same. */
export function areOnlyScaled({ commands: old }: Config, { commands: now }: Config): boolean {
  if (!old || old.size !== now?.size) return false
  const commands = [...now.values()]
  return (
    commands.every((each) => isSameButForScale(old.get(each.name), each)) &&
    commands.some((each) => isScaled(old.get(each.name)!, each))
  )
}

function isScaled(one: CommandConfig, other: CommandConfig): boolean {
  return (['copies', 'copiesMax', 'count'] as const).some((key) => one[key] !== other[key])
}

function stopsFirst(...commands: CommandIn[]): boolean {
  return commands.some(({ config }) => config.lifecycle === 'stop-first')
}

function entrancesOf({ config, all }: CommandIn): unknown {
  const leadsThere = (each: object): boolean =>
    (each as { program?: { name: string } }).program?.name === config.name
  const listeners = all.listeners.filter((each) =>
    [each, ...('sni' in each ? each.sni : [])].some(leadsThere),
  )
  return new Set([...all.routes.filter(leadsThere).map(nameOfRoute), ...listeners.map(addressOf)])
}

export interface CommandMove {
  readonly name: string
  /** The nodes that lose their copies. */
  readonly from: readonly string[]
}

export function movedCommands(before: Config, now: Config): CommandMove[] {
  const commandsOf = (all: Config): CommandIn[] =>
    Array.from(all.commands?.values() ?? [], (config) => ({ config, all }))
  return commandsOf(now).flatMap((fresh) => {
    const { name, pin } = fresh.config
    const old = commandsOf(before).find(
      (each) => each.config.name === name || isRenamed(each, fresh),
    )
    if (!old || !pin || !stopsFirst(fresh) || fresh.config.count !== undefined) return []
    const had = old.config.pin ?? before.map.nodes.map(({ id }) => id)
    return { name, from: had.filter((id) => !pin.includes(id)) }
  })
}
