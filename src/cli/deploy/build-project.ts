/** Builds a project: runs its build command, then bundles it into one module. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { delimiter, dirname, join } from 'node:path'
import { AriesError } from '../../base/errors.ts'
import { signalGroup } from '../../base/signals.ts'
import { adminsOf } from '../../config/admin.ts'
import { ConfigDocument } from '../../config/document.ts'
import { findConfig, projectFolderOf } from '../../config/find.ts'
import {
  type BuildCommand,
  namedProjectFile,
  PROJECT_SETTING,
  type Project,
} from '../../config/project.ts'
import { type Bundle, loadPlatform } from '../../config/project-platform.ts'
import { Problems } from '../../config/text/problems.ts'
import { remark } from '../terminal/output.ts'

const STDERR = 2

type Build = Omit<BuildCommand, 'watched'> & { readonly label?: string; readonly shown?: string }

/** Returns undefined when the project cannot be built, and adds the reasons to `problems`. */
export async function buildProject(
  project: Project,
  problems: Problems,
  signal?: AbortSignal,
): Promise<Bundle | undefined> {
  const why = project.build && (await runBuildCommand(project.build, signal))
  if (why === undefined) return (await loadPlatform()).bundle(project, problems)
  problems.addAt(project.file, undefined, why, ['build', 'command'])
  return undefined
}

/** Runs the build command of the project in the current folder, if `admin` belongs to its cluster. */
export async function buildHere(admin: string): Promise<void> {
  const configFile = findConfig(process.cwd())
  const build = configFile && (await buildCommandOf(configFile))
  if (build && (await adminsOf({ configFile })).includes(admin)) await mustBuild(build)
}

/** Reads only the setting that names the project. The others may need variables that are only set for the members. */
async function buildCommandOf(configFile: string): Promise<BuildCommand | undefined> {
  const problems = new Problems(configFile)
  const document = await ConfigDocument.read(configFile, undefined, problems, [PROJECT_SETTING])
  const named = document?.setting(PROJECT_SETTING)
  const file = typeof named === 'string' && namedProjectFile(named, configFile)
  return file ? (await loadPlatform()).buildCommand(file, process.env) : undefined
}

/** Runs `push.build`, and then the build command of a project file. Throws if one fails. */
export async function buildForPush(configFile: string): Promise<void> {
  for (const buildOf of [pushBuildOf, buildCommandOf]) {
    const build = await buildOf(configFile)
    if (build) await mustBuild(build)
  }
}

export async function buildsForPush(configFile: string): Promise<boolean> {
  return ((await pushBuildOf(configFile)) ?? (await buildCommandOf(configFile))) !== undefined
}

async function pushBuildOf(configFile: string): Promise<Build | undefined> {
  const document = await ConfigDocument.read(configFile, undefined, new Problems(configFile), [
    'push',
  ])
  const command: unknown = Object(document?.setting('push')).build
  return typeof command === 'string' ? { command, folder: projectFolderOf(configFile) } : undefined
}

export async function mustBuild(build: Build, signal?: AbortSignal): Promise<void> {
  const why = await runBuildCommand(build, signal)
  if (why !== undefined) throw new AriesError('ARIES_E_CONFIG', why)
}

/** Runs the command in a shell. Returns why it failed. */
async function runBuildCommand(
  { command, folder, label = 'building', shown = command }: Build,
  signal?: AbortSignal,
): Promise<string | undefined> {
  remark(`${label}: ${shown}`)
  // A bundler may write all variables into its output.
  const env = { ...process.env, ARIES_CLUSTER_KEY: undefined, PATH: pathFrom(folder) }
  const child = spawn(command, {
    cwd: folder,
    env,
    shell: true,
    // The output of the build must not mix with the result of this command.
    stdio: ['ignore', STDERR, STDERR],
    // With its own process group, the command can be killed with all its child processes.
    detached: signal !== undefined,
  })
  signal?.addEventListener('abort', () => child.pid && signalGroup(child.pid, 'SIGKILL'))
  try {
    const [code, ended] = (await once(child, 'exit')) as [number | null, string | null]
    return code === 0 ? undefined : `\`${shown}\` ended with ${ended ?? `code ${code}`}`
  } catch (error) {
    return `\`${shown}\` could not be started in ${folder}: ${(error as Error).message}`
  }
}

/** `PATH` with the commands of installed packages, as `npm run` sets it. */
function pathFrom(folder: string): string {
  const folders = [join(folder, 'node_modules/.bin')]
  for (let at = folder; at !== dirname(at);) {
    at = dirname(at)
    folders.push(join(at, 'node_modules/.bin'))
  }
  return [...folders, process.env['PATH']].join(delimiter)
}
