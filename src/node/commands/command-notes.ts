/** What a node says about its commands in `aries status` and its metrics. */
import { isDeepStrictEqual } from 'node:util'
import { DEV } from '../../config/running.ts'
import type { Config } from '../../config/schema.ts'
import type { Copies } from './copies.ts'
import { openCommands } from './guards.ts'

export function commandNotes(copies: Copies, config: Config): string[] {
  const { codes, codeRelease } = copies.accepted
  const delays = copies.infos.flatMap(({ command, delay, state }) => {
    if (state === 'silent')
      return `a copy of the command ${command} is silent: it is busy or hangs, so fronts avoid it, and it is replaced after responseTimeoutMs`
    return delay ? `a new copy of the command ${command} ${delay}` : []
  })
  const changed = [...(config.codeRelease === codeRelease ? codes : [])].filter(
    ([name, code]) => !copies.next && !isDeepStrictEqual(code.config, config.commands?.get(name)),
  )
  return [
    ...(copies.isStarting ? ['the copies of its commands are starting'] : []),
    ...new Set(delays),
    ...[...codes.values()].flatMap(({ warning }) => warning ?? []),
    ...(process.env[DEV] === '1' ? [] : openCommands(config, copies.infos)),
    ...changed.map(
      ([name]) =>
        `the command ${name} has changed in the configuration; \`aries deploy\` starts it`,
    ),
  ]
}

/** For the metrics of the accepted commands. */
export function commandFigures({ accepted, infos, restarts }: Copies) {
  return Array.from(accepted.codes.keys(), (command) => ({
    command,
    ready: infos.filter((copy) => copy.command === command && copy.state === 'ready').length,
    restarts: restarts.get(command)?.all ?? 0,
    hangs: restarts.get(command)?.hangs ?? 0,
  }))
}

/** Why accepted commands do not start. The texts quote their output. */
export function commandFailures(copies: Copies): string[] {
  return [...copies.accepted.codes.values()].flatMap((code) =>
    copies.isWanted(code) ? (code.failure ?? []) : [],
  )
}
