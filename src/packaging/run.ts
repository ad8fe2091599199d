import { execFile } from 'node:child_process'
import { findPackageJSON } from 'node:module'
import { delimiter, dirname } from 'node:path'
import { promisify } from 'node:util'

/** The folder of the running Aries: a clone, or an installed package. */
export const ROOT = dirname(findPackageJSON(import.meta.url)!)

const exiting = new AbortController()
process.on('exit', () => exiting.abort())

/** Resolves with the output of a program. Rejects with its command line and standard error. */
export async function run(program: string, args: readonly string[], cwd = ROOT): Promise<string> {
  const env = {
    ...process.env,
    // The Linux packages have npm beside their Node.
    PATH: `${process.env['PATH']}${delimiter}${dirname(process.execPath)}`,
    // Otherwise the tar of macOS adds a file `._NAME` to each one.
    COPYFILE_DISABLE: '1',
  }
  try {
    const { stdout } = await promisify(execFile)(program, args, {
      cwd,
      env,
      signal: exiting.signal,
    })
    return stdout.trim()
  } catch (cause) {
    throw new Error((cause as Error).message.trim(), { cause })
  }
}
