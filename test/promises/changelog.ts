/** The upgrade steps of the changelog, which are the only excuse for a difference from the last release. */
import { LAST_RELEASE, ROOT, read } from './releases.ts'

/** The text under "When you upgrade" in the sections above that of the last release. */
export function upgradeSteps(): string {
  const [newer] = read(ROOT, 'CHANGELOG.md').split(`\n## ${LAST_RELEASE.version} `)
  return newer!.match(/^\*\*When you upgrade\*\*\n(?:(?!\*\*.*\*\*$|## ).*\n)*/gm)?.join('') ?? ''
}

/** Whether an upgrade step has the word in backticks, alone or as a part such as `push.rollout: serial`. */
export function isNamedInSteps(word: string): boolean {
  const pattern = new RegExp(`(?<![\\w-])${word.replace(/\W/g, '\\$&')}(?![\\w-])`)
  return (upgradeSteps().match(/`[^`]+`/g) ?? []).some((code) => pattern.test(code))
}
