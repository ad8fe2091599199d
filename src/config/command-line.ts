/** Names commands, and reads what can be known of their lines without a shell. Pure. */
import type { CommandConfig, CommandLine } from './schema/command.ts'

/** Words that a shell runs by itself. */
const OF_SHELL =
  /^(?:\.|alias|case|cd|command|eval|exit|export|for|if|read|set|source|time|trap|ulimit|umask|unset|until|wait|while)$/
const PLAIN_WORD = /^[\w./@+-]+$/
const ASSIGNMENT = /^(?!PATH=)[A-Za-z_]\w*=[\w./:,@$+=-]*$/

/** The program and its arguments, without `exec` and variables before them. */
export function wordsOf(command: CommandLine): readonly string[] {
  if (typeof command !== 'string') return command
  const words = command.trim().split(/\s+/)
  const first = words.findIndex((word) => word !== 'exec' && !ASSIGNMENT.test(word))
  return first === -1 ? [] : words.slice(first)
}

/** The first program that the command starts. Undefined: only a shell could tell. */
export function programOf(command: CommandLine): string | undefined {
  const [program = ''] = wordsOf(command)
  if (typeof command !== 'string') return program
  return PLAIN_WORD.test(program) && !OF_SHELL.test(program) ? program : undefined
}

/** `aries dev` runs one copy of a command, on this node. */
export function devNodeOf(
  { pin }: Pick<CommandConfig, 'pin'>,
  { nodes }: { readonly nodes: readonly { readonly id: string }[] },
): string | undefined {
  return pin?.[0] ?? nodes[0]?.id
}

const URL_PREFIX = 'command:'

/** The name of a command among upstreams. */
export function commandUrl(name: string): string {
  return URL_PREFIX + name
}

/** Undefined: `url` is not that of a command. */
export function commandIn(url: string): string | undefined {
  return url.startsWith(URL_PREFIX) ? url.slice(URL_PREFIX.length) : undefined
}
