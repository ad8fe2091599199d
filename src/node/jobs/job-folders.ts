import { realpath, stat } from 'node:fs/promises'
import { extname, isAbsolute, join, sep } from 'node:path'
import { AriesError } from '../../base/errors.ts'

const ENDINGS = new Set(['.ts', '.mts', '.cts', '.js', '.mjs', '.cjs'])

export interface JobModule {
  /** Absolute path, without symbolic links. */
  readonly file: string
  /** The configured folder that contains it. */
  readonly folder: string
}

/** Finds the module below one of `folders`, without symbolic links out of it. Throws `ARIES_E_JOB_REFUSED`. */
export async function findModule(module: string, folders: readonly string[]): Promise<JobModule> {
  if (folders.length === 0)
    refuse(
      '`jobs.folders` is empty in the configuration; list the folders whose modules may run as jobs there, or write `aries run -- COMMAND`',
    )
  if (!ENDINGS.has(extname(module))) {
    refuse(
      `"${module}" is not a module: it must end with ${[...ENDINGS].join(', ')}; for a command, write \`aries run -- ${module}\``,
    )
  }
  for (const named of folders) {
    const folder = await realpath(named).catch(() => undefined)
    if (folder === undefined) continue
    const path = isAbsolute(module) ? module : join(folder, module)
    const file = await realpath(path).catch(() => undefined)
    if (file === undefined || !file.startsWith(folder + sep) || !ENDINGS.has(extname(file)))
      continue
    if ((await stat(file)).isFile()) return { file, folder }
  }
  return refuse(`there is no module "${module}" below ${folders.join(', ')}`)
}

function refuse(why: string): never {
  throw new AriesError('ARIES_E_JOB_REFUSED', why)
}
