/** The configuration that `aries init` writes for a program that runs unchanged. */
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { stringify } from 'yaml'
import { AriesError } from '../base/errors.ts'
import { readTextSync } from '../base/text.ts'
import { startsAries } from '../config/own-start.ts'
import { formatFile } from '../config/text/problems.ts'
import type { Manifest } from './init-files.ts'
import { type ProcessType, parseProcfile } from './procfile.ts'

/** Notepad adds `.txt`. */
const PROCFILE = /^procfile(?:\.txt)?$/i
/** Heroku starts these only on request. As copies, they would end at once, again and again. */
const ONE_OFF = ['console', 'rake']

/** `vite preview` bundles its configuration there. */
const VITE_CACHE = { path: 'node_modules/.vite-temp', kind: 'cache' }
const LOCK_FILES = { npm: 'package-lock.json', pnpm: 'pnpm-lock.yaml', yarn: 'yarn.lock' }

export function packageManagerOf(folder: string, manifest: Partial<Manifest> | undefined): string {
  const named = JSON.stringify([manifest?.packageManager, manifest?.devEngines?.packageManager])
  const locked = Object.entries(LOCK_FILES).find(([, file]) => existsSync(join(folder, file)))
  return /"(npm|pnpm|yarn|bun)[@"]/.exec(named)?.[1] ?? locked?.[0] ?? 'npm'
}

export interface ProgramConfig {
  readonly text: string
  /** What became of each line of the Procfile and of each script. */
  readonly report: readonly string[]
}

/** Undefined: nothing names a program. `command`: the server, in place of a Procfile or start script. */
export function programConfig(
  folder: string,
  manifest: Partial<Manifest> | undefined,
  command: string | undefined,
): ProgramConfig | undefined {
  const report: string[] = []
  const commands = new Map<string, string>()
  let web = command
  let before: string | undefined
  for (const { line, name, command: own } of command === undefined ? procfileIn(folder) : []) {
    const say = (result: string) => report.push(`Procfile:${line}: ${name} ${result}`)
    const kind = name.toLowerCase()
    if (startsAries(own, folder)) say('is left out, because it starts Aries itself')
    else if (ONE_OFF.includes(kind)) say(`is left out; start it with \`aries run -- ${own}\``)
    else if (kind === 'web') {
      web = own
      say(`is the route /*: ${own}`)
    } else if (kind === 'release') {
      before = own
      say(`is push.before, which runs once in each push: ${own}`)
    } else {
      commands.set(name, own)
      say(`is commands.${name}, with one copy in the cluster: ${own}`)
    }
  }
  const { start, build, 'heroku-postbuild': herokuBuild } = manifest?.scripts ?? {}
  // A bot has `worker: npm start`, and no server.
  const isBackground = commands
    .values()
    .some((own) => own === start || /^\w+ (run )?start$/.test(own))
  if (web === undefined && start && !isBackground && !startsAries('npm start', folder)) {
    // The machines have only npm, which refuses a project whose `devEngines` name another tool.
    web = manifest?.devEngines ? 'npm start --force' : 'npm start'
    report.push(`package.json: the script start is the route /*: ${web}`)
  }
  if (web === undefined && commands.size === 0) return undefined
  const script = herokuBuild ? 'heroku-postbuild' : 'build'
  if (herokuBuild || build)
    report.push(`package.json: the script ${script} is push.build, which each push runs first`)
  const manager = packageManagerOf(folder, manifest)
  const builds = manager === 'npm' ? manifest : herokuBuild || build
  // A release is read-only.
  const linkedFolders = [
    ...(manifest?.dependencies?.['next'] ? ['.next/cache'] : []),
    ...(/\bvite\b/.test(`${web} ${start}`) ? [VITE_CACHE] : []),
  ]
  const push = {
    ...(builds && { build: `${manager} run ${script}${manager === 'npm' ? ' --if-present' : ''}` }),
    ...(before && { before }),
    ...(linkedFolders.length > 0 && { linkedFolders }),
  }
  const settings = {
    routes: [{ path: '/*', ...(web ? { command: web } : { respond: { status: 404 } }) }],
    ...(commands.size > 0 && { commands }),
    ...(Object.keys(push).length > 0 && { push }),
    ...(before && { dev: { before: true } }),
  }
  // The store stays out of `data/`, which the program may use itself.
  const head = 'store: sqlite:../.aries/aries.db\nlisteners:\n  - { http: 127.0.0.1:8080 }\n'
  return { text: head + stringify(settings, { lineWidth: 0 }), report }
}

function procfileIn(folder: string): ProcessType[] {
  const names = existsSync(join(folder, '/')) ? readdirSync(folder) : []
  const name = names.toSorted().find((each) => PROCFILE.test(each))
  if (name === undefined) return []
  const file = join(folder, name)
  try {
    return parseProcfile(readTextSync(file, 'lines'), formatFile(file))
  } catch (error) {
    throw new AriesError('ARIES_E_CONFIG', `nothing was created\n${(error as Error).message}`)
  }
}
