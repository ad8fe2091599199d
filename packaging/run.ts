import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'

export const ROOT = join(import.meta.dirname, '..')

const exiting = new AbortController()
process.on('exit', () => exiting.abort())

/** Resolves with the output of a program. Rejects with its command line and standard error. */
export async function run(program: string, args: readonly string[], cwd = ROOT): Promise<string> {
  const { stdout } = await promisify(execFile)(program, args, { cwd, signal: exiting.signal })
  return stdout.trim()
}
