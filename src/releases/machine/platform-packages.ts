/** Finds packages such as esbuild, sharp and swc, whose native code is in an optional package for each platform. */
import { existsSync, readFileSync } from 'node:fs'
import { join, posix } from 'node:path'

const MANIFEST = /(?:^|\/)node_modules\/(?:@[^/]+\/)?[^/]+\/package\.json$/
const OF_PLATFORM = /[-/](?:linux|darwin|win32|windows|freebsd|android)/
const EXACT_VERSION = /^\d+\.\d+\.\d+\S*$/

export interface MissingPackage {
  /** `NAME@VERSION`. */
  readonly spec: string
  /** Where it belongs: beside `installed`. */
  readonly folder: string
  /** The folders of its siblings for other platforms. */
  readonly installed: readonly string[]
}

/** The packages for this machine that a release lacks, although it has them for another platform. */
export function missingPackages(root: string, paths: readonly string[]): MissingPackage[] {
  // Otherwise the report looks up the name of each peer.
  Object.assign(process.report, { excludeNetwork: true })
  const { header } = process.report.getReport() as { header: { glibcVersionRuntime?: string } }
  const arch = process.arch === 'x64' ? 'x?64' : process.arch
  const libc = header.glibcVersionRuntime ? 'gnu|glibc' : 'musl'
  const fits = new RegExp(`[-/]${process.platform}-${arch}(?:-(?:${libc}))?$`)
  const manifestOf = (folder: string) => {
    try {
      return Object(JSON.parse(readFileSync(join(root, folder, 'package.json'), 'utf8')))
    } catch {
      return {}
    }
  }
  const find = (name: string, from: string): string | undefined => {
    const folder = posix.join(from, 'node_modules', name)
    if (existsSync(join(root, folder, 'package.json'))) return folder
    return from === '.' ? undefined : find(name, posix.dirname(from))
  }
  const missing = paths
    .filter((path) => MANIFEST.test(path))
    .flatMap((path) => {
      const parent = posix.dirname(path)
      const optional = Object.entries<string>(manifestOf(parent).optionalDependencies ?? {})
      const others = optional.filter(([name]) => OF_PLATFORM.test(name) && !fits.test(name))
      const installed = others.flatMap(([name]) => find(name, parent) ?? [])
      const modules = installed[0]?.replace(/(?<=node_modules\/)(?:@[^/]+\/)?[^/]+$/, '')
      return optional.flatMap(([name, version]) => {
        if (modules === undefined || !fits.test(name)) return []
        const found = find(name, parent)
        if (found && (!EXACT_VERSION.test(version) || manifestOf(found).version === version))
          return []
        return { spec: `${name}@${version}`, folder: modules + name, installed }
      })
    })
  return [...new Map(missing.map((each) => [each.folder, each])).values()]
}
