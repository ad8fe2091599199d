/** The rules that choose the black-box tests of a release. */
import { existsSync, globSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { COMMAND, isSince, type Release, ROOT, read } from './releases.ts'

/** Tests run command lines in a thread by this module. */
export const COMMAND_LINE = 'src/cli/command-line.ts'
/** What helpers may import from their release: tokens, names and formats, and nothing that serves. */
const VOCABULARY = /^src\/(base|config|wire)\/|^src\/[^/]+$|\/(checkpoint|client-request)\.ts$/
/** A test itself may only make the password of a configuration with it. */
const PASSWORDS = 'src/base/passwords.ts'
/** A test that builds a package of its own runs none of today's code. */
const BUILD = '.ci/build.js'
/** Nor does that of the release's own benchmark command. */
const BENCH_TEST = 'test/loadtest/bench.test.ts'
const IMPORT = /^import (?:[^'\n]|\n(?=[ }]))*'[^']+'$/gm
const TYPE_IMPORT = /^(?:import|export) type (?:[^'\n=]|\n(?=[ }]))* from '[^']+'$/gm
const ASSERTION = /\bt\.(equal|same|strictSame|ok|match|rejects)\(/
/** Since 0.5.0, a test of failure detection asks for this. Before, all clusters of this helper had those times. */
const PRODUCTION_TIMES = "times: 'production'"
/** Before 0.8.0, all clusters rebalanced, so only today's form of a test shows that the test is about rebalancing. */
const REBALANCING = "heuristics: 'rebalancing'"
const CLUSTER_HELPER = 'test/helpers/cluster.ts'

export interface OldTest {
  readonly release: Release
  readonly file: string
  /** The version and the file: `0.2.0 test/cli/run.test.ts`. */
  readonly name: string
  /**
   * It is the oldest form of a test that no release calls long. Forms since 0.4.0 never count: today's contract has
   * them, and they differ from it as soon as one of their races is mended.
   */
  readonly isQuick: boolean
  /** It tests failure detection with the times of production, or rebalancing, so nothing may run beside it. */
  readonly runsAlone: boolean
  /** The modules of the release's `src/` that it loads. */
  readonly sources: readonly string[]
}

interface BlackBoxTest {
  readonly file: string
  /** The file itself, and all that it reaches up to the first modules of `src/`. */
  readonly used: readonly string[]
  /** Those of `used` that are in `src/`, and that users cannot import. */
  readonly borrowed: readonly string[]
}

/** Hundreds of tests reach the same helpers. */
function oncePerFile<T>(of: (folder: string, file: string) => T): typeof of {
  const results = new Map<string, T>()
  return (folder, file) => {
    const key = `${folder}/${file}`
    if (!results.has(key)) results.set(key, of(folder, file))
    return results.get(key)!
  }
}

const textOf = oncePerFile(read)

/** The modules that a file imports for their values, or names by a relative path. */
const pathsIn = oncePerFile((folder, file) =>
  Array.from(
    textOf(folder, file)
      .replace(TYPE_IMPORT, '')
      .matchAll(/'(\.\.?\/[^']+\.ts)'/g),
  )
    .map(([, relative]) => join(dirname(file), relative!))
    .filter((each) => existsSync(join(folder, each))),
)

function reach(
  folder: string,
  from: readonly string[],
  follows: (file: string) => boolean,
): string[] {
  const found = new Set(from)
  for (const file of found) if (follows(file)) for (const to of pathsIn(folder, file)) found.add(to)
  return [...found]
}

const isSource = (file: string): boolean => file.startsWith('src/')
const outsideSources = (folder: string, file: string): string[] =>
  reach(folder, [file], (each) => !isSource(each))

const asserts = oncePerFile((folder, file) => ASSERTION.test(textOf(folder, file)))
const bareTextOf = oncePerFile((folder, file) =>
  textOf(folder, file)
    .replace(IMPORT, '')
    .replace(/^ *(\/\/|\/\*|\*).*|(\.\.?|docs)\/[\w./-]*|,(?=\s*\))|\s/gm, ''),
)

/** The text of a test and of the modules that assert for it, without imports, paths, comments and layout. */
function fingerprint(folder: string, file: string): string {
  return outsideSources(folder, file)
    .filter((each) => each === file || (!isSource(each) && asserts(folder, each)))
    .map((each) => bareTextOf(folder, each))
    .toSorted()
    .join()
}

const filesOf = (cwd: string): string[] => globSync('test/**/*.test.ts', { cwd }).toSorted()
const sourceOf = ({ modules }: Release, name: string): string | undefined =>
  modules.find((each) => each.name === name)?.source
/** What stays of the name of a test when it moves, or becomes long. */
const stemOf = (file: string): string => basename(file).split('.')[0]!

/** The tests that use the command or `aries/testing`, and import nothing else of `src/` than what users import. */
export function blackBoxTests(release: Release): BlackBoxTest[] {
  const { folder, modules } = release
  const isPublic = (file: string): boolean =>
    file === COMMAND_LINE || modules.some(({ source }) => source === file)
  const isPrivate = (file: string): boolean => isSource(file) && !isPublic(file)
  const usesAries = (file: string): boolean =>
    file === sourceOf(release, 'aries/testing') || textOf(folder, file).includes(COMMAND)
  return filesOf(folder).flatMap((file) => {
    if (pathsIn(folder, file).some((each) => isPrivate(each) && each !== PASSWORDS)) return []
    if (file === BENCH_TEST || textOf(folder, file).includes(BUILD)) return []
    const used = outsideSources(folder, file)
    const borrowed = used.filter(isPrivate)
    if (!borrowed.every((each) => VOCABULARY.test(each)) || !used.some(usesAries)) return []
    return { file, used, borrowed }
  })
}

/** The black-box tests of the releases, without those that today's suite or a later release has, too. */
export function chooseTests(releases: readonly Release[]): OldTest[] {
  const seen = new Set(filesOf(ROOT).map((file) => fingerprint(ROOT, file)))
  const names = new Set(releases.flatMap(({ folder }) => filesOf(folder)))
  // The newest release comes first, so the older forms of a test find its name here.
  const impatient = new Set<string>()
  const rebalancing = new Set(
    filesOf(ROOT)
      .filter((file) => textOf(ROOT, file).includes(REBALANCING))
      .map(stemOf),
  )
  // Up to 0.7.0, this test waits for rebalancing to fill a node, and saturated nodes move no idle workers.
  rebalancing.add('planned')
  const tests = releases.flatMap((release) => {
    const { folder, version } = release
    return blackBoxTests(release).flatMap(({ file, used, borrowed }) => {
      const isImpatient = isSince(release, '0.5.0')
        ? used.some((each) => textOf(folder, each).includes(PRODUCTION_TIMES))
        : used.includes(CLUSTER_HELPER) && impatient.has(stemOf(file))
      if (isImpatient) impatient.add(stemOf(file))
      const runsAlone =
        isImpatient || (used.includes(CLUSTER_HELPER) && rebalancing.has(stemOf(file)))
      // With another client, it is another test.
      const usesClient = used.some((each) => each === sourceOf(release, 'aries/client'))
      const print = fingerprint(folder, file) + (usesClient ? version : '')
      if (seen.has(print)) return []
      seen.add(print)
      const sources = reach(folder, borrowed, () => true)
      return { release, file, name: `${version} ${file}`, runsAlone, sources }
    })
  })
  return tests.map((test) => {
    const isLong = names.has(test.file.replace(/(\.long)?\.test\.ts$/, '.long.test.ts'))
    const oldest = tests.findLast(({ file }) => basename(file) === basename(test.file))
    return { ...test, isQuick: !isLong && test === oldest && !isSince(test.release, '0.4.0') }
  })
}
