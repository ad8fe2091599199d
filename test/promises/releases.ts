/** The releases whose promises hold, and today's code, each copied to a temporary folder. */
import { execFile, execFileSync, spawnSync } from 'node:child_process'
import fs from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

/** The newest comes first. */
export const RELEASES = [
  { version: '0.9.0', commit: '62efb7b7' },
  { version: '0.8.0', commit: '37b60efe' },
  { version: '0.7.0', commit: '13f7177d' },
  { version: '0.6.0', commit: '7bd04193' },
  { version: '0.5.0', commit: 'f7fa6b91' },
  { version: '0.4.0', commit: '8ebcda03' },
  { version: '0.3.0', commit: 'bef5d2bf' },
  { version: '0.2.0', commit: '39996dae' },
  { version: '0.1.0', commit: '3319445a' },
] as const
export const LAST_RELEASE = RELEASES[0]

export const ROOT = fileURLToPath(new URL('../../', import.meta.url))
export const COMMAND = 'src/cli/bin.js'
export const run = promisify(execFile)

type Listed = (typeof RELEASES)[number]

/** Its `dist/` exists only after `built` of `builds.ts`. */
export interface Build {
  readonly version: string
  readonly folder: string
  /** What users import, such as `aries/client`, with its files below `folder`. */
  readonly modules: readonly { name: string; source: string; built: string; types: string }[]
}

export type Release = Build & Listed

export const read = (...path: string[]): string => fs.readFileSync(join(...path), 'utf8')

/** Replaces a link, too, and does not write through it. */
export function write(file: string, text: string): void {
  fs.mkdirSync(dirname(file), { recursive: true })
  fs.rmSync(file, { force: true })
  fs.writeFileSync(file, text)
}

export const isSince = (version: string, first: string): boolean =>
  version.localeCompare(first, 'en', { numeric: true }) >= 0

export function missingReleases(): Listed[] {
  const has = (commit: string): boolean =>
    spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: ROOT }).status === 0
  return RELEASES.filter(({ commit }) => !has(commit))
}

/** Gives the folders in `work` today's packages. Their caches stay in `work`. */
export function linkPackages(work: string): void {
  fs.mkdirSync(join(work, 'node_modules'))
  for (const name of fs.readdirSync(join(ROOT, 'node_modules'))) {
    if (name === '.cache') continue
    fs.symlinkSync(join(ROOT, 'node_modules', name), join(work, 'node_modules', name))
  }
}

export async function checkOut(commit: string, folder: string): Promise<void> {
  fs.mkdirSync(folder)
  const script = 'git archive --output "$2.tar" "$1" && tar -xf "$2.tar" -C "$2" && rm "$2.tar"'
  await run('sh', ['-c', script, 'sh', commit, folder], { cwd: ROOT })
  fs.symlinkSync('../node_modules', join(folder, 'node_modules'))
}

export async function copyRelease(work: string, listed: Listed): Promise<Release> {
  const folder = join(work, listed.version)
  await checkOut(listed.commit, folder)
  return { ...packageIn(folder), ...listed }
}

/** Copies the working tree, so that a stale `dist/` does not count and none is replaced. */
export function copyToday(work: string): Build {
  const folder = join(work, 'today')
  const list = ['ls-files', '-z', '--cached', '--others', '--exclude-standard', ':!test']
  for (const file of execFileSync('git', list, { cwd: ROOT, encoding: 'utf8' }).split('\0')) {
    const isFile = fs.statSync(join(ROOT, file), { throwIfNoEntry: false })?.isFile()
    if (isFile) fs.cpSync(join(ROOT, file), join(folder, file))
  }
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

export const copyLastRelease = (work: string) => copyRelease(work, LAST_RELEASE)
export const hasLastRelease = () => missingReleases().length === 0
