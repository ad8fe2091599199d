/** The values for `${VAR}`, and the variables of new processes. A file can override the environment, which stays the same while a process runs. */
import { accessSync, constants } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import {
  follow,
  hasExportLine,
  ENVIRONMENT_FILE as NAME,
  valuesIn,
} from '../base/environment-file.ts'
import { reasonOf } from '../base/files.ts'
import { cleanValue, decodeText, EncodingError } from '../base/text.ts'
import { DEV } from './running.ts'
import type { CodeStart } from './schema/push.ts'
import type { Environment } from './text/interpolate.ts'

/** Passes the `Origins` on to the later processes of a member. Only the first one can tell them, before the file changes. */
const ORIGINS = 'ARIES_ENVIRONMENT_ORIGINS'

/** Variables that Aries and its driver for PostgreSQL read by name. The cluster key stays as it is. */
const OWN =
  /^(?:ARIES_(?:ADMIN|CONFIG|ENVIRONMENT_FILE|LOG|RESTART_CODE|SOCKETS|WARM_UP)|CLOUDFLARE_ENV|NODE_ENV|PG[A-Z]+)$/

/** Files that Node and the store open by a variable. A process with another working directory must find the same files. */
const PATHS = [NAME, 'NODE_COMPILE_CACHE', 'NODE_EXTRA_CA_CERTS', 'PGPASSFILE', 'TMPDIR']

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

/** How the variables of the file relate to those that the service was started with. */
interface Origins {
  /** The service has got them from the file, so new processes get what the file has by then. */
  readonly exported: readonly string[]
  /** The service was started without them or with other values, as when a shell has expanded them. They stay so. */
  readonly kept: readonly string[]
}

/** The values of the file when it was last read. The start of a process thus never waits for a stalled file system. */
let lastValues: Record<string, string> | undefined

let edits = 0

/** How often this process has found other values in the file. Processes that have started before an edit keep their values. */
export function environmentEdits(): number {
  return edits
}

/** Reads the file. Each load of the configuration does that. */
export async function currentEnvironment(): Promise<Environment> {
  const file = environmentFile()
  if (file === undefined) return process.env
  // If the file cannot be read, the process uses the environment that it was started with.
  // A garbled value is refused where it is used.
  const bytes = await readFile(file).catch(() => undefined)
  if (bytes === undefined) return process.env
  const text = decodeText(bytes)
  // Its names are garbled, too, so the file would seem empty.
  if (text.includes('\0')) throw new EncodingError(file, '')
  const values = valuesIn(text)
  if (lastValues && !isDeepStrictEqual(values, lastValues)) edits++
  lastValues = values
  process.env[ORIGINS] ??= JSON.stringify(originsOf(lastValues, text))
  const exported = exportedNow()?.values ?? {}
  follow(['PGUSER', 'PGPASSWORD'].filter((name) => name in exported))
  return { ...process.env, ...lastValues }
}

function originsOf(values: Record<string, string>, text: string): Origins {
  const { exported = [], kept = [] } = Object.groupBy(Object.keys(values), (name) =>
    process.env[name] === values[name] || (!(name in process.env) && hasExportLine(text, name))
      ? 'exported'
      : 'kept',
  )
  return { exported, kept }
}

/** What a new start of the service would take from the file. Undefined: the file is not exported, or was never read. */
function exportedNow(): { values: Record<string, string>; origins: Origins } | undefined {
  if (lastValues === undefined) return undefined
  const origins = JSON.parse(process.env[ORIGINS]!) as Origins
  if (origins.exported.length === 0 && origins.kept.length > 0) return undefined
  // No process starts with a zero byte in a variable.
  const entries = Object.entries(lastValues).filter(
    ([name, value]) => !origins.kept.includes(name) && !value.includes('\0'),
  )
  return { values: Object.fromEntries(entries), origins }
}

/** Whether the code of users gets the variable from the environment file. */
export function isFromEnvironmentFile(name: string): boolean {
  return exportedNow()?.values[name] !== undefined
}

/** The variables of a new process that runs the code of users: as a new start of the service would set them. See `withoutKey`. */
export function environmentForCode({
  cwd,
  nodeEnv = 'production',
}: CodeStart = {}): NodeJS.ProcessEnv {
  const { [ORIGINS]: _, ...env } = process.env
  const now = exportedNow()
  for (const name of now?.origins.exported ?? []) if (name !== NAME) delete env[name]
  Object.assign(env, now?.values)
  if (env[DEV] !== '1') env['NODE_ENV'] ||= nodeEnv
  if (cwd === undefined) return env
  for (const name of PATHS) if (env[name]) env[name] = resolve(env[name])
  return { ...env, PWD: cwd }
}

/**
 * The variables of the process that replaces this front or node. Those that were removed from the file stay, because
 * the configuration was checked with them, and the new process must be able to load it.
 */
export function environmentForMember(): NodeJS.ProcessEnv {
  const now = exportedNow()
  if (now === undefined) return process.env
  const { values, origins } = now
  const exported = [...new Set([...origins.exported, ...Object.keys(values)])]
  return { ...process.env, ...values, [ORIGINS]: JSON.stringify({ ...origins, exported }) }
}
