/** Today's contract tests stand in for those of the last release, so they have to keep all of its assertions. */
import { globSync } from 'node:fs'
import type { Test } from 'tap'
import { type Assertion, missing, readAssertions } from './assertions.ts'
import { outsideSources } from './choice.ts'
import { type Build, ROOT } from './releases.ts'
import { judge } from './verdict.ts'

/** A module counts only while a test file reaches it. */
function assertionsIn(folder: string): Assertion[] {
  const tests = globSync('test/contract/**/*.test.ts', { cwd: folder }).toSorted()
  const reached = new Set(tests.flatMap((file) => outsideSources(folder, file)))
  const files = [...reached].filter((file) => file.startsWith('test/'))
  return [...readAssertions(folder, files).values()].flat()
}

/** The assertions of the contract in `before` that the contract in `now` lacks, by their places in `before`. */
export function lostAssertions(before: string, now: string): Map<string, string> {
  const lost = missing(assertionsIn(before), assertionsIn(now), ({ demand }) => demand)
  return new Map(lost.map(({ file, line, text }) => [`${file}:${line}`, text]))
}

export function checkContract(t: Test, { version, folder }: Build): void {
  const advice = `Restore this assertion of ${version}, or give the reason in DIFFERENCES of test/promises/exceptions.ts:`
  const lost = lostAssertions(folder, ROOT)
  judge(t, new Map(Array.from(lost, ([place, text]) => [place, `${advice}\n${text}`])))
}
