/** The commands of the guide, and the project in which they run. */
import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { blocksOf, read } from '../../docs/pages.ts'
import { until } from '../../helpers/until.ts'

const PAGE = 'docs/reference/containers.md'
export const PATIENCE_MS = 420_000

/** The command of the guide that begins with these words. It may have several lines. */
export function ofGuide(beginning: string): string {
  const blocks = blocksOf(PAGE).filter(({ language }) => language === 'sh')
  const commands = [
    ...blocks.flatMap(({ code }) => code.split(/\n(?! |done)/)),
    ...Array.from(read(PAGE).matchAll(/`([^`\n]+)`/g), ([, code]) => code!),
  ]
  const found = commands.find((command) => command.startsWith(beginning))
  if (found === undefined) throw new Error(`${PAGE} has no command that begins with "${beginning}"`)
  return found
}

/** Runs commands in the project, until the first that fails. Resolves with their output. */
export async function shell(...commands: string[]): Promise<string> {
  const options = { cwd: 'project', timeout: PATIENCE_MS, maxBuffer: 2 ** 26 }
  return (await promisify(execFile)('sh', ['-ec', commands.join('\n')], options)).stdout.trim()
}

export function untilSucceeds(command: string): Promise<void> {
  return until(command, () => shell(command).then(() => true), PATIENCE_MS)
}

export function edit(file: string, before: string | RegExp, after: string): void {
  const path = join('project', file)
  const text = readFileSync(path, 'utf8')
  const changed = text.replace(before, after)
  if (changed === text) throw new Error(`${file} does not contain ${before}`)
  writeFileSync(path, changed)
}

export function addRoute(file: string, route: string): void {
  edit(file, 'routes:\n', `routes:\n  - ${route}\n`)
}

/** Changes of the code, in the order of their releases. */
export const RELEASES = {
  good: "sed -i 's/hello from/hello again from/' tasks/hello.ts",
  /** It also brings a module that the images before it lack. */
  bad: `cp workers/counter.ts workers/cart.ts
    sed -i "1i import 'only-a-dev-dependency'" workers/counter.ts tasks/hello.ts`,
}
