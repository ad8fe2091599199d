/** `aries init`: creates a small project, or the configuration for a program or for a project with a project file. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { findPackageJSON } from 'node:module'
import { basename, delimiter, dirname, join, relative, resolve } from 'node:path'
import { AriesError } from '../base/errors.ts'
import { ensureFolder } from '../base/files.ts'
import { shellWord } from '../base/shell-word.ts'
import { decodeText } from '../base/text.ts'
import { startsAries } from '../config/own-start.ts'
import { projectFileIn } from '../config/project.ts'
import { loadPlatform } from '../config/project-platform.ts'
import { formatFile } from '../config/text/problems.ts'
import {
  CLUSTER_FILES,
  IGNORED_DATA,
  type Manifest,
  manifestOf,
  PROJECT_FILES,
  SHARED_FILES,
} from './init-files.ts'
import { packageManagerOf, programConfig } from './init-program.ts'
import { releasesCode } from './members/releases.ts'
import { takeFromNpx } from './npx-modules.ts'
import { print } from './terminal/output.ts'

/** Creates the files in `name`, and the folder if necessary. Never changes an existing file. */
export async function init(name: string, { command }: { command?: string }): Promise<void> {
  const folder = resolve(name)
  if (command !== undefined) checkCommand(command, folder)
  const project = projectName(folder)
  const hasProjectFile = projectFileIn(folder) !== undefined
  const ownFiles = hasCommonJs(folder) ? asEsModules(PROJECT_FILES) : PROJECT_FILES
  const isBundled = hasProjectFile && command === undefined
  const program = isBundled ? undefined : programConfig(folder, manifestIn(folder), command)
  const configOnly = program
    ? { 'config/aries.yaml': program.text, 'config/cluster.yaml': ownFiles['config/cluster.yaml']! }
    : isBundled && CLUSTER_FILES
  const needed = configOnly || ownFiles
  const own = Object.keys(needed).filter((file) => existsSync(join(folder, file)))
  if (own.length > 0) {
    const files = own.map((file) => formatFile(join(folder, file))).join(', ')
    const words = own.length === 1 ? 'exists' : 'exist'
    throw new AriesError(
      'ARIES_E_PROJECT_EXISTS',
      `nothing was created, because ${files} already ${words}`,
    )
  }
  const manifest = JSON.stringify(manifestOf(project, ariesSource()), undefined, 2)
  const shared = {
    ...(configOnly ? IGNORED_DATA : { 'package.json': `${manifest}\n`, ...SHARED_FILES }),
    ...(existsSync(folder) && (await (await releasesCode()).commands()).firstIgnoreFile(folder)),
  }
  const created: string[] = []
  const kept: string[] = []
  for (const [file, text] of Object.entries({ ...shared, ...needed })) {
    const path = join(folder, file)
    if (file in shared && existsSync(path)) {
      kept.push(file)
      continue
    }
    ensureFolder(dirname(path), 'ARIES_E_FILE')
    const content = file === 'config/cluster.yaml' ? text.replace('{project}', project) : text
    // `wx` fails if another process has created the file in the meantime.
    writeFileSync(path, content, { flag: 'wx' })
    created.push(file)
  }
  // An existing package.json may need other packages.
  const modules = dirname(dirname(findPackageJSON(import.meta.url)!))
  if (created.includes('package.json') && takeFromNpx(modules, folder)) {
    created.push('node_modules/ (Aries, as npx has installed it)')
  }
  print(`created in ${folder}:\n${created.map((file) => `  ${file}`).join('\n')}`)
  if (kept.length > 0) print(`unchanged, because they existed: ${kept.join(', ')}`)
  if (program?.report.length) print(`\n${program.report.join('\n')}`)
  const next = program
    ? commandsForProgram(folder)
    : isBundled
      ? await commandsForProject(folder)
      : nextCommands(folder)
  print(`\nnext:\n${next.join('\n')}`)
}

function checkCommand(command: string, folder: string): void {
  const todo = "name the program that listens on $PORT, as in --command 'node server.js'"
  if (command.trim() === '') throw new AriesError('ARIES_E_USAGE', `--command is empty; ${todo}`)
  if (startsAries(command, folder))
    throw new AriesError('ARIES_E_USAGE', `this command starts Aries itself; ${todo}`)
}

function manifestIn(folder: string): Partial<Manifest> | undefined {
  const file = join(folder, 'package.json')
  if (!existsSync(file)) return undefined
  try {
    return Object(JSON.parse(decodeText(readFileSync(file))))
  } catch (error) {
    const why = `${formatFile(file)} cannot be read: ${(error as Error).message}`
    throw new AriesError('ARIES_E_CONFIG', `nothing was created, because ${why}`)
  }
}

/** Packages without a `type` are CommonJS, too. */
function hasCommonJs(folder: string): boolean {
  const manifest = manifestIn(folder)
  return manifest !== undefined && manifest.type !== 'module'
}

/** `.mts` needs no `"type": "module"`, which would break the existing modules of the project. */
function asEsModules(files: Readonly<Record<string, string>>): Record<string, string> {
  const renamed = Object.entries(files).map((file) =>
    file.map((text) => text.replaceAll('.ts', '.mts')),
  )
  return Object.fromEntries(renamed) as Record<string, string>
}

function projectName(folder: string): string {
  const name = basename(folder)
    .toLowerCase()
    .replace(/[^a-z0-9]+/g, '-')
    .replace(/^[^a-z]+/, '')
    .slice(0, 32)
    .replace(/-$/, '')
  return name || 'project'
}

/** The source of this Aries, as a dependency in package.json. `folder`: that of the package. */
export function ariesSource(folder = dirname(findPackageJSON(import.meta.url)!)): string {
  const modules = dirname(folder)
  if (basename(modules) !== 'node_modules') return `file:${folder}`
  const lock = readJson(join(modules, '.package-lock.json')) as {
    packages?: Record<string, { resolved?: string; version?: string }>
  }
  const { resolved, version } = lock.packages?.['node_modules/aries'] ?? {}
  // A global installation has no lock file, and the name alone would fetch another package from the registry.
  if (resolved === undefined) return version ?? `file:${folder}`
  const file = /^file:(.*)/.exec(resolved)?.[1]
  return file === undefined ? resolved : `file:${resolve(dirname(modules), file)}`
}

function readJson(file: string): unknown {
  try {
    return JSON.parse(decodeText(readFileSync(file)))
  } catch {
    return {}
  }
}

function hasNpm(): boolean {
  const folders = (process.env['PATH'] ?? '').split(delimiter)
  return folders.some((each) => existsSync(join(each, 'npm')))
}

function commandsForProgram(folder: string): string[] {
  const has = dependenciesIn(folder)
  const byNpx = 'aries' in has || process.env['npm_command'] === 'exec'
  const aries = byNpx ? 'npx aries' : 'aries'
  const more = byNpx && !('aries' in has) ? ` ${shellWord(`aries@${ariesSource()}`)}` : ''
  const lacksPackages = Object.keys(has).length > 0 && !existsSync(join(folder, 'node_modules'))
  const manager = packageManagerOf(folder, manifestIn(folder))
  const verb = more && manager !== 'npm' ? 'add' : 'install'
  return [
    ...changeFolder(folder),
    ...(existsSync(join(folder, '.pnp.cjs'))
      ? ['  yarn config set nodeLinker node-modules      # a push sends node_modules']
      : []),
    ...(more || lacksPackages ? [`  ${manager} ${verb}${more}`] : []),
    `  ${aries} dev      # tries it here: curl http://127.0.0.1:8080/`,
    `  ${aries} setup root@SERVER --domain DOMAIN`,
    `  ${aries} push`,
  ]
}

async function commandsForProject(folder: string): Promise<string[]> {
  const withoutNpm = [
    ...changeFolder(folder),
    '  aries check',
    '  aries dev      # then: curl http://127.0.0.1:8080/',
  ]
  if (!hasNpm()) {
    return [
      ...withoutNpm,
      '\nnpm was not found. You need it to install the packages of the project, such as esbuild.',
    ]
  }
  const has = dependenciesIn(folder)
  const missing = [
    ...('aries' in has ? [] : [shellWord(`aries@${ariesSource()}`)]),
    ...(await loadPlatform()).missingPackages(has),
  ]
  return [
    ...changeFolder(folder),
    ...(missing.length > 0 ? [`  npm install ${missing.join(' ')}`] : []),
    '  npx aries check',
    '  npx aries dev      # then: curl http://127.0.0.1:8080/',
  ]
}

function dependenciesIn(folder: string): Readonly<Record<string, string>> {
  const manifest = manifestIn(folder)
  return { ...manifest?.dependencies, ...manifest?.devDependencies }
}

function changeFolder(folder: string): string[] {
  const folderPath = relative(process.cwd(), folder)
  return folderPath === '' ? [] : [`  cd ${shellWord(folderPath)}`]
}

function ignoresData(folder: string): boolean {
  return /^\/?data\/?\s*$/m.test(readFileSync(join(folder, '.gitignore'), 'utf8'))
}

/** Includes what an existing package.json or .gitignore lacks. */
function nextCommands(folder: string): string[] {
  const wanted = manifestOf('', ariesSource())
  const has = dependenciesIn(folder)
  const missing = Object.entries({ ...wanted.dependencies, ...wanted.devDependencies })
    .filter(([name]) => !(name in has))
    .map(([name, source]) => ` ${shellWord(`${name}@${source}`)}`)
  const first = [
    ...changeFolder(folder),
    ...(ignoresData(folder) ? [] : [`  printf '\\ndata/\\n' >> .gitignore`]),
  ]
  if (!hasNpm()) {
    return [
      ...first,
      '  aries dev      # then: curl http://127.0.0.1:8080/counter/a',
      '\nnpm was not found. The project runs without it, but its test and type check need `npm install`.',
    ]
  }
  return [
    ...first,
    `  npm install${missing.join('')}`,
    '  node --test',
    '  npx aries dev      # then: curl http://127.0.0.1:8080/counter/a',
  ]
}
