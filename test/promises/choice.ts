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
  /** The modules of the release's `src/` that it loads. */
  readonly sources: readonly string[]
}

const pathsByFile = new Map<string, string[]>()

/** The modules that a file imports for their values, or names by a relative path. */
function pathsIn(folder: string, file: string): string[] {
  const path = join(folder, file)
  const paths =
    pathsByFile.get(path) ??
    Array.from(
      read(path)
        .replace(TYPE_IMPORT, '')
        .matchAll(/'(\.\.?\/[^']+\.ts)'/g),
    )
      .map(([, relative]) => join(dirname(file), relative!))
      .filter((each) => existsSync(join(folder, each)))
  pathsByFile.set(path, paths)
  return paths
}

function reach(folder: string, from: string[], follows: (file: string) => boolean): string[] {
  const found = new Set(from)
  for (const file of found) if (follows(file)) for (const to of pathsIn(folder, file)) found.add(to)
  return [...found]
}

const isSource = (file: string): boolean => file.startsWith('src/')
const outsideSources = (folder: string, file: string): string[] =>
  reach(folder, [file], (each) => !isSource(each))

/** The text of a test and of the modules that assert for it, without imports, paths, comments and layout. */
function fingerprint(folder: string, file: string): string {
  return outsideSources(folder, file)
    .filter((each) => !isSource(each))
    .map((each) => read(folder, each))
    .filter((text, i) => i === 0 || ASSERTION.test(text))
    .map((text) =>
      text
        .replace(IMPORT, '')
        .replace(/^ *(\/\/|\/\*|\*).*|(\.\.?|docs)\/[\w./-]*|,(?=\s*\))|\s/gm, ''),
    )
    .toSorted()
    .join()
}

/**
 * The tests that use the command or `aries/testing`, and import nothing else of `src/` than what users import. Those
 * that today's suite or a later release has, too, are left out.
 */
export function chooseTests(releases: readonly Release[]): OldTest[] {
  const filesOf = (cwd: string): string[] => globSync('test/**/*.test.ts', { cwd }).toSorted()
  const seen = new Set(filesOf(ROOT).map((file) => fingerprint(ROOT, file)))
  const names = new Set(releases.flatMap(({ folder }) => filesOf(folder)))
  const tests = releases.flatMap((release) => {
    const { folder, version, modules } = release
    const sourceOf = (name: string): unknown => modules.find((each) => each.name === name)?.source
    const isPublic = (file: string): boolean =>
      file === COMMAND_LINE || modules.some(({ source }) => source === file)
    const isPrivate = (file: string): boolean => isSource(file) && !isPublic(file)
    return filesOf(folder).flatMap((file) => {
      if (pathsIn(folder, file).some((each) => isPrivate(each) && each !== PASSWORDS)) return []
      if (file === BENCH_TEST || read(folder, file).includes(BUILD)) return []
      const used = outsideSources(folder, file)
      const borrowed = used.filter(isPrivate)
      const usesAries = (each: string): boolean =>
        each === sourceOf('aries/testing') || read(folder, each).includes(COMMAND)
      if (!borrowed.every((each) => VOCABULARY.test(each)) || !used.some(usesAries)) return []
      // With another client, it is another test.
      const usesClient = used.some((each) => each === sourceOf('aries/client'))
      const print = fingerprint(folder, file) + (usesClient ? version : '')
      if (seen.has(print)) return []
      seen.add(print)
      const sources = reach(folder, borrowed, () => true)
      return { release, file, name: `${version} ${file}`, sources }
    })
  })
  return tests.map((test) => {
    const isLong = names.has(test.file.replace(/(\.long)?\.test\.ts$/, '.long.test.ts'))
    const oldest = tests.findLast(({ file }) => basename(file) === basename(test.file))
    return { ...test, isQuick: !isLong && test === oldest && !isSince(test.release, '0.4.0') }
  })
}
