/**
 * The command that starts this program anew. Node resolves symbolic links in `process.execPath`, but an upgrade points
 * a link such as `current` to another folder. So the command has the paths that the operator gave.
 */
import { existsSync, realpathSync } from 'node:fs'
import { delimiter, resolve } from 'node:path'

export interface Command {
  readonly file: string
  readonly args: readonly string[]
}

/** `PID:PATH` of the shell script that became this process. Other processes inherit it, but have another pid. */
const LAUNCHER_ENV = 'ARIES_LAUNCHER'

const [, launcherPid, launcherPath] = /^(\d+):(.+)$/s.exec(process.env[LAUNCHER_ENV] ?? '') ?? []
const LAUNCHER = launcherPid === String(process.pid) ? launcherPath : undefined
/** Found at the start, while the links still lead to the Node that runs. */
const NODE = LAUNCHER === undefined ? givenNode() : process.execPath

function givenNode(): string {
  const { argv0, execPath, env } = process
  const folders = argv0.includes('/') ? ['.'] : (env['PATH'] ?? '').split(delimiter)
  const isRunning = (path: string): boolean => existsSync(path) && realpathSync(path) === execPath
  return folders.map((folder) => resolve(folder, argv0)).find(isRunning) ?? execPath
}

/** Starts the versions of Aries and Node that are installed now. `args`: those of `aries`. */
export function installedCommand(args: readonly string[] = process.argv.slice(2)): Command {
  if (LAUNCHER !== undefined) return { file: LAUNCHER, args }
  // Version managers link Node into a folder that ends with the login.
  return nodeCommand(existsSync(NODE) ? NODE : process.execPath, args)
}

/** As `installedCommand`, for a member that has no serving process left. If a link is broken, the present version starts. */
export function startableCommand(args: readonly string[] = process.argv.slice(2)): Command {
  const installed = installedCommand(args)
  return existsSync(installed.file) ? installed : nodeCommand(process.execPath, args)
}

function nodeCommand(file: string, args: readonly string[]): Command {
  return { file, args: [...process.execArgv, process.argv[1]!, ...args] }
}
