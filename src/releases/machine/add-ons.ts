/** Finds native add-ons that were built for another platform. A module may load them only when a request needs them. */
import { closeSync, openSync, readSync } from 'node:fs'
import { join, posix } from 'node:path'
import { shellWord } from '../../base/shell-word.ts'
import { type Entry, isFile } from '../shared/manifest.ts'
import { missingPackages } from './platform-packages.ts'

const ELF_MACHINES: Readonly<Record<number, string>> = {
  3: 'ia32',
  21: 'ppc64',
  22: 's390x',
  40: 'arm',
  62: 'x64',
  183: 'arm64',
  243: 'riscv64',
  258: 'loong64',
}
const MACH_CPUS: Readonly<Record<number, string>> = { 7: 'x64', 12: 'arm64' }

const PACKAGE = /.*node_modules\/((?:@[^/]+\/)?[^/]+)/

/** Unlike `npm install`, it changes no other package, and takes a folder. */
const ADD_FUNCTION =
  'add() (mkdir -p "$1" && cd "$1" && tar -xzf "$(npm pack --silent "$2")" --strip-components=1 && rm ./*.tgz)'

/** Says which native code cannot run here, with a cure that leaves the packages of the pushing computer working. */
export function addOnProblem(folder: string, entries: readonly Entry[]): string | undefined {
  const { platform, arch } = process
  const here = `${platform}-${arch}`
  const paths = entries.filter(isFile).map(([path]) => path)
  const missing = missingPackages(folder, paths)
  const siblings = [...new Set(missing.flatMap(({ installed }) => installed))]
  // With pnpm, a sibling is a link to a folder of its name.
  const endings = siblings.map((each) => `${each.slice(each.lastIndexOf('node_modules/'))}/`)
  const others = paths.filter((path) => !endings.some((each) => path.includes(each)))
  const compiled = foreignAddOns(folder, others, here)
  if (missing.length + compiled.length === 0) return undefined
  const folders = compiled.map(({ path }) => PACKAGE.exec(path)?.[0] ?? posix.dirname(path))
  // The installers prebuild-install and node-pre-gyp read these. `npm rebuild` dislikes them, and may skip the script.
  const target = `npm_config_platform=${platform} npm_config_arch=${arch} npm_config_target_platform=${platform} npm_config_target_arch=${arch} npm_config_target_libc=glibc npm_config_update_binary=true`
  const adding = [
    `add the packages for ${here} beside your own, in the top folder of the project, and push again:`,
    `  ${ADD_FUNCTION}`,
    ...missing.map((each) => `  add ${shellWord(each.folder)} ${shellWord(each.spec)}`),
  ]
  const copying = [
    'a package has room for one compiled add-on, so push a copy of the project:',
    `  (copy=$(mktemp -d) && trap 'rm -rf "$copy"' EXIT && cp -a . "$copy" && cd "$copy" && for each in ${folders.map(shellWord).join(' ')}; do (cd "$each" && ${target} node --run install) || exit; done && aries push)`,
    `if a package offers no binary for ${here}, push from a computer of that kind, such as that of your CI`,
  ]
  return [
    ...siblings.map((each) => `${each}: this package is not for ${here}, which the machine is`),
    ...compiled.map(
      (each) => `${each.path}: this add-on is for ${each.platform}, and the machine is ${here}`,
    ),
    ...(missing.length > 0 ? adding : []),
    ...(compiled.length > 0 ? copying : []),
    'if nothing on the machines loads such a package, list it in .ariesignore instead',
  ].join('\n')
}

/** Packages often have a file or a sibling package for each platform, and need one. Only macOS loads fsevents. */
function foreignAddOns(folder: string, paths: readonly string[], here: string) {
  const addOns = paths
    .filter((path) => path.endsWith('.node') && packageOf(path) !== 'fsevents')
    .map((path) => ({ path, platform: platformOf(join(folder, path)) ?? here }))
  return [...Map.groupBy(addOns, ({ path }) => packageOf(path)).values()]
    .filter((group) => !group.some(({ platform }) => `${here}-`.startsWith(`${platform}-`)))
    .map((group) => group[0]!)
}

function packageOf(path: string): string {
  const name = PACKAGE.exec(path)?.[1] ?? posix.dirname(path)
  return name.replace(/(?:^|[-/])(?:linux|darwin|win32|freebsd|android).*/, '')
}

/** Undefined: the file has no format that is known here. */
function platformOf(path: string): string | undefined {
  const head = Buffer.alloc(20)
  const file = openSync(path, 'r')
  try {
    readSync(file, head)
  } finally {
    closeSync(file)
  }
  const magic = head.toString('hex', 0, 4)
  if (magic.startsWith('4d5a')) return 'win32'
  if (magic === 'cafebabe') return 'darwin'
  if (magic === 'cffaedfe') return `darwin-${MACH_CPUS[head[4]!] ?? 'other'}`
  if (magic !== '7f454c46') return undefined
  const machine = head[5] === 2 ? head.readUInt16BE(18) : head.readUInt16LE(18)
  const system = process.platform === 'darwin' ? 'linux' : process.platform
  return `${system}-${ELF_MACHINES[machine] ?? 'other'}`
}
