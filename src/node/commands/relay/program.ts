/** Turns a command line into a program with arguments, and finds out whether the machine has that program. */
import { access, constants, stat } from 'node:fs/promises'
import { basename, delimiter, resolve } from 'node:path'
import { programOf } from '../../../config/command-line.ts'
import type { CommandLine } from '../../../config/schema/command.ts'

const PACKAGE_MANAGERS = ['npm', 'npx', 'yarn', 'pnpm']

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
  if ((await Promise.all(files.map(isProgram))).includes(true)) return undefined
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

async function isProgram(file: string): Promise<boolean> {
  try {
    await access(file, constants.X_OK)
    return (await stat(file)).isFile()
  } catch {
    return false
  }
}
