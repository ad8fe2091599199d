/** The values for `${VAR}`. A file can override the environment, which stays the same while a process runs. */
import { accessSync, constants } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import { reasonOf } from '../base/files.ts'
import { cleanValue, decodeText } from '../base/text.ts'
import { valuesIn } from './text/environment-file.ts'
import type { Environment } from './text/interpolate.ts'

const NAME = 'ARIES_ENVIRONMENT_FILE'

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

export async function currentEnvironment(): Promise<Environment> {
  const file = environmentFile()
  if (file === undefined) return process.env
  // If the file cannot be read, the process uses the environment that it was started with.
  // A garbled value is refused where it is used.
  const text = await readFile(file).then(decodeText, () => '')
  return { ...process.env, ...valuesIn(text) }
}
