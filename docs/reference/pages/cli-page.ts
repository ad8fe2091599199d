import type { Command } from 'commander'
import { buildProgram } from '../../../src/cli/program.ts'
import { code, page } from './markdown.ts'

const WIDTH = 90
/** Options that the page explains once. */
const SHARED = [
  '--admin <host:port>',
  '--json',
  '--config <file>',
  '--map <file>',
  '-e, --env <name>',
  '--finish-timeout <duration>',
  '--list-kept',
  '--bind <address>',
  '--advertise <address>',
]

/** Generates `docs/reference/cli.md` from the help texts of commander. */
export function cliPage(): string {
  const program = buildProgram()
  const commands = program
    .createHelp()
    .visibleCommands(program)
    .filter((command) => command.name() !== 'help')
  const options = commands.flatMap((command) => command.options)
  const help = program.createHelp()
  const shared = SHARED.map((flags) => {
    const option = options.find((each) => each.flags === flags)!
    return `- \`${flags}\`: ${help.optionDescription(option)}`
  })
  return page('Command line', [
    'Run `npx aries <command>`, or `npm run aries -- <command>` in the repository. Commands that read or change a running cluster use the admin API of any of its members (see [http-api.md](http-api.md)).',
    code(helpOf(program)),
    `The commands are ${commands.map((each) => `[${each.name()}](#aries-${each.name()})`).join(', ')}.`,
    'Several commands share these options:',
    shared.join('\n'),
    'The argument `class/key` names a worker, as `aries ps` prints it.',
    ...commands.flatMap((command) => section(command, `aries ${command.name()}`)),
  ])
}

function section(command: Command, name: string): string[] {
  const own = command.commands.filter((each) => each.name() !== 'help')
  const below = own.flatMap((each) => section(each, `${name} ${each.name()}`))
  return [`## ${name}`, code(helpOf(command)), ...below]
}

function helpOf(command: Command): string {
  let text = ''
  const help = command.createHelp()
  command.configureHelp({
    ...command.configureHelp(),
    // Each command of the program has a section with its description.
    visibleCommands: (each) => (each.parent ? help.visibleCommands(each) : []),
    visibleArguments: (each) =>
      help.visibleArguments(each).filter((one) => one.name() !== 'class/key'),
    optionDescription: (option) =>
      SHARED.includes(option.flags) || option.long === '--help'
        ? ''
        : help.optionDescription(option),
  })
  command.configureOutput({
    writeOut: (part) => {
      text += part
    },
    getOutHelpWidth: () => WIDTH,
    getOutHasColors: () => false,
  })
  command.outputHelp()
  return text.replaceAll(/ +$/gm, '').trimEnd()
}
