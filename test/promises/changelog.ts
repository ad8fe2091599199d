/** The upgrade steps of the changelog, which are the only excuse for a difference from the last release. */
import { globSync } from 'node:fs'
import { join } from 'node:path'
import { type Build, LAST_RELEASE, ROOT, read, write } from './releases.ts'

/** The text under "When you upgrade" in the sections above that of the last release. */
function upgradeSteps(): string {
  const [newer] = read(ROOT, 'CHANGELOG.md').split(`\n## ${LAST_RELEASE.version} `)
  return newer!.match(/^\*\*When you upgrade\*\*\n(?:(?!\*\*.*\*\*$|## ).*\n)*/gm)?.join('') ?? ''
}

/** Whether a sentence of the steps with one of the `verbs` has exactly this name in backticks. */
export function isNamedInSteps(name: string, verbs = /\b(?:remove|replace|delete)\b/i): boolean {
  const sentences = upgradeSteps().match(/(?:`[^`]*`|\.\w|[^.`])+/g) ?? []
  return sentences.some((sentence) => {
    const parts = sentence.split('`')
    const words = parts.filter((_, i) => i % 2 === 0).join()
    const quoted = parts.filter((_, i) => i % 2 === 1)
    return verbs.test(words) && quoted.includes(name)
  })
}

/** Takes out of the release's guides what a sentence with "Remove" quotes: a line, a command with its output, or a text in backticks. */
export function removeRetiredSteps({ folder }: Build): void {
  const sentences = upgradeSteps().match(/\bRemove (?:`[^`]*`|[^.`])*/g) ?? []
  const quoted = (sentences.join().match(/`[^`]+`/g) ?? []).map((code) => code.slice(1, -1))
  for (const page of globSync(['README.md', 'docs/guides/*.md'], { cwd: folder })) {
    let text = read(folder, page)
    for (const code of quoted.map(RegExp.escape)) {
      const line = `^ *${code}(?: +#.*)?\n`
      const command = `^\\$ ${code}(?: +#.*)?\n(?:(?!\\$ |\`{3}).*\n)*`
      text = text.replace(new RegExp(`${line}|${command}|\`${code}\``, 'gm'), '')
    }
    write(join(folder, page), text)
  }
}
