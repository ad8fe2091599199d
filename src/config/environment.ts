/** The values for `${VAR}`, and the variables of new processes. A file can override the environment, which stays the same while a process runs. */
import { accessSync, constants } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import { reasonOf } from '../base/files.ts'
import { cleanValue, decodeText } from '../base/text.ts'
import { valuesIn } from './text/environment-file.ts'
import type { Environment } from './text/interpolate.ts'

const NAME = 'ARIES_ENVIRONMENT_FILE'
/** Tells the next process of a member which of its variables have come from the file. */
const FILE_NAMES = 'ARIES_ENVIRONMENT_NAMES'

/** Variables that Aries and its driver for PostgreSQL read by name. The cluster key stays as it is. */
const OWN =
  /^(?:ARIES_(?:ADMIN|CONFIG|ENVIRONMENT_FILE|LOG|RESTART_CODE|SOCKETS|WARM_UP)|CLOUDFLARE_ENV|NODE_ENV|PG[A-Z]+)$/

/** Removes what a file from Windows has left in these variables, also for the processes that this one starts. */
export function cleanOwnVariables(): void {
  for (const [name, value = ''] of Object.entries(process.env)) {
    if (OWN.test(name)) process.env[name] = cleanValue(value)
  }
}

/** Absolute path of the file, if one is set. */
export function environmentFile(): string | undefined {
  const file = process.env[NAME]
  return file ? resolve(file) : undefined
}

/** Explains why the file cannot be read. Undefined when it can, or when there is none. */
export function environmentProblem(): string | undefined {
  const file = environmentFile()
  try {
    if (file !== undefined) accessSync(file, constants.R_OK)
    return undefined
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    const why = code === 'EACCES' ? 'this user may not read it' : reasonOf(error)
    return `${NAME} ${file}: ${why}; a changed value takes effect when the service is started again`
  }
}

/** The values of the file when it was last read. The start of a process thus never waits for a stalled file system. */
let lastValues: Record<string, string> | undefined
/** The variables of this process that have come from the file. */
const namesFromFile = new Set(process.env[FILE_NAMES]?.split(' '))

/** Reads the file. Each load of the configuration does that. */
export async function currentEnvironment(): Promise<Environment> {
  const file = environmentFile()
  if (file === undefined) return process.env
  // If the file cannot be read, the process uses the environment that it was started with.
  // A garbled value is refused where it is used.
  const bytes = await readFile(file).catch(() => undefined)
  return { ...process.env, ...(bytes && remember(bytes)) }
}

function remember(bytes: Uint8Array): Record<string, string> {
  const values = valuesIn(decodeText(bytes))
  lastValues = {}
  for (const [name, value] of Object.entries(values)) {
    // No process starts with a zero byte in a variable.
    if (!value.includes('\0')) lastValues[name] = value
    if (process.env[name] === value) namesFromFile.add(name)
  }
  return values
}

/** The variables of a new process that runs the code of users: as a new start of the service would set them. */
export function environmentForCode(): NodeJS.ProcessEnv {
  const { [FILE_NAMES]: _, ...env } = process.env
  if (lastValues) for (const name of namesFromFile) if (name !== NAME) delete env[name]
  return { ...env, ...lastValues }
}

/**
 * The variables of the process that replaces this front or node. Those that were removed from the file stay, because
 * the configuration was checked with them, and the new process must be able to load it.
 */
export function environmentForMember(): NodeJS.ProcessEnv {
  if (!lastValues) return process.env
  const names = new Set([...namesFromFile, ...Object.keys(lastValues)])
  return { ...process.env, ...lastValues, [FILE_NAMES]: [...names].join(' ') }
}
