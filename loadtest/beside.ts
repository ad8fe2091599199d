/**
 * `--beside <folder>`: runs the same measurement for another checkout, for example an earlier
 * release.
 */
import { existsSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { InvalidArgumentError, Option } from 'commander'

export const BESIDE = 'beside'

/** Parses the option: the folder of a checkout in which `npm ci` has run. */
function checkoutFolder(text: string): string {
  const folder = resolve(text)
  for (const part of ['src/cli/bin.js', 'node_modules']) {
    if (!existsSync(join(folder, part))) {
      throw new InvalidArgumentError(`${folder} has no ${part}: give a checkout after \`npm ci\``)
    }
  }
  return folder
}

export function besideOption(description: string): Option {
  return new Option('--beside <folder>', description).argParser(checkoutFolder)
}

/** The version of the other checkout, for the `setup` of a report. */
export function besideSetup(folder: string | undefined): { [BESIDE]?: string } {
  if (folder === undefined) return {}
  const manifest = readFileSync(join(folder, 'package.json'), 'utf8')
  return { [BESIDE]: (JSON.parse(manifest) as { version: string }).version }
}
