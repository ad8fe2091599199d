/**
 * `--beside <folder>`: runs the same measurement for another checkout, for example an earlier
 * release.
 */
import { existsSync } from 'node:fs'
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
