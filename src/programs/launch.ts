/** Turns a command line into a program with arguments, and finds out whether the machine has that program. */
import { access, constants, open, stat } from 'node:fs/promises'
import { basename, delimiter, resolve } from 'node:path'
import { programOf } from '../config/command-line.ts'
import type { CommandLine } from '../config/schema/command.ts'

const PACKAGE_MANAGERS = ['npm', 'npx', 'yarn', 'pnpm']
/** The system takes the carriage return for a part of the interpreter's name. After an option, some interpreters ignore it. */
const BROKEN_INTERPRETER = /^#! *(?:\S*\/env +)?[^\s-]\S*\r$/
/** What shells print when they meet a carriage return. They name the script before a colon. */
const SHELL_ERROR = /not found|No such file|bad interpreter|(?:Illegal|invalid) option|unexpected/
const SCRIPT_NAME = /(?<=^|: )[\w./-]+(?=: )/g
const FIRST_LINE_BYTES_MAX = 256

export function argvOf(command: CommandLine): [program: string, ...args: string[]] {
  return typeof command === 'string'
    ? ['/bin/sh', '-c', command]
    : [command[0]!, ...command.slice(1)]
}

/** Why this machine cannot start the command, with advice. Undefined: it can, or only a shell could tell. */
export async function programProblem(
  command: CommandLine,
  { cwd, env }: { readonly cwd: string; readonly env: NodeJS.ProcessEnv },
): Promise<string | undefined> {
  const program = programOf(command)
  if (program === undefined) return undefined
  const folders = program.includes('/') ? [''] : (env['PATH'] ?? '').split(delimiter)
  const files = folders.map((folder) => resolve(cwd, folder, program))
  const found = files[(await Promise.all(files.map(isProgram))).indexOf(true)]
  if (found !== undefined)
    return BROKEN_INTERPRETER.test(await firstLineOf(found)) ? lineEndsWords(program) : undefined
  if (program.includes('/')) {
    const isThere = await stat(files[0]!).then(
      (stats) => stats.isFile(),
      () => false,
    )
    return isThere
      ? `${program} is not executable; run \`chmod +x\` on it, or name its interpreter before it`
      : `there is no file ${program}; nothing builds on a node, so build the program before the push`
  }
  const todo = PACKAGE_MANAGERS.includes(basename(program))
    ? `write the line of the script itself, such as \`node server.js\` or \`next start\`, or install ${program} on this machine`
    : 'install it on this machine, or add it to the packages of the project'
  return `the program ${program} is neither in node_modules/.bin nor on the PATH; ${todo}`
}

/** Finds a script with the line ends of Windows by the errors of a program that has failed. */
export async function lineEndsProblemIn(errors: string, cwd: string): Promise<string | undefined> {
  const lines = errors.split('\n').filter((line) => SHELL_ERROR.test(line))
  for (const name of new Set(lines.flatMap((line) => line.match(SCRIPT_NAME) ?? [])))
    if ((await firstLineOf(resolve(cwd, name))).endsWith('\r')) return lineEndsWords(name)
  return lines.some((line) => /env: .*\\r/.test(line)) ? lineEndsWords('a script') : undefined
}

function lineEndsWords(script: string): string {
  return `${script} has the line ends of Windows (CRLF); save it with LF, and keep it so with \`eol=lf\` in .gitattributes`
}

/** Empty if it is no file that can be read. */
async function firstLineOf(path: string): Promise<string> {
  try {
    if (!(await stat(path)).isFile()) return ''
    await using file = await open(path)
    const { buffer } = await file.read(Buffer.alloc(FIRST_LINE_BYTES_MAX))
    return buffer.toString('latin1').split('\n')[0]!
  } catch {
    return ''
  }
}

async function isProgram(file: string): Promise<boolean> {
  try {
    await access(file, constants.X_OK)
    return (await stat(file)).isFile()
  } catch {
    return false
  }
}
