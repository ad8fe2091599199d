/** What the configuration of a project says about its release. Variables stay as they are: the machines have the values. */
import { existsSync, statSync } from 'node:fs'
import { dirname, isAbsolute, join, relative, resolve, sep } from 'node:path'
import { z } from 'zod'
import { ConfigDocument, textsIn } from '../../config/document.ts'
import { environmentFile } from '../../config/environment.ts'
import { projectFolderOf } from '../../config/find.ts'
import { validate } from '../../config/issues.ts'
import { withScript } from '../../config/own-start.ts'
import { namedProjectFile, PROJECT_SETTING } from '../../config/project.ts'
import { loadPlatform } from '../../config/project-platform.ts'
import { removeRetiredSettings } from '../../config/retired.ts'
import type { CommandLine } from '../../config/schema/command.ts'
import { linkedPathsOf, pushSchema } from '../../config/schema/push.ts'
import { URL_PASSWORD } from '../../config/secret-variables.ts'
import { interpolate } from '../../config/text/interpolate.ts'
import { Problems } from '../../config/text/problems.ts'
import { refuse } from '../shared/manifest.ts'

/** The settings that name a part of the project. */
const PARTS =
  /^(?:map|cloudflare|jobs\.folders\.\d+|(?:routes|listeners|classes|schedules)\.[^.]+\.(?:task|worker|files?|tryFiles))$/
/** The other settings that name a file for the machines. */
const FILES = /\.(?:ca|cert|basic\.file|errorPages\.[^.]+)$/
const COMMANDS =
  /^(?:(?:routes|backends|commands|schedules)\..+\.command|commands\.[^.]+|push\.before)(?:\.\d+)?$/
/** A word of a command that is written as a path, as in `node dist/main.js`. */
const PATH_WORD = /[^\s'"=;&|<>]*[./][^\s'"=;&|<>]*/g
const PROGRAM = /\.(?:[cm]?[jt]sx?|jar|war|dll|wasm|phar|py|rb|sh)$/
const PRIVATE_KEYS = /^keyFile$|^(?:certificate|.*\.tls|.*\.certificates\.\d+)\.key$/
const SECRETS = /^key(?:\.\d+)?$|^admin\.password$|\.(?:sticky\.secret|externalAccount\.key)$/

/** The settings that decide what travels, and what the command runs. */
const OWN_SETTINGS = z.object({
  push: pushSchema
    .unwrap()
    .pick({ linkedFolders: true, sparePackages: true, before: true, check: true })
    .loose()
    .optional(),
})

export interface ProjectSettings {
  readonly folder: string
  readonly configFile: string
  readonly mapFile: string | undefined
  /** The wrangler file of a Cloudflare project. */
  readonly projectFile: string | undefined
  /** The absolute paths of the files and folders that the configuration and the project file name. */
  readonly named: readonly string[]
  /** By absolute path: why a file or folder stays out of the release. */
  readonly leftOut: ReadonlyMap<string, string>
  /** `push.linkedFolders`. */
  readonly linked: readonly string[]
  readonly hasCommands: boolean
  readonly hasSparePackages: boolean
  readonly setsTrial: boolean
  /** `push.before` and `push.check`. */
  readonly before: CommandLine | undefined
  readonly check: CommandLine | undefined
}

/** Throws `ARIES_E_RELEASE_REFUSED`. */
export async function readProjectSettings(configFile: string): Promise<ProjectSettings> {
  const problems = new Problems(configFile)
  const document = await ConfigDocument.read(configFile, undefined, problems)
  if (!document) refuse(problems.toError().message)
  if (document.setting('releases') !== undefined && document.setting('listeners') === undefined)
    refuse(
      `${configFile} is the configuration of a machine; run \`aries push\` in the folder of the project`,
    )
  const folder = projectFolderOf(configFile)
  const absolute = (path: string): string =>
    resolve(dirname(configFile), interpolate(path, process.env).text)
  const leftOut = new Map<string, string>()
  const parts = [configFile]
  for (const [path, text] of textsIn(document.data)) {
    const name = path.join('.')
    if (PARTS.test(name) || FILES.test(name)) parts.push(absolute(text))
    if (COMMANDS.test(name))
      parts.push(
        ...(withScript(text, folder).match(PATH_WORD) ?? [])
          .map((word) => resolve(folder, word))
          .filter(isCode),
      )
    // What is left without the variables. A default counts.
    const literal = interpolate(text, {}).text.trim()
    const [, inUser, inQuery] = URL_PASSWORD.exec(literal) ?? []
    if (SECRETS.test(name) ? literal : inUser || inQuery) {
      const todo = `write \`$\{NAME}\` without a default, and set that variable on the machines`
      document.add(path, `has a key or password, which would be kept in every release; ${todo}`)
    } else if (PRIVATE_KEYS.test(name)) leftOut.set(absolute(text), 'a key')
    else if (PARTS.test(name) && !isAbsolute(text) && !text.startsWith('${')) {
      if (!isWithin(folder, absolute(text)))
        document.add(path, `leads out of the project (${folder}); move the files into it`)
    }
  }
  removeRetiredSettings(document)
  const own = validate(OWN_SETTINGS, document)
  if (!own || problems.count > 0) refuse(problems.toError().message)
  const linked = linkedPathsOf(own.push?.linkedFolders ?? [])
  const hasCommands =
    document.section('commands').length > 0 ||
    [
      ...document.list('routes'),
      ...document.section('backends'),
      ...document.section('schedules'),
    ].some(([, each]) => 'command' in Object(each))
  // A shell or a script of package.json may start any package.
  const runsPrograms = hasCommands || own.push?.before !== undefined
  const usual = runsPrograms ? 'travel' : 'stay'
  const { sparePackages = usual } = own.push ?? {}
  for (const path of dataOf(document, folder, absolute)) leftOut.set(path, 'data')
  for (const path of linked) leftOut.set(join(folder, path), 'a linked folder')
  const variables = environmentFile()
  if (variables) leftOut.set(variables, 'secrets')
  const named = document.setting(PROJECT_SETTING)
  const projectFile =
    typeof named === 'string' ? namedProjectFile(absolute(named), configFile) : undefined
  if (projectFile)
    parts.push(...(await (await loadPlatform()).namedPaths(projectFile, process.env)))
  const map = document.setting('map')
  const mapFile = absolute(typeof map === 'string' ? map : './cluster.yaml')
  return {
    folder,
    configFile,
    projectFile,
    named: [...parts, mapFile],
    mapFile,
    leftOut,
    hasCommands,
    linked,
    hasSparePackages: sparePackages === 'stay',
    before: own.push?.before,
    check: own.push?.check,
    setsTrial: 'trialMs' in Object(document.setting('deploy')),
  }
}

export function isWithin(folder: string, path: string): boolean {
  const way = relative(folder, path)
  return way !== '..' && !way.startsWith(`..${sep}`) && !isAbsolute(way)
}

/** What members and `aries dev` write. */
function dataOf(
  document: ConfigDocument,
  folder: string,
  absolute: (path: string) => string,
): string[] {
  const text = (section: string, name: string): unknown => Object(document.setting(section))[name]
  const files = [text('accessLog', 'file'), text('jobs', 'output') ?? '../data/jobs']
  const paths = files.filter((each) => typeof each === 'string').map(absolute)
  const store = document.setting('store')
  const named =
    typeof store === 'string' ? /^sqlite:(.+)/.exec(interpolate(store, process.env).text) : null
  const usual = join(folder, 'data')
  const stores = [named?.[1] && absolute(named[1]), join(usual, 'aries.db')]
  for (const file of stores.filter((each) => typeof each === 'string')) {
    const beside = dirname(file)
    // A folder that the store has to itself may have its backups, too.
    if (existsSync(file) && !isWithin(beside, document.file)) paths.push(beside)
    else paths.push(file, `${file}-wal`, `${file}-shm`, `${file}-lock`, join(beside, 'logs'))
  }
  return paths
}

/** Whether a path of the release belongs to the project itself, and not to an installed package. */
export function isOwn(path: string): boolean {
  return !path.includes('node_modules/')
}

/** Whether it is a program or a folder. Other arguments of a command, such as a database or credentials, need not travel. */
function isCode(path: string): boolean {
  if (PROGRAM.test(path)) return true
  const stats = existsSync(path) ? statSync(path) : undefined
  // `/dev/stderr` may be a socket, which has every permission and no real path.
  return stats !== undefined && !stats.isSocket() && (stats.mode & 0o111) !== 0
}
