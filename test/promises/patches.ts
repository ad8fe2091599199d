/** Each change that is made to the tests of the releases finds its place. */
import type { Test } from 'tap'
import { blackBoxTests } from './choice.ts'
import { PATCHES } from './exceptions.ts'
import { missingForGraft } from './old-tests.ts'
import type { Release } from './releases.ts'

export function checkPatches(t: Test, releases: readonly Release[]): void {
  // A match in a test that never runs on today's code does not count.
  const matching = releases.flatMap((release) => {
    const used = new Set(blackBoxTests(release).flatMap(({ used }) => used))
    return PATCHES.filter((patch) => release.patched.get(patch)!.some((file) => used.has(file)))
  })
  t.same(
    PATCHES.filter((patch) => !matching.includes(patch)).map(([before]) => before),
    [],
    'each patch in test/promises/exceptions.ts matches a black-box test of a release',
  )
  t.same(releases.flatMap(missingForGraft), [], "each release has the files that today's replace")
}
