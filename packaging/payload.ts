/** What both kinds of package contain: Node, and the npm package of Aries with its dependencies. */
import { copyFileSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { ROOT, run } from './run.ts'

export const ARCHITECTURES = ['x64', 'arm64'] as const
export type Architecture = (typeof ARCHITECTURES)[number]

/** Below the folder of a payload. In `node_modules`, `bin.js` does not look for newer sources. */
export const ARIES = 'node_modules/aries'

export interface Payload {
  /** Has `libexec/node`, `node_modules/aries` and `LICENSES`. */
  readonly folder: string
  readonly arch: Architecture
  readonly version: string
}

interface Manifest {
  readonly name: string
  readonly version: string
  readonly license: string
  readonly devDependencies: { readonly node: string }
}

const read = (...path: string[]): string => readFileSync(join(...path), 'utf8')
const manifestIn = (folder: string): Manifest => JSON.parse(read(folder, 'package.json'))

async function pack(spec: readonly string[], folder: string): Promise<string> {
  const output = await run('npm', ['pack', ...spec, '--pack-destination', folder])
  return join(folder, output.split('\n').at(-1)!)
}

/** Builds the npm package in `folder`, and resolves with its path. */
export function packAries(folder: string): Promise<string> {
  return pack([], folder)
}

export async function assemblePayload(
  packed: string,
  arch: Architecture,
  work: string,
): Promise<Payload> {
  const { version, devDependencies } = manifestIn(ROOT)
  const folder = join(work, 'payload')
  const aries = join(folder, ARIES)
  await unpack(packed, aries)
  await installDependencies(aries, arch)

  const node = join(work, 'node')
  await unpack(await pack([`node-linux-${arch}@${devDependencies.node}`], work), node)
  // Not in `bin/`, where it would hide the machine's own Node from a user who adds that to PATH.
  mkdirSync(join(folder, 'libexec'))
  copyFileSync(join(node, 'bin/node'), join(folder, 'libexec/node'))

  const licenses = [
    `Aries ${version}\n\n${read(aries, 'LICENSE')}`,
    `Node.js ${devDependencies.node}\n\n${read(node, 'LICENSE')}`,
    read(aries, 'dist/LICENSES'),
    ...dependencyLicenses(aries),
  ]
  writeFileSync(join(folder, 'LICENSES'), [...new Set(licenses)].join('\n---\n\n'))
  return { folder, arch, version }
}

async function unpack(file: string, folder: string): Promise<void> {
  mkdirSync(folder, { recursive: true })
  const asThisUser = ['--no-same-owner', '--no-same-permissions']
  // npm dates all files to 1985.
  await run('tar', ['-xzf', file, '--strip-components=1', '--touch', ...asThisUser], folder)
}

/** The versions of the lock file, with the prebuilt addons of `arch`. */
async function installDependencies(aries: string, arch: Architecture): Promise<void> {
  const lock = join(aries, 'package-lock.json')
  copyFileSync(join(ROOT, 'package-lock.json'), lock)
  const platform = ['--os=linux', `--cpu=${arch}`, '--libc=glibc']
  await run('npm', ['ci', '--omit=dev', '--ignore-scripts', '--no-audit', ...platform], aries)
  rmSync(lock)
  // It may have the addresses of this machine's registry.
  rmSync(join(aries, 'node_modules/.package-lock.json'))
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
