/** The way into `src/releases/`, which is loaded only for its commands and on machines that have opted in. */
import { readFile, stat } from 'node:fs/promises'
import type { loadConfig } from '../../config/load.ts'
import type { Config } from '../../config/schema.ts'

export const releasesCode = () => import('../../releases/index.ts')

/** A file that cannot be read has not opted in. Its usual loader reports the error. */
export async function acceptsReleases(file: string): Promise<boolean> {
  try {
    // A pipe can be read only once.
    if (!(await stat(file)).isFile()) return false
    if (!(await readFile(file, 'latin1')).replaceAll('\0', '').includes('releases')) return false
    const { ConfigDocument } = await import('../../config/document.ts')
    const { Problems } = await import('../../config/text/problems.ts')
    const document = await ConfigDocument.read(file, undefined, new Problems(file), ['releases'])
    return document?.setting('releases') !== undefined
  } catch {
    return false
  }
}

/** Like `loadConfig`. On a machine that accepts releases, it loads the accepted one. */
export async function loadServedConfig(
  file: string,
  options: NonNullable<Parameters<typeof loadConfig>[1]>,
): Promise<Config> {
  if (await acceptsReleases(file))
    return (await (await releasesCode()).machine()).loadAccepted(file, options)
  return (await import('../../config/load.ts')).loadConfig(file, options)
}
