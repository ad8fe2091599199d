/** The rules that choose the black-box tests of a release. */
import { hash } from 'node:crypto'
import { existsSync, globSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { MARK } from '../alone.ts'
import { type Assertion, missing, readAssertions, stemOf } from './assertions.ts'
import { builtClient } from './builds.ts'
import { type Build, COMMAND, isSince, type Release, ROOT, read } from './releases.ts'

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
export const outsideSources = (folder: string, file: string): string[] =>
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
const sourceOf = ({ modules }: Build, name: string): string | undefined =>
  modules.find((each) => each.name === name)?.source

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

/** The hash of the build's `aries/client`, if the test uses it. With another client, it is another test. */
function clientOf(build: Build, used: readonly string[]): string {
  const isUsed = used.some((each) => each === sourceOf(build, 'aries/client'))
  return isUsed ? hash('sha1', read(builtClient(build)!)) : ''
}

/** What the tests assert, each with the modules that assert for it. */
function assertionsOf(build: Build, folder: string, files: readonly string[]): Assertion[][] {
  const uses = files.map((file) => outsideSources(folder, file))
  const modules = [...new Set(uses.flat())].filter((each) => !isSource(each))
  const byFile = readAssertions(folder, modules)
  return uses.map((used) => {
    const client = clientOf(build, used)
    return used
      .flatMap((each) => byFile.get(each) ?? [])
      .map((each) => (each.file === used[0] ? { ...each, settings: each.settings + client } : each))
  })
}

/**
 * The black-box tests of the releases that have to run. A test is left out if today's suite, or a chosen test of a later
 * release, makes each of its assertions under the same settings and with the same client.
 */
export function chooseTests(releases: readonly Release[], today: Build): OldTest[] {
  const files = filesOf(ROOT)
  const printOf = (build: Build, folder: string, file: string): string =>
    fingerprint(folder, file) + clientOf(build, outsideSources(folder, file))
  const seen = new Set(files.map((file) => printOf(today, ROOT, file)))
  const made = new Set(assertionsOf(today, ROOT, files).flat())
  const keyOf = ({ demand, settings }: Assertion): string => `${demand} under ${settings}`
  // The newest release comes first, so the older forms of a test find its name here.
  const impatient = new Set<string>()
  const rebalancing = new Set(
    files.filter((file) => textOf(ROOT, file).includes(REBALANCING)).map(stemOf),
  )
  // Up to 0.7.0, this test waits for rebalancing to fill a node, and saturated nodes move no idle workers.
  rebalancing.add('planned')
  return releases.flatMap((release) => {
    const { folder, version } = release
    const candidates = blackBoxTests(release).flatMap(({ file, used, borrowed }) => {
      const isImpatient = isSince(release, '0.5.0')
        ? used.some((each) => textOf(folder, each).includes(PRODUCTION_TIMES))
        : used.includes(CLUSTER_HELPER) && impatient.has(stemOf(file))
      if (isImpatient) impatient.add(stemOf(file))
      const hasMark = isSince(release, '0.8.0')
        ? used.some((each) => !isSource(each) && MARK.test(textOf(folder, each)))
        : used.includes(CLUSTER_HELPER) && rebalancing.has(stemOf(file))
      // Most files are unchanged, and need not be parsed.
      const print = printOf(release, folder, file)
      if (seen.has(print)) return []
      seen.add(print)
      const sources = reach(folder, borrowed, () => true)
      return {
        release,
        file,
        name: `${version} ${file}`,
        runsAlone: isImpatient || hasMark,
        sources,
      }
    })
    const asserted = assertionsOf(
      release,
      folder,
      candidates.map(({ file }) => file),
    )
    const present = [...made]
    return candidates.flatMap((test, i) => {
      const own = asserted[i]!
      const lost = missing(own, present, keyOf)
      // Nobody can tell what a test promises in which no assertion is found.
      if (own.length > 0 && lost.length === 0) return []
      for (const each of own) made.add(each)
      return test
    })
  })
}
