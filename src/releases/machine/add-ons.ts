/** Finds native add-ons that were built for another platform. A module may load them only when a request needs them. */
import { closeSync, openSync, readSync } from 'node:fs'
import { join, posix } from 'node:path'
import { type Entry, isFile } from '../shared/manifest.ts'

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

/** Says which add-on cannot run here. Packages often have a file or a sibling package for each platform, and need one. */
export function addOnProblem(folder: string, entries: readonly Entry[]): string | undefined {
  const here = `${process.platform}-${process.arch}`
  const addOns = entries
    .filter((entry) => isFile(entry) && entry[0].endsWith('.node'))
    .map(([path]) => ({ path, platform: platformOf(join(folder, path)) ?? here }))
  for (const group of Map.groupBy(addOns, ({ path }) => packageOf(path)).values()) {
    if (group.some(({ platform }) => `${here}-`.startsWith(`${platform}-`))) continue
    const { path, platform } = group[0]!
    return `${path}: this add-on is for ${platform}, and the machine is ${here}; install the packages for that platform, or list the package in .ariesignore if nothing loads it`
  }
  return undefined
}

function packageOf(path: string): string {
  const name = /.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(path)?.[1] ?? posix.dirname(path)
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
