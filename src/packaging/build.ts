/** What tells two builds of Aries apart, also if they have the same version. */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { VERSION } from '../base/version.ts'
import { ROOT, run } from './run.ts'

export interface Build {
  readonly version: string
  /** Of the code. Empty for a package of 0.9.0, and for one that is not completely installed. */
  readonly hash: string
  /** Of its commit in ISO format, or of the build if that has further changes. Empty if `hash` is. */
  readonly time: string
}

/** What one build is to another. A patch counts as a build of its release. */
export type Relation =
  'same' | `${'later' | 'earlier'} build` | `${'next' | 'previous' | 'distant'} release`

/** In a clone, it first brings `dist/` up to date. */
export async function ownBuild(): Promise<Build> {
  const builder = join(ROOT, '.ci/build.js')
  if (existsSync(builder)) await run(process.execPath, [builder, '--if-older'])
  return { version: VERSION, ...JSON.parse(readFileSync(join(ROOT, 'dist/build.json'), 'utf8')) }
}

/** A shell command that prints one line about the installed package, for `parseBuild`. */
export const BUILD_QUERY = `dpkg-query --show --showformat '\${db:Status-Status} \${Version} \${Aries-Build}\\n' aries 2>/dev/null || echo`

export function parseBuild(line: string): Build | undefined {
  const [status, version, ...rest] = line.trim().split(' ')
  const [hash = '', time = ''] = status === 'installed' ? rest : []
  return version ? { version: version.replace('~', '-'), hash, time } : undefined
}

/** What `own` is to `other`. */
export function compareBuilds(own: Build, other: Build): Relation {
  if (own.version === other.version && own.hash === other.hash) return 'same'
  const [a, b] = [numbersOf(own), numbersOf(other)]
  if (a.major === b.major && a.minor === b.minor) {
    const isLater = a.patch === b.patch ? own.time >= other.time : a.patch > b.patch
    return isLater ? 'later build' : 'earlier build'
  }
  return follows(a, b) ? 'next release' : follows(b, a) ? 'previous release' : 'distant release'
}

type Numbers = Record<'major' | 'minor' | 'patch', number>

function numbersOf({ version }: Build): Numbers {
  const [major = 0, minor = 0, patch = 0] = version.split(/\D/, 3).map(Number)
  return { major, minor, patch }
}

function follows(a: Numbers, b: Numbers): boolean {
  return a.major === b.major ? a.minor === b.minor + 1 : a.major === b.major + 1 && a.minor === 0
}
