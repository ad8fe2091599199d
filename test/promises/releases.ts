/** The last release and today's code, each copied to a temporary folder. */
import { execFile, execFileSync, spawnSync } from 'node:child_process'
import fs from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

export const LAST_RELEASE = { version: '0.9.0', commit: '62efb7b7' }

export const ROOT = fileURLToPath(new URL('../../', import.meta.url))
export const COMMAND = 'src/cli/bin.js'
export const run = promisify(execFile)

/** Its `dist/` exists only after `built` of `builds.ts`. */
export interface Build {
  readonly version: string
  readonly folder: string
  /** What users import, such as `aries/client`, with its files below `folder`. */
  readonly modules: readonly { name: string; source: string; built: string; types: string }[]
}

export const read = (...path: string[]): string => fs.readFileSync(join(...path), 'utf8')

/** Replaces a link, too, and does not write through it. */
export function write(file: string, text: string): void {
  fs.mkdirSync(dirname(file), { recursive: true })
  fs.rmSync(file, { force: true })
  fs.writeFileSync(file, text)
}

export const isSince = (version: string, first: string): boolean =>
  version.localeCompare(first, 'en', { numeric: true }) >= 0

export function hasLastRelease(): boolean {
  const args = ['cat-file', '-e', `${LAST_RELEASE.commit}^{commit}`]
  return spawnSync('git', args, { cwd: ROOT }).status === 0
}

/** Gives the folders in `work` today's packages. Their caches stay in `work`. */
export function linkPackages(work: string): void {
  fs.mkdirSync(join(work, 'node_modules'))
  for (const name of fs.readdirSync(join(ROOT, 'node_modules'))) {
    if (name === '.cache') continue
    fs.symlinkSync(join(ROOT, 'node_modules', name), join(work, 'node_modules', name))
  }
}

export async function copyLastRelease(work: string): Promise<Build> {
  const folder = join(work, LAST_RELEASE.version)
  fs.mkdirSync(folder)
  const script = 'git archive --output "$2.tar" "$1" && tar -xf "$2.tar" -C "$2" && rm "$2.tar"'
  await run('sh', ['-c', script, 'sh', LAST_RELEASE.commit, folder], { cwd: ROOT })
  fs.symlinkSync('../node_modules', join(folder, 'node_modules'))
  return packageIn(folder)
}

/** Copies the working tree, so that a stale `dist/` does not count and none is replaced. */
export function copyToday(work: string): Build {
  const folder = join(work, 'today')
  const list = ['ls-files', '-z', '--cached', '--others', '--exclude-standard', ':!test']
  for (const file of execFileSync('git', list, { cwd: ROOT, encoding: 'utf8' }).split('\0')) {
    const isFile = fs.statSync(join(ROOT, file), { throwIfNoEntry: false })?.isFile()
    if (isFile) fs.cpSync(join(ROOT, file), join(folder, file))
  }
  // The version is raised only at a release, but an upgrade has to tell the two apart.
  const manifest = JSON.parse(read(folder, 'package.json')) as { version: string }
  if (manifest.version === LAST_RELEASE.version) manifest.version += '-next'
  write(join(folder, 'package.json'), JSON.stringify(manifest))
  fs.symlinkSync('../node_modules', join(folder, 'node_modules'))
  return packageIn(folder)
}

function packageIn(folder: string): Build {
  const { version, exports } = JSON.parse(read(folder, 'package.json')) as {
    version: string
    exports: Record<string, { types: string; default: string }>
  }
  const modules = Object.entries(exports).map(([path, { types, default: built }]) => {
    const source = built.replace('./dist/', '').replace(/\.js$/, '.ts')
    return { name: path.replace('.', 'aries'), source, built, types }
  })
  return { version, folder, modules }
}
