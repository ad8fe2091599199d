/** The running Aries with the dependencies of a Linux machine, as both kinds of package contain it. */
import {
  cpSync,
  existsSync,
  globSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join, matchesGlob, relative } from 'node:path'
import { ROOT, run } from './run.ts'
import type { Architecture } from './runtime.ts'

/** Below the folder of a payload. In `node_modules`, `bin.js` does not look for newer sources. */
export const ARIES = 'node_modules/aries'

/** What the use of a clone may leave in its folders. All users of the machine can read the package. */
const PRIVATE = '**/{.aries,.env*,.npmrc,.DS_Store,*.key}'

interface Manifest {
  readonly name: string
  readonly version: string
  readonly license: string
  readonly files: readonly string[]
}

export const read = (...path: string[]): string => readFileSync(join(...path), 'utf8')
const manifestIn = (folder: string): Manifest => JSON.parse(read(folder, 'package.json'))

/** Writes `node_modules/aries` and `LICENSES` into `folder`. npm uses the configuration of `work`. */
export async function writePayload(folder: string, arch: Architecture, work: string) {
  const aries = join(folder, ARIES)
  const { version, files } = manifestIn(ROOT)
  const excluded = files.filter((each) => each.startsWith('!')).map((each) => each.slice(1))
  const filter = (path: string): boolean =>
    ![PRIVATE, ...excluded].some((pattern) => matchesGlob(relative(ROOT, path), pattern))
  for (const path of ['package.json', 'README.md', 'LICENSE', ...files]) {
    if (!existsSync(join(ROOT, path))) continue
    cpSync(join(ROOT, path), join(aries, path), { recursive: true, filter })
  }
  await installDependencies(aries, arch, work)
  const licenses = [
    `Aries ${version}\n\n${read(aries, 'LICENSE')}`,
    read(aries, 'dist/LICENSES'),
    ...dependencyLicenses(aries),
  ]
  writeFileSync(join(folder, 'LICENSES'), [...new Set(licenses)].join('\n---\n\n'))
}

/** The versions and hashes of the lock file, with the prebuilt addons of `arch`. */
async function installDependencies(aries: string, arch: Architecture, work: string): Promise<void> {
  cpSync(join(ROOT, 'package.json'), join(work, 'package.json'))
  cpSync(join(ROOT, 'dist/lock.json'), join(work, 'package-lock.json'))
  const options = [
    ['--os=linux', `--cpu=${arch}`, '--libc=glibc', '--omit=dev', '--include=optional'],
    ['--ignore-scripts', '--no-bin-links', '--install-strategy=hoisted', '--prefer-offline'],
    ['--no-audit', '--no-engine-strict'],
  ]
  await run('npm', ['ci', ...options.flat()], work)
  // It may have the addresses of this machine's registry.
  rmSync(join(work, 'node_modules/.package-lock.json'))
  renameSync(join(work, 'node_modules'), join(aries, 'node_modules'))
}

function dependencyLicenses(aries: string): string[] {
  const manifests = globSync('**/node_modules/{*,@*/*}/package.json', { cwd: aries })
  return manifests.toSorted().map((file) => {
    const folder = join(aries, dirname(file))
    const { name, version, license } = manifestIn(folder)
    const files = globSync('{[Ll][Ii][Cc][Ee][Nn][CcSs][Ee],NOTICE}*', { cwd: folder })
    // Some packages have the text only at the end of their README.
    const texts =
      files.length > 0
        ? files.map((each) => read(folder, each))
        : globSync('README.md', { cwd: folder }).flatMap(
            (each) => /^#+ licen[cs]e\b.*/ims.exec(read(folder, each)) ?? [],
          )
    return `${[`${name} ${version}, ${license}`, ...texts].join('\n\n').trim()}\n`
  })
}
