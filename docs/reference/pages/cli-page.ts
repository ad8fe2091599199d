import type { Command, Option } from 'commander'
import { buildProgram } from '../../../src/cli/program.ts'
import { code, page, quoted, withLinks } from './markdown.ts'

/** So many commands have these options that the page lists those without them. */
const USUAL = ['--json', '--admin']

/** Descriptions of arguments that say no more than their names. */
const OBVIOUS = /^(id|names|URLs) of the (target )?\w+$/

/** Generates `docs/reference/cli.md` from the help texts of commander. `test/promises/names.ts` reads its lists. */
export function cliPage(): string {
  const program = buildProgram()
  const commands = commandsOf(program)
  const shared = sharedOptions(commands)
  const everywhere = flagsOf(program).filter((flag) =>
    commands.every((command) => flagsOf(command).includes(flag)),
  )
  const index = commands
    .filter(({ parent }) => parent === program)
    .map((each) => `[${each.name()}](#aries-${each.name()})`)
  const exceptionsOf = (option: Option): string => {
    if (!USUAL.includes(option.long!)) return ''
    const others = commands.filter(
      ({ options, commands: below }) =>
        below.length === 0 && !options.some((each) => identityOf(each) === identityOf(option)),
    )
    return `. All commands have it, except ${quoted(others.map((each) => nameOf(each).replace('aries ', '')))}.`
  }
  return page('Command line', [
    `The commands are ${index.join(', ')}. The argument \`class/key\` names a worker, as \`aries ps\` prints it.`,
    `Every command takes ${quoted(everywhere)}.`,
    ...section(program, []).slice(1),
    '## Shared options',
    shared
      .map((option) => itemOf(option.flags, meaningOf(option) + exceptionsOf(option)))
      .join('\n'),
    ...commands.flatMap((command) => section(command, shared)),
  ])
}

/** All commands below this one, each followed by its own. */
export function commandsOf(command: Command): Command[] {
  const visible = help.visibleCommands(command).filter((each) => each.name() !== 'help')
  return visible.flatMap((each) => [each, ...commandsOf(each)])
}

export function nameOf(command: Command): string {
  return command.parent ? `${nameOf(command.parent)} ${command.name()}` : command.name()
}

/** What `--help` prints after the options. */
export function notesOf(command: Command): string {
  let text = ''
  command.configureHelp({ formatHelp: () => '' })
  command.configureOutput({
    writeOut: (part) => {
      text += part
    },
  })
  command.outputHelp()
  return text.trim()
}

const help = buildProgram().createHelp()
const meaningOf = (option: Option): string => help.optionDescription(option)
const identityOf = (option: Option): string => `${option.flags} ${meaningOf(option)}`
const itemOf = (name: string, meaning: string): string => `- \`${name}\`: ${withLinks(meaning)}`
const flagsOf = (command: Command): string[] =>
  help.visibleOptions(command).flatMap(({ short, long }) => (short ? [short, long!] : [long!]))

/** The options that several commands describe alike. Of those with one name, only the most frequent is shared. */
function sharedOptions(commands: readonly Command[]): Option[] {
  const all = commands.flatMap((command) => command.options)
  const alike = [...Map.groupBy(all, identityOf).values()].filter(({ length }) => length > 1)
  const options = alike.toSorted((a, b) => b.length - a.length).map(([option]) => option!)
  return options.filter((option) => option === options.find(({ long }) => long === option.long))
}

function section(command: Command, shared: readonly Option[]): string[] {
  const name = nameOf(command)
  const isShared = (option: Option): boolean => shared.map(identityOf).includes(identityOf(option))
  const common = command.options
    .filter(isShared)
    .map(({ long }) => long!)
    .filter((long) => !USUAL.includes(long))
  const syntax = command.registeredArguments.length > 0 && command.usage().replace('[options] ', '')
  const summary = command.description().replace(/^./, (first) => first.toUpperCase())
  const [notes = '', examples = ''] = notesOf(command).split(/^Example:\n/m)
  // Examples without redirection or quoting only repeat the syntax and the options.
  const example = examples.match(/(?<=\$ ).*/g)?.find((line) => / (--|[<>|]) | ["']/.test(line))
  const items = [
    ...command.registeredArguments
      .filter((each) => each.name() !== 'class/key' && !OBVIOUS.test(each.description))
      .map((each) => itemOf(each.name(), help.argumentDescription(each))),
    ...command.options
      .filter((each) => !isShared(each))
      .map((each) => itemOf(each.flags, meaningOf(each))),
    ...(common.length > 0 ? [`- [Shared](#shared-options): ${quoted(common)}`] : []),
  ]
  return [
    `## ${name}`,
    command.parent && `${syntax ? `\`${name} ${syntax}\`: ${command.description()}` : summary}.`,
    example && code(example, 'sh'),
    ...notes.trim().split('\n\n').map(paragraphOf),
    items.join('\n'),
  ].filter((part) => typeof part === 'string' && part !== '') as string[]
}

/** Indented lines of a help text are a table or code. */
function paragraphOf(text: string): string {
  return withLinks(text).replace(/(\n {2}.*)+/, (lines) => `\n\n${code(lines.slice(1))}`)
}
