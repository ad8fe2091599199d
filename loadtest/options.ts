/** Options that several programs have. */
import { existsSync, rmSync } from 'node:fs'
import { InvalidArgumentError, Option } from 'commander'
import { writableFile } from '../src/cli/terminal/report-file.ts'

/** Parses an option that is a count. */
export function wholeNumber(text: string): number {
  const value = Number(text)
  if (!Number.isInteger(value) || value < 1)
    throw new InvalidArgumentError('must be a whole number ≥ 1')
  return value
}

export function countOption(flags: string, description: string, preset: number): Option {
  return new Option(flags, description).argParser(wholeNumber).default(preset)
}

export function secondsOption(preset: number): Option {
  return countOption('--seconds <n>', 'length of each measurement', preset)
}

/** Chooses some of `all` by their names. Without the option, its value has all names. */
export function namesOption(flag: string, all: readonly { readonly name: string }[]): Option {
  const names = all.map(({ name }) => name)
  return new Option(`${flag} <names...>`, 'only these').choices(names).default(names, 'all')
}

/** Takes some of `names`, separated by commas. */
export function listOption(flag: string, description: string, names: readonly string[]): Option {
  return new Option(`${flag} <a,b>`, `${description}: ${names.join(', ')}`).argParser((text) => {
    const chosen = text.split(',')
    const unknown = chosen.find((name) => !names.includes(name))
    if (unknown === undefined) return chosen
    throw new InvalidArgumentError(`"${unknown}" is not one of ${names.join(', ')}`)
  })
}

export function storeOption(): Option {
  return new Option('--store <store>', 'store for the state')
    .choices(['sqlite', 'postgres'])
    .default('sqlite')
}

export function jsonOption(): Option {
  return new Option('--json <file>', 'also write the figures to this file').argParser((file) => {
    const isNew = !existsSync(file)
    writableFile(file)
    // A run that fails would leave it empty, and `npm run generate` would refuse it.
    if (isNew) rmSync(file)
    return file
  })
}
